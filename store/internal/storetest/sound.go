package storetest

import (
	"context"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Sound verifies that all rows are valid and consistent.
func Sound(s *state.State) error {
	snap := s.Rows.NewSnapshot()
	defer snap.Close()
	return integrity.VerifyRows(context.Background(), s, snap, func(key []byte, err error) error {
		return fmt.Errorf("row %q: %w", key, err)
	})
}
