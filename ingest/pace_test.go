package ingest

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/signpost-index/signpost/store"
)

// TestLanesArePacedOnlyDuringLookups checks that lanes, the goroutines that apply ads, are throttled only while lookups arrive. The
// ads are too small to cause a flush, so only the lanes contribute to the measured waiting time.
func TestLanesArePacedOnlyDuringLookups(t *testing.T) {
	c, reg := newTestChain(t), prometheus.NewRegistry()
	n := openNodeOn(t, store.Config{Dir: "data", FS: vfs.NewMem(), MemoryBytes: 64 << 20, Registerer: reg}, nil, c)
	waited := func() float64 {
		all, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		at := slices.IndexFunc(all, func(m *dto.MetricFamily) bool { return m.GetName() == "signpost_postings_paced_seconds_total" })
		return all[at].GetMetric()[0].GetCounter().GetValue()
	}
	c.content("alone", 10)
	n.notify(c, c.head)
	n.untilApplied(c, c.head)
	if seconds := waited(); seconds != 0 {
		t.Errorf("ingest waited %v s without a lookup", seconds)
	}
	n.until("a lane takes a turn beside lookups", func() bool {
		c.content(c.head.String(), 10)
		n.found(testMultihashes(t, "alone", 10)[0])
		n.notify(c, c.head)
		n.untilApplied(c, c.head)
		return waited() > 0
	})
}
