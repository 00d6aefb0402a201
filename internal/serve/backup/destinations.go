package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/network/objects"
)

// This file checks a destination directory before a backup writes to it. The mount point of a share that is not mounted looks like a new
// destination, so the data directory remembers the destinations that it has backups in.

const (
	destinationsFile = "backups.json"
	// maxDestinations limits destinationsFile if each backup has its own destination.
	maxDestinations = 100
)

var (
	// ErrEmptied means that a destination no longer has the snapshots that earlier backups have written to it.
	ErrEmptied = errors.New("has none of the snapshots that this machine has written there")
	// ErrExposed means that other users could read the index secret at a destination.
	ErrExposed = errors.New("is on a file system that would let other users read the index secret")
)

// A destination is an entry of destinationsFile, in which the one that was used last comes last.
type destination struct {
	Dir string
	// Since is the ID of the first snapshot. Older ones prove nothing, because they may be from a time when the share was not mounted.
	// A newer ID would reject disks that take turns at one mount point.
	Since string
}

// readDestinations returns the destinations that a data directory remembers, and the index of cfg.URL among them, or -1. dir is empty for
// a bucket.
func (cfg Config) readDestinations(dataDir string) (known []destination, n int, dir string, err error) {
	place, err := objects.Parse(cfg.URL)
	if err != nil || place.Dir == "" {
		return nil, -1, "", err
	}
	file := filepath.Join(dataDir, destinationsFile)
	if err := durable.ReadJSON(file, &known); err != nil && !cfg.StartOver {
		return nil, -1, "", fmt.Errorf("read the list of earlier backups: %w; if that file is damaged, delete it", err)
	}
	return known, slices.IndexFunc(known, func(d destination) bool { return d.Dir == place.Dir }), place.Dir, nil
}

// checkDestination returns ErrEmptied or ErrExposed if the backup must not be written.
func (cfg Config) checkDestination(dataDir string) error {
	known, n, dir, err := cfg.readDestinations(dataDir)
	if err != nil || dir == "" {
		return err
	}
	if _, err := os.ReadDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return text.QuotePath(err)
	}
	if n >= 0 && !cfg.StartOver && !hasSnapshotSince(dir, known[n].Since) {
		return fmt.Errorf("%s %w", text.Name(dir), ErrEmptied)
	}
	if cfg.Keys != nil && !cfg.WithKeys && exposesFiles(dir) {
		return fmt.Errorf("%s %w", text.Name(dir), ErrExposed)
	}
	return nil
}

// hasSnapshotSince reports whether the backup of an indexer or a pool has a snapshot with the given ID or a newer one.
func hasSnapshotSince(dir, id string) bool {
	isRecent := func(name string) bool { return strings.TrimSuffix(path.Base(name), ".json") >= id }
	const manifests = "snapshots/[0-9]*Z.json"
	own, _ := fs.Glob(os.DirFS(dir), manifests) // the patterns are valid
	ofMachines, _ := fs.Glob(os.DirFS(dir), "*/"+manifests)
	return slices.ContainsFunc(slices.Concat(own, ofMachines), isRecent)
}

// exposesFiles reports whether other users could read a private file in dir, which it creates. SMB shares and FAT give all files the mode
// from their mount options.
func exposesFiles(dir string) bool {
	const othersRead, othersSearch = 0o004, 0o001
	_ = os.MkdirAll(dir, 0o700) // the backup reports a destination that is not writable
	probe, err := os.CreateTemp(dir, ".signpost-mode-")
	if err != nil {
		return false
	}
	defer os.Remove(probe.Name())
	defer probe.Close()
	if info, err := probe.Stat(); err != nil || info.Mode()&othersRead == 0 {
		return false
	}
	dir, _ = filepath.EvalSymlinks(dir)
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && info.Mode()&othersSearch == 0 {
			return false
		}
	}
	return true
}

// rememberDestination records that cfg.URL has the snapshot with the given ID. A failure does not affect that snapshot, so it is only
// logged.
func (cfg Config) rememberDestination(dataDir, id string) {
	known, n, dir, err := cfg.readDestinations(dataDir)
	if err == nil && (dir == "" || n >= 0 && n == len(known)-1) {
		return
	}
	used := destination{Dir: dir, Since: id}
	if n >= 0 {
		used = known[n]
		known = slices.Delete(known, n, n+1)
	}
	known = append(known[max(len(known)+1-maxDestinations, 0):], used)
	file := filepath.Join(dataDir, destinationsFile)
	if err == nil {
		err = durable.ReplaceJSON(file, known)
	}
	if err != nil {
		cfg.Logger.Warn("later backups cannot notice if the destination is not mounted", "err", err)
		return
	}
	if info, err := os.Stat(dataDir); err == nil && os.Geteuid() == 0 { // the next backup may run as the service's user
		owner := info.Sys().(*syscall.Stat_t)
		_ = os.Lchown(file, int(owner.Uid), int(owner.Gid))
	}
}
