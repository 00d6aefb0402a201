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

// How often free space is looked at: when so much of the reserve was put as
// hashes, and after so long. A hash put is 10 bytes in the log, 10 in a table
// and at most some 30 while it is compacted, so between two looks Puts cost
// less than a tenth of the reserve.
const (
	spaceParts = 64
	spaceEvery = 250 * time.Millisecond
	// spaceSlack is the part of the reserve that must be free above it before
	// content is taken again, so that the two states do not alternate with
	// every table that comes and goes.
	spaceSlack = 16
)

// defaultReserve is what a store with so much memory may still have to write
// when it takes no content any more. With M for the memory:
//
//	3/8 M   postings in two memtables, each a quarter of three quarters
//	1/8 M   rows in four memtables
//	1/2 M   log up to where it is shortened by force; and one segment
//	2 M     a compaction of all of level 0, eight flushes, with the level below
//	1/8 M   the same of rows; and 256 MiB at most of the level below
//
// which is 25/8 M and some 320 MiB; rounded to 4 M and 256 MiB. Compactions
// further down are kept small by Pebble when little is free.
func defaultReserve(memoryBytes int64) int64 { return 4*memoryBytes + 256<<20 }

// space watches the free space of the file system the store is on, and says
// whether content may be put. It is safe for concurrent use.
type space struct {
	fs      vfs.FS
	dir     string
	reserve uint64 // 0: no watch
	log     *slog.Logger
	gauge   prometheus.Gauge
	now     func() time.Time

	budget atomic.Int64              // bytes that may be put before the next look
	due    atomic.Pointer[time.Time] // time of the next measurement; nil means now
	low    atomic.Pointer[error]     // nil: there was room at the last look

	mu sync.Mutex // one look at a time
}

func newSpace(cfg Config, gauge prometheus.Gauge) *space {
	return &space{fs: cfg.FS, dir: cfg.Dir, reserve: uint64(max(cfg.ReserveBytes, 0)), log: cfg.Logger, gauge: gauge, now: time.Now}
}

// Admit decides whether n more bytes of content may be put: nil, or an error
// that wraps ErrNoSpace.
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

// err is nil if the store may take content, according to the last look.
func (w *space) err() error {
	if low := w.low.Load(); low != nil {
		return *low
	}
	return nil
}

// enough is the free space from which content is taken again.
func (w *space) enough() uint64 { return w.reserve + w.reserve/spaceSlack }

// remeasure is err after a fresh look.
func (w *space) remeasure() error {
	w.due.Store(nil)
	return w.Admit(0)
}

// measure measures free space. A file system that cannot say has enough; after
// another error the last measurement holds.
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
	case free < w.reserve || was && free < w.enough():
		w.low.Store(new(fmt.Errorf("%w: %d MiB free where %s is, %d MiB wanted: make room there, or give the store a larger disk; "+
			"content is taken again by itself", ErrNoSpace, free>>20, w.dir, w.enough()>>20)))
		if w.gauge.Set(1); !was {
			w.log.Warn("disk nearly full: no content is taken, everything else goes on", "dir", w.dir, "free", free, "reserve", w.reserve)
		}
	case was:
		w.low.Store(nil)
		w.gauge.Set(0)
		w.log.Info("disk has room again: content is taken", "dir", w.dir, "free", free, "reserve", w.reserve)
	}
}

// MinFree is how many bytes must be free where the store is, so that it takes content
// for good: somewhat more than the reserve. 0 without a reserve.
func (c *Store) MinFree() int64 { return int64(c.s.Space.enough()) }
