package postings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store/internal/database"
)

// Config specifies the location of an index and the resources that it may use.
type Config struct {
	Dir    string // required; must contain nothing but the index
	FS     vfs.FS // nil means the operating system's file system
	Secret Secret // the hash key; Open rejects an index that was written with another secret
	// MemoryBytes is the memory budget. The two memtables each get a quarter. The block cache and the Bloom filters of
	// buckets each get an eighth. The rest is for flushes, compactions and the Bloom filters of memtables. The default
	// is DefaultMemoryBytes.
	MemoryBytes int64
	// Alive reports whether a record ID is still in use. Lookups and compactions drop the IDs for which it returns
	// false. If Alive is nil, all IDs are alive.
	//
	// Alive must return true for an ID before the ID's first Put. Once it has returned false for an ID, it must always
	// return false for that ID. It is called concurrently, for every entry that a compaction reads, and must not call
	// the index.
	Alive func(id uint64) bool
	// BeforeIngest, if not nil, is called before the postings up to position pos are added to the index on disk. It
	// must not return until the caller's log is durable up to pos.
	BeforeIngest func(pos uint64) error
	// Processors is the number of CPUs. While lookups are running, puts and compactions use at most half of the CPU
	// time. If it is 0, the number is taken from the Go runtime.
	Processors int
	Logger     *slog.Logger          // nil discards log messages
	Registerer prometheus.Registerer // nil disables metrics

	fill uint64 // entries per full bucket: bucketFill, or a lower value in tests
	// LeaveDamage disables automatic repair, so corrupt data stays until Salvage is called. It also disables the
	// compaction of an idle index, and the filters that speed up lookups.
	LeaveDamage bool
	// MustExist is true if the caller knows that the index has existed before. If it is missing, Open creates an empty
	// index in which the postings of every hash are lost, as after MarkLost.
	MustExist bool
}

// The default and the limits of Config.MemoryBytes.
const (
	DefaultMemoryBytes = 256 << 20

	minMemoryBytes = 256 << 10
	maxArenaBytes  = 1 << 30
)

func (c Config) withDefaults() Config {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	if c.MemoryBytes <= 0 {
		c.MemoryBytes = DefaultMemoryBytes
	}
	c.MemoryBytes = max(c.MemoryBytes, minMemoryBytes)
	c.Logger = cmp.Or(c.Logger, discard)
	if c.Alive == nil {
		c.Alive = allAlive
	}
	c.fill = cmp.Or(c.fill, bucketFill)
	return c
}

func allAlive(uint64) bool { return true }

// view is the set of memtables that lookups read in addition to the database. A memtable is removed from the view
// only after its postings are in the database.
type view struct{ active, flushing *memtable }

// Index is an open index. It is safe for concurrent use.
//
// Locks are acquired in this order:
//
//  1. lifecycle, held for reading during each method and for writing by Close.
//  2. putting, which serializes Puts and memtable rotations.
//  3. mu, which guards the most recent flush.
//  4. ingesting, which serializes changes to the data on disk.
//
// Lookups acquire only lifecycle.
type Index struct {
	cfg     Config
	opts    *pebble.Options
	db      *pebble.DB
	metrics *indexMetrics
	pace    *pacer

	lifecycle sync.RWMutex
	closed    bool

	view    atomic.Pointer[view]
	meta    atomic.Pointer[meta] // describes the data on disk; replaced only with the ingesting mutex held
	next    atomic.Pointer[meta] // the meta row that is being ingested; equal to x.meta at other times
	readers sync.Pool            // pool of *reader values

	putting    wait.Mutex // guards the fields in this block
	lastPos    uint64     // position of the last Put
	partialPut bool       // the last Put failed and is only partly in the memtables
	sealed     uint64     // Puts at or below this position are rejected; set by Open and Flush
	loads      uint64     // number of Load calls that have succeeded
	spare      *arena     // memory for the next memtable; nil while a memtable is being flushed
	partBits   uint

	mu    sync.Mutex
	flush *flushJob // the most recent flush, or nil before the first

	added     atomic.Uint64 // number of postings added since Open
	loaded    atomic.Uint64 // number of Load calls whose postings are all durable
	ingesting wait.Mutex
	nextFile  atomic.Uint64
	lastPages uint64
	salvaged  uint64 // number of times that postings were recorded as lost since Open

	unfiltered chan struct{} // signals filterLoop that a Bloom filter is missing or too small

	damaged chan struct{} // signals salvageLoop that a salvage is pending
	halted  context.Context
	halt    context.CancelFunc
	running sync.WaitGroup // tracks the current flush, salvageLoop, settleLoop and filterLoop
}

// Open opens the index in cfg.Dir, creating it if necessary. The caller must replay from its log all Puts at
// positions above Flushed.
func Open(cfg Config) (_ *Index, err error) {
	x := &Index{cfg: cfg.withDefaults(), pace: newPacer(cfg.Processors), damaged: make(chan struct{}, 1)}
	x.unfiltered = make(chan struct{}, 1)
	x.metrics = newMetrics(x)
	x.cfg.FS = pacedFS{x.cfg.FS, x.pace}
	x.opts = x.pebbleOptions()
	if err := x.makeDirs(); err != nil {
		return nil, err
	}
	x.opts.Cache = pebble.NewCache(x.opts.CacheSize)
	defer x.opts.Cache.Unref() // the database has its own reference
	x.opts.Experimental.CompactionScheduler = database.NewScheduler()
	if x.db, err = pebble.Open(x.dbDir(), x.opts); err != nil {
		return nil, fmt.Errorf("open postings in %s: %w", x.cfg.Dir, err)
	}
	if err := x.prepare(); err != nil {
		return nil, errors.Join(err, x.closeDB())
	}
	x.halted, x.halt = context.WithCancel(context.Background())
	if !x.cfg.LeaveDamage {
		x.running.Go(x.salvageLoop)
		x.running.Go(x.settleLoop)
		x.running.Go(x.filterLoop)
	}
	return x, nil
}

// CheckSecret returns ErrSecret if the index in dir was written with another secret. It does not modify the index,
// which must not be open. It returns nil if the index is missing or unreadable, because Open handles those cases.
func CheckSecret(fs vfs.FS, dir string, secret Secret) error {
	x := &Index{cfg: Config{FS: fs, Dir: dir, MemoryBytes: minMemoryBytes}.withDefaults(), pace: newPacer(1)}
	opts := x.pebbleOptions()
	opts.ReadOnly = true
	// Pebble's default handler would treat corruption as fatal.
	opts.EventListener = &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}}
	db, err := pebble.Open(x.dbDir(), opts)
	if err != nil {
		return nil
	}
	defer db.Close()
	if m, _ := readMeta(db); m != nil && m.fingerprint != secret.fingerprint() {
		return fmt.Errorf("%w: %s", ErrSecret, dir)
	}
	return nil
}

func (x *Index) dbDir() string     { return x.cfg.FS.PathJoin(x.cfg.Dir, "buckets") }
func (x *Index) ingestDir() string { return x.cfg.FS.PathJoin(x.cfg.Dir, "ingest") }

// makeDirs creates the directories and deletes tables that a crash left in the ingest directory.
func (x *Index) makeDirs() error {
	fs := x.cfg.FS
	if err := fs.RemoveAll(x.ingestDir()); err != nil {
		return fmt.Errorf("clear %s: %w", x.ingestDir(), err)
	}
	for _, dir := range []string{x.cfg.Dir, x.dbDir(), x.ingestDir()} {
		if err := fs.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("make %s: %w", dir, err)
		}
	}
	// Sync the parent too: losing its directory entry would lose the whole index.
	return errors.Join(database.SyncDir(fs, x.cfg.Dir), database.SyncDir(fs, fs.PathDir(x.cfg.Dir)))
}

// prepare reads or creates the meta row, opens the page files, registers the metrics and allocates the memtables.
func (x *Index) prepare() error {
	m, err := readMeta(x.db)
	if err != nil {
		return err
	}
	if m == nil {
		m = &meta{fingerprint: x.cfg.Secret.fingerprint()}
		for i := range m.regions {
			m.regions[i].width = x.widthFor(0)
		}
		if x.cfg.MustExist {
			m.lost.addAll()
		}
		if err := x.ingest(x.newTables(), m); err != nil {
			return err
		}
	}
	if m.fingerprint != x.cfg.Secret.fingerprint() {
		return fmt.Errorf("%w: %s", ErrSecret, x.cfg.Dir)
	}
	if err := m.readHighestIDs(x.db); err != nil {
		return err
	}
	x.meta.Store(m)
	x.next.Store(m)
	if err := x.openPages(m); err != nil {
		return err
	}
	x.lastPos, x.sealed = m.flushed, m.flushed
	if r := x.cfg.Registerer; r != nil {
		if err := r.Register(x.metrics); err != nil {
			return err
		}
	}
	partBits, slabs := shapeOf(min(x.cfg.MemoryBytes/4, maxArenaBytes))
	x.partBits = partBits
	a, err := newArena(slabs)
	if err != nil {
		return err
	}
	if x.spare, err = newArena(slabs); err != nil {
		a.free()
		return err
	}
	x.view.Store(&view{active: newMemtable(a, partBits)})
	return nil
}

// Close waits for a running flush and closes the database. It does not flush the active memtable, because
// everything above Flushed is in the caller's log. Close is idempotent.
func (x *Index) Close() error {
	x.halt()
	x.mu.Lock() // prevents new flushes from starting
	x.running.Wait()
	x.mu.Unlock()
	x.lifecycle.Lock()
	defer x.lifecycle.Unlock()
	if x.closed {
		return nil
	}
	x.closed = true
	if x.cfg.Registerer != nil {
		x.cfg.Registerer.Unregister(x.metrics)
	}
	v := x.view.Load()
	for _, m := range []*memtable{v.active, v.flushing} {
		if m != nil {
			m.free()
		}
	}
	if x.spare != nil {
		x.spare.free()
	}
	if err := x.closeDB(); err != nil {
		return fmt.Errorf("close postings in %s: %w", x.cfg.Dir, err)
	}
	return nil
}

func (x *Index) closeDB() error {
	db := x.db
	x.db = nil
	if db == nil {
		return nil
	}
	err := db.Close()
	if m := x.meta.Load(); m != nil {
		for _, p := range m.files() {
			err = errors.Join(err, p.close())
		}
	}
	return err
}

// Halt stops flushing permanently. Puts and Flushes that are waiting for a flush, or that need one later, return
// ErrClosed. Lookups keep working until Close.
func (x *Index) Halt() { x.halt() }

// acquireOpen prevents the index from being closed until releaseOpen is called. It returns ErrClosed if the index is
// already closed.
func (x *Index) acquireOpen() error {
	x.lifecycle.RLock()
	if x.closed {
		x.lifecycle.RUnlock()
		return ErrClosed
	}
	return nil
}

func (x *Index) releaseOpen() { x.lifecycle.RUnlock() }

// HashOf returns the hash of a multihash, keyed with the index's secret.
func (x *Index) HashOf(mh multihash.Multihash) Hash { return x.cfg.Secret.HashOf(mh) }

// HashAll appends the hashes of mhs to dst.
func (x *Index) HashAll(dst []Hash, mhs []multihash.Multihash) []Hash {
	dst = slices.Grow(dst, len(mhs))
	for piece := range slices.Chunk(mhs, postingsPerYield) {
		x.pace.yield()
		dst = x.cfg.Secret.HashAll(dst, piece)
	}
	return dst
}

// Flushed returns the position up to and including which every Put is durable in the index. The caller needs to
// keep its log only above this position.
func (x *Index) Flushed() uint64 { return x.meta.Load().flushed }

// Put adds a posting with the given record ID for each hash in hs. pos is the position of this Put in the caller's log.
// It must be greater than the result of Flushed, greater than any position sealed by Flush, and not less than the
// position of the previous Put. Several Puts may share a position.
//
// Put blocks while both memtables are full. It does not wait for permission to use a CPU; the caller should hold a Turn
// for all of its work. Put fails if a flush fails. The caller must then either repeat the same Put before any other, or
// close the index.
func (x *Index) Put(pos, id uint64, hs []Hash) error {
	if err := x.acquireOpen(); err != nil {
		return err
	}
	defer x.releaseOpen()
	x.putting.Lock()
	defer x.putting.Unlock()
	if err := x.begin(pos); err != nil {
		return err
	}
	for {
		piece := hs[:min(len(hs), postingsPerYield)]
		x.pace.yield()
		active := x.view.Load().active
		n := active.put(id, piece)
		x.added.Add(uint64(n))
		x.pace.memtablePercent.Store(active.percentUsed())
		hs = hs[n:]
		if len(hs) == 0 {
			x.partialPut = false
			return nil
		}
		if n == len(piece) {
			continue
		}
		x.partialPut = true
		if err := x.rotateMemtables(context.Background()); err != nil {
			return fmt.Errorf("put %d postings at %d: %w", len(hs), pos, err)
		}
	}
}

// Load adds postings that are not in the caller's log, and returns the sequence number of the call. The postings are
// visible immediately, and are durable once the Loaded method returns at least that number. Until then, a crash may
// lose any of them. Load waits for permission to use a CPU (see Turn), and blocks while both memtables are full. The
// call can be retried after an error.
func (x *Index) Load(ps []Posting) (number uint64, err error) {
	if err := x.acquireOpen(); err != nil {
		return 0, err
	}
	defer x.releaseOpen()
	turn := x.Turn()
	defer turn.End()
	for len(ps) > 0 && err == nil {
		turn.Take()
		ps, err = x.load(ps, min(len(ps), postingsPerYield))
	}
	if err != nil {
		return 0, fmt.Errorf("load %d postings: %w", len(ps), err)
	}
	x.putting.Lock()
	defer x.putting.Unlock()
	x.loads++
	return x.loads, nil
}

// load adds up to n postings and returns the remaining ones. Working in small batches lets Puts run in between.
func (x *Index) load(ps []Posting, n int) ([]Posting, error) {
	x.putting.Lock()
	defer x.putting.Unlock()
	active := x.view.Load().active
	taken := active.putPostings(ps[:n])
	x.added.Add(uint64(taken))
	x.pace.memtablePercent.Store(active.percentUsed())
	if taken == n {
		return ps[n:], nil
	}
	return ps[taken:], x.rotateMemtables(context.Background())
}

// Loaded returns the highest sequence number n for which the Load calls 1 to n are all durable.
func (x *Index) Loaded() uint64 { return x.loaded.Load() }

func (x *Index) begin(pos uint64) error {
	switch {
	case pos < x.lastPos || pos <= x.sealed:
		return fmt.Errorf("%w: put at %d after %d", ErrPosition, pos, max(x.lastPos, x.sealed))
	case x.partialPut && pos != x.lastPos:
		return fmt.Errorf("%w: cannot put at position %d until the failed put at position %d is repeated", ErrPosition, pos, x.lastPos)
	}
	x.lastPos = pos
	return nil
}

// Flush blocks until everything added so far is durable in the index. The Flushed method then returns the position of
// the last Put. That position is sealed: later Puts must use a higher one. They do not wait for Flush.
func (x *Index) Flush(ctx context.Context) error {
	if err := x.acquireOpen(); err != nil {
		return err
	}
	defer x.releaseOpen()
	unflushed := x.seal()
	// Wait for the previous flush without holding x.putting, so that Puts continue.
	if err := x.awaitFlush(ctx); err != nil || unflushed == nil {
		return err
	}
	if err := x.retire(ctx, unflushed); err != nil {
		return err
	}
	return x.awaitFlush(ctx)
}

// seal seals the position of the last complete Put. It returns the active memtable, or nil if that needs no flush.
func (x *Index) seal() *memtable {
	x.putting.Lock()
	defer x.putting.Unlock()
	mark := x.lastPos
	if x.partialPut {
		mark--
	}
	active := x.view.Load().active
	if mark <= x.Flushed() && active.entries == 0 && x.loads == x.Loaded() {
		return nil
	}
	x.sealed = max(x.sealed, mark)
	return active
}

// retire starts flushing m, unless another goroutine has already done so. Either flush includes the sealed position.
func (x *Index) retire(ctx context.Context, m *memtable) error {
	x.putting.Lock()
	defer x.putting.Unlock()
	if x.view.Load().active != m {
		return nil
	}
	return x.rotateMemtables(ctx)
}
