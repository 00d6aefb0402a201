package storetest

import (
	"testing"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/state"
)

// OpenReader opens a store in the format with segments, and closes it when the test ends.
func OpenReader(t testing.TB, cfg engine.Config) (*state.State, *reconcile.Reader) {
	t.Helper()
	s, reader, err := open.Segments(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { Must(t, s.Close()) })
	return s, reader
}

// CountRows returns the number of rows whose keys start with a prefix.
func CountRows(t testing.TB, s *state.State, prefix byte) (n int) {
	t.Helper()
	Must(t, engine.ScanPrefix(s.Rows, []byte{prefix}, func(_, _ []byte) error {
		n++
		return nil
	}))
	return n
}
