package engine_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestLogIsShortenedAndThenLeftAlone checks that truncation brings the log well below its limit, even with the smallest memory setting.
// An idle store must then not flush again.
func TestLogIsShortenedAndThenLeftAlone(t *testing.T) {
	slowtest.Mark(t)
	cfg := storetest.Config(vfs.NewMem())
	cfg.Tuning.LogBytes = 1 << 20
	s := storetest.OpenWith(t, cfg)
	c := storetest.NewChain("pub", "prov")
	for i := range uint64(30) {
		storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MHs(i*10_000, 10_000)...)
	}
	storetest.Must(t, s.Sync())
	storetest.Must(t, s.TruncateLog(t.Context(), true))
	if size := s.Log.Size(); size > s.LogLimit()/2 {
		t.Errorf("log has %d bytes after it was shortened, which begins again at %d", size, s.LogLimit())
	}
	flushes := func() int64 { return s.Rows.Metrics().Flush.Count }
	before := flushes()
	for range 3 { // wake the truncation task although it has nothing to do
		s.ShortenLog()
	}
	s.ShortenLog() // waits until the earlier wake-ups were received
	if after := flushes(); after != before {
		t.Errorf("%d flushes of an idle store", after-before)
	}
}
