package storetest

import (
	"context"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Sound verifies that all rows are valid and consistent, and that the in-memory count of cursors matches the
// rows.
func Sound(s *state.State) error {
	var cursors int
	err := s.Read(func(t *state.Tx) error {
		cursors = -t.Cursors()
		return engine.ScanPrefix(s.Rows, []byte{rows.PrefixCursor}, func(_, _ []byte) error { cursors++; return nil })
	})
	if err != nil || cursors != 0 {
		return fmt.Errorf("%d more cursors than were counted: %w", cursors, err)
	}
	snap := s.Rows.NewSnapshot()
	defer snap.Close()
	return integrity.VerifyRows(context.Background(), s, snap, func(key []byte, err error) error {
		return fmt.Errorf("row %q: %w", key, err)
	})
}
