package engine

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
)

// Free space is measured every spaceEvery. It is also measured whenever the total size of the hashes put since the last
// measurement reaches 1/spaceParts of the reserve (Config.ReserveBytes).
//
// A hash is 10 bytes long, but needs up to about five times as much disk space: 10 bytes in the log, 10 in an sstable
// and 30 more during compaction. Between two measurements, Puts therefore consume at most about 5/64 of the reserve.
const (
	spaceParts = 64
	spaceEvery = 250 * time.Millisecond
	// After free space has fallen below the reserve (Config.ReserveBytes), content is accepted again only when the
	// reserve plus 1/hysteresisDivisor of it is free. Without this margin, the store would switch between accepting and
	// rejecting content whenever an sstable is created or deleted.
	hysteresisDivisor = 16
)

// defaultReserve returns an estimate of the data that a store may still have to write after it stops accepting
// content. For a memory budget of M, this is:
//
//	3/8 M   two postings memtables, each a quarter of 3/4 M
//	1/8 M   four row memtables
//	1/2 M   the log, up to the size that forces truncation, plus one segment
//	2 M     a compaction of all of level 0 (eight flushes) into the next level
//	1/8 M   the same for rows, plus up to 256 MiB of the next level
//
// The total is 25/8 M plus about 320 MiB, which is approximated as 4 M plus 256 MiB. Pebble limits the size of
// compactions in lower levels when free space is low.
func defaultReserve(memoryBytes int64) int64 { return 4*memoryBytes + 256<<20 }

// space monitors the free space on the store's file system, and decides whether content can be accepted. It is
// safe for concurrent use.
type space struct {
	fs      vfs.FS
	dir     string
	reserve uint64 // 0 disables monitoring
	log     *slog.Logger
	gauge   prometheus.Gauge
	now     func() time.Time

	budget atomic.Int64              // bytes that may be put before the next measurement
	due    atomic.Pointer[time.Time] // time of the next measurement; nil means now
	low    atomic.Pointer[error]     // nil if the last measurement found enough space

	mu sync.Mutex // serializes measurements
}

func newSpace(cfg Config, gauge prometheus.Gauge) *space {
	return &space{fs: cfg.FS, dir: cfg.Dir, reserve: uint64(max(cfg.ReserveBytes, 0)), log: cfg.Logger, gauge: gauge, now: time.Now}
}

// Admit returns nil if n more bytes of content may be put. Otherwise it returns an error that wraps ErrNoSpace.
func (w *space) Admit(n int) error {
	if w.reserve > 0 && (w.budget.Add(-int64(n)) < 0 || w.isDue()) {
		w.measure()
	}
	return w.err()
}

// isDue reports whether the last measurement is outdated.
func (w *space) isDue() bool {
	due := w.due.Load()
	return due == nil || !w.now().Before(*due)
}

// err returns nil if the last measurement found enough free space for content. Otherwise it returns an error that wraps
// ErrNoSpace.
func (w *space) err() error {
	if low := w.low.Load(); low != nil {
		return *low
	}
	return nil
}

// resumeThreshold returns the free space at which the store resumes accepting content.
func (w *space) resumeThreshold() uint64 { return w.reserve + w.reserve/hysteresisDivisor }

// remeasure measures the free space now. It returns an error that wraps ErrNoSpace if there is not enough space for
// content.
func (w *space) remeasure() error {
	w.due.Store(nil)
	return w.Admit(0)
}

// measure updates the free space. If the file system returns an error, the previous result remains in effect,
// so a file system that never reports its usage is assumed to have enough space.
func (w *space) measure() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.budget.Load() >= 0 && !w.isDue() {
		return // another call has just measured
	}
	usage, err := w.fs.GetDiskUsage(w.dir)
	w.budget.Store(int64(w.reserve / spaceParts))
	w.due.Store(new(w.now().Add(spaceEvery)))
	if err == nil {
		w.note(usage.AvailBytes)
	}
}

func (w *space) note(free uint64) {
	was := w.err() != nil
	switch {
	case free < w.reserve || was && free < w.resumeThreshold():
		w.low.Store(new(fmt.Errorf("%w: %d MiB free on the disk of %s, %d MiB required: free space there, "+
			"or give the store a larger disk; ingest then resumes automatically", ErrNoSpace, free>>20, w.dir, w.resumeThreshold()>>20)))
		w.gauge.Set(1)
		if !was {
			w.log.Warn(
				"disk nearly full: no new content is ingested; everything else continues",
				"dir", w.dir, "free", free, "reserve", w.reserve)
		}
	case was:
		w.low.Store(nil)
		w.gauge.Set(0)
		w.log.Info("disk has free space again: ingest resumes", "dir", w.dir, "free", free, "reserve", w.reserve)
	}
}

// MinFree returns the number of bytes that must be free on the store's file system to guarantee that the store accepts
// content. This is slightly more than Config.ReserveBytes, or 0 if that reserve is disabled.
func (c *Store) MinFree() int64 { return int64(c.s.Space.resumeThreshold()) }
