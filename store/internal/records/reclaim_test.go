package records_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// reclaimLog is a log destination that signals when a reclaim pass has succeeded or failed.
type reclaimLog chan struct{}

func (l reclaimLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("the space of removed records")) {
		l <- struct{}{}
	}
	return len(line), nil
}

// TestReclaimRunsAutomatically removes half of the records of a frozen store, and waits for the store to reclaim their space
// automatically.
func TestReclaimRunsAutomatically(t *testing.T) {
	slowtest.Mark(t)
	cfg := storetest.Config(vfs.NewMem())
	cfg.MemoryBytes = 16 << 20
	cfg.Tuning.MinReclaim = 1000
	reclaimed := make(reclaimLog, 1)
	cfg.Logger = slog.New(slog.NewTextHandler(reclaimed, nil))
	s := storetest.OpenWith(t, cfg)
	const n, each = 20, 2000
	c := storetest.NewChain("pub", "prov")
	for i := range uint64(n) {
		storetest.Write(t, s, c.Next(fmt.Sprint(i), "m"), storetest.Content, storetest.MHs(i*each, each)...)
	}
	storetest.Must(t, s.TruncateLog(t.Context(), true), s.Index.Compact(t.Context()))
	full := settledBytes(s)
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	for i := 0; i < n; i += 2 {
		storetest.Write(t, s, c.Next(fmt.Sprint(i), ""), storetest.Removal)
	}
	if c, err := s.Counts(); err != nil || c.Garbage != n/2*each || c.Postings != n/2*each {
		t.Fatalf("counts %+v %v", c, err)
	}
	storetest.Must(t, s.Sync())
	s.Reclaims.Soon()
	<-reclaimed
	// The size does not halve, because fixed overhead is significant in such a small index.
	if half := settledBytes(s); float64(half) > 0.75*float64(full) {
		t.Errorf("%d bytes of %d are left", half, full)
	}
	if c, err := s.Counts(); err != nil || c.Garbage != 0 || c.Records != n/2 {
		t.Errorf("counts %+v %v", c, err)
	}
	for i := range uint64(n) {
		if got := len(storetest.Found(t, s.State, storetest.MH(i*each+7))); got != int(i%2) {
			t.Fatalf("record %d: %d found", i, got)
		}
	}
	storetest.Must(t, storetest.Sound(s.State))
}

// settledBytes returns the size of the index without obsolete files.
func settledBytes(s *open.Layers) int64 {
	st, err := s.Index.Stats(0)
	if err != nil {
		return 0
	}
	return int64(st.Bytes - st.ObsoleteBytes)
}

// TestReclaimKeepsWhatIsNotDurablyRemoved checks that a reclaim pass keeps the postings of a record whose removal is not yet durable,
// because a power loss would restore that record.
func TestReclaimKeepsWhatIsNotDurablyRemoved(t *testing.T) {
	slowtest.Mark(t)
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MHs(0, 100)...)
	storetest.Write(t, s, c.Next("b", "m"), storetest.Content, storetest.MHs(0, 100)...)
	storetest.Write(t, s, c.Next("a", ""), storetest.Removal)
	storetest.Must(t, records.Reclaim(t.Context(), s.State)) // also makes the removal of "a" durable
	if ids, err := s.Index.Find(s.Index.HashOf(storetest.MH(0))); len(ids) != 1 || err != nil {
		t.Errorf("the index leads to %v, %v; want the record that is left", ids, err)
	}
	storetest.Write(t, s, c.Next("b", ""), storetest.Removal)
	storetest.Must(t, s.Index.Flush(t.Context()))
	_, err := s.Index.Reclaim(t.Context(), 0)
	storetest.Must(t, err)
	s = storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	for i := range uint64(100) {
		got := storetest.Found(t, s.State, storetest.MH(i))
		if len(got) > 1 || (len(got) == 1 && got["b"] != "m") {
			t.Fatalf("found %v", got)
		}
		if p := s.Chains.ProgressSummary("pub"); storetest.Height(p.Mark.Ad) < 4 && len(got) != 1 {
			t.Fatalf("multihash %d is lost although its removal is", i)
		}
	}
}
