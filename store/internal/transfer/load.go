package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// loader receives the postings of one scan. They bypass the write-ahead log, and become durable with the index's next flush.
type loader struct {
	*job
	ranges  []Range
	records map[uint64]uint64 // the reserved record IDs, by wireID
	from    postings.Hash     // the lowest hash that any of the ranges still needs

	loaded uint64 // the result of the latest call of LoadPostings
	// The scan has reached the hash pending. That can be saved once the index has made the call of LoadPostings number pendingAt durable.
	pending    postings.Hash
	pendingAt  uint64
	isComplete bool
}

// load takes the copies that are in the stage rows.Loading to the next one.
func (j *job) load(ctx context.Context, segments []Segment) error {
	if len(segments) == 0 {
		return nil
	}
	// A reserved ID can be discarded during the scan, and must then stay dead until no more of its postings arrive.
	name := segments[0].String()
	j.s.Dead.SetLoading(name, true)
	defer j.s.Dead.SetLoading(name, false)

	l := &loader{job: j, records: make(map[uint64]uint64)}
	for _, s := range segments {
		if err := l.add(s); err != nil {
			return err
		}
	}
	if len(l.records) > 0 {
		if err := l.scan(ctx); err != nil {
			return err
		}
	}
	return l.write(func() error {
		return l.s.WithoutTruncation(func() error {
			return l.save(func(t *factlog.Tx, r Range) { t.AdvanceCopy(r.ID, rows.Loading) })
		})
	})
}

// add includes a segment in the scan, if its postings have yet to be loaded.
func (l *loader) add(s Segment) error {
	r, incoming := l.remaining(s)
	if incoming.Stage != rows.Loading {
		return nil
	}
	if len(l.ranges) == 0 || bytes.Compare(incoming.Loaded[:], l.from[:]) < 0 {
		l.from = incoming.Loaded
	}
	l.ranges = append(l.ranges, r)
	for after, more := r.After, true; more; {
		err := l.logs.View("list the reserved items of", s.Publisher, func(t *factlog.Tx) error {
			items := t.Reserved(s.ID, after)
			for _, item := range items {
				l.records[wireID(len(l.ranges)-1, item.N)] = item.Record
				after = item.N
			}
			more = len(items) > 0
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// scan loads the postings, and makes them durable.
func (l *loader) scan(ctx context.Context) error {
	// Postings on disk must not have IDs that a crash makes available again.
	if err := l.write(l.s.Syncer.Sync); err != nil {
		return err
	}
	if err := l.source.Postings(ctx, l.ranges, l.from, l.receive); err != nil {
		return err
	}
	if !l.isComplete {
		return fmt.Errorf("the source has ended the scan early: %w", rows.ErrInvalid)
	}
	return l.write(func() error { return errors.Join(l.s.Index.Flush(ctx), l.s.Disk.Err()) })
}

func (l *loader) receive(page []postings.Posting, next postings.Hash) error {
	for i := range page {
		page[i].ID = l.records[page[i].ID] // LoadPostings skips the ID 0
	}
	return l.write(func() error {
		for part := range slices.Chunk(page, l.s.Quota.StepBytes()/hashBytes) {
			l.s.AwaitFollowers()
			err := l.s.Admit("", len(part)*hashBytes, func() error {
				number, err := l.s.LoadPostings(part)
				l.loaded = max(l.loaded, number)
				return err
			})
			if err != nil {
				return err
			}
			l.s.Metrics.Puts.Add(float64(len(part)))
		}
		l.isComplete = next == postings.Hash{}
		return l.noteProgress(next)
	})
}

// noteProgress saves how far the scan has durably come, about once for each flush of the index.
func (l *loader) noteProgress(next postings.Hash) error {
	if l.pending == (postings.Hash{}) {
		if l.loaded > l.pendingAt {
			l.pending, l.pendingAt = next, l.loaded
		}
		return nil
	}
	if l.s.Index.Loaded() < l.pendingAt {
		return nil
	}
	return l.s.TryWithoutTruncation(func() error {
		reached := l.pending
		l.pending = postings.Hash{}
		return l.save(func(t *factlog.Tx, r Range) { t.NoteLoaded(r.ID, reached) })
	})
}

// save records for each range that postings are durable. It must run without truncation, so that no snapshot of the store has that record
// without the postings. A segment that has been abandoned or withdrawn fails alone, because the others would need another scan.
func (l *loader) save(change func(*factlog.Tx, Range)) error {
	remaining := 0
	for _, r := range l.ranges {
		if l.ended[r.Segment] != nil {
			continue
		}
		err := l.s.UpdateWithoutWaiting(l.transaction(r.Segment, func(t *factlog.Tx) { change(t, r) }))
		switch {
		case err == nil:
			remaining++
		case errors.Is(err, factlog.ErrUnwanted), errors.Is(err, factlog.ErrBusy), errors.Is(err, engine.ErrConflict):
			l.ended[r.Segment] = err
		default:
			return fmt.Errorf("%s: %w", r.Segment, err)
		}
	}
	if remaining == 0 && len(l.ranges) > 0 && !l.isComplete {
		first := l.ranges[0].Segment
		return fmt.Errorf("%s: %w", first, l.ended[first])
	}
	return nil
}
