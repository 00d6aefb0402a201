package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/keyset"
	"github.com/signpost-index/signpost/store/postings"
	"github.com/signpost-index/signpost/store/wal"
)

// DB is two databases under one write-ahead log: rows, in Pebble, and
// postings. It is safe for concurrent use.
//
// Locks, in the order they are taken: life (held for reading by every method, for
// writing by Close and while the parts are opened anew), Mu (one change of rows at a
// time), View (what readers see). The layers above keep state under Mu and View too.
type DB struct {
	Store
	Config  Config
	Disk    *Disk
	Space   *space
	lock    *pebble.Lock
	Rows    *pebble.DB
	blocks  *pebble.Cache // of rows
	Log     *wal.Log
	logged  atomic.Pointer[wal.Log] // log, once there is one
	Index   *postings.Index
	Dead    deadSet
	Metrics *counts
	Syncer  *syncer
	tail    *tail         // of keys
	Changes atomic.Uint64 // of rows: odd while one is under way

	load  func() error // reads what the layers above keep in memory, in each life
	tasks []*Task      // of the layers above, and one for the log

	life      sync.RWMutex
	closed    bool
	Lives     uint64        // how often the parts were opened anew
	down      error         // why the parts are not open: ErrFailed
	recovered chan struct{} // closed and replaced with each life

	safe      atomic.Uint64 // the log is durable below, for certain
	stopWatch context.CancelFunc
	watcher   sync.WaitGroup

	Mu     sync.Mutex
	ids    idAllocator
	RowSeq uint64 // of the last frame of rows

	posting sync.Mutex // one frame of postings at a time, in order of positions
	Tidying sync.Mutex // held while the log is shortened, or must not be

	damaged   *damagedLog // nil: the log is sound
	stopTasks context.CancelFunc
	running   sync.WaitGroup // the tasks and the syncer

	View   sync.RWMutex
	Totals rows.Totals // written under Mu and View
}

// Store has the methods of a store that are about durability, the disk and the keys of multihashes.
type Store struct{ s *DB }

// New makes an engine that is not open yet.
func New(cfg Config) *DB {
	cfg = cfg.WithDefaults()
	s := &DB{Config: cfg, Metrics: newCounts(), tail: newTail(), recovered: make(chan struct{})}
	s.Store, s.Space = Store{s}, newSpace(cfg, s.Metrics.noSpace)
	s.Syncer = &syncer{s: s, kick: make(chan struct{}, 1), hasten: make(chan struct{}, 1), moved: make(chan struct{})}
	return s
}

// Open opens the data directory, making it if there is none. load reads what the
// layers above keep in memory, now and after each recovery; tasks run meanwhile. If
// Open fails with ErrNewerFormat, ErrInUse or ErrCorrupt, it has changed nothing in the
// directory but the lock file.
func (s *DB) Open(load func() error, tasks ...*Task) (err error) {
	fs, dir := s.Config.FS, s.Config.Dir
	if dir == "" {
		return fmt.Errorf("open store: no directory given: %w", rows.ErrInvalid)
	}
	if _, err := FindFormat(fs, dir); err != nil {
		return err
	}
	if err := database.MakeDir(fs, dir); err != nil {
		return fmt.Errorf("make store directory %s: %w", dir, err)
	}
	if err := s.lockDir(); err != nil && !errors.Is(err, syscall.EROFS) { // no process writes there
		return err
	}
	s.load, s.tasks = load, append(tasks, s.shortenLog())
	if err := s.openLocked(); err != nil {
		return errors.Join(err, s.unlock())
	}
	return nil
}

// lockDir takes the lock of the directory, unless it is taken.
func (s *DB) lockDir() (err error) {
	if s.lock == nil {
		s.lock, err = LockDir(s.Config.FS, s.Config.Dir, s.Config.LockPatience)
	}
	return err
}

func (s *DB) unlock() error {
	if s.lock == nil {
		return nil
	}
	return s.lock.Close()
}

func (s *DB) openLocked() error {
	fs, dir := s.Config.FS, s.Config.Dir
	exists, err := FindFormat(fs, dir)
	if err != nil {
		return err
	}
	if !exists {
		if err := WriteFormat(fs, dir); err != nil {
			return fmt.Errorf("write format number of store %s: %w", dir, err)
		}
	}
	s.Disk = s.NewDisk()
	err = s.openParts()
	if err != nil || !exists { // a new store has nothing to look up
		err = errors.Join(s.Disk.Err(), err)
	}
	if err == nil {
		err = s.Metrics.register(s)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("open store %s: %w", dir, err), s.closeParts())
	}
	s.beginLife()
	ctx, stop := context.WithCancel(context.Background())
	s.stopWatch = stop
	s.watcher.Go(func() { s.watch(ctx) })
	return nil
}

// NewDisk is the disk of one life.
func (s *DB) NewDisk() *Disk {
	disk := newFailStop(s.Config.FS, s.onFailure)
	disk.beforeTable = s.syncLog
	return disk
}

// openParts opens the rows, the log and the index, in this order, and loads what is kept
// in memory. The rows are brought up to the end of the log before the index is opened:
// compactions of the index ask which record IDs are dead, and the rows tell. The rows
// as read are durable, as is all that the log replays. If the disk takes no writes, such as a
// full one, openParts succeeds all the same: then Disk has failed, and lookups can go on.
func (s *DB) openParts() (err error) {
	fs, dir := s.Disk, s.Config.Dir
	if err := raiseFormat(fs, dir); err != nil {
		return err
	}
	opts := s.PebbleOptions()
	opts.Cache = pebble.NewCache(opts.CacheSize)
	defer opts.Cache.Unref() // the database has its own reference
	s.blocks = opts.Cache
	if s.Rows, err = pebble.Open(fs.PathJoin(dir, "rows"), opts); err != nil {
		return inPart("rows", err)
	}
	if s.Log, err = wal.Open(s.logConfig()); err != nil {
		return inPart("log", err)
	}
	s.logged.Store(s.Log)
	if err := s.replayRows(); err != nil {
		return err
	}
	if err := s.Dead.load(s.Rows); err != nil {
		return inPart("rows", err)
	}
	s.Index, err = postings.Open(postings.Config{
		FS: fs, Dir: fs.PathJoin(dir, "postings"), Secret: postings.Secret(keyset.SecretOf(s.Config.Secret)),
		MemoryBytes: memoryOf(s.Config.MemoryBytes).postings, Alive: s.Dead.alive,
		BeforeIngest: func(uint64) error { return s.syncLogIfAble() }, Processors: s.Config.Processors,
		Logger: s.Config.Logger, Registerer: s.Config.Registerer, LeaveDamage: s.Config.LeaveDamage,
	})
	if errors.Is(err, postings.ErrSecret) {
		return fmt.Errorf("%w: %w", ErrOtherSecret, err)
	}
	if err != nil {
		return inPart("postings", err)
	}
	if err := s.replayPostings(); err != nil {
		return err
	}
	if err := s.syncLogIfAble(); err != nil {
		return err
	}
	return inPart("rows", errors.Join(s.loadCounts(), s.load()))
}

// ForgetBlocks empties the cache of rows, so that the next reads come from the files.
func (s *DB) ForgetBlocks() { s.blocks.Reserve(int(s.blocks.MaxSize()))() }

// syncLog makes the log durable. A table that is written before the log is open
// holds only durable changes. Disk hides failed writes from the log, so syncLog
// asks Disk last.
func (s *DB) syncLog() error {
	log := s.logged.Load()
	if log == nil {
		return nil
	}
	durable := log.Durable()
	if durable < log.Next() {
		var err error
		if durable, err = log.Sync(); err != nil {
			return err
		}
	}
	if err := s.Disk.Err(); err != nil {
		return err
	}
	s.isSafe(durable)
	return nil
}

// syncLogIfAble is syncLog, but returns nil once the disk has failed: new tables then stay in
// memory, and need not wait for the log.
func (s *DB) syncLogIfAble() error {
	if err := s.syncLog(); s.Disk.Err() == nil {
		return err
	}
	return nil
}

// isSafe notes that the log is durable below pos. No sync before the call has
// failed.
func (s *DB) isSafe(pos wal.Pos) {
	for {
		safe := s.safe.Load()
		if safe >= uint64(pos) || s.safe.CompareAndSwap(safe, uint64(pos)) {
			return
		}
	}
}

// closeParts closes what openParts has opened.
func (s *DB) closeParts() error {
	var errs []error
	defer func() {
		s.Index, s.Rows, s.Log = nil, nil, nil
		s.logged.Store(nil)
	}()
	if s.Index != nil {
		errs = append(errs, s.Index.Close())
	}
	if s.Rows != nil {
		errs = append(errs, s.Rows.Close())
	}
	if s.Log != nil {
		errs = append(errs, s.Log.Close())
	}
	return errors.Join(errs...)
}

// beginLife starts the syncer and the tasks on parts that were just opened. It returns how many
// commits of the life before are lost.
func (s *DB) beginLife() (lost Seq) {
	ctx, stop := context.WithCancel(context.Background())
	s.stopTasks, lost = stop, s.Syncer.begin(ctx.Done())
	s.running.Go(s.Syncer.run)
	for _, t := range s.tasks {
		s.running.Go(func() { s.perform(ctx, t) })
	}
	return lost
}

// endLife ends what beginLife has started, and closes the parts. The caller holds life.
func (s *DB) endLife() error {
	s.stopTasks()
	s.running.Wait()
	return errors.Join(s.Syncer.snap.Close(), s.closeParts())
}

// loadCounts reads the counts and where record IDs go on.
func (s *DB) loadCounts() (err error) {
	s.View.Lock()
	defer s.View.Unlock()
	if s.Totals, _, err = GetRow(s.Rows, []byte(rows.KeyTotals), rows.Decode[rows.Totals]); err != nil {
		return err
	}
	return s.ids.load(s.Rows)
}

// Close makes everything durable and closes the store.
func (s *DB) Close() error {
	s.tail.close()
	s.stopWatch()
	s.watcher.Wait() // the watcher locks life
	s.life.Lock()
	defer s.life.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	start := time.Now()
	if s.Config.Registerer != nil {
		s.Config.Registerer.Unregister(s.Metrics)
	}
	err := s.down
	if err == nil {
		if err = s.Disk.Err(); err == nil {
			err = s.Syncer.Sync()
		}
		err = errors.Join(err, s.endLife())
	}
	s.Syncer.stop()
	err = errors.Join(err, s.unlock())
	s.Config.Logger.Info("closed store", "dir", s.Config.Dir, "elapsed", time.Since(start), "err", err)
	return err
}

// Enter is called first by every method of the store, and Exit last.
func (s *DB) Enter() error {
	s.life.RLock()
	err := s.down
	if s.closed {
		err = ErrClosed
	}
	if err != nil {
		s.life.RUnlock()
	}
	return err
}

// EnterWrite is Enter for methods that write.
func (s *DB) EnterWrite() error {
	if err := s.Enter(); err != nil {
		return err
	}
	if err := s.Disk.Err(); err != nil {
		s.Exit()
		return err
	}
	return nil
}

// Exit ends what Enter or EnterWrite began.
func (s *DB) Exit() { s.life.RUnlock() }

// Write runs fn between EnterWrite and Exit, and gives the error of fn to Named.
func (s *DB) Write(what string, of fmt.Stringer, fn func() error) error {
	if err := s.EnterWrite(); err != nil {
		return err
	}
	defer s.Exit()
	return Named(what, of, fn())
}

// Named begins an error with what a method does, and to which peer or ad. of may be nil.
func Named(what string, of fmt.Stringer, err error) error {
	switch {
	case err == nil:
		return nil
	case of == nil:
		return fmt.Errorf("%s: %w", what, err)
	}
	return fmt.Errorf("%s %s: %w", what, of, err)
}

func (s *DB) onFailure(err error) {
	s.Metrics.failed.Set(1)
	s.Config.Logger.Error("write to disk failed: lookups go on, writes when the disk is well again", "dir", s.Config.Dir, "err", err)
}

// DiskUsage returns the bytes that the store takes on disk, with the write-ahead log; 0 when
// closed.
func (c *Store) DiskUsage() int64 {
	if c.s.Enter() != nil {
		return 0
	}
	defer c.s.Exit()
	return c.s.Bytes()
}

// Bytes is DiskUsage for a caller that has entered.
func (s *DB) Bytes() int64 {
	return int64(s.Rows.Metrics().DiskSpaceUsage()+s.Index.DiskBytes()) + s.Log.Size()
}
