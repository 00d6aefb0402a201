package damage

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store"
)

func TestScrubKeepsItsScheduleAcrossRestarts(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		st, err := store.Open(store.Config{Dir: "store", FS: vfs.NewMem(), MemoryBytes: 16 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer st.Close()
		// runFor starts a scrub with an interval of ten minutes, and returns the number of passes that it finishes.
		runFor := func(d time.Duration) int {
			var log bytes.Buffer
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			record := Open(dir, slog.New(slog.NewTextHandler(&log, nil)))
			record.SetStore(st)
			if err := record.Scrub(ctx, 10*time.Minute); err != nil {
				t.Fatal(err)
			}
			return strings.Count(log.String(), "scrubbed the store")
		}
		if got := runFor(6 * time.Minute); got != 0 {
			t.Errorf("got %d passes within the first interval, want 0", got)
		}
		if got := runFor(6 * time.Minute); got != 1 {
			t.Errorf("got %d passes although the first interval has ended since the previous start, want 1", got)
		}

		// A scrub pass takes no virtual time, so the test cannot interrupt one. Instead, write the state that an interrupted pass would
		// leave.
		if err := Open(dir, slog.Default()).change(func(s *state) { s.Cursor.Region = 200 }); err != nil {
			t.Fatal(err)
		}
		if got := runFor(time.Minute); got != 1 {
			t.Errorf("got %d passes after an interrupted one, want 1 without waiting for the interval", got)
		}
	})
}
