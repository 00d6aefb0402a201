package records

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store has the methods of a store that are about records and providers.
type Store struct{ s *state.State }

// On returns the methods for a state.
func On(s *state.State) *Store { return &Store{s} }

// Find returns the records that a multihash belongs to, oldest first, at most the 16,384
// oldest. The answer is that of one moment during the call. Find never writes.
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
	err := atOneMoment(s, func(l *lookup, limit int) (more bool, err error) {
		if l.ids, err = s.Index.AppendFind(l.ids[:0], h, limit); err != nil {
			return false, err
		}
		values, err = l.values(values[:0], l.ids)
		return limit > 0 && len(l.ids) == limit && len(values) < limit, err
	})
	if err != nil {
		s.Metrics.FindErrors.Inc()
		return nil, fmt.Errorf("find %s: %w", mh, err)
	}
	return answer(s, values), nil
}

// answer counts a lookup, and cuts what it found to the bound.
func answer(s *state.State, values []Value) []Value {
	if len(values) == 0 {
		s.Metrics.Misses.Inc()
	} else {
		s.Metrics.Hits.Inc()
	}
	return values[:min(len(values), maxFound(s))]
}

// MaxBatch is how many multihashes FindBatch takes.
const MaxBatch = 1000

// UndecidedError says that some multihashes of a batch could not be looked up,
// by their places in it. The answers of all others are right.
type UndecidedError struct {
	Keys []int
	Err  error // of one of them
}

func (e *UndecidedError) Error() string {
	return fmt.Sprintf("%d of the batch could not be looked up: %v", len(e.Keys), e.Err)
}

// Unwrap returns Err.
func (e *UndecidedError) Unwrap() error { return e.Err }

// FindBatch is Find for up to MaxBatch multihashes: the i-th answer is that of mhs[i]. All are
// of one moment. If some cannot be looked up, the error is an UndecidedError, and each answer is of a
// moment of its own.
func (c *Store) FindBatch(mhs []multihash.Multihash) ([][]Value, error) {
	if len(mhs) > MaxBatch {
		return nil, fmt.Errorf("find %d multihashes, at most %d: %w", len(mhs), MaxBatch, rows.ErrInvalid)
	}
	if err := c.s.Enter(); err != nil {
		return nil, err
	}
	defer c.s.Exit()
	answers, hs := make([][]Value, len(mhs)), c.s.Index.HashAll(nil, mhs)
	err := atOneMoment(c.s, func(l *lookup, limit int) (more bool, err error) {
		found, err := c.s.Index.FindBatch(hs, limit)
		for i := 0; i < len(found) && err == nil; i++ {
			answers[i], err = l.values(answers[i][:0], found[i])
			more = more || limit > 0 && len(found[i]) == limit && len(answers[i]) < limit
		}
		return more, err
	})
	if err == nil {
		for i := range answers {
			answers[i] = answer(c.s, answers[i])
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

// defaultMaxFound bounds the records that a lookup returns, of which it keeps the
// oldest: millions of contexts name a common block, such as an empty directory.
const defaultMaxFound = 16384

func maxFound(s *state.State) int { return cmp.Or(s.Config.MaxFound, defaultMaxFound) }

// maxFindTries bounds how often a lookup begins again because IDs became dead
// meanwhile, which happens at most once a sync. During the last try no ID can become dead, so
// that the lookup succeeds however long it takes.
const maxFindTries = 4

// atOneMoment runs find with a lookup of one moment, and tells it how many records to keep.
//
// The moment is that of a snapshot of the rows, taken before the index is read. Multihashes
// put later do no harm: the snapshot does not know their IDs, or their ad is not
// committed. But if an ID becomes dead after the snapshot, the index may have dropped
// postings of a record that the snapshot still shows. Then all begins again.
//
// The first try takes a snapshot only for records that are not in memory. It counts if no row
// has changed between its beginning and that snapshot, or its end.
//
// The index counts IDs towards the limit whose removal is not durable yet. If that may
// have kept records out, find returns more, and runs again without a limit.
func atOneMoment(s *state.State, find func(l *lookup, limit int) (more bool, err error)) error {
	limit := maxFound(s)
	for try := 1; ; try++ {
		if try == maxFindTries {
			s.Dead.Hold.RLock()
			defer s.Dead.Hold.RUnlock()
		}
		epoch := s.Dead.Epoch.Load()
		l := newLookup(s)
		if try > 1 {
			l.fix()
		}
		more, err := find(l, limit)
		whole := l.whole()
		if err = errors.Join(err, l.close()); err != nil {
			return err
		}
		switch {
		case more && limit > 0:
			limit = 0
		case whole && s.Dead.Epoch.Load() == epoch:
			return nil
		}
	}
}

// lookup reads the rows of one moment.
type lookup struct {
	s       *state.State
	changes uint64              // DB.Changes before the moment
	snap    *engine.Snapshot    // nil: all that was read is in memory
	late    bool                // rows have changed before the snapshot
	removed [2]*map[uint32]bool // provider numbers removed just before and after the moment
	ids     []uint64
}

func newLookup(s *state.State) *lookup {
	l := &lookup{s: s, changes: s.Changes.Load()}
	removed := s.Peers.Removed.Load()
	l.removed = [2]*map[uint32]bool{removed, removed}
	if l.changes%2 == 1 {
		l.fix()
	}
	return l
}

// fix makes now the moment, before the index is read.
func (l *lookup) fix() {
	if l.snap == nil {
		l.snap = l.s.Rows.NewSnapshot()
		l.removed[1] = l.s.Peers.Removed.Load()
	}
}

// rows returns the snapshot.
func (l *lookup) rows() *engine.Snapshot {
	if l.snap == nil {
		l.fix()
		l.late = l.s.Changes.Load() != l.changes
	}
	return l.snap
}

// whole tells whether all that was read is of one moment.
func (l *lookup) whole() bool { return !l.late && (l.snap != nil || l.s.Changes.Load() == l.changes) }

func (l *lookup) close() error {
	if l.snap == nil {
		return nil
	}
	return l.snap.Close()
}

// values appends what record IDs lead to, ascending: IDs of removed records
// lead nowhere, several of one record give one value.
func (l *lookup) values(dst []Value, ids []uint64) ([]Value, error) {
	var seen map[uint64]bool
	if len(ids) > 1 {
		seen = make(map[uint64]bool, len(ids))
	}
	for _, id := range ids {
		rec, err := l.held(id)
		if err != nil {
			return dst, err
		}
		if rec == nil || seen[rec.ID] {
			continue
		}
		if seen != nil {
			seen[rec.ID] = true
		}
		if p, ok := rows.CutRelayed(rec.ProviderID); ok {
			dst = append(dst, Value{Provider: p, ContextID: rec.ContextID, Metadata: rec.Metadata, Relayed: true})
			continue
		}
		dst = append(dst, Value{Provider: rec.ProviderID, ContextID: rec.ContextID, Metadata: rec.Metadata, Publisher: rec.Publisher, Pos: rec.Pos})
	}
	return dst, nil
}

// held follows the ID of a posting to its record; nil if the record is removed or has no metadata.
func (l *lookup) held(id uint64) (*state.CachedRecord, error) {
	// With a snapshot, memory is of the same moment only until a row changes.
	if rec := l.s.Records.Get(id); rec != nil && (l.snap == nil || l.changes%2 == 0 && l.s.Changes.Load() == l.changes) {
		if gone, err := l.gone(rec.Provider); gone || err != nil {
			return nil, err
		}
		return rec, nil
	}
	recID, row, ok, err := follow(l.rows(), id)
	if err != nil || !ok || !row.Held() {
		return nil, err
	}
	if gone, err := l.gone(row.Provider); gone || err != nil {
		return nil, err
	}
	rec := &state.CachedRecord{ID: recID, Record: row}
	if rec.ProviderID, err = l.s.Peers.Name(l.rows(), row.Provider); err != nil {
		return nil, err
	}
	if _, relayed := rows.CutRelayed(rec.ProviderID); !relayed {
		if rec.Publisher, err = l.s.Peers.Name(l.rows(), row.Writer); err != nil {
			return nil, err
		}
	}
	if recID == id {
		l.s.Keep(rec, l.changes)
	}
	return rec, nil
}

// follow follows the ID of a posting to its record; ok is false if the posting's generation
// was removed.
func follow(r engine.Reader, id uint64) (recID uint64, rec rows.Record, ok bool, err error) {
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
		// The row of a record whose own generation was removed may still be there.
		return id, row, row.Own.ID == id, nil
	}
	row, ok, err = ReadRecord(r, recID)
	if err == nil && !ok {
		err = fmt.Errorf("record %d, that of ID %d, is missing: %w", recID, id, rows.ErrCorrupt)
	}
	return recID, row, ok, err
}

// gone tells whether a provider's number was removed at the moment of the
// lookup. A number that was removed just before may be swept by now, and one removed
// just after still counts. So the snapshot decides.
func (l *lookup) gone(provider uint32) (bool, error) {
	if !(*l.removed[0])[provider] && !(*l.removed[1])[provider] {
		return false, nil
	}
	// If the snapshot does not have the row, the provider was removed after the moment, or its
	// sweep had ended: then no record of it is in the snapshot.
	return engine.Has(l.rows(), rows.NumberKey(rows.PrefixRemoved, provider))
}

// CheckMultihash refuses a multihash of impossible length.
func CheckMultihash(mh multihash.Multihash) error {
	if len(mh) < 2 || len(mh) > rows.MaxMultihashBytes {
		return fmt.Errorf("multihash of %d bytes: %w", len(mh), rows.ErrInvalid)
	}
	return nil
}
