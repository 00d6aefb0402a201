package postings

import (
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A lookup that finds all processors busy waits for several time slices of the kernel, and Go looks at
// the network only when one of its threads is idle. So while lookups come, heavy work (ingest, flushes,
// compactions, scans) takes turns on half of the processors. Without lookups no work waits.
const (
	// paceMemory is how long after a lookup the next one is expected.
	paceMemory = 100 * time.Millisecond
	// turnLasts is how long a worker keeps its turn over small pieces of work.
	turnLasts = 2 * time.Millisecond
	// turnLease ends the turn of a worker that waits, for the disk or for another worker. So a turn
	// cannot cause a deadlock.
	turnLease = 10 * time.Millisecond
	// putPiece is how many postings are hashed or added between two yields, in about 0.1 ms.
	putPiece = 1 << 11
)

// pacer makes work give way to lookups. It is safe for concurrent use.
type pacer struct {
	taken chan struct{} // has one element for each turn
	rests bool          // there is one processor, which rests after each turn for as long as the turn took

	seen atomic.Bool // a lookup came since lastLookup looked

	// Times are time.Durations since began.
	began     time.Time
	last      atomic.Int64 // when lastLookup saw a lookup
	nextYield atomic.Int64
	paused    atomic.Int64 // summed over workers
}

// newPacer makes a pacer for so many processors; 0: as many as there are, or
// GOMAXPROCS if that is less. GOMAXPROCS may be more, which brings lookups a
// thread of their own, but no more time.
func newPacer(procs int) *pacer {
	if procs <= 0 {
		procs = min(runtime.NumCPU(), runtime.GOMAXPROCS(0))
	}
	return &pacer{taken: make(chan struct{}, max(procs/2, 1)), rests: procs == 1, began: time.Now().Add(-time.Hour)}
}

// lookup is called by each lookup.
func (p *pacer) lookup() {
	if !p.seen.Load() {
		p.seen.Store(true)
	}
}

// lastLookup is how long ago a lookup came. Lookups do not read the clock, so it may be longer ago.
func (p *pacer) lastLookup() time.Duration {
	now := time.Since(p.began)
	if p.seen.Load() {
		p.last.Store(int64(now))
		p.seen.Store(false)
	}
	return now - time.Duration(p.last.Load())
}

// yield lets a lookup run that the kernel has queued behind this worker. A busy neighbour would use each
// yield up, so workers then run for as long as the yield took.
func (p *pacer) yield() {
	began := time.Since(p.began)
	if int64(began) >= p.nextYield.Load() && p.lastLookup() < paceMemory {
		yieldProcessor()
		p.nextYield.Store(int64(2*time.Since(p.began) - began))
	}
}

// alone tells whether no lookup has come for a while.
func (p *pacer) alone() bool { return p.lastLookup() > quietTime }

// pausedSeconds is the time that work waited for turns.
func (p *pacer) pausedSeconds() float64 { return time.Duration(p.paused.Load()).Seconds() }

// Turn is a worker's permission to use a processor while lookups come. It belongs to one goroutine at a
// time. The zero Turn never waits.
type Turn struct {
	p     *pacer
	lease *time.Timer // nil: the worker has no turn
	since time.Time
}

// Turn returns the Turn of a new worker.
func (x *Index) Turn() Turn { return Turn{p: x.pace} }

// Take is called before each piece of work, of a few milliseconds at most. While lookups come, it waits
// for the workers that asked earlier. The caller must hold no lock that a lookup waits for.
func (t *Turn) Take() {
	if t.lease != nil && time.Since(t.since) < turnLasts {
		t.p.yield()
		return
	}
	t.End()
	p := t.p
	if p == nil || p.lastLookup() >= paceMemory {
		return
	}
	asked := time.Now()
	p.taken <- struct{}{}
	t.lease, t.since = time.AfterFunc(turnLease, func() { <-p.taken }), time.Now()
	p.paused.Add(int64(t.since.Sub(asked)))
}

// End is called when the work ends, and before the worker waits for something else.
func (t *Turn) End() {
	if t.lease != nil && t.lease.Stop() {
		if t.p.rests {
			t.lease.Reset(time.Since(t.since))
		} else {
			<-t.p.taken
		}
	}
	t.lease = nil
}

// pacedFS has the writer of each table and of each file of pages take turns. Flushes, compactions and
// settling all end there, and lookups never.
type pacedFS struct {
	vfs.FS
	pace *pacer
}

// Create implements vfs.FS.
func (fs pacedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") && !strings.HasPrefix(fs.PathBase(name), "pages-") {
		return f, err
	}
	return &pacedFile{File: f, turn: Turn{p: fs.pace}}, nil
}

// Unwrap implements vfs.FS.
func (fs pacedFS) Unwrap() vfs.FS { return fs.FS }

// pacedFile keeps its turn between two writes, as the writer then makes the next bytes.
type pacedFile struct {
	vfs.File
	turn Turn
}

// Write implements vfs.File.
func (f *pacedFile) Write(b []byte) (int, error) {
	f.turn.Take()
	return f.File.Write(b)
}

// SyncData implements vfs.File. It is called when the file is whole.
func (f *pacedFile) SyncData() error {
	f.turn.End()
	return f.File.SyncData()
}
