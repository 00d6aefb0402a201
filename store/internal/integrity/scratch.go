package integrity

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/engine"
)

var errUnlistable = errors.New("a directory is unreadable")

// storeDirs are the names of the directories that hold data.
var storeDirs = []string{"rows", "log", "postings", "buckets"}

// placeholderBytes is the number of zeros that stand for an unreadable file. It exceeds the header of a log segment, because the
// log takes a shorter file for the result of a crash.
const placeholderBytes = 64

// linkTree copies a file or directory for a check. The store never modifies an existing file in place, so it uses hard links.
//
// The copy of a file that cannot be read at all has invalid content. The check thus reports it only if the store needs the file.
func linkTree(cfg engine.Config, from, to string) error {
	if cfg.FS.PathBase(from) == "LOCK" {
		return nil
	}
	info, err := cfg.FS.Stat(from)
	switch {
	case isMissing(err):
		return nil
	case err == nil && info.IsDir():
		return linkDir(cfg, from, to)
	case slices.Contains(storeDirs, cfg.FS.PathBase(from)) && (err == nil || database.IsUnreadable(err)):
		return fmt.Errorf("%w: %s: %w", errUnlistable, from, cmp.Or(err, error(syscall.ENOTDIR)))
	case err == nil:
		err = linkFile(cfg.FS, from, to)
	}
	if !database.IsUnreadable(err) {
		return err
	}
	cfg.Logger.Warn("a file of the store is unreadable", "file", from, "err", err)
	return database.WriteFile(cfg.FS, to, make([]byte, placeholderBytes))
}

func linkDir(cfg engine.Config, from, to string) error {
	names, err := cfg.FS.List(from)
	if database.IsUnreadable(err) {
		return fmt.Errorf("%w: %w", errUnlistable, err)
	}
	if err == nil {
		err = cfg.FS.MkdirAll(to, 0o755)
	}
	for i := 0; i < len(names) && err == nil; i++ {
		err = linkTree(cfg, cfg.FS.PathJoin(from, names[i]), cfg.FS.PathJoin(to, names[i]))
	}
	return err
}

// linkFile links or copies a file, unless its first byte is unreadable.
func linkFile(fsys vfs.FS, from, to string) error {
	file, err := fsys.Open(from)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.ReadAt(make([]byte, 1), 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return vfs.LinkOrCopy(fsys, from, to)
}
