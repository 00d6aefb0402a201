// Package simdisk is the disk of a simulated machine. It can lose unsynced data, fill up, stall, turn read-only, flip
// bits and fail reads.
//
// The subdirectory "store" is in memory, and the faults apply to it. The daemons' small state files, which they replace
// atomically, are in a real directory. They are part of an Image, but writing them never fails.
package simdisk

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// State is the condition of a disk.
type State string

// The states of a disk.
const (
	Healthy    State = "healthy"
	NearlyFull State = "nearly-full" // above the default threshold for freezing
	Full       State = "full"        // writes fail, but files can be removed
	ReadOnly   State = "read-only"
	// Stalled blocks syncs of the store's log. Other operations continue, as if they went to the page cache. Pebble holds
	// mutexes while it syncs its own files, so blocking those would stop the virtual clock.
	Stalled State = "stalled"
)

const capacity = 1 << 40

// Image is the content of a disk, by relative path. It is never modified.
type Image map[string][]byte

// Disk is a mounted Image. As a vfs.FS, it holds the store.
type Disk struct {
	vfs.FS
	Dir string // the data directory

	mem     *vfs.MemFS
	changed *sync.Cond
	state   State

	unreadable atomic.Pointer[string] // the path of a file, or nil
}

// Mount returns a healthy disk with the given content. dir must be an empty real directory.
func Mount(dir string, image Image) (*Disk, error) {
	d := &Disk{Dir: dir, mem: vfs.NewCrashableMem(), changed: sync.NewCond(new(sync.Mutex)), state: Healthy}
	d.FS = errorfs.Wrap(d.mem, errorfs.InjectorFunc(d.inject))
	err := errors.Join(d.mem.MkdirAll(dir, 0o700), d.syncDirs(dir))
	for name, content := range image {
		path := filepath.Join(dir, name)
		if strings.HasPrefix(name, "store/") {
			err = errors.Join(err, d.CreateStoreDir(), d.write(path, content))
		} else {
			err = errors.Join(err, writeReal(path, content))
		}
	}
	return d, err
}

// CreateStoreDir creates the store's directory in the real file system too, because the indexer looks up its device.
func (d *Disk) CreateStoreDir() error { return os.MkdirAll(filepath.Join(d.Dir, "store"), 0o700) }

func (d *Disk) write(path string, content []byte) error {
	if err := d.mem.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := d.mem.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(slices.Clone(content), 0)
	return errors.Join(err, f.Sync(), f.Close(), d.syncDirs(filepath.Dir(path)))
}

// syncDirs syncs a directory and all its parents.
func (d *Disk) syncDirs(dir string) error {
	f, err := d.mem.OpenDir(dir)
	if err != nil {
		return err
	}
	err = errors.Join(f.Sync(), f.Close())
	if dir == "/" {
		return err
	}
	return errors.Join(err, d.syncDirs(filepath.Dir(dir)))
}

// Image returns what the disk would contain after a power failure.
func (d *Disk) Image() (Image, error) {
	image := make(Image)
	return image, errors.Join(d.read(image, vfs.Default, "."), d.read(image, d.mem.CrashClone(vfs.CrashCloneCfg{}), "store"))
}

// ReadImage returns the content of a real data directory.
func ReadImage(dir string) (Image, error) {
	image := make(Image)
	return image, (&Disk{Dir: dir}).read(image, vfs.Default, ".")
}

// ExportCheckpoint copies a checkpoint of the store, if it exists, from memory to the real data directory. The indexer counts the links
// of a file to tell whether it needs additional space, so each file that the store still shares gets a second link.
func (d *Disk) ExportCheckpoint(subdir string) error {
	files := make(Image)
	err := d.read(files, d.mem, subdir)
	for name, content := range files {
		path := filepath.Join(d.Dir, name)
		if !d.isSharedWithStore(strings.TrimPrefix(name, subdir)) {
			err = errors.Join(err, writeReal(path, content))
			continue
		}
		other := filepath.Join(d.Dir+".links", name) // not in the data directory, because it must not become part of an Image
		err = errors.Join(err, writeReal(other, content), os.MkdirAll(filepath.Dir(path), 0o700))
		if linkErr := os.Link(other, path); !errors.Is(linkErr, fs.ErrExist) {
			err = errors.Join(err, linkErr)
		}
	}
	return err
}

// isSharedWithStore reports whether a checkpoint links to the file with the given name, and the store has not deleted it.
func (d *Disk) isSharedWithStore(name string) bool {
	_, err := d.mem.Stat(filepath.Join(d.Dir, "store", name))
	return err == nil && slices.Contains([]string{".sst", ".wal"}, filepath.Ext(name))
}

func writeReal(path string, content []byte) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
}

// read adds a file or directory to the image.
func (d *Disk) read(image Image, from vfs.FS, name string) error {
	path := filepath.Join(d.Dir, name)
	info, err := from.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.IsDir() {
		children, err := from.List(path)
		for _, child := range children {
			err = errors.Join(err, d.read(image, from, filepath.Join(name, child)))
		}
		return err
	}
	f, err := from.Open(path)
	if err != nil {
		return err
	}
	image[name], err = io.ReadAll(f)
	return errors.Join(err, f.Close())
}

// randomTable returns one of the tables below a subdirectory of the store. The name is empty if there is none. The subdirectory "pages"
// stands for the page files of "postings". Unlike its other tables, they always contain postings.
func (d *Disk) randomTable(subdir string, rng *rand.Rand) (name string, content []byte, err error) {
	prefix := ""
	if subdir == "pages" {
		subdir, prefix = "postings", "pages-"
	}
	tables := make(Image)
	err = d.read(tables, d.mem, filepath.Join("store", subdir))
	maps.DeleteFunc(tables, func(name string, content []byte) bool {
		return filepath.Ext(name) != ".sst" || len(content) == 0 || !strings.HasPrefix(filepath.Base(name), prefix)
	})
	if err != nil || len(tables) == 0 {
		return "", nil, err
	}
	name = slices.Sorted(maps.Keys(tables))[rng.IntN(len(tables))]
	return name, tables[name], nil
}

// FlipBit damages one of the tables below a subdirectory of the store. It returns the file's name, or "" if there is no
// table.
func (d *Disk) FlipBit(subdir string, rng *rand.Rand) (string, error) {
	name, content, err := d.randomTable(subdir, rng)
	if name == "" {
		return "", err
	}
	content[rng.IntN(len(content))] ^= 1 << rng.IntN(8)
	return name, d.write(filepath.Join(d.Dir, name), content)
}

// FailReads is like FlipBit, but makes all reads of the table fail with EIO until it is removed. The fault is not part of an Image.
func (d *Disk) FailReads(subdir string, rng *rand.Rand) (string, error) {
	name, _, err := d.randomTable(subdir, rng)
	if name != "" {
		d.unreadable.Store(new(filepath.Join(d.Dir, name)))
	}
	return name, err
}

// SetState changes the condition of the disk.
func (d *Disk) SetState(state State) {
	d.changed.L.Lock()
	defer d.changed.L.Unlock()
	d.state = state
	d.changed.Broadcast()
}

// State returns the condition of the disk.
func (d *Disk) State() State {
	d.changed.L.Lock()
	defer d.changed.L.Unlock()
	return d.state
}

// GetDiskUsage implements vfs.FS.
func (d *Disk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	used := uint64(capacity / 10)
	switch d.State() {
	case NearlyFull:
		used = capacity / 100 * 97
	case Full:
		used = capacity
	}
	return vfs.DiskUsage{TotalBytes: capacity, UsedBytes: used, AvailBytes: capacity - used}, nil
}

func (d *Disk) inject(op errorfs.Op) error {
	if path := d.unreadable.Load(); path != nil && strings.HasPrefix(*path+"/", op.Path+"/") {
		switch op.Kind {
		case errorfs.OpFileRead, errorfs.OpFileReadAt:
			return &fs.PathError{Op: "read", Path: op.Path, Err: syscall.EIO}
		case errorfs.OpRemove, errorfs.OpRemoveAll, errorfs.OpRename:
			d.unreadable.Store(nil)
		}
	}
	if op.Kind.ReadOrWrite() == errorfs.OpIsRead || op.Kind == errorfs.OpFileClose {
		return nil
	}
	d.changed.L.Lock()
	defer d.changed.L.Unlock()
	for d.state == Stalled && op.Kind == errorfs.OpFileSyncData && strings.Contains(op.Path, "/store/log/") {
		d.changed.Wait()
	}
	allocates := op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt
	switch {
	case d.state == ReadOnly:
		return &fs.PathError{Op: "write", Path: op.Path, Err: syscall.EROFS}
	case d.state == Full && allocates:
		return &fs.PathError{Op: "write", Path: op.Path, Err: syscall.ENOSPC}
	}
	return nil
}
