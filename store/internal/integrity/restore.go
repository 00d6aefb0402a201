package integrity

import (
	"context"
	"errors"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
)

// This file tracks the restoration of lost postings. Package transfer copies them from another store.

// Loss describes the postings that a store may have lost.
type Loss struct {
	Spans []postings.Span
	// Version changes with each further loss, and Incarnation when the store recovers from a disk failure.
	Version, Incarnation uint64
}

// Lost returns the ranges of hashes that may have lost postings. It waits for a running flush or compaction.
func (c Store) Lost() (loss Loss, err error) {
	if err := c.s.Enter(); err != nil {
		return loss, err
	}
	defer c.s.Exit()
	loss.Spans, loss.Version = c.s.Index.Lost()
	loss.Incarnation = c.s.Incarnation
	return loss, nil
}

// Flush makes the restored postings durable. It fails if the store has recovered from a disk failure since the loss was
// read, because that may have discarded them.
func (c Store) Flush(ctx context.Context, loss Loss) error {
	return c.s.Write("flush restored postings", nil, func() error {
		if c.s.Incarnation != loss.Incarnation {
			return fmt.Errorf("the store has recovered from a failure: %w", engine.ErrFailed)
		}
		return errors.Join(c.s.Index.Flush(ctx), c.s.Disk.Err())
	})
}

// MarkRestored clears the record of lost postings. It returns false if there was a further loss.
func (c Store) MarkRestored(loss Loss) (done bool, err error) {
	err = c.s.Write("mark store as complete", nil, func() (err error) {
		if c.s.Incarnation == loss.Incarnation {
			done, err = c.s.Index.MarkRestored(loss.Version)
		}
		return errors.Join(err, c.s.Disk.Err())
	})
	return done && err == nil, err
}
