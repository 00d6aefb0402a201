package transfer

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store is the target and the source of copies. It is safe for concurrent use. A store must have only one.
type Store struct {
	s    *state.State
	logs *factlog.Store

	mu      sync.Mutex
	claimed map[Segment]bool // the segments that a call of Copy is working on
}

// New returns the copies of a store.
func New(logs *factlog.Store) *Store {
	return &Store{s: logs.State(), logs: logs, claimed: make(map[Segment]bool)}
}

// Copy copies the items that a source has of some segments, beyond those that the store has. The items are durable when it returns nil.
// An unfinished copy of a segment is completed instead of extended, or abandoned if the source cannot complete it.
//
// A segment that fails does not stop the others, unless the source drops it during the scan. Its error wraps ErrGone, factlog.ErrUnwanted,
// engine.ErrConflict if it was abandoned, or factlog.ErrBusy, which includes that another call is copying it. Copy returns engine.ErrFrozen
// if the store accepts no content.
func (c *Store) Copy(ctx context.Context, source Source, segments []Segment) error {
	incarnation, err := c.currentIncarnation()
	if err != nil {
		return err
	}
	j := &job{Store: c, source: source, incarnation: incarnation, ended: make(map[Segment]error)}
	var errs []error
	try := func(s Segment, err error) bool {
		if err != nil {
			errs = append(errs, fmt.Errorf("copy %s: %w", s, err))
		}
		return err == nil
	}

	var started []Segment
	for _, s := range segments {
		if !try(s, c.claim(s)) {
			continue
		}
		defer c.release(s)
		if try(s, j.reserve(ctx, s)) {
			started = append(started, s)
		}
	}
	if err := j.load(ctx, started); err != nil {
		return errors.Join(append(errs, fmt.Errorf("copy postings: %w", err))...)
	}
	for _, s := range started {
		if try(s, j.ended[s]) {
			try(s, j.show(ctx, s))
		}
	}
	return errors.Join(append(errs, j.write(c.s.Syncer.Sync))...)
}

// Abandon ends the unfinished copy of a segment, if there is one, and frees its postings. A running Copy then fails for that segment.
func (c *Store) Abandon(s Segment) error {
	_, err := c.logs.Update("abandon the copy of a segment of", s.Publisher, func(t *factlog.Tx) error {
		t.AbandonCopy(s.ID)
		return nil
	})
	return err
}

func (c *Store) claim(s Segment) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.claimed[s] {
		return fmt.Errorf("it is already being copied: %w", factlog.ErrBusy)
	}
	c.claimed[s] = true
	return nil
}

func (c *Store) release(s Segment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.claimed, s)
}

func (c *Store) currentIncarnation() (uint64, error) {
	if err := c.s.Enter(); err != nil {
		return 0, err
	}
	defer c.s.Exit()
	return c.s.Incarnation, nil
}

// job is one call of Copy.
type job struct {
	*Store
	source      Source
	incarnation uint64
	ended       map[Segment]error // the segments whose copy the store has ended during the scan
}

// write runs fn as a write operation. It fails if the store has recovered from a failure, which may have undone the job's earlier writes.
func (j *job) write(fn func() error) error {
	if err := j.s.EnterWrite(); err != nil {
		return err
	}
	defer j.s.Exit()
	if j.s.Incarnation != j.incarnation {
		return fmt.Errorf("the store has recovered from a failure during the copy: %w", engine.ErrFailed)
	}
	return fn()
}

// update runs fn as a transaction on the log of a segment.
func (j *job) update(s Segment, fn func(*factlog.Tx)) error {
	return j.write(func() error {
		_, err := j.s.Update(j.transaction(s, fn))
		return err
	})
}

func (j *job) transaction(s Segment, fn func(*factlog.Tx)) func(*state.Tx) error {
	return func(st *state.Tx) error {
		return j.logs.UpdateIn(st, s.Publisher, func(t *factlog.Tx) error {
			fn(t)
			return nil
		})
	}
}

// remaining returns the part of a segment that its unfinished copy has yet to show, and the state of that copy.
func (j *job) remaining(s Segment) (Range, rows.Incoming) {
	row := j.logs.Segment(s.Publisher, s.ID)
	return Range{Segment: s, After: row.Have, Through: row.Incoming.Through}, row.Incoming
}

// reservationBytes is about what the write-ahead log gets for one reservation.
const reservationBytes = 32

// reserve starts or resumes the copy of a segment, and takes it to the stage rows.Loading.
func (j *job) reserve(ctx context.Context, s Segment) error {
	if err := rows.CheckPeer("publisher", s.Publisher); err != nil {
		return err
	}
	r, incoming := j.remaining(s)
	first, err := j.source.Numbers(ctx, s, r.After)
	source := primedSource{j.source, r.After, first}
	switch {
	case err != nil:
		return err
	case first.Have < incoming.Through:
		return errors.Join(ErrGone, j.Abandon(s))
	}
	if err := j.write(func() error { return j.admit(0) }); err != nil && incoming.Stage != rows.Showing {
		return err
	}
	if err := j.update(s, func(t *factlog.Tx) { t.Fail(t.StartCopy(s.ID, first.Have)) }); err != nil {
		return err
	}
	if r, incoming = j.remaining(s); incoming.Stage != rows.Reserving {
		return nil
	}
	err = listNumbers(ctx, source, r, func(page factlog.LocalPage, _ bool) error {
		for items := page.Items; len(items) > 0; {
			if err := j.write(func() error { return j.admit(len(items) * reservationBytes) }); err != nil {
				return err
			}
			var n int
			err := j.update(s, func(t *factlog.Tx) {
				n = min(len(items), t.StepSize())
				t.Reserve(s.ID, items[:n])
			})
			if err != nil {
				return err
			}
			items = items[n:]
		}
		return nil
	})
	if err != nil {
		return err
	}
	return j.update(s, func(t *factlog.Tx) { t.AdvanceCopy(s.ID, rows.Reserving) })
}

// admit returns an error unless the store accepts content of the given size.
func (j *job) admit(bytes int) error { return j.s.Admit("", bytes, func() error { return nil }) }

// primedSource is a source from which one page of a segment's numbers has already been fetched. Most segments have no further page.
type primedSource struct {
	Source
	after uint32
	page  factlog.LocalPage
}

func (p primedSource) Numbers(ctx context.Context, s Segment, after uint32) (factlog.LocalPage, error) {
	if after == p.after {
		return p.page, nil
	}
	return p.Source.Numbers(ctx, s, after)
}

// show ends the copy of a segment whose postings are durable.
func (j *job) show(ctx context.Context, s Segment) error {
	for r, incoming := j.remaining(s); incoming.Stage == rows.Showing; r, incoming = j.remaining(s) {
		page, err := j.source.Items(ctx, s, r.After)
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if page.Segment != s.ID || page.Through <= r.After {
			return ErrGone
		}
		if err := j.logs.CheckPage(&page); err != nil {
			return err
		}
		for done := false; !done; {
			if err := j.update(s, func(t *factlog.Tx) { done = t.Show(&page) }); err != nil {
				return err
			}
		}
	}
	return nil
}
