package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestArgumentsOutOfBoundsAreRefused(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	long := make([]byte, 2000)
	record := func(change func(*storetest.Ad)) error {
		ad := storetest.NewChain("p", "q").Next("a", "m")
		change(&ad)
		return storetest.Record(layersOf(s), ad)
	}
	for name, err := range map[string]error{
		"no publisher":     record(func(ad *storetest.Ad) { ad.Publisher = "" }),
		"no CID":           record(func(ad *storetest.Ad) { ad.CID = cid.Undef }),
		"mark without CID": s.SetMark("p", cid.Undef),
		"long provider":    s.RegisterProvider(Provider{ID: "p", Publisher: peer.ID(long[:rows.MaxPeerBytes+1])}),
		"too many addrs":   s.SetPublisherAddrs("p", make([]string, 5000)),
	} {
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v, want ErrInvalid", name, err)
		}
	}
	w := begin(t, s, storetest.NewChain("other", "q").Next("a", "m"))
	for _, n := range []int{0, 1, MaxMultihashBytes + 1} {
		if err := w.Put(append(storetest.MHs(0, 1), long[:n])); !errors.Is(err, ErrInvalid) {
			t.Errorf("multihash of %d bytes: %v, want ErrInvalid", n, err)
		}
	}
	storetest.Must(t, w.Commit())
	if got := found(t, s, storetest.MH(0)); len(got) != 0 {
		t.Errorf("refused put left %v", got)
	}
	if _, err := s.Find(long); err != nil {
		t.Errorf("find of a long multihash: %v, want none", err)
	}

	// A malformed ad is recorded as rejected.
	c := storetest.NewChain("p", "q")
	for name, change := range map[string]func(*storetest.Ad){
		"no provider":   func(ad *storetest.Ad) { ad.Provider = "" },
		"long context":  func(ad *storetest.Ad) { ad.ContextID = long[:MaxContextIDBytes+1] },
		"long metadata": func(ad *storetest.Ad) { ad.Metadata = long[:MaxMetadataBytes+1] },
	} {
		ad := c.Next(name, "m")
		change(&ad)
		write(t, s, ad, storetest.Content, storetest.MH(0))
		if st, _, err := s.AdState(ad.CID); err != nil || st.Verdict != Rejected || s.ProgressSummary("p").Mark.Ad != ad.CID {
			t.Errorf("%s: got %+v, %v; want a rejected ad that the checkpoint has passed", name, st, err)
		}
	}
}
