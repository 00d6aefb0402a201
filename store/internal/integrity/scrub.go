package integrity

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store finds corruption in a running store, and restores lost postings from another store with the same index secret. It is
// safe for concurrent use.
type Store struct{ s *state.State }

// On returns the Store for s.
func On(s *state.State) Store { return Store{s} }

const (
	regions = 256
	// scrubRows is the number of rows that one call of Scrub reads.
	scrubRows = 1 << 16
)

// Scrub verifies the checksums of the part of the store that starts at the cursor. It returns the cursor of the next part,
// which is zero after the last one. Damaged postings are recorded as lost shortly afterwards, and a damaged log is
// truncated. Damaged rows cannot be dropped, so Scrub describes them in damagedRows.
//
// A pass reads the regions of the postings, then the rows, and then the log. Unlike Check, it holds
// no snapshot between calls, so it cannot compare related rows.
func (c Store) Scrub(ctx context.Context, at ScrubCursor) (next ScrubCursor, damagedRows string, err error) {
	err = c.s.UntilFailure(ctx, "scrub store", func(ctx context.Context) (err error) {
		if at.Region < regions {
			next.Region = max(at.Region, 0) + 1
			return c.s.Index.Scrub(ctx, uint8(next.Region-1))
		}
		next.Row, damagedRows, err = c.scrubRows(ctx, at.Row)
		if err != nil || next.Row != nil {
			next.Region = regions
			return err
		}
		_, err = repairLog(ctx, c.s)
		return err
	})
	return next, damagedRows, err
}

// scrubRows reads the rows that start at a key, and the tables that start among them. It returns the key at which to continue, or nil at
// the end. After damage, it skips the remaining rows, because the database has to be replaced anyway.
func (c Store) scrubRows(ctx context.Context, from []byte) (next []byte, damage string, err error) {
	if from == nil {
		c.s.ForgetBlocks() // otherwise a pass would never read the blocks that lookups keep in the cache
	}
	last := bytes.Clone(from)
	read := 0
	err = engine.Scan(c.s.Rows, from, []byte{0xff}, func(key, _ []byte) error {
		last = append(last[:0], key...)
		read++
		if read > scrubRows {
			next = last
			return engine.ErrStop
		}
		return nil
	})
	if database.IsDamage(err) || errors.Is(err, rows.ErrCorrupt) {
		return nil, fmt.Sprintf("the rows after %q are unreadable: %v", last, err), nil
	}
	if err != nil {
		return nil, "", err
	}
	err = verifyRowTables(ctx, c.s, from, next, func(d Damage) error {
		damage = fmt.Sprintf("%s is unreadable: %v", d.What, d.Err)
		return nil
	})
	if damage != "" {
		return nil, damage, err
	}
	return next, "", err
}

// ScrubCursor is a point in a pass over the whole store. The zero value is its start.
type ScrubCursor struct {
	Region int    `json:",omitzero"`  // the number of regions of the postings that are done
	Row    []byte `json:",omitempty"` // the key of the next row, once all regions are done
}

// IsZero reports whether c is the start of a pass.
func (c ScrubCursor) IsZero() bool { return c.Region == 0 }
