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

	"github.com/signpost-index/signpost/store/internal/database"
)

// Disk is a file system that stops at its first failed write: whatever is
// written, created, renamed or removed after it never reaches the disk, which
// is left as a crash at that instant would leave it. Pebble itself would
// panic on a failed write of its log; here it goes on undisturbed into
// memory, long enough for reads to be answered and for an orderly Close,
// while the store refuses every write with ErrFailed.
//
//	              write fails
//	disk ────────────────────────▶ stopped: new files in memory,
//	                               writes to open files dropped,
//	                               removals ignored, reads as before
//
// A failed sync counts as a failed write: what it should have covered may be
// lost for good, so nothing after it may be called durable.
//
// Pebble calls neither ReuseForWrite nor OpenReadWrite, as it has no log and no shared cache here.
//
// A store may stay failed for long, and compactions that go on would fill the
// memory: after pause they stand still, until endPause makes them fail.
type Disk struct {
	vfs.FS
	after  *vfs.MemFS // files created after the failure
	cause  atomic.Pointer[error]
	failed chan struct{} // closed at the failure
	onFail func(error)
	// beforeTable is called before a table is created: what a table says must
	// be durable in the log first.
	beforeTable func() error

	paused     chan struct{} // closed by pause
	pauseEnded chan struct{} // closed by endPause
	free       sync.Once
}

func newFailStop(fs vfs.FS, onFail func(error)) *Disk {
	return &Disk{FS: fs, after: vfs.NewMem(), failed: make(chan struct{}), onFail: onFail,
		paused: make(chan struct{}), pauseEnded: make(chan struct{})}
}

// pause has compactions stand still, after a failure. It is called once.
func (f *Disk) pause() { close(f.paused) }

// endPause has compactions that stand still, and later ones, fail.
func (f *Disk) endPause() { f.free.Do(func() { close(f.pauseEnded) }) }

// errReleased ends a compaction of a failed store.
var errReleased = fmt.Errorf("%w: compaction was given up", ErrFailed)

// waitOut holds a compaction up until endPause; nil before pause. Pebble tries a
// failed compaction again at once, so a failure takes a moment.
func (f *Disk) waitOut() error {
	select {
	case <-f.paused:
	default:
		return nil
	}
	<-f.pauseEnded
	time.Sleep(releasePause)
	return errReleased
}

const releasePause = 5 * time.Millisecond

// isCompaction tells compactions from flushes, by what Pebble says of the
// files it creates (compaction.go, getDiskWriteCategoryForCompaction).
func isCompaction(c vfs.DiskWriteCategory) bool {
	return c == "pebble-compaction" || c == "pebble-blob-file-rewrite"
}

// Err is nil, or wraps ErrFailed and the first failure.
func (f *Disk) Err() error {
	if p := f.cause.Load(); p != nil {
		return *p
	}
	return nil
}

func (f *Disk) stopped() bool { return f.cause.Load() != nil }

func (f *Disk) stop(op, name string, cause error) {
	err := fmt.Errorf("%w: %s %s: %w", ErrFailed, op, name, cause)
	if f.cause.CompareAndSwap(nil, &err) {
		close(f.failed)
		f.onFail(err)
	}
}

// isTable tells files Pebble writes in the background and may fail to write:
// it tries again with a new file. Failures of all others must be hidden.
func isTable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

func (f *Disk) createAfter(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if isCompaction(category) {
		if err := f.waitOut(); err != nil {
			return nil, err
		}
	}
	if err := f.after.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return nil, err
	}
	file, err := f.after.Create(name, category)
	if err != nil || !isCompaction(category) {
		return file, err
	}
	return f.wrap(file, name, category), nil
}

// try does something that changes the disk, unless the disk has stopped, and stops it if that fails.
func (f *Disk) try(op, name string, do func() error) (done bool) {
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
		f.try("sync log before", name, f.beforeTable)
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

// isManifest tells files whose name must be on disk before Pebble makes the
// marker that points to them: it syncs the directory only once for both, and
// after a power loss in between there might be a marker to nothing.
func isManifest(name string) bool {
	return strings.HasPrefix(filepath.Base(name), "MANIFEST-")
}

func (f *Disk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if f.stopped() {
		if file, err := f.after.Open(name, opts...); err == nil {
			return file, nil
		}
	}
	file, err := f.FS.Open(name, opts...)
	if err != nil || isTable(name) {
		return file, err
	}
	return f.wrap(file, name, vfs.WriteCategoryUnspecified), nil // the log syncs what it finds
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
		_ = f.after.Remove(name)
		return nil
	}
	return f.FS.Remove(name) // a file left over is tidied up at the next Open
}

func (f *Disk) RemoveAll(name string) error {
	if f.stopped() {
		return nil
	}
	return f.FS.RemoveAll(name)
}

func (f *Disk) Rename(oldname, newname string) error {
	if !f.try("rename", oldname, func() error { return f.FS.Rename(oldname, newname) }) {
		_ = f.after.Rename(oldname, newname)
	}
	return nil
}

func (f *Disk) Link(oldname, newname string) error {
	if !f.stopped() {
		err := f.FS.Link(oldname, newname)
		if err == nil || os.IsExist(err) {
			return err
		}
		f.stop("link", oldname, err)
	}
	return vfs.Copy(f, oldname, newname) // into memory: Pebble goes on to read the table that it ingests
}

// Lock is for the databases. They are in a directory that DB has locked, or that is read-only.
func (f *Disk) Lock(name string) (io.Closer, error) {
	lock, err := f.FS.Lock(name)
	if !errors.Is(err, syscall.EROFS) {
		return lock, err
	}
	f.stop("lock", name, err)
	return io.NopCloser(nil), nil
}

func (f *Disk) MkdirAll(dir string, perm os.FileMode) error {
	if f.try("make", dir, func() error { return f.FS.MkdirAll(dir, perm) }) {
		return nil
	}
	return f.after.MkdirAll(dir, perm)
}

func (f *Disk) Stat(name string) (vfs.FileInfo, error) {
	if f.stopped() {
		if info, err := f.after.Stat(name); err == nil {
			return info, nil
		}
	}
	return f.FS.Stat(name)
}

func (f *Disk) Unwrap() vfs.FS { return f.FS }

// failStopFile is a file opened while the disk was well, or one of a later compaction.
type failStopFile struct {
	vfs.File
	fs         *Disk
	name       string
	table      bool
	compaction bool
}

// write carries out one write operation, or drops it after the failure.
// Tables go on being written: nothing on disk refers to them any more.
func (f *failStopFile) write(op string, do func() error) error {
	if f.fs.stopped() && !f.table {
		return nil
	}
	if f.compaction {
		if err := f.fs.waitOut(); err != nil {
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

// Close stops the disk instead of returning an error: Pebble has synced the file before.
func (f *failStopFile) Close() error {
	if err := f.File.Close(); err != nil {
		f.fs.stop("close", f.name, err)
	}
	return nil
}
