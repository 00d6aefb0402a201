package storetheindex

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/syndtr/goleveldb/leveldb"
	"github.com/syndtr/goleveldb/leveldb/opt"

	"github.com/signpost-index/signpost/internal/userinput"
)

const maxConfigBytes = 16 << 20

// Dir is an open data directory. Its methods may be called concurrently.
type Dir struct {
	Policy    Policy       // which peers may publish
	Undecoded atomic.Int64 // multihashes that were left out
	paths     [2]string    // of the datastore and the index
	rows      *leveldb.DB
	index     index
}

// Policy is Discovery.Policy of the configuration.
type Policy struct {
	Allow         bool // all peers but Except; false: only those
	Except        []peer.ID
	Publish       bool // all peers but PublishExcept may publish for other providers; false: only those
	PublishExcept []peer.ID
}

// settings are the parts of the configuration that are read.
type settings struct {
	Indexer   struct{ ValueStoreDir, ValueStoreType, DHStoreURL string }
	Datastore struct{ Dir string }
	Discovery struct {
		Policy      Policy
		UseAssigner bool
	}
}

// Open opens the data directory of storetheindex. relayx is that of the relayx server which has
// the index, if the daemon does not keep it itself.
func Open(path, relayx string) (*Dir, error) {
	file := filepath.Join(path, "config")
	text, err := userinput.ReadFile(file, maxConfigBytes)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: give the directory that STORETHEINDEX_PATH names, or else ~/.storetheindex", err)
	}
	if err != nil {
		return nil, err
	}
	var cfg settings
	cfg.Discovery.Policy = Policy{Allow: true, Publish: true}
	if err := json.Unmarshal(text, &cfg); err != nil {
		return nil, fmt.Errorf("%s is not the configuration of a storetheindex: %w", file, err)
	}
	if err := hasIndex(cfg, relayx); err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Dir(file), err)
	}
	d := &Dir{Policy: cfg.Discovery.Policy, paths: [2]string{cmp.Or(cfg.Datastore.Dir, "datastore"), cmp.Or(cfg.Indexer.ValueStoreDir, "valuestore")}}
	if cfg.Discovery.UseAssigner { // then Allow is false, as the assigner says which peers to allow
		d.Policy.Allow, d.Policy.Except = true, nil
	}
	for i := range d.paths {
		if !filepath.IsAbs(d.paths[i]) {
			d.paths[i] = filepath.Join(filepath.Dir(file), d.paths[i])
		}
	}
	d.paths[1] = cmp.Or(relayx, d.paths[1])
	if d.rows, err = leveldb.OpenFile(d.paths[0], &opt.Options{ReadOnly: true, ErrorIfMissing: true}); err != nil {
		return nil, explain(d.paths[0], err)
	}
	if d.index, err = openIndex(d.paths[1]); err != nil {
		return nil, errors.Join(explain(d.paths[1], err), d.rows.Close())
	}
	return d, nil
}

// Close closes what Open has opened.
func (d *Dir) Close() error { return errors.Join(d.index.Close(), d.rows.Close()) }

// hasIndex refuses a configuration whose index is somewhere else.
func hasIndex(cfg settings, relayx string) error {
	kind := cfg.Indexer.ValueStoreType
	switch {
	case (kind == "" || kind == "none") && cfg.Indexer.DHStoreURL != "", kind == "dhstore":
		return errors.New("this storetheindex keeps its index in a dhstore, with hashed keys, which cannot be imported: have Signpost fetch the chains")
	case kind == "relayx" && relayx == "":
		return errors.New("this storetheindex keeps its index in a relayx server: stop that too, and give the directory of its --pebblePath with --relayx")
	case kind != "relayx" && relayx != "":
		return errors.New("this storetheindex keeps its index itself: leave --relayx out")
	case kind != "" && kind != "none" && kind != "pebble" && kind != "relayx":
		return fmt.Errorf("this storetheindex keeps its index in %q, which cannot be imported: have Signpost fetch the chains", kind)
	}
	return nil
}

// explain says what people can do about a store that does not open or read.
func explain(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EAGAIN):
		return fmt.Errorf("%s is in use, as storetheindex is running: stop it, or stop it for as long as it takes to copy its directory, and import the copy", path)
	case errors.Is(err, os.ErrPermission):
		return err
	}
	return fmt.Errorf("read %s: %w; if this is a copy, make it anew while storetheindex is stopped", path, err)
}

// Stamp changes when the daemon has run again.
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

// lock takes the lock that a Pebble database has when it is open, shared with other readers. The
// file stays as it is, so a read-only file system will do. A copy may have none.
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
