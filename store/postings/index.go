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

	"github.com/signpost-index/signpost/store/internal/database"
)

// Config says where the index lives and what it may use.
type Config struct {
	Dir    string // required; nothing else may be in it
	FS     vfs.FS // nil: the disk
	Secret Secret // keys the hashes; the index refuses a directory of another
	// MemoryBytes is shared by two memtables and the block cache, a quarter
	// each; the rest is for flushes and compactions. Default
	// DefaultMemoryBytes.
	MemoryBytes int64
	// Alive tells compactions and lookups which record IDs still mean
	// something. Once false for an ID it must stay false, and it must be true
	// for an ID from before its first Put. It is called from many goroutines
	// at once, for every entry a compaction passes, and must not call the
	// index. Nil: all are alive.
	Alive func(id uint64) bool
	// BeforeIngest is called before postings up to a position get on disk, and
	// must return only when the caller's log is durable up to there. Nil:
	// nothing to wait for.
	BeforeIngest func(pos uint64) error
	// Processors is how many there are, of whose time puts and compactions leave
	// half to lookups while there are some; 0: what the runtime says.
	Processors int
	Logger     *slog.Logger          // nil: discard
	Registerer prometheus.Registerer // nil: no metrics

	fill uint64 // see bucketFill; tests lower it
	// LeaveDamage has damage stay until Salvage is called. An index at rest is then left as it is.
	LeaveDamage bool
	// Salvaged is called when Salvage has taken damage away.
	//
	// Deprecated: use Salvage, which returns the same. Nothing has to be opened anew after it.
	Salvaged func(cause error)
}

// Defaults of Config.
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

// view is what lookups see beside the database. What leaves a view is in the
// database before.
type view struct{ active, flushing *memtable }

// Index is an open index. It is safe for concurrent use.
//
// Locks, in the order they are taken: life (held for reading by every method,
// for writing by Close), putting (one Put, or one turn of memtables, at a
// time), mu (which flush is the last), ingesting (one change of buckets at a
// time). Lookups take only life.
type Index struct {
	cfg     Config
	opts    *pebble.Options
	db      *pebble.DB
	metrics *counts
	pace    *pacer

	life   sync.RWMutex
	closed bool

	view    atomic.Pointer[view]
	meta    atomic.Pointer[meta] // of the buckets; replaced under ingesting
	next    atomic.Pointer[meta] // of the ingest under way, else that of the buckets
	readers sync.Pool            // of *reader

	putting  sync.Mutex // guards the next block
	lastPos  uint64     // position of the last Put
	torn     bool       // the last Put failed and is not in the memtables as a whole
	sealed   uint64     // no Put may come at or below
	loads    uint64     // calls of Load that have returned
	spare    *arena     // nil while a memtable is flushed
	partBits uint

	mu    sync.Mutex
	flush *flushing // the last one; nil: none yet

	loaded    atomic.Uint64 // calls of Load whose postings are all in durable buckets
	ingesting sync.Mutex
	nextFile  uint64
	lastPages uint64

	damaged chan struct{} // holds one if damage was met
	halted  context.Context
	halt    context.CancelFunc
	running sync.WaitGroup // a flush, salvageLoop and settleLoop
}

// Open opens the index in cfg.Dir, or makes one. Puts above Flushed are not
// in it and have to be repeated from the caller's log.
func Open(cfg Config) (_ *Index, err error) {
	x := &Index{cfg: cfg.withDefaults(), pace: newPacer(cfg.Processors), damaged: make(chan struct{}, 1)}
	x.metrics = newCounts(x)
	x.cfg.FS = pacedFS{x.cfg.FS, x.pace}
	x.opts = x.pebbleOptions()
	if err := x.makeDirs(); err != nil {
		return nil, err
	}
	x.opts.Cache = pebble.NewCache(x.opts.CacheSize)
	defer x.opts.Cache.Unref() // the database has its own reference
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
	}
	return x, nil
}

func (x *Index) dbDir() string     { return x.cfg.FS.PathJoin(x.cfg.Dir, "buckets") }
func (x *Index) ingestDir() string { return x.cfg.FS.PathJoin(x.cfg.Dir, "ingest") }

// makeDirs makes the directories and clears what a crash left to be ingested.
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
	// The directory's own entry too: all is lost with it.
	return errors.Join(database.SyncDir(fs, x.cfg.Dir), database.SyncDir(fs, fs.PathDir(x.cfg.Dir)))
}

// prepare reads or makes the meta row and the first memtable.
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
		if err := x.ingest(x.newTables(), m); err != nil {
			return err
		}
	}
	if m.fingerprint != x.cfg.Secret.fingerprint() {
		return fmt.Errorf("%w: %s", ErrSecret, x.cfg.Dir)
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

// Close waits for a flush under way and closes the database. It does not
// flush: what is above Flushed is in the caller's log. Closing twice is fine.
func (x *Index) Close() error {
	x.halt()
	x.mu.Lock() // no flush begins any more
	x.running.Wait()
	x.mu.Unlock()
	x.life.Lock()
	defer x.life.Unlock()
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
	if x.db = nil; db == nil {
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

// Halt ends flushing for good: Puts and Flushes that wait for it, and later
// ones that would, give ErrClosed. Lookups go on until Close.
func (x *Index) Halt() { x.halt() }

// enter holds off Close until leave.
func (x *Index) enter() error {
	x.life.RLock()
	if x.closed {
		x.life.RUnlock()
		return ErrClosed
	}
	return nil
}

func (x *Index) leave() { x.life.RUnlock() }

// HashOf hashes a whole multihash under the index's secret.
func (x *Index) HashOf(mh multihash.Multihash) Hash { return x.cfg.Secret.HashOf(mh) }

// HashAll appends the hashes of mhs to dst.
func (x *Index) HashAll(dst []Hash, mhs []multihash.Multihash) []Hash {
	dst = slices.Grow(dst, len(mhs))
	for piece := range slices.Chunk(mhs, putPiece) {
		x.pace.yield()
		dst = x.cfg.Secret.HashAll(dst, piece)
	}
	return dst
}

// Flushed is the position up to which, inclusive, every Put is in durable
// buckets. The caller's log is needed only above it.
func (x *Index) Flushed() uint64 { return x.meta.Load().flushed }

// Put adds postings of one record. pos is the place of this Put in the
// caller's log: above Flushed and what Flush sealed, and never lower than that
// of the Put before. Several Puts may share a position.
//
// Put waits while both memtables are full. It takes no Turn: the caller does, for all of
// its work. Put fails if flushing fails; then the same Put has to be repeated before any
// other, or the index closed.
func (x *Index) Put(pos, id uint64, hs []Hash) error {
	if err := x.enter(); err != nil {
		return err
	}
	defer x.leave()
	x.putting.Lock()
	defer x.putting.Unlock()
	if err := x.begin(pos); err != nil {
		return err
	}
	for {
		piece := hs[:min(len(hs), putPiece)]
		x.pace.yield()
		n := x.view.Load().active.put(id, piece)
		hs = hs[n:]
		if len(hs) == 0 {
			x.torn = false
			return nil
		}
		if n == len(piece) {
			continue
		}
		x.torn = true
		if err := x.turn(context.Background(), pos-1, pos); err != nil {
			return fmt.Errorf("put %d postings at %d: %w", len(hs), pos, err)
		}
	}
}

// Load adds postings that are in no log, and returns the number of the call. They are found at once,
// and are durable when Loaded has reached that number. Before that a crash may take some or all away.
// Load waits while both memtables are full, and takes a Turn. After an error the caller can
// repeat the call.
func (x *Index) Load(ps []Posting) (number uint64, err error) {
	if err := x.enter(); err != nil {
		return 0, err
	}
	defer x.leave()
	turn := x.Turn()
	defer turn.End()
	for len(ps) > 0 && err == nil {
		turn.Take()
		ps, err = x.load(ps, min(len(ps), putPiece))
	}
	if err != nil {
		return 0, fmt.Errorf("load %d postings: %w", len(ps), err)
	}
	x.putting.Lock()
	defer x.putting.Unlock()
	x.loads++
	return x.loads, nil
}

// load adds a piece, so that Puts have their turn between two, and returns what is left.
func (x *Index) load(ps []Posting, n int) ([]Posting, error) {
	x.putting.Lock()
	defer x.putting.Unlock()
	taken := x.view.Load().active.load(ps[:n])
	if taken == n {
		return ps[n:], nil
	}
	return ps[taken:], x.turn(context.Background(), max(x.lastPos, 1)-1, x.lastPos)
}

// Loaded is the number of the last call of Load that is durable, with all before.
func (x *Index) Loaded() uint64 { return x.loaded.Load() }

func (x *Index) begin(pos uint64) error {
	switch {
	case pos < x.lastPos || pos <= x.sealed:
		return fmt.Errorf("%w: put at %d after %d", ErrPosition, pos, max(x.lastPos, x.sealed))
	case x.torn && pos != x.lastPos:
		return fmt.Errorf("%w: put at %d while that at %d is to be repeated", ErrPosition, pos, x.lastPos)
	}
	x.lastPos = pos
	return nil
}

// Flush makes everything put so far durable in buckets and returns when it
// is: Flushed is then the last position put. No Put may follow at that
// position.
func (x *Index) Flush(ctx context.Context) error {
	if err := x.enter(); err != nil {
		return err
	}
	defer x.leave()
	if err := x.seal(ctx); err != nil {
		return err
	}
	return x.settle(ctx)
}

func (x *Index) seal(ctx context.Context) error {
	x.putting.Lock()
	defer x.putting.Unlock()
	mark := x.lastPos
	if x.torn {
		mark--
	}
	if mark <= x.Flushed() && x.view.Load().active.entries == 0 && x.loads == x.Loaded() {
		return nil
	}
	x.sealed = max(x.sealed, mark)
	return x.turn(ctx, mark, x.lastPos)
}
