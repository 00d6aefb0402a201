package records

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Lookups finds the records of a multihash. For a popular multihash, which has very many records, it provides a
// summary, so that the caller can choose records without reading all of them. A Lookups is safe for concurrent use.
//
// A multihash is popular if it has more than MaxFew postings. Lookups caches a
// summary of the records of each popular multihash that was requested recently.
//
// Writers never update a summary. Writers only count the new postings of cached multihashes (engine.Watches), and log
// the IDs of all modified records (engine.RecordLog). Each lookup checks both, and updates the summary if necessary.
// Writing an ad therefore costs the same whether or not it contains a popular multihash, and takes effect immediately.
type Lookups struct {
	s *state.State

	mu      sync.Mutex
	entries *simplelru.LRU[postings.Hash, *popularEntry]
	bytes   int64 // total size of all cache entries
}

const (
	// popularMemoryShare limits the cache to 1/popularMemoryShare of Config.MemoryBytes. With the default memory
	// budget, that is enough for half a million records. A single larger summary is still cached, until another
	// multihash is looked up.
	popularMemoryShare = 16
	// entryBytes is the fixed cost of a cache entry, which is added to the size of its summary. It limits the number of
	// entries, and therefore the number of hashes in engine.Watches.
	entryBytes = 4 << 10
)

// popularEntry is the cache entry of one multihash.
type popularEntry struct {
	watch    engine.Watch
	evicted  atomic.Bool
	bytes    int64         // guarded by Lookups.mu
	updating chan struct{} // semaphore that a lookup holds while it updates the entry
	updates  atomic.Uint64 // number of updates started
	cached   atomic.Pointer[cachedSummary]
}

// cachedSummary is a summary with the information needed to check that it is still valid.
type cachedSummary struct {
	*summary
	update      uint64        // number of the update that built this summary; see popularEntry.updates
	incarnation uint64        // value of DB.Incarnation
	puts        uint64        // value of Watch.Puts before the postings were read
	checked     atomic.Uint64 // the summary reflects all modifications below this position in engine.RecordLog
}

// NewLookups returns a Lookups with an empty cache.
func NewLookups(s *state.State) *Lookups {
	c := &Lookups{s: s}
	c.entries, _ = simplelru.NewLRU(math.MaxInt, func(_ postings.Hash, e *popularEntry) { // fails only for a size below 1
		e.evicted.Store(true)
		s.Watches.Remove(&e.watch)
		c.bytes -= e.bytes
	})
	return c
}

// ProviderVersion returns the current version of the provider registry. To cache a Store.ProviderView, call
// ProviderVersion before reading the view. Later, pass the version to ProviderChanged to check whether the cached
// view is still valid.
func (c *Lookups) ProviderVersion() uint64 { return c.s.ProviderVersions.Current() }

// ProviderChanged reports whether a provider's view may have changed since ProviderVersion returned version.
func (c *Lookups) ProviderChanged(id peer.ID, version uint64) bool {
	return c.s.ProviderVersions.ChangedSince(id, version)
}

// FindFew is like Store.Find, except for a popular multihash (see MaxFew). For such a multihash, FindFew quickly
// returns no records and sets popular. A multihash may remain popular for some time after its records have been
// removed.
func (c *Lookups) FindFew(mh multihash.Multihash) (values []Value, popular bool, err error) {
	s := c.s
	if err := s.Enter(); err != nil {
		return nil, false, err
	}
	defer s.Exit()
	if CheckMultihash(mh) != nil {
		return nil, false, nil
	}
	h := s.Index.HashOf(mh)
	if s.Watches.Has(&h) {
		return nil, true, nil
	}
	err = readConsistently(s, func(l *lookup) (err error) {
		if l.ids, err = s.Index.AppendFind(l.ids[:0], h, MaxFew+1); err != nil {
			return err
		}
		popular = len(l.ids) > MaxFew
		if !popular {
			values, err = l.appendValues(values[:0], l.ids)
		}
		return err
	})
	if err != nil {
		return nil, false, findError(s, mh, err)
	}
	if popular {
		c.entry(h) // with a cache entry, the next call detects a popular multihash without reading the index
		return nil, true, nil
	}
	countLookup(s, len(values))
	return values, false, nil
}

// FindPopular returns a summary of all records of a multihash. The summary reflects every change that completed
// before the call. The first call reads the row of each record; later calls read only rows that have changed.
// Concurrent calls share that work. Canceling ctx stops a call that is waiting for another call, but does not
// interrupt the reads, so even slow reads complete eventually.
func (c *Lookups) FindPopular(ctx context.Context, mh multihash.Multihash) (Popular, error) {
	s := c.s
	if err := s.Enter(); err != nil {
		return Popular{}, err
	}
	defer s.Exit()
	// Load the set of removed providers before the summary. A provider leaves the set once its records have been
	// deleted, so a set loaded later could omit a provider whose records are still in the summary.
	removed := *s.Peers.Removed.Load()
	m, err := c.summaryOf(ctx, c.entry(s.Index.HashOf(mh)))
	if err != nil && ctx.Err() != nil {
		return Popular{}, err
	}
	if err != nil {
		return Popular{}, findError(s, mh, err)
	}
	groups := m.groups
	if len(removed) > 0 {
		groups = nil
		for i, key := range m.keys {
			if !removed[key.provider] {
				groups = append(groups, m.groups[i])
			}
		}
	}
	countLookup(s, len(groups))
	return Popular{s, groups}, nil
}

// entry returns the cache entry for h, adding an empty one if necessary.
func (c *Lookups) entry(h postings.Hash) *popularEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.entries.Get(h)
	if !ok {
		e = &popularEntry{watch: engine.Watch{Hash: h}, updating: make(chan struct{}, 1)}
		c.s.Watches.Add(&e.watch)
		c.entries.Add(h, e)
		c.setEntrySize(e, entryBytes)
	}
	return e
}

// setEntrySize sets the size of an entry, and evicts the least recently used entries if the cache is too large. The
// caller must hold c.mu.
func (c *Lookups) setEntrySize(e *popularEntry, bytes int64) {
	c.bytes += bytes - e.bytes
	e.bytes = bytes
	for c.bytes > c.s.Config.MemoryBytes/popularMemoryShare && c.entries.Len() > 1 {
		c.entries.RemoveOldest()
	}
}

// summaryOf returns a summary that reflects all changes that completed before the call.
func (c *Lookups) summaryOf(ctx context.Context, e *popularEntry) (*summary, error) {
	updatesBefore := e.updates.Load()
	if m := e.cached.Load(); c.isCurrent(e, m) {
		return m.summary, nil
	}
	select {
	case e.updating <- struct{}{}:
		defer func() { <-e.updating }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	old := e.cached.Load()
	if old != nil && old.update > updatesBefore || c.isCurrent(e, old) {
		return old.summary, nil
	}
	m, err := c.update(e, old)
	e.cached.Store(m)

	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case e.evicted.Load():
	case err != nil || len(m.ids) <= MaxFew:
		c.entries.Remove(e.watch.Hash)
	default:
		c.entries.Get(e.watch.Hash) // marks the entry as recently used
		c.setEntrySize(e, entryBytes+m.bytes())
	}
	if err != nil {
		return nil, err
	}
	return m.summary, nil
}

// isCurrent reports whether the cached summary m is still valid, because none of its postings or records have changed.
func (c *Lookups) isCurrent(e *popularEntry, m *cachedSummary) bool {
	if m == nil || m.incarnation != c.s.Incarnation || m.puts != e.watch.Puts.Load() || e.evicted.Load() {
		return false
	}
	applied := c.s.RecordLog.Applied()
	modified, complete := c.modifiedSince(m)
	if len(modified) > 0 || !complete {
		return false
	}
	// Concurrent calls may move this position backward. That is harmless: some IDs are merely checked twice.
	m.checked.Store(applied)
	return true
}

// modifiedSince returns the IDs of the records that have changed since the summary m was last checked. It includes only
// records that m depends on. The boolean is false if some IDs are unknown, because engine.RecordLog has overwritten
// them.
func (c *Lookups) modifiedSince(m *cachedSummary) (ids []uint64, complete bool) {
	complete = c.s.RecordLog.Since(m.checked.Load(), func(id uint64) {
		if m.dependsOn(id) {
			ids = append(ids, id)
		}
	})
	return ids, complete
}

// update builds a new summary. It reuses the parts of the old summary that are still valid. The old summary may be nil.
func (c *Lookups) update(e *popularEntry, old *cachedSummary) (_ *cachedSummary, err error) {
	s := c.s
	next := &cachedSummary{update: e.updates.Add(1), incarnation: s.Incarnation}
	// The snapshot taken below contains all modifications up to this position in the log of modified records. It may
	// also contain later modifications, whose rows the next update simply reads again.
	next.checked.Store(s.RecordLog.Applied())
	snap, ids, err := c.snapshotAndPostings(e, next)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, snap.Close()) }()

	base := new(summary)
	var modified []uint64
	if old != nil && old.incarnation == s.Incarnation {
		var complete bool
		if modified, complete = c.modifiedSince(old); complete {
			base = old.summary
		}
	}
	if next.summary, err = base.update(s, snap, ids, modified); err != nil {
		return nil, err
	}
	return next, nil
}

// snapshotAndPostings takes a snapshot of the rows, and then reads the postings. It sets next.puts. Like
// readConsistently, it starts over if a removal becomes durable between the two steps.
func (c *Lookups) snapshotAndPostings(e *popularEntry, next *cachedSummary) (snap *engine.Snapshot, ids []uint64, err error) {
	s := c.s
	err = s.Dead.Retry(func(attempt engine.Attempt) (done bool, err error) {
		snap = s.Rows.NewSnapshot()
		next.puts = e.watch.Puts.Load()
		ids, err = s.Index.Find(e.watch.Hash)
		if err == nil && attempt.Valid() {
			return true, nil
		}
		return false, errors.Join(err, snap.Close())
	})
	if err != nil {
		return nil, nil, err
	}
	return snap, ids, nil
}

// Popular is an immutable summary of the records of one multihash.
type Popular struct {
	s      *state.State
	groups []Group
}

// Groups returns the records, divided into groups. The caller must not modify the result.
func (p Popular) Groups() []Group { return p.groups }

// Read returns the records that refs refer to, in the same order. A result is nil if its record has been updated or removed since the
// summary was made.
func (p Popular) Read(refs []Ref) ([]*Value, error) {
	if err := p.s.Enter(); err != nil {
		return nil, err
	}
	defer p.s.Exit()
	values, err := readRefs(p.s, p.s.Rows, refs)
	if err != nil {
		p.s.Metrics.FindErrors.Inc()
		return nil, fmt.Errorf("read %d records: %w", len(refs), err)
	}
	return values, nil
}
