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

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/wal"
)

// DB is the row database and the postings index, with their shared write-ahead log. It is safe for concurrent
// use.
//
// Its locks, and the order in which to acquire them, are described in locks.go.
type DB struct {
	Store
	Config    Config
	Disk      *Disk
	Space     *space
	Quota     *quota
	lock      *pebble.Lock
	Rows      *pebble.DB
	blocks    *pebble.Cache // block cache of Rows
	Log       *wal.Log
	atomicLog atomic.Pointer[wal.Log] // a copy of s.Log that can be read without locks; nil until the log is open
	Index     *postings.Index
	Dead      deadSet
	Metrics   *storeMetrics
	Syncer    *syncer
	tail      *tail         // recently added index keys, for frontends that keep a copy of the keys
	Changes   atomic.Uint64 // incremented before and after each commit, so odd during a commit

	RecordLog        RecordLog
	ProviderVersions ProviderVersions
	Watches          Watches
	ChangeLog        changetrack.Log

	// AfterClose is called when Close has made all changes durable, while the directory is still locked. It may be nil.
	AfterClose func()

	load  func() error // loads the in-memory state of the layers above; called on open and after each recovery
	tasks []*Task      // background tasks: those of the layers above, log truncation and the quota

	lifecycle   sync.RWMutex
	closed      bool
	corrupt     atomic.Pointer[error] // see Condition.Corrupt
	Incarnation uint64                // number of recoveries so far
	down        error                 // wraps ErrFailed while a recovery has closed the databases; otherwise nil
	recovered   chan struct{}         // closed and replaced after each recovery

	durablePos atomic.Uint64 // the log is known to be durable below this position
	stopWatch  context.CancelFunc
	watcher    sync.WaitGroup

	txMu     sync.Mutex
	spinner  sync.Mutex   // held by the single goroutine that is allowed to spin on txMu
	lockedAt atomic.Int64 // when the latest transaction acquired txMu, in nanoseconds since clockStart

	// Guarded by txMu.
	ids    idAllocator
	rowSeq uint64 // sequence number of the last batch of rows

	posting    wait.Mutex // ensures that postings are added to the index in log order
	truncation wait.Mutex // held to truncate the log, or to prevent truncation

	damaged   *damagedLog // nil except in SalvageLog
	stopTasks context.CancelFunc
	running   sync.WaitGroup // tracks the goroutines of the background tasks and the syncer

	view   sync.RWMutex
	totals rows.Totals // written with both txMu and the view lock held
}

// Store implements the methods of store.Store that concern durability, the disk and the stream of index keys.
type Store struct{ s *DB }

// New returns an engine that is not open yet.
func New(cfg Config) *DB {
	cfg = cfg.WithDefaults()
	s := &DB{Config: cfg, Metrics: newMetrics(), tail: newTail(), recovered: make(chan struct{})}
	s.RecordLog.ring = make([]atomic.Uint64, cfg.MemoryBytes/memoryPerLogEntry)
	s.Store, s.Space = Store{s}, newSpace(cfg, s.Metrics.noSpace)
	s.Quota = &quota{s: s}
	s.Syncer = &syncer{s: s, syncNow: make(chan struct{}, 1), syncShortly: make(chan struct{}, 1), durableChanged: make(chan struct{})}
	return s
}

// Open opens the data directory, creating it if necessary. loadState must read the in-memory state of the layers above.
// It is called during Open, and again after each recovery. The tasks run in the background while the store is open. If
// Open returns ErrNewerFormat, ErrInUse or ErrCorrupt, the stored content is unchanged, although a lock file may have
// been created.
func (s *DB) Open(loadState func() error, tasks ...*Task) (err error) {
	fs, dir := s.Config.FS, s.Config.Dir
	if dir == "" {
		return fmt.Errorf("open store: no directory given: %w", rows.ErrInvalid)
	}
	if _, err := FindFormat(s.Config); err != nil {
		return err
	}
	if err := database.MakeDir(fs, dir); err != nil {
		return fmt.Errorf("make store directory %s: %w", dir, err)
	}
	if err := s.lockDir(); err != nil && !errors.Is(err, syscall.EROFS) { // a read-only file system needs no lock
		return err
	}
	quotaTask := NewTask("cannot shrink the store to fit its quota; will retry", s.Quota.Refresh)
	s.load, s.tasks = loadState, append(tasks, s.newTruncationTask(), quotaTask)
	if err := s.openLocked(); err != nil {
		return errors.Join(err, s.unlock())
	}
	return nil
}

// lockDir locks the data directory, unless s already holds the lock.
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
	exists, err := FindFormat(s.Config)
	if err != nil {
		return err
	}
	if !exists {
		if err := WriteFormat(fs, dir, s.Config.Format()); err != nil {
			return fmt.Errorf("write format number of store %s: %w", dir, err)
		}
	}
	s.Disk = s.NewDisk()
	err = s.openComponents()
	if err != nil || !exists {
		// An existing store can still serve lookups if the disk has failed. A new store has no content to serve, so the
		// failure is fatal.
		err = errors.Join(s.Disk.Err(), err)
	}
	if err == nil {
		err = s.Metrics.register(s)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("open store %s: %w", dir, err), s.closeComponents())
	}
	s.startIncarnation()
	ctx, stop := context.WithCancel(context.Background())
	s.stopWatch = stop
	s.watcher.Go(func() { s.recoveryLoop(ctx) })
	return nil
}

// NewDisk returns a new fail-stop file system (see Disk). Each opening of the databases uses a new one.
func (s *DB) NewDisk() *Disk {
	disk := newFailStop(s.Config.FS, s.onFailure)
	disk.beforeTable = s.syncLog
	return disk
}

// openComponents opens the row database, the log and the index, in that order, and then loads the in-memory state.
//
// The log is replayed into the row database before the index is opened, because index compactions need the set of dead
// (removed) record IDs, which is loaded from the rows. A compaction may drop postings only if their removal is durable.
// That is the case here, because the opened rows and the replayed log are both durable.
//
// openComponents succeeds even if the disk rejects writes, for example because it is full. In that case s.Disk is in
// the failed state, and the store can still serve lookups.
func (s *DB) openComponents() (err error) {
	defer func() { s.diagnose(err) }()
	fs, dir := s.Disk, s.Config.Dir
	indexDir := fs.PathJoin(dir, "postings")
	secret := postings.Secret(keyset.SecretOf(s.Config.Secret))
	checkSecret := func() error {
		if err := postings.CheckSecret(fs, indexDir, secret); err != nil {
			return fmt.Errorf("%w: %w", ErrOtherSecret, err)
		}
		return nil
	}
	if err := raiseFormat(fs, dir, s.Config.Format(), checkSecret); err != nil {
		return err
	}
	opts := s.PebbleOptions()
	opts.Cache = pebble.NewCache(opts.CacheSize)
	defer opts.Cache.Unref() // the database has its own reference
	s.blocks = opts.Cache
	opts.Experimental.CompactionScheduler = database.NewScheduler()
	if s.Rows, err = pebble.Open(fs.PathJoin(dir, "rows"), opts); err != nil {
		return inPart("rows", err)
	}
	if s.Log, err = wal.Open(s.logConfig()); err != nil {
		return inPart("log", err)
	}
	s.atomicLog.Store(s.Log)
	if err := s.replayRows(); err != nil {
		return err
	}
	if err := s.Dead.load(s.Rows); err != nil {
		return inPart("rows", err)
	}
	s.Index, err = postings.Open(postings.Config{
		FS: fs, Dir: indexDir, Secret: secret,
		MemoryBytes: memoryOf(s.Config.MemoryBytes).postings, Alive: s.Dead.alive,
		BeforeIngest: func(uint64) error { return s.syncLogIfAble() }, Processors: s.Config.Processors,
		Logger: s.Config.Logger, Registerer: s.Config.Registerer, LeaveDamage: s.Config.LeaveDamage,
		MustExist: s.rowSeq > 0, // even a complete log cannot replace the index, because bulk loads bypass it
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

// ForgetBlocks empties the block cache of the row database, so that subsequent reads come from disk.
func (s *DB) ForgetBlocks() { s.blocks.Reserve(int(s.blocks.MaxSize()))() }

// syncLog makes the log durable. It does nothing before the log is open, because an sstable written at that
// time contains only changes that are already durable. Disk hides write errors from the log, so syncLog checks
// Disk for a failure after syncing.
func (s *DB) syncLog() error {
	log := s.atomicLog.Load()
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
	s.noteDurable(durable)
	return nil
}

// syncLogIfAble is like syncLog, but returns nil if the disk has failed. New sstables then stay in memory and never
// reach the disk, so the log does not have to be durable first.
func (s *DB) syncLogIfAble() error {
	if err := s.syncLog(); s.Disk.Err() == nil {
		return err
	}
	return nil
}

// noteDurable records that the log is durable below pos. The caller must have checked that no earlier sync failed.
func (s *DB) noteDurable(pos wal.Pos) {
	for {
		safe := s.durablePos.Load()
		if safe >= uint64(pos) || s.durablePos.CompareAndSwap(safe, uint64(pos)) {
			return
		}
	}
}

// closeComponents closes everything that openComponents opened.
func (s *DB) closeComponents() error {
	var errs []error
	defer func() {
		s.Index, s.Rows, s.Log = nil, nil, nil
		s.atomicLog.Store(nil)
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

// startIncarnation starts the syncer and the background tasks after the databases have been opened. After a recovery,
// it returns the number of commits that were lost to the disk failure.
func (s *DB) startIncarnation() (lost Seq) {
	ctx, stop := context.WithCancel(context.Background())
	s.stopTasks, lost = stop, s.Syncer.reset(ctx.Done())
	s.running.Go(s.Syncer.run)
	for _, t := range s.tasks {
		s.running.Go(func() { s.runTask(ctx, t) })
	}
	return lost
}

// stopIncarnation stops the syncer and the background tasks, and closes the databases. The caller must hold
// s.lifecycle.
func (s *DB) stopIncarnation() error {
	s.stopTasks()
	s.running.Wait()
	return errors.Join(s.Syncer.snap.Close(), s.closeComponents())
}

// loadCounts loads the totals and the state of the record ID allocator.
func (s *DB) loadCounts() (err error) {
	s.view.Lock()
	defer s.view.Unlock()
	if s.totals, _, err = GetRow(s.Rows, []byte(rows.KeyTotals), rows.Decode[rows.Totals]); err != nil {
		return err
	}
	return s.ids.load(s.Rows)
}

// RowSeq returns the sequence number of the last batch of rows, which every release increments. No transaction may be running.
func (s *DB) RowSeq() uint64 { return s.rowSeq }

// Close makes everything durable and closes the store.
func (s *DB) Close() error {
	s.tail.close()
	s.stopWatch()
	s.watcher.Wait() // must precede locking s.lifecycle, because the watcher also acquires that lock
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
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
		err = errors.Join(err, s.stopIncarnation())
	}
	s.Syncer.stop()
	if err == nil && s.Disk.Err() == nil && s.AfterClose != nil {
		s.AfterClose()
	}
	err = errors.Join(err, s.unlock())
	s.Config.Logger.Info("closed store", "dir", s.Config.Dir, "elapsed", time.Since(start), "err", err)
	return err
}

// Named prefixes an error with the operation and its subject, which is a peer, an ad or nil. It returns nil if err is
// nil.
func Named(operation string, subject fmt.Stringer, err error) error {
	switch {
	case err == nil:
		return nil
	case subject == nil:
		return fmt.Errorf("%s: %w", operation, err)
	}
	return fmt.Errorf("%s %s: %w", operation, subject, err)
}

func (s *DB) onFailure(err error) {
	s.Metrics.failed.Set(1)
	s.Config.Logger.Error(
		"write to disk failed: lookups continue, and writes resume when the disk recovers", "dir", s.Config.Dir, "err", err)
}

// DiskUsage returns the size of the store on disk in bytes, including the write-ahead log. It returns 0 if the
// store is closed.
func (c *Store) DiskUsage() int64 {
	if c.s.Enter() != nil {
		return 0
	}
	defer c.s.Exit()
	return c.s.Bytes()
}

// Bytes is like DiskUsage, but the caller must have called Enter.
func (s *DB) Bytes() int64 {
	return int64(s.Rows.Metrics().DiskSpaceUsage()+s.Index.DiskBytes()) + s.Log.Size()
}
