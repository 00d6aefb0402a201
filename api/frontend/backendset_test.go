package frontend

import (
	"context"
	"iter"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/testutil/droptest"
)

type emptyIndex struct{ find.Finder }

func (emptyIndex) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(func(find.ProviderResult, error) bool) {}
}

// countingIndexer serves an empty index, and counts its connections.
type countingIndexer struct {
	*droptest.Proxy
	upgrades    atomic.Int32 // multiplexed connections that were opened
	multiplexed atomic.Int32 // multiplexed connections that are still open
}

func startCountingIndexer(t *testing.T, secret []byte) *countingIndexer {
	ix := new(countingIndexer)
	h := find.NewHandler(emptyIndex{}, find.Config{LineToken: keyset.Token(secret)})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			ix.upgrades.Add(1)
			ix.multiplexed.Add(1)
			defer ix.multiplexed.Add(-1)
		}
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)
	ix.Proxy = droptest.NewProxy(t, srv.Listener.Addr().String())
	return ix
}

func TestPoolChangeClosesOnlyTheConnectionsOfFormerMembers(t *testing.T) {
	t.Parallel()
	secret := []byte("the secret of this pool")
	stays, leaves, joins := startCountingIndexer(t, secret), startCountingIndexer(t, secret), startCountingIndexer(t, secret)
	file := filepath.Join(t.TempDir(), "pool.txt")
	writePool := func(members ...*countingIndexer) {
		var text strings.Builder
		for _, m := range members {
			text.WriteString("find=" + m.URL() + "\n")
		}
		if err := os.WriteFile(file, []byte(text.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	writePool(stays, leaves)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	f, err := Open(ctx, Config{Listener: ln, PoolFile: file, IndexSecret: secret, FilterMemory: -1})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- f.Run(ctx) }()
	key, _ := multihash.Sum([]byte("absent"), multihash.SHA2_256, -1)
	waitUntil := func(what string, ok func() bool) {
		t.Helper()
		limit := time.After(20 * time.Second)
		for tick := time.Tick(10 * time.Millisecond); !ok(); {
			select {
			case <-tick:
			case <-limit:
				t.Fatalf("timed out waiting until %s", what)
			}
		}
	}
	connectedTo := func(ix *countingIndexer) func() bool {
		return func() bool {
			for range f.finder.Find(ctx, key) { // a lookup opens the connection
			}
			return ix.multiplexed.Load() > 0
		}
	}
	waitUntil("the first indexer is connected", connectedTo(stays))
	waitUntil("the second indexer is connected", connectedTo(leaves))

	writePool(stays, joins)
	f.Reload()
	waitUntil("the new indexer is connected", connectedTo(joins))
	waitUntil("the former member has no connections", func() bool { return leaves.Open() == 0 })
	if got := stays.upgrades.Load(); got != 1 {
		t.Errorf("the remaining member got %d multiplexed connections, want 1", got)
	}

	stop()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	waitUntil("the stopped frontend has disconnected", func() bool { return stays.multiplexed.Load()+joins.multiplexed.Load() == 0 })
}
