package filter

import (
	"net/http/httptest"
	"testing"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/testutil/droptest"
)

func TestDroppedStreamResumesWithoutReadingAllFingerprints(t *testing.T) {
	t.Parallel()
	n := newNode(randoms(2000)...)
	srv := httptest.NewServer(serving(n))
	proxy := droptest.NewProxy(t, srv.Listener.Addr().String())
	srv.URL = proxy.URL()
	*srv.Client() = *api.NewHTTPClient()
	f, _ := followIn(t, "", srv, 0)
	absent := randoms(1000)
	eventually(t, "the node is followed", func() bool { return lacksMost(f, absent) })

	proxy.Drop()
	added := randoms(100)
	n.put(added...)
	eventually(t, "the node is followed again", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.confirms == uint64(len(n.keys)) && lacksMost(f, absent)
	})

	for _, key := range added {
		if f.Lacks(key) {
			t.Fatal("a fingerprint that was added during the outage is missing")
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.scans != keyset.Regions {
		t.Errorf("%d regions were read, want each of the %d once", n.scans, keyset.Regions)
	}
}
