package engine

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/testutil/clocktest"
)

// TestFreeSpaceRecoveryIsNoticed checks that free space is measured periodically, even if nothing is written.
func TestFreeSpaceRecoveryIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		var log strings.Builder
		cfg := Config{FS: fs, Dir: "data", ReserveBytes: 1 << 20, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		w := newSpace(cfg, prometheus.NewGauge(prometheus.GaugeOpts{}))
		if err := w.Admit(1); err != nil {
			t.Errorf("a file system that does not say how much is free: %v", err)
		}
		leave(fs, 1<<19)
		if err := w.Admit(1); err != nil {
			t.Errorf("looked again at once: %v", err)
		}
		for range 3 {
			time.Sleep(spaceEvery)
			if err := w.Admit(0); !errors.Is(err, ErrNoSpace) {
				t.Errorf("half of the reserve is free: %v", err)
			}
		}
		leave(fs, 1<<21)
		time.Sleep(spaceEvery)
		if err := w.Admit(0); err != nil {
			t.Errorf("twice the reserve is free: %v", err)
		}
		if n := strings.Count(log.String(), "\n"); n != 2 {
			t.Errorf("%d lines of log for two changes:\n%s", n, log.String())
		}
	})
}

// TestFreeSpaceChecksBoundPutsBetweenThem checks that free space is measured again after a limited amount of data, even if no time passes.
func TestFreeSpaceChecksBoundPutsBetweenThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		cfg := Config{FS: fs, Dir: "data", ReserveBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler)}
		w := newSpace(cfg, prometheus.NewGauge(prometheus.GaugeOpts{}))
		leave(fs, 1<<21)
		if err := w.Admit(1); err != nil {
			t.Fatal(err)
		}
		leave(fs, 0)
		put := 0
		for ; w.Admit(100) == nil; put += 100 {
		}
		if put > 1<<20/spaceParts {
			t.Errorf("%d bytes were put before the disk was looked at, with a reserve of 1 MiB", put)
		}
	})
}

func TestReserveFollowsMemory(t *testing.T) {
	for _, c := range []struct{ reserve, memory, want int64 }{
		{0, 0, 4*DefaultMemoryBytes + 256<<20},
		{0, 1 << 30, 4<<30 + 256<<20},
		{1000, 1 << 30, 1000},
		{-1, 1 << 30, -1},
	} {
		if got := (Config{ReserveBytes: c.reserve, MemoryBytes: c.memory}).WithDefaults().ReserveBytes; got != c.want {
			t.Errorf("reserve %d with memory %d: %d, want %d", c.reserve, c.memory, got, c.want)
		}
	}
}

// leave sets the free space that fs reports.
func leave(fs *vfs.MemFS, free uint64) {
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: free, TotalBytes: 1 << 40})
}

func TestFreeSpaceIsMeasuredAfterTheClockWasSetBack(t *testing.T) {
	fs := vfs.NewMem()
	cfg := Config{FS: fs, Dir: "data", ReserveBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler)}
	w := newSpace(cfg, prometheus.NewGauge(prometheus.GaugeOpts{}))
	now := time.Now()
	w.now = func() time.Time { return now }
	leave(fs, 0)
	if err := w.Admit(1); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("on a full disk: %v, want %v", err, ErrNoSpace)
	}
	leave(fs, 1<<21)
	now = clocktest.Jump(t, now, -24*time.Hour).Add(spaceEvery)
	if err := w.Admit(1); err != nil {
		t.Errorf("twice the reserve is free: %v", err)
	}
}
