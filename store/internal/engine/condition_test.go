package engine_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestConditionReportsNoSpace checks that Condition reports ErrNoSpace exactly while the last measurement shows a full disk.
func TestConditionReportsNoSpace(t *testing.T) {
	fs := vfs.NewMem()
	cfg := storetest.Config(fs)
	cfg.ReserveBytes = 64 << 10
	setFree(fs, 1<<20)
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	want := func(no error) {
		t.Helper()
		s.MeasureSpace()
		if c := s.Condition(); !errors.Is(c.NoSpace, no) || c.Failed != nil {
			t.Errorf("condition %+v, want %v", c, no)
		}
	}
	want(nil)
	setFree(fs, 1<<10)
	want(engine.ErrNoSpace)
	setFree(fs, 1<<20)
	want(nil)
	storetest.Must(t, s.Close())
	if c := s.Condition(); c.Failed != nil || c.DurableLag != 0 {
		t.Errorf("condition of a closed store: %+v", c)
	}
}

// TestSyncRecordsCommitAge checks that a sync records, in a histogram, how long its oldest commit took to become durable.
func TestSyncRecordsCommitAge(t *testing.T) {
	cfg := storetest.Config(vfs.NewMem())
	reg := prometheus.NewRegistry()
	cfg.Registerer = reg
	s := storetest.OpenWith(t, cfg)
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, s.Sync())
	n, err := testutil.GatherAndCount(reg, "signpost_store_durable_seconds", "signpost_store_follow_seconds", "signpost_store_followers")
	if err != nil || n != 3 {
		t.Fatalf("%d metrics, %v", n, err)
	}
	all, err := reg.Gather()
	storetest.Must(t, err)
	for _, f := range all {
		if f.GetName() == "signpost_store_durable_seconds" && f.Metric[0].Histogram.GetSampleCount() == 0 {
			t.Error("a commit became durable, and no age of it is told")
		}
	}
}
