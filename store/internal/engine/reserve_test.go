package engine_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func setFree(fs *vfs.MemFS, free uint64) {
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: free, TotalBytes: 1 << 40})
}

// TestReserveRejectsNewContent simulates another program filling the disk. The store must reject new content without writing any of it,
// allow all other operations, and accept content again once space is freed.
func TestReserveRejectsNewContent(t *testing.T) {
	fs := vfs.NewMem()
	cfg := storetest.Config(fs)
	metrics := prometheus.NewRegistry()
	cfg.Registerer = metrics
	cfg.ReserveBytes = 64 << 10 // with this reserve, the store measures free space after every 102 multihashes
	setFree(fs, 1<<20)
	s := storetest.OpenWith(t, cfg)
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))

	setFree(fs, 64<<10-1)
	refused := c.Next("b", "m")
	var err error
	until := func(want error) {
		t.Helper()
		for range 2 { // try twice, because the first write may still use an outdated measurement of free space
			if err = storetest.TryWrite(s, refused, storetest.Content, storetest.MHs(1000, 103)...); errors.Is(err, want) {
				return
			}
		}
		t.Fatalf("put: %v, want %v", err, want)
	}
	until(engine.ErrNoSpace)
	for _, part := range []string{"data", "0 MiB free", "free space there"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("error %q does not say %q", err, part)
		}
	}
	if n := storetest.Metric(t, metrics, "no_space"); n != 1 {
		t.Errorf("no_space metric is %v", n)
	}
	storetest.Write(t, s, c.Next("a", "m2"), storetest.Metadata)
	if got := storetest.Found(t, s.State, storetest.MH(1)); got["a"] != "m2" {
		t.Errorf("found %v", got)
	}
	storetest.Write(t, s, c.Next("a", ""), storetest.Removal)
	if got := storetest.Found(t, s.State, storetest.MH(1)); len(got) != 0 {
		t.Errorf("found %v after removal", got)
	}
	storetest.Must(t, s.Chains.SetPublisherAddrs("pub", []string{"a"}), s.Sync())

	setFree(fs, 64<<10) // writes resume only when free space exceeds the reserve by a margin
	until(engine.ErrNoSpace)
	setFree(fs, 68<<10)
	until(nil)
	if got := storetest.Found(t, s.State, storetest.MHs(1000, 1)[0]); got["b"] != "m" {
		t.Errorf("found %v after room came back", got)
	}
	if n := storetest.Metric(t, metrics, "no_space"); n != 0 {
		t.Errorf("no_space metric is %v", n)
	}
	setFree(fs, 1)
	refused = c.Next("c", "m")
	until(engine.ErrNoSpace)
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	until(engine.ErrFrozen)
}

// TestReserveOfZeroAcceptsContent checks that a store without a reserve accepts content even if no space is free.
func TestReserveOfZeroAcceptsContent(t *testing.T) {
	fs := vfs.NewMem()
	setFree(fs, 0)
	cfg := storetest.Config(fs)
	cfg.ReserveBytes = -1
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	w, err := storetest.Begin(s, storetest.NewChain("pub", "prov").Next("a", "m"))
	storetest.Must(t, err)
	if err := w.Put([]multihash.Multihash{storetest.MH(1)}); err != nil {
		t.Errorf("put without a reserve: %v", err)
	}
	storetest.Must(t, s.Close())
}
