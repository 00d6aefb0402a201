package records_test

import (
	"bytes"
	"maps"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestRecordChangeCostIsIndependentOfSize checks that a metadata update and a removal each log the same number of bytes for a
// record with 100,000 multihashes as for a record with one.
func TestRecordChangeCostIsIndependentOfSize(t *testing.T) {
	slowtest.Mark(t)
	cost := func(n uint64) (update, remove int64) {
		s := storetest.Open(t, vfs.NewMem())
		c := storetest.NewChain("pub", "prov")
		storetest.Write(t, s, c.Next("a", "m1"), storetest.Content, storetest.MHs(0, n)...)
		at := s.Log.Next()
		storetest.Write(t, s, c.Next("a", "m2"), storetest.Metadata)
		update = int64(s.Log.Next() - at)
		if got := storetest.Found(t, s.State, storetest.MH(n-1)); got["a"] != "m2" {
			t.Errorf("found %v after an update", got)
		}
		at = s.Log.Next()
		storetest.Write(t, s, c.Next("a", ""), storetest.Removal)
		remove = int64(s.Log.Next() - at)
		if got := storetest.Found(t, s.State, storetest.MH(n-1)); len(got) != 0 {
			t.Errorf("found %v after the removal", got)
		}
		return update, remove
	}
	update1, remove1 := cost(1)
	update, remove := cost(100_000)
	const slack = 32 // allows for longer varints
	if update > update1+slack || remove > remove1+slack {
		t.Errorf("%d and %d bytes logged for an update and a removal, for one multihash %d and %d", update, remove, update1, remove1)
	}
}

// TestPublishersOfOneRecord checks that the ads of two publishers that write the same record take effect in the order in which they are
// read. Each step names a publisher, its effect, and the height of the ad, which is also the number of its multihash.
func TestPublishersOfOneRecord(t *testing.T) {
	effects := map[byte]storetest.Effect{'+': storetest.Content, '=': storetest.Metadata, '-': storetest.Removal}
	for _, tc := range []struct{ name, steps, found, metadata string }{
		{"the later applied has the metadata", "p+1 q+1", "p1 q1", "q1"},
		{"and so the other way round", "q+1 p+1", "p1 q1", "p1"},
		{"a removal takes what all did before", "p+1 q+1 p-2", "", ""},
		{"what comes after stays", "p-1 q+1", "q1", "q1"},
		{"what a removal took of another stays removed", "q+2 p-1 q+1", "", ""},
		{"but not what is newer than that", "q+2 p-1 q+1 q+3", "q3", "q3"},
		{"a removal applied again takes nothing newer", "p-1 q+1 p+2 p-1", "p2 q1", "p2"},
		{"content applied again does not win again", "p+1 q+1 p+1", "p1 q1", "q1"},
		{"metadata applied again does not win again", "p+1 p=2 p+1", "p1", "p2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, ads := storetest.Open(t, vfs.NewMem()), make(map[string]storetest.Ad)
			for _, publisher := range []string{"p", "q"} {
				c := storetest.NewChain(peer.ID(publisher), "prov")
				for _, height := range []string{"1", "2", "3"} {
					ads[publisher+height] = c.Next("ctx", publisher+height)
				}
			}
			for step := range strings.FieldsSeq(tc.steps) {
				ad := ads[step[:1]+step[2:]]
				storetest.Write(t, s, ad, effects[step[1]], ad.CID.Hash())
			}
			got, want := make(map[string]string), make(map[string]string)
			for name, ad := range ads {
				if metadata, ok := storetest.Found(t, s.State, ad.CID.Hash())["ctx"]; ok {
					got[name] = metadata
				}
			}
			for name := range strings.FieldsSeq(tc.found) {
				want[name] = tc.metadata
			}
			if !maps.Equal(got, want) {
				t.Errorf("found %v, want %v", got, want)
			}
			storetest.Must(t, storetest.Sound(s.State))
		})
	}
}

func TestRestartedAdCountsOnce(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s, ad := storetest.Open(t, fs), storetest.NewChain("pub", "prov").Next("a", "m")
	for range 2 {
		u, err := storetest.Begin(s, ad)
		storetest.Must(t, err)
		storetest.Must(t, u.Put(storetest.MHs(1, 10)))
		u.Close()
	}
	storetest.Must(t, s.Sync())
	s = storetest.AfterPowerLoss(t, fs)
	if got := storetest.Found(t, s.State, storetest.MH(1)); len(got) != 0 {
		t.Errorf("found %v of an ad that was not committed", got)
	}
	storetest.Write(t, s, ad, storetest.Content, storetest.MHs(1, 10)...)
	if n, err := s.Counts(); err != nil || n != (engine.Counts{Postings: 10, Records: 1}) {
		t.Errorf("counts %+v %v, want 10 postings of one record, and no garbage", n, err)
	}
}

func TestRejectedAdLeavesNothing(t *testing.T) {
	s, c := storetest.Open(t, vfs.NewMem()), storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	u, err := storetest.Begin(s, c.Next("a", "m"))
	storetest.Must(t, err)
	storetest.Must(t, u.Put(storetest.MHs(3, 1)))
	_, err = s.Reader.Reject("pub", c.Head, "second chunk malformed")
	storetest.Must(t, err)
	u.Close()
	if got := storetest.Found(t, s.State, storetest.MH(3)); len(got) != 0 {
		t.Errorf("found %v of a rejected ad", got)
	}
}

// TestSmallAdsTakeFewBytes measures a chain of ads with ten multihashes and 32-byte context IDs. A record may use at most 120 bytes in
// addition to its context ID and metadata, and its part of the log at most 160 bytes.
func TestSmallAdsTakeFewBytes(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	s := storetest.Open(t, vfs.NewMem())
	const ads, each = 3000, 10
	c := storetest.NewChain("12D3KooWpublisherpublisherpublisher38b", "12D3KooWproviderproviderproviderpro38b")
	for i := range uint64(ads) {
		ad := c.Next(string(storetest.MH(i)[2:]), "\x80\x12")
		storetest.Write(t, s, ad, storetest.Content.At("/ip4/203.0.113.7/tcp/24001"), storetest.MHs(i*each, each)...)
	}
	storetest.Must(t, records.On(s.State).Compact(t.Context()))
	size := func(prefixes string) float64 {
		t.Helper()
		sum := uint64(0)
		for _, p := range []byte(prefixes) {
			n, err := s.Rows.EstimateDiskUsage([]byte{p}, []byte{p + 1})
			storetest.Must(t, err)
			sum += n
		}
		return float64(sum) / ads
	}
	record := size(string([]byte{rows.PrefixContext, rows.PrefixRecord, rows.PrefixGeneration, rows.PrefixDead})) - 32 - 2
	ledger := size(string(rows.LedgerPrefixes))
	all := float64(s.Rows.Metrics().DiskSpaceUsage())/ads - 32 - 2
	t.Logf("bytes beside context ID and metadata: record %.1f, ledger entry %.1f, all rows of an ad %.1f", record, ledger, all)
	if record > 120 || ledger > 160 {
		t.Errorf("record takes %.1f bytes, want at most 120; ledger entry %.1f, want at most 160", record, ledger)
	}
	if st, err := records.On(s.State).Stats(); err != nil || st.RecordsBytes <= 0 || st.LedgerBytes <= 0 {
		t.Errorf("stats %+v %v", st, err)
	}
	for _, i := range []uint64{0, ads / 2, ads - 1} {
		values, err := records.On(s.State).Find(storetest.MH(i * each))
		if err != nil || len(values) != 1 || !bytes.Equal(values[0].ContextID, storetest.MH(i)[2:]) {
			t.Errorf("ad %d: found %v %v", i, values, err)
		}
	}
}
