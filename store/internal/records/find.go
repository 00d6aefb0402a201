package records

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store implements the methods of store.Store that concern records and providers.
type Store struct{ s *state.State }

// On returns the Store for s.
func On(s *state.State) *Store { return &Store{s} }

// Find returns the records that contain a multihash, oldest first. The result reflects a single point in time
// during the call. Find never writes. Its cost is linear in the number of records of the multihash.
//
// If there are more than 16,384 records, Find returns 16,384 of them. It selects them round-robin among the providers.
// Within a provider, it selects round-robin among the sets of retrieval protocols, newest records first.
func (c *Store) Find(mh multihash.Multihash) ([]Value, error) {
	if err := c.s.Enter(); err != nil {
		return nil, err
	}
	defer c.s.Exit()
	return find(c.s, mh)
}

func find(s *state.State, mh multihash.Multihash) ([]Value, error) {
	if CheckMultihash(mh) != nil {
		return nil, nil
	}
	h := s.Index.HashOf(mh)
	var values []Value
	err := readConsistently(s, func(l *lookup) (err error) {
		if l.ids, err = s.Index.AppendFind(l.ids[:0], h, 0); err == nil {
			values, err = l.limitedValues(l.ids)
		}
		return err
	})
	if err != nil {
		return nil, findError(s, mh, err)
	}
	countLookup(s, len(values))
	return values, nil
}

// findError counts a failed lookup and adds the multihash to its error.
func findError(s *state.State, mh multihash.Multihash, err error) error {
	s.Metrics.FindErrors.Inc()
	return fmt.Errorf("find %s: %w", mh, err)
}

// countLookup counts a lookup with the given number of results as a hit or a miss.
func countLookup(s *state.State, results int) {
	if results == 0 {
		s.Metrics.Misses.Inc()
	} else {
		s.Metrics.Hits.Inc()
	}
}

// MaxBatch is the maximum number of multihashes in a call to FindBatch.
const MaxBatch = 1000

// UndecidedError reports that the lookup failed for some multihashes of a batch. Keys holds their indexes in
// the batch. The results for all other multihashes are valid.
type UndecidedError struct {
	Keys []int
	Err  error // the error of one of the failed lookups
}

func (e *UndecidedError) Error() string {
	return fmt.Sprintf("%d multihashes of the batch could not be looked up: %v", len(e.Keys), e.Err)
}

// Unwrap returns Err.
func (e *UndecidedError) Unwrap() error { return e.Err }

// FindBatch is like Find for up to MaxBatch multihashes. The i-th result belongs to mhs[i], and all results
// reflect the same point in time. If some lookups fail, FindBatch returns an UndecidedError, and the remaining
// results may each reflect a different point in time.
func (c *Store) FindBatch(mhs []multihash.Multihash) ([][]Value, error) {
	if len(mhs) > MaxBatch {
		return nil, fmt.Errorf("find %d multihashes, at most %d: %w", len(mhs), MaxBatch, rows.ErrInvalid)
	}
	if err := c.s.Enter(); err != nil {
		return nil, err
	}
	defer c.s.Exit()
	answers, hs := make([][]Value, len(mhs)), c.s.Index.HashAll(nil, mhs)
	err := readConsistently(c.s, func(l *lookup) error {
		found, err := c.s.Index.FindBatch(hs, 0)
		for i := 0; i < len(found) && err == nil; i++ {
			answers[i], err = l.limitedValues(found[i])
		}
		return err
	})
	if err == nil {
		for _, values := range answers {
			countLookup(c.s, len(values))
		}
		return answers, nil
	}
	var undecided UndecidedError
	for i, mh := range mhs {
		if answers[i], err = find(c.s, mh); err != nil {
			undecided.Keys, undecided.Err = append(undecided.Keys, i), err
		}
	}
	if len(undecided.Keys) > 0 {
		return answers, &undecided
	}
	return answers, nil
}

// defaultMaxFound is the maximum number of records that a lookup returns. A limit is necessary because a common
// block, such as an empty directory, can appear in millions of contexts.
const defaultMaxFound = 16384

func maxFound(s *state.State) int { return cmp.Or(s.Config.MaxFound, defaultMaxFound) }

// readConsistently calls lookupFn, and retries until it has seen a consistent point-in-time view.
//
// The point in time is that of a snapshot of the rows, taken before the index is read. Postings added later are
// harmless, because either the snapshot does not contain their record ID or their ad is uncommitted. A later removal is
// not harmless: once it is durable, the index may drop postings of a record that the snapshot still contains. The
// lookup restarts in that case.
//
// The first attempt is optimistic: it takes a snapshot only when a record is not cached. The attempt is valid if no row
// changed between its start and the snapshot. If the attempt took no snapshot, no row may have changed before its end.
func readConsistently(s *state.State, lookupFn func(l *lookup) error) error {
	return s.Dead.Retry(func(attempt engine.Attempt) (bool, error) {
		l := newLookup(s)
		if !attempt.First {
			l.takeSnapshot()
		}
		err := lookupFn(l)
		consistent := l.isConsistent()
		err = errors.Join(err, l.close())
		return consistent && attempt.Valid(), err
	})
}

// lookup is one attempt to read records as of a single point in time.
type lookup struct {
	s           *state.State
	changes     uint64              // value of DB.Changes at the start of the attempt
	snap        *engine.Snapshot    // nil as long as all records came from the cache
	rowsChanged bool                // rows changed between the start of the attempt and the snapshot
	removed     [2]*map[uint32]bool // numbers of removed providers, loaded before and after the snapshot
	ids         []uint64
}

func newLookup(s *state.State) *lookup {
	l := &lookup{s: s, changes: s.Changes.Load()}
	removed := s.Peers.Removed.Load()
	l.removed = [2]*map[uint32]bool{removed, removed}
	if l.changes%2 == 1 {
		l.takeSnapshot()
	}
	return l
}

// takeSnapshot takes the snapshot now, unless there already is one.
func (l *lookup) takeSnapshot() {
	if l.snap == nil {
		l.snap = l.s.Rows.NewSnapshot()
		l.removed[1] = l.s.Peers.Removed.Load()
	}
}

// rows returns the snapshot, taking it on first use.
func (l *lookup) rows() *engine.Snapshot {
	if l.snap == nil {
		l.takeSnapshot()
		l.rowsChanged = l.s.Changes.Load() != l.changes
	}
	return l.snap
}

// isConsistent reports whether everything that the lookup has read is from the same point in time.
func (l *lookup) isConsistent() bool {
	return !l.rowsChanged && (l.snap != nil || l.s.Changes.Load() == l.changes)
}

func (l *lookup) close() error {
	if l.snap == nil {
		return nil
	}
	return l.snap.Close()
}

// limitedValues returns the records for the postings of a multihash, up to the maximum number that Find returns.
func (l *lookup) limitedValues(ids []uint64) ([]Value, error) {
	limit := maxFound(l.s)
	if len(ids) > min(MaxFew, limit) {
		return l.roundRobinValues(ids, limit)
	}
	return l.appendValues(nil, ids)
}

// appendValues resolves record IDs and appends the records to dst, in the order of ids. It skips the IDs of removed
// records, and appends a record only once even if several IDs refer to it.
func (l *lookup) appendValues(dst []Value, ids []uint64) ([]Value, error) {
	var seen map[uint64]bool
	if len(ids) > 1 {
		seen = make(map[uint64]bool, len(ids))
	}
	for _, id := range ids {
		rec, err := l.liveRecord(id)
		if err != nil {
			return dst, err
		}
		if rec == nil || seen[rec.ID] {
			continue
		}
		if seen != nil {
			seen[rec.ID] = true
		}
		dst = append(dst, valueOf(rec.ProviderID, rec.Publisher, rec.Pos, rec.ContextID, rec.Metadata))
	}
	return dst, nil
}

// valueOf returns the lookup result for a record. If Relay wrote the record, the provider argument is a pseudo peer ID
// (see rows.Relayed), and the result contains the real ID instead.
func valueOf(provider, publisher peer.ID, pos rows.Position, contextID, metadata []byte) Value {
	if p, ok := rows.CutRelayed(provider); ok {
		return Value{Provider: p, ContextID: contextID, Metadata: metadata, Relayed: true}
	}
	return Value{Provider: provider, ContextID: contextID, Metadata: metadata, Publisher: publisher, Pos: pos}
}

// peersOf converts the peer numbers of a record's provider and publisher to peer IDs. The publisher is empty if Relay
// wrote the record.
func peersOf(s *state.State, r engine.Reader, providerNumber, publisherNumber uint32) (provider, publisher peer.ID, err error) {
	if provider, err = s.Peers.Name(r, providerNumber); err != nil {
		return "", "", err
	}
	if _, relayed := rows.CutRelayed(provider); !relayed {
		publisher, err = s.Peers.Name(r, publisherNumber)
	}
	return provider, publisher, err
}

// liveRecord resolves a posting's ID to its record. It returns nil if the record has been removed or has no metadata.
func (l *lookup) liveRecord(id uint64) (*state.CachedRecord, error) {
	// If the lookup has taken a snapshot, use the cache only if there has been no commit since the lookup started.
	// Otherwise the cache may be newer than the snapshot.
	if rec := l.s.Records.Get(id); rec != nil && (l.snap == nil || l.changes%2 == 0 && l.s.Changes.Load() == l.changes) {
		if gone, err := l.isProviderRemoved(rec.Provider); gone || err != nil {
			return nil, err
		}
		return rec, nil
	}
	recID, row, ok, err := resolveID(l.rows(), id)
	if err != nil || !ok || !row.Held() {
		return nil, err
	}
	if gone, err := l.isProviderRemoved(row.Provider); gone || err != nil {
		return nil, err
	}
	rec := &state.CachedRecord{ID: recID, Record: row}
	if rec.ProviderID, rec.Publisher, err = peersOf(l.s, l.rows(), row.Provider, row.Writer); err != nil {
		return nil, err
	}
	if recID == id {
		l.s.Keep(rec, l.changes)
	}
	return rec, nil
}

// resolveID reads the record for a posting's ID. The row of that ID is either the record or a pointer to the record,
// which resolveID follows. ok is false if the postings with this ID have been removed.
func resolveID(r engine.Reader, id uint64) (recID uint64, rec rows.Record, ok bool, err error) {
	recID = id
	row, ok, err := engine.GetRow(r, rows.IDKey(rows.PrefixRecord, id), func(b []byte) (rec rows.Record, err error) {
		if rows.IsForward(b) {
			recID, err = rows.DecodeForward(b)
			return rec, err
		}
		return rows.DecodeRecord(id, b)
	})
	switch {
	case err != nil || !ok:
		return 0, row, false, err
	case recID == id:
		// A record's first generation of postings uses the record's own ID. The row can outlive that generation, so
		// check that the generation still exists.
		return id, row, row.Own.ID == id, nil
	}
	row, ok, err = ReadRecord(r, recID)
	if err == nil && !ok {
		err = fmt.Errorf("record %d is missing, although ID %d refers to it: %w", recID, id, rows.ErrCorrupt)
	}
	return recID, row, ok, err
}

// isProviderRemoved reports whether the provider with the given number is removed, as of the lookup's snapshot. The
// in-memory sets in l.removed may be slightly older or newer than the snapshot, so they serve only as a filter. If
// either set contains the provider, isProviderRemoved checks the snapshot.
func (l *lookup) isProviderRemoved(provider uint32) (bool, error) {
	if !(*l.removed[0])[provider] && !(*l.removed[1])[provider] {
		return false, nil
	}
	// The provider counts as removed only if the snapshot has this row. Without the row, either the removal came after
	// the snapshot, or the snapshot no longer contains any of the provider's records.
	return engine.Has(l.rows(), rows.NumberKey(rows.PrefixRemoved, provider))
}

// CheckMultihash returns ErrInvalid if a multihash is too short or too long.
func CheckMultihash(mh multihash.Multihash) error {
	if len(mh) < 2 || len(mh) > rows.MaxMultihashBytes {
		return fmt.Errorf("multihash of %d bytes: %w", len(mh), rows.ErrInvalid)
	}
	return nil
}
