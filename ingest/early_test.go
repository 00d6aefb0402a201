package ingest

import (
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// TestSmallAdsTakeFewRequests checks that small ads and their entries are fetched in batches.
func TestSmallAdsTakeFewRequests(t *testing.T) {
	const count = 1000
	c, ads := longChain(t, count)
	var requests atomic.Int64
	chain := ipnihttp.NewHandler(c)
	n := openNode(t, vfs.NewMem(), c)
	n.overHTTP(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, ipnihttp.ListPath) {
			requests.Add(1)
		}
		chain.ServeHTTP(w, r)
	}))
	n.sync(c)
	if got := requests.Load(); got > count/2 {
		t.Errorf("%d requests for %d ads and as many blocks of entries", got, count)
	}
	for k := 0; k < count; k += 99 {
		n.wantFound(testMultihashes(t, strconv.Itoa(k), 10), strconv.Itoa(k))
	}
	if st := n.verdict(ads[0]); !st.Indexed() {
		t.Errorf("the first ad: %+v", st)
	}
}

// TestFrozenStoreFetchesNoEntries checks that a frozen store fetches no entries, even if a lane (a goroutine that applies ads) loads
// several ads as a batch.
func TestFrozenStoreFetchesNoEntries(t *testing.T) {
	c, ads := longChain(t, 2)
	n := openNode(t, vfs.NewMem(), c)
	n.overHTTP(ipnihttp.NewHandler(c))
	p, err := n.i.cfg.Dial(peer.AddrInfo{ID: c.id()})
	if err != nil {
		t.Fatal(err)
	}
	s := n.i.newSession(&worker{publisher: c.id()}, (&slot{}).expired)
	s.pub.Store(&source{p})
	load := func() bool {
		var jobs []job
		for _, ad := range ads {
			loaded, _, err := s.loadAd(t.Context(), ad)
			if err != nil {
				t.Fatal(err)
			}
			jobs = append(jobs, job{id: ad, entriesLink: loaded.Entries})
		}
		(&lane{session: s}).loadEntries(t.Context(), jobs)
		return jobs[0].entries != nil
	}
	if _, _, err := s.loadAd(t.Context(), ads[0]); err != nil { // this first request detects the publisher's support for batches
		t.Fatal(err)
	}
	if !load() {
		t.Error("the entries did not come")
	}
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	if load() {
		t.Error("entries are fetched for a frozen store")
	}
}
