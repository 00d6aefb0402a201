package ingest

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// overHTTP makes the node fetch from all publishers through an HTTP server with handler h.
func (n *testNode) overHTTP(h http.Handler) {
	n.t.Helper()
	srv := httptest.NewServer(h)
	n.t.Cleanup(srv.Close)
	client := ipnihttp.NewClient(ipnihttp.ClientConfig{AllowPrivate: true})
	n.t.Cleanup(client.Close)
	n.i.cfg.Dial = func(ai peer.AddrInfo) (Publisher, error) {
		u, err := url.Parse(srv.URL)
		if err != nil {
			return nil, err
		}
		addr, err := ipnihttp.FromURL(u)
		if err != nil {
			return nil, err
		}
		return client.Publisher(peer.AddrInfo{ID: ai.ID, Addrs: []multiaddr.Multiaddr{addr}})
	}
}

// TestPrefetchFetchesListedChainConcurrently checks that ads are fetched concurrently if the publisher provides a list
// of their CIDs. If the list is wrong or missing, the sync is slower but must still succeed.
func TestPrefetchFetchesListedChainConcurrently(t *testing.T) {
	none := func(w http.ResponseWriter, r *http.Request) bool { http.NotFound(w, r); return true }
	for name, tc := range map[string]struct {
		list func(w http.ResponseWriter, r *http.Request) bool // handles a list request, or returns false to leave it to the publisher
		many bool
	}{
		"list": {list: func(http.ResponseWriter, *http.Request) bool { return false }, many: true},
		"none": {list: none},
		"of another chain": {list: func(w http.ResponseWriter, _ *http.Request) bool {
			_, _ = w.Write([]byte(strings.Repeat(cidOf(t, "another").String()+"\n", 3)))
			return true
		}},
		"nonsense": {list: func(w http.ResponseWriter, _ *http.Request) bool { _, _ = w.Write([]byte("<html>")); return true }},
	} {
		t.Run(name, func(t *testing.T) {
			c, ads := longChain(t, 200)
			isAd := make(map[string]bool)
			for _, ad := range ads {
				isAd[ad.String()] = true
			}
			var now, most atomic.Int64
			chain := ipnihttp.NewHandler(c)
			n := openNode(t, vfs.NewMem(), c)
			n.overHTTP(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(r.URL.Path, ipnihttp.ListPath) && tc.list(w, r) {
					return
				}
				asked := int64(0) // number of ads in this request
				for c := range strings.SplitSeq(strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, ipnihttp.Path+"/"), ipnihttp.BlocksPath), ",") {
					if isAd[c] {
						asked++
					}
				}
				if asked > 0 {
					most.Store(max(most.Load(), now.Add(asked)))
					defer now.Add(-asked)
					time.Sleep(2 * time.Millisecond) // simulates a round trip
				}
				chain.ServeHTTP(w, r)
			}))
			n.sync(c)
			if many := most.Load() > 4; many != tc.many {
				t.Errorf("%d ads were fetched at once", most.Load())
			}
			if st, _, err := n.store.AdState(ads[0]); err != nil || !st.Indexed() {
				t.Errorf("the first ad: %+v, %v", st, err)
			}
		})
	}
}

func cidOf(t *testing.T, text string) cid.Cid {
	t.Helper()
	return cid.NewCidV1(cid.DagJSON, testMultihashes(t, text, 1)[0])
}
