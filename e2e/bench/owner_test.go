package bench

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
)

// ownerIndexer is a fake indexer that owns publishers and only records the announces that it receives.
type ownerIndexer struct {
	admin.Indexer // always nil; embedded only to satisfy the interface, whose other methods are never called
	id            peer.ID
	owns          []admin.Assignment
	admin, ingest *httptest.Server

	mu    sync.Mutex
	heads map[peer.ID]uint64
	taken int
}

func startOwner(t *testing.T, id peer.ID, ids []peer.ID) *ownerIndexer {
	f := &ownerIndexer{id: id, heads: make(map[peer.ID]uint64)}
	for _, p := range ids {
		f.owns = append(f.owns, admin.Assignment{Publisher: p})
	}
	f.admin = httptest.NewServer(admin.NewHandler(f, admin.HandlerConfig{}))
	f.ingest = httptest.NewServer(message.NewHandler(f.announced))
	t.Cleanup(f.admin.Close)
	t.Cleanup(f.ingest.Close)
	return f
}

func (f *ownerIndexer) Status(context.Context) (admin.Status, error) {
	return admin.Status{ID: f.id, Usage: 10}, nil
}
func (f *ownerIndexer) Assigned(context.Context) ([]admin.Assignment, error)   { return f.owns, nil }
func (f *ownerIndexer) Preferred(context.Context) ([]peer.ID, error)           { return nil, nil }
func (f *ownerIndexer) Sync(context.Context, peer.ID, admin.SyncOptions) error { return nil }
func (f *ownerIndexer) Assign(context.Context, peer.ID) error                  { return admin.ErrAlreadyAssigned }

func (f *ownerIndexer) announced(_ context.Context, a message.Announce) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.heads[a.Publisher.ID] = max(f.heads[a.Publisher.ID], floodNumber(a.Head))
	f.taken++
	return nil
}

func taken(fakes []*ownerIndexer) (n int) {
	for _, f := range fakes {
		f.mu.Lock()
		n += f.taken
		f.mu.Unlock()
	}
	return n
}

// ownerPool writes a pool file that lists the fake indexers, and returns its path.
func ownerPool(t *testing.T, dir string, owners ...*ownerIndexer) string {
	t.Helper()
	var lines strings.Builder
	for _, f := range owners {
		fmt.Fprintf(&lines, "find=%s/find ingest=%s admin=%s\n", f.admin.URL, f.ingest.URL, f.admin.URL)
	}
	file := filepath.Join(dir, "pool.txt")
	if err := os.WriteFile(file, []byte(lines.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
