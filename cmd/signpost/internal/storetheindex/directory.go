package storetheindex

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/syndtr/goleveldb/leveldb"
	"github.com/syndtr/goleveldb/leveldb/opt"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// MaxConfigBytes limits the size of a configuration file.
const MaxConfigBytes = 16 << 20

// Dir is an open data directory. Its methods may be called concurrently.
type Dir struct {
	Config *Config
	// Notes has a message for each store that is read from an unexpected place, such as a copy, a symbolic link or a
	// path outside the directory.
	Notes            []string
	UndecodedRecords atomic.Int64 // number of records skipped because they cannot be decoded
	paths            [2]string    // paths of the datastore and the index
	rows             *leveldb.DB
	index            index
}

// Open opens the data directory of storetheindex, or a copy of it. If storetheindex keeps its index in a relayx server,
// relayx is the directory of that server.
func Open(path, relayx string) (*Dir, error) {
	file := filepath.Join(path, "config")
	text, err := userinput.ReadFile(file, MaxConfigBytes)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: give the directory that STORETHEINDEX_PATH names, or else ~/.storetheindex; "+
			"if the stores are on a separate volume, copy the configuration file next to them", err)
	}
	if err != nil {
		return nil, err
	}
	cfg, err := ParseConfig(text)
	if err != nil {
		return nil, fmt.Errorf("%s is not the configuration of a storetheindex: %w", file, err)
	}
	dir := filepath.Dir(file)
	if err := checkIndexType(cfg.Indexer.ValueStoreType, relayx); err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	d := &Dir{Config: cfg}
	if err := d.locateStores(dir, relayx); err != nil {
		return nil, err
	}
	if err := d.openStores(); err != nil {
		for _, note := range d.Notes {
			err = errors.Join(err, errors.New(note))
		}
		return nil, err
	}
	return d, nil
}

// locateStores finds the datastore and the index, and sets d.paths and d.Notes.
func (d *Dir) locateStores(dir, relayx string) error {
	rows, err := locate(dir, "Datastore.Dir", d.Config.Datastore.Dir, defaultDatastoreDir)
	if err != nil {
		return err
	}
	stores := []location{rows}
	d.paths = [2]string{rows.path, relayx}
	if relayx == "" {
		values, err := locate(dir, "Indexer.ValueStoreDir", d.Config.Indexer.ValueStoreDir, defaultValueStoreDir)
		if err != nil {
			return err
		}
		stores = append(stores, values)
		d.paths[1] = values.path
	}
	for _, l := range stores {
		if note := l.note(dir); note != "" {
			d.Notes = append(d.Notes, note)
		}
	}
	return checkComplete(dir, stores)
}

func (d *Dir) openStores() (err error) {
	if d.rows, err = leveldb.OpenFile(d.paths[0], &opt.Options{ReadOnly: true, ErrorIfMissing: true}); err != nil {
		return explain(d.paths[0], err)
	}
	if d.index, err = openIndex(d.paths[1]); err != nil {
		return errors.Join(explain(d.paths[1], err), d.rows.Close())
	}
	return nil
}

// Close closes the datastore and the index.
func (d *Dir) Close() error { return errors.Join(d.index.Close(), d.rows.Close()) }

// checkIndexType returns an error unless the index is in a Pebble database that the import can reach.
func checkIndexType(kind, relayx string) error {
	switch {
	case kind == "dhstore":
		return errors.New("this storetheindex keeps its index in a dhstore, whose hashed keys cannot be imported: " +
			"let Signpost fetch the chains instead")
	case kind == "relayx" && relayx == "":
		return errors.New("this storetheindex keeps its index in a relayx server: stop the relayx server too, " +
			"and give the directory of its --pebblePath with --relayx")
	case kind != "relayx" && relayx != "":
		return errors.New("this storetheindex stores its index locally: omit --relayx")
	case kind != "pebble" && kind != "relayx":
		return fmt.Errorf(
			"this storetheindex keeps its index in %q, which cannot be imported: let Signpost fetch the chains instead", kind)
	}
	return nil
}

// explain adds the likely remedy to an error from opening or reading the store at path.
func explain(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EAGAIN):
		return fmt.Errorf("%s is in use because storetheindex is running: stop it, or stop it just long enough to copy its directory "+
			"and import the copy", path)
	case errors.Is(err, os.ErrPermission):
		return err
	}
	return fmt.Errorf("read %s: %w; if this is a copy, make it again while storetheindex is stopped", path, err)
}

// Stamp returns a fingerprint of the stores' manifest and log files. The fingerprint changes if storetheindex runs
// again.
func (d *Dir) Stamp() (stamp string, err error) {
	for _, dir := range d.paths {
		files, err := os.ReadDir(dir)
		if err != nil {
			return "", err
		}
		for _, f := range files {
			if info, err := f.Info(); err == nil && (strings.Contains(f.Name(), "MANIFEST") || filepath.Ext(f.Name()) == ".log") {
				stamp += fmt.Sprintln(info.Name(), info.Size())
			}
		}
	}
	return stamp, nil
}

// lock acquires a shared lock on a Pebble lock file. This fails while storetheindex has the database open. The file is
// not written, so locking works on a read-only file system. A missing lock file is not an error, because a copy of the
// directory may omit that file.
func lock(name string) (io.Closer, error) {
	f, err := os.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return io.NopCloser(nil), nil
	}
	if err != nil {
		return nil, err
	}
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_RDLCK, Whence: io.SeekStart}); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
