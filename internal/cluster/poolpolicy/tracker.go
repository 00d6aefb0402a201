package poolpolicy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// Tracker is a frontend's view of the policy. It keeps the version that each indexer and assigner has last reported, and uses the newest
// version of each entry. It is safe for concurrent use.
type Tracker struct {
	current atomic.Pointer[Policy]

	mu     sync.Mutex
	copies map[string]poolstate.Copy // by the daemon's URL
}

// NewTracker returns a Tracker with an empty policy.
func NewTracker() *Tracker {
	t := &Tracker{copies: make(map[string]poolstate.Copy)}
	t.current.Store(new(Policy))
	return t
}

// Current returns the policy. It does not block.
func (t *Tracker) Current() *Policy { return t.current.Load() }

// Observe records that the daemon at a URL has the policy with the given digest. If that version is new, Observe fetches it from server.
func (t *Tracker) Observe(ctx context.Context, url, digest string, server *fetch.Server) (err error) {
	version, known := t.find(digest)
	if !known {
		if version, err = Fetch(ctx, server); err != nil {
			return fmt.Errorf("read the pool's policy: %w", err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.copies[url].Digest != version.Digest {
		t.copies[url] = version
		t.merge()
	}
	return nil
}

// find returns the version with the given digest, if any daemon has reported it.
func (t *Tracker) find(digest string) (poolstate.Copy, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, version := range t.copies {
		if version.Digest == digest {
			return version, true
		}
	}
	return poolstate.Copy{}, digest == ""
}

// KeepOnly forgets all daemons except those with the given URLs.
func (t *Tracker) KeepOnly(urls []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := len(t.copies)
	maps.DeleteFunc(t.copies, func(url string, _ poolstate.Copy) bool { return !slices.Contains(urls, url) })
	if len(t.copies) < before {
		t.merge()
	}
}

// merge updates the current policy. The caller holds mu.
func (t *Tracker) merge() {
	var entries poolstate.Set
	merged := make(map[string]bool)
	for _, version := range t.copies {
		if !merged[version.Digest] {
			merged[version.Digest] = true
			entries = entries.Merge(version.Entries)
		}
	}
	if next := Of(entries); next.digest != t.Current().digest {
		t.current.Store(next)
	}
}
