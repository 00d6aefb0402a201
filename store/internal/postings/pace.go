package postings

import (
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// This file keeps background work from delaying lookups.
//
// When all CPUs are busy, a lookup waits for several kernel time slices, and the Go runtime polls the network promptly
// only if one of its threads is idle. While lookups are arriving, CPU-heavy work (applying advertisements, flushes,
// compactions and scans) is therefore limited to half of the CPUs. A worker must hold a Turn, which is a slot in a
// semaphore, and releases the slot every few milliseconds. Without lookups, nothing is throttled.
//
// With equal turns, several writers would outpace the flushes and compactions. The active memtable would fill up, and even
// the smallest Put would then wait for seconds. While a flush is unfinished, the turns of flushes and compactions therefore
// grow as the active memtable fills. This slows the writers down gradually, and leaves no CPU idle.

const (
	// throttleDuration is how long throttling continues after the last lookup.
	throttleDuration = 100 * time.Millisecond
	// turnDuration is how long a worker keeps its Turn (its permission to use a CPU) across consecutive small units of
	// work.
	turnDuration = 2 * time.Millisecond
	// After a long wait, a turn lasts 1/waitDivisor of that wait, up to maxTurnDuration. This keeps the long turns of flushes
	// and compactions from starving a scan, such as that of a popular multihash's records.
	waitDivisor     = 8
	maxTurnDuration = turnLease - turnDuration
	// maxMaintenanceTurn is how long a flush or compaction keeps its Turn when Puts are about to block.
	maxMaintenanceTurn = 100 * time.Millisecond
	// turnLease is the time after which a worker's Turn (its permission to use a CPU) expires. The expiry frees the
	// Turn of a worker that is blocked on the disk or on another worker, so Turns cannot cause a deadlock.
	turnLease = 10 * time.Millisecond
	// postingsPerYield is the number of postings that a writer hashes or adds before it yields the CPU to lookups. That
	// is about 0.1 ms of work.
	postingsPerYield = 1 << 11
)

// pacer throttles background work while lookups are arriving. It is safe for concurrent use.
type pacer struct {
	taken chan struct{} // semaphore with one element for each Turn that is held
	procs int           // the number of CPUs; with only one, each Turn is followed by a pause of equal length

	flushing        atomic.Bool  // whether a flush, or the compaction into pages that follows it, is unfinished
	memtablePercent atomic.Int64 // how full the active memtable is

	seen atomic.Bool // whether a lookup has arrived since the last call of sinceLastLookup

	// startTime is the origin of lastLookupAt and nextYield, which are stored as durations.
	startTime    time.Time
	lastLookupAt atomic.Int64 // when sinceLastLookup last noticed a lookup
	nextYield    atomic.Int64
	paused       atomic.Int64 // total time that workers have waited for permission to use a CPU
}

// newPacer returns a pacer for procs CPUs. If procs is 0, it uses the smaller of the CPU count and GOMAXPROCS. A higher
// GOMAXPROCS is ignored, because it gives lookups a spare thread but no extra CPU time.
func newPacer(procs int) *pacer {
	if procs <= 0 {
		procs = min(runtime.NumCPU(), runtime.GOMAXPROCS(0))
	}
	return &pacer{taken: make(chan struct{}, max(procs/2, 1)), procs: procs, startTime: time.Now().Add(-time.Hour)}
}

// noteLookup records that a lookup has arrived.
func (p *pacer) noteLookup() {
	if !p.seen.Load() {
		p.seen.Store(true)
	}
}

// sinceLastLookup returns the time since the last lookup. Lookups only set a flag, to avoid reading the clock, so the
// result may be less than the true time.
func (p *pacer) sinceLastLookup() time.Duration {
	now := time.Since(p.startTime)
	if p.seen.Load() {
		p.lastLookupAt.Store(int64(now))
		p.seen.Store(false)
	}
	return now - time.Duration(p.lastLookupAt.Load())
}

// yield gives the CPU to any lookup that the kernel has queued behind this worker. On a busy machine, other processes
// could take the CPU at every yield and starve the workers. To prevent that, yield measures how long the CPU was given
// away, and workers do not yield again for the same length of time.
func (p *pacer) yield() {
	began := time.Since(p.startTime)
	if int64(began) > p.nextYield.Load() && p.sinceLastLookup() < throttleDuration {
		yieldProcessor()
		p.nextYield.Store(int64(2*time.Since(p.startTime) - began))
	}
}

// noRecentLookups reports whether there has been no lookup for quietTime.
func (p *pacer) noRecentLookups() bool { return p.sinceLastLookup() > quietTime }

// availableCPUs returns the number of CPUs that background work can expect to use.
func (p *pacer) availableCPUs() int {
	if p.noRecentLookups() {
		return p.procs
	}
	return cap(p.taken)
}

// maintenanceTurn returns a Turn for a flush or compaction.
func (p *pacer) maintenanceTurn() Turn { return Turn{p: p, maintenance: true} }

// pausedSeconds returns the total time that workers have waited for permission to use a CPU.
func (p *pacer) pausedSeconds() float64 { return time.Duration(p.paused.Load()).Seconds() }

// Turn is a worker's permission to use a CPU while lookups are arriving. It is not safe for concurrent use. The
// zero Turn never blocks.
type Turn struct {
	p           *pacer
	lease       *time.Timer // nil if the turn is not held
	since       time.Time
	duration    time.Duration
	maintenance bool // the worker is a flush or compaction
}

// Turn returns a Turn for a new worker. The turn is not held until Take is called.
func (x *Index) Turn() Turn { return Turn{p: x.pace} }

// Take acquires or renews the turn. Call it before each unit of work. A unit should last at most a few milliseconds.
// While lookups are arriving, Take waits behind the workers that asked earlier. The caller must not hold any lock that
// lookups need.
func (t *Turn) Take() {
	if t.lease != nil && (time.Since(t.since) < t.duration || t.extend()) {
		t.p.yield()
		return
	}
	t.End()
	p := t.p
	if p == nil || p.sinceLastLookup() >= throttleDuration {
		return
	}
	asked := time.Now()
	p.taken <- struct{}{}
	t.lease, t.since = time.AfterFunc(turnLease, func() { <-p.taken }), time.Now()
	waited := t.since.Sub(asked)
	t.duration = min(max(waited/waitDivisor, turnDuration), maxTurnDuration)
	p.paused.Add(int64(waited))
}

// extend renews the lease of a flush or compaction that has to catch up with the writers, and reports whether it did. A single CPU is
// shared with lookups, so its turns stay short.
func (t *Turn) extend() bool {
	if !t.maintenance || !t.p.flushing.Load() || t.p.procs == 1 {
		return false
	}
	limit := maxMaintenanceTurn * time.Duration(t.p.memtablePercent.Load()) / 100
	if time.Since(t.since) >= limit || !t.lease.Stop() {
		return false
	}
	t.lease.Reset(turnLease)
	return true
}

// End releases the turn. Call it when the work is finished, and before blocking on anything else.
func (t *Turn) End() {
	if t.lease != nil && t.lease.Stop() {
		if t.p.procs == 1 {
			t.lease.Reset(time.Since(t.since))
		} else {
			<-t.p.taken
		}
	}
	t.lease = nil
}

// pacedFS is a file system in which writes to sstables wait for permission to use a CPU (see Turn). This throttles
// flushes and Pebble's compactions. Page files are exempt, because each pageEncoder has its own Turn.
type pacedFS struct {
	vfs.FS
	pace *pacer
}

// Create implements vfs.FS.
func (fs pacedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") || strings.HasPrefix(fs.PathBase(name), "pages-") {
		return f, err
	}
	return &pacedFile{File: f, turn: fs.pace.maintenanceTurn()}, nil
}

// Unwrap implements vfs.FS.
func (fs pacedFS) Unwrap() vfs.FS { return fs.FS }

// pacedFile is a file whose writes wait for permission to use a CPU (see Turn). It keeps the Turn between writes,
// because the writer uses the CPU between writes to compute its next output.
type pacedFile struct {
	vfs.File
	turn Turn
}

// Write implements vfs.File.
func (f *pacedFile) Write(b []byte) (int, error) {
	f.turn.Take()
	return f.File.Write(b)
}

// SyncData implements vfs.File. It releases the file's Turn, because SyncData is called when the file is complete.
func (f *pacedFile) SyncData() error {
	f.turn.End()
	return f.File.SyncData()
}
