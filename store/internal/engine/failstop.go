package engine

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/store/internal/database"
)

// Disk is a fail-stop file system. After the first failed write, no further write, creation, rename or removal
// reaches the disk, which is left as if the process had crashed at that instant.
//
// Pebble panics on some write errors, so Disk hides them and redirects new files to memory. This lets Pebble
// continue to serve reads and close cleanly, while the store rejects every write with ErrFailed.
//
//	              write fails
//	disk ────────────────────────▶ stopped: new files in memory,
//	                               writes to open files dropped,
//	                               removals ignored, reads as before
//
// A failed sync is treated as a failed write. The data that it covered may be permanently lost, so nothing
// written later can be reported as durable.
//
// A store may stay in the failed state for a long time, and compactions that write to memory would eventually exhaust
// the memory. pauseCompactions therefore blocks compactions, and endPause makes them fail.
//
// Disk does not wrap ReuseForWrite or OpenReadWrite. Pebble never calls them here, because it runs without its
// own log and without a shared cache.
type Disk struct {
	vfs.FS
	reads  *readWatch // the same as FS
	memFS  *vfs.MemFS // in-memory file system for the files created after the failure
	cause  atomic.Pointer[error]
	failed chan struct{} // closed on the first failure
	onFail func(error)
	// beforeTable is called before an sstable is created. It syncs the log, because the contents of an sstable
	// must be durable in the log first.
	beforeTable func() error

	paused     chan struct{} // closed by pauseCompactions
	pauseEnded chan struct{} // closed by endPause
	free       sync.Once
}

func newFailStop(fs vfs.FS, onFail func(error)) *Disk {
	reads := &readWatch{FS: fs}
	return &Disk{FS: reads, reads: reads, memFS: vfs.NewMem(), failed: make(chan struct{}), onFail: onFail,
		paused: make(chan struct{}), pauseEnded: make(chan struct{})}
}

// pauseCompactions blocks compactions after a failure. It must be called at most once.
func (f *Disk) pauseCompactions() { close(f.paused) }

// endPause makes all blocked and future compactions fail.
func (f *Disk) endPause() { f.free.Do(func() { close(f.pauseEnded) }) }

// errCompactionAborted aborts a compaction in a failed store.
var errCompactionAborted = fmt.Errorf("%w: compaction was abandoned", ErrFailed)

// waitWhilePaused returns nil if compactions are not paused. Otherwise it blocks until endPause is called, and returns
// errCompactionAborted. It sleeps briefly before returning, because Pebble retries a failed compaction immediately and
// would spin.
func (f *Disk) waitWhilePaused() error {
	select {
	case <-f.paused:
	default:
		return nil
	}
	<-f.pauseEnded
	time.Sleep(releasePause)
	return errCompactionAborted
}

const releasePause = 5 * time.Millisecond

// isCompaction distinguishes compactions from flushes by the write category that Pebble gives their files. See
// getDiskWriteCategoryForCompaction in Pebble's compaction.go.
func isCompaction(c vfs.DiskWriteCategory) bool {
	return c == "pebble-compaction" || c == "pebble-blob-file-rewrite"
}

// Err returns nil if no write has failed. Otherwise it returns an error that wraps ErrFailed and the first
// failure.
func (f *Disk) Err() error {
	if p := f.cause.Load(); p != nil {
		return *p
	}
	return nil
}

func (f *Disk) stopped() bool { return f.cause.Load() != nil }

func (f *Disk) stop(op, name string, cause error) {
	if errors.Is(cause, syscall.ENOSPC) && lacksInodes(filepath.Dir(name)) {
		cause = fmt.Errorf("%w, because the file system has no free inodes (see df -i)", cause)
	}
	err := fmt.Errorf("%w: %s %s: %w", ErrFailed, op, name, cause)
	if f.cause.CompareAndSwap(nil, &err) {
		close(f.failed)
		f.onFail(err)
	}
}

// isTable reports whether a file is an sstable or blob file. Pebble writes these files in the background and handles a
// write error by retrying with a new file, so such errors can be returned to Pebble. Errors on all other files must be
// hidden from Pebble.
func isTable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

func (f *Disk) createAfter(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if isCompaction(category) {
		if err := f.waitWhilePaused(); err != nil {
			return nil, err
		}
	}
	if err := f.memFS.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return nil, err
	}
	file, err := f.memFS.Create(name, category)
	if err != nil || !isCompaction(category) {
		return file, err
	}
	return f.wrap(file, name, category), nil
}

// tryWrite runs an operation that modifies the disk, and reports whether it succeeded. It skips the operation if the
// disk has already failed, and marks the disk as failed if the operation fails.
func (f *Disk) tryWrite(op, name string, do func() error) (done bool) {
	if f.stopped() {
		return false
	}
	err := do()
	if err != nil {
		f.stop(op, name, err)
	}
	return err == nil
}

func (f *Disk) wrap(file vfs.File, name string, category vfs.DiskWriteCategory) vfs.File {
	return &failStopFile{File: file, fs: f, name: name, table: isTable(name), compaction: isCompaction(category)}
}

func (f *Disk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if isTable(name) && f.beforeTable != nil {
		f.tryWrite("sync log before", name, f.beforeTable)
	}
	if !f.stopped() {
		file, err := f.FS.Create(name, category)
		if err == nil && isManifest(name) {
			if err = database.SyncDir(f.FS, filepath.Dir(name)); err != nil {
				_ = file.Close()
			}
		}
		if err == nil {
			return f.wrap(file, name, category), nil
		}
		f.stop("create", name, err)
	}
	return f.createAfter(name, category)
}

// isManifest reports whether a file is a Pebble manifest. Its directory entry must be durable before Pebble
// creates the marker file that points to it. Pebble syncs the directory only once for both files, so a power
// loss could otherwise leave a dangling marker.
func isManifest(name string) bool {
	return strings.HasPrefix(filepath.Base(name), "MANIFEST-")
}

func (f *Disk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if f.stopped() {
		if file, err := f.memFS.Open(name, opts...); err == nil {
			return file, nil
		}
	}
	file, err := f.FS.Open(name, opts...)
	if err != nil || isTable(name) {
		return file, err
	}
	// The file is wrapped because the log opens existing segments to sync them, and a sync can fail.
	return f.wrap(file, name, vfs.WriteCategoryUnspecified), nil
}

func (f *Disk) OpenDir(name string) (vfs.File, error) {
	file, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return f.wrap(file, name, vfs.WriteCategoryUnspecified), nil
}

func (f *Disk) Remove(name string) error {
	if f.stopped() {
		_ = f.memFS.Remove(name)
		return nil
	}
	return f.FS.Remove(name) // not fatal: the next Open deletes leftover files
}

func (f *Disk) RemoveAll(name string) error {
	if f.stopped() {
		return nil
	}
	return f.FS.RemoveAll(name)
}

func (f *Disk) Rename(oldname, newname string) error {
	if !f.tryWrite("rename", oldname, func() error { return f.FS.Rename(oldname, newname) }) {
		_ = f.memFS.Rename(oldname, newname)
	}
	return nil
}

func (f *Disk) Link(oldname, newname string) error {
	if !f.stopped() {
		err := f.FS.Link(oldname, newname)
		if err == nil || os.IsExist(err) {
			return err
		}
		if !durable.IsUnsupported(err) {
			f.stop("link", oldname, err)
		}
	}
	// Pebble will read the table under its new name. After a failure, the copy is in the in-memory file system.
	return vfs.Copy(f, oldname, newname)
}

// Lock acquires the lock file of one of the databases. On a read-only file system, it marks the disk as failed and
// pretends to succeed. This is safe because no other process can write to the store: the enclosing directory is either
// locked by DB or read-only.
func (f *Disk) Lock(name string) (io.Closer, error) {
	lock, err := f.FS.Lock(name)
	if !errors.Is(err, syscall.EROFS) {
		return lock, err
	}
	f.stop("lock", name, err)
	return io.NopCloser(nil), nil
}

func (f *Disk) MkdirAll(dir string, perm os.FileMode) error {
	if f.tryWrite("make", dir, func() error { return f.FS.MkdirAll(dir, perm) }) {
		return nil
	}
	return f.memFS.MkdirAll(dir, perm)
}

func (f *Disk) Stat(name string) (vfs.FileInfo, error) {
	if f.stopped() {
		if info, err := f.memFS.Stat(name); err == nil {
			return info, nil
		}
	}
	return f.FS.Stat(name)
}

func (f *Disk) Unwrap() vfs.FS { return f.FS }

// failStopFile wraps a file that was opened on disk, or an in-memory compaction output created after the
// failure.
type failStopFile struct {
	vfs.File
	fs         *Disk
	name       string
	table      bool
	compaction bool
}

// write runs one write or sync operation, or drops it if the disk has failed. Writes to sstables continue after a
// failure; such writes are harmless because no manifest on disk will refer to these files.
func (f *failStopFile) write(op string, do func() error) error {
	if f.fs.stopped() && !f.table {
		return nil
	}
	if f.compaction {
		if err := f.fs.waitWhilePaused(); err != nil {
			return err
		}
	}
	err := do()
	if err == nil {
		return nil
	}
	f.fs.stop(op, f.name, err)
	if f.table {
		return err
	}
	return nil
}

func (f *failStopFile) Write(p []byte) (n int, err error) {
	err = f.write("write", func() error {
		n, err = f.File.Write(p)
		if err == nil && n < len(p) {
			err = io.ErrShortWrite
		}
		return err
	})
	if err != nil {
		return n, err
	}
	return len(p), nil
}

func (f *failStopFile) Sync() error {
	return f.write("sync", f.File.Sync)
}

func (f *failStopFile) SyncData() error {
	return f.write("sync", f.File.SyncData)
}

func (f *failStopFile) SyncTo(length int64) (fullSync bool, err error) {
	err = f.write("sync", func() error {
		fullSync, err = f.File.SyncTo(length)
		return err
	})
	return fullSync, err
}

// Close closes the file. If that fails, it marks the disk as failed instead of returning an error. Pebble has already
// synced the file.
func (f *failStopFile) Close() error {
	if err := f.File.Close(); err != nil {
		f.fs.stop("close", f.name, err)
	}
	return nil
}

func lacksInodes(dir string) bool {
	var stat syscall.Statfs_t
	return syscall.Statfs(dir, &stat) == nil && stat.Files > 0 && stat.Ffree == 0
}
