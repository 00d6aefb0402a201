package storetheindex

import (
	"errors"
	"fmt"
	"io"
	"os"

	old "github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	oldvfs "github.com/cockroachdb/pebble/vfs"
)

// mergerName is that of the daemon's merge function. Pebble opens a database only with that name. To read,
// Pebble's own function will do: it joins all that was written for a key, the oldest first.
const mergerName = "indexer.v1.binary.valueKeysMerger"

// index is a database of one of Pebble's two major versions.
type index struct {
	database
	iterate func(lower, upper []byte) (iterator, error)
}

type database interface {
	Get(key []byte) ([]byte, io.Closer, error)
	EstimateDiskUsage(start, end []byte) (uint64, error)
	Close() error
}

type iterator interface {
	First() bool
	Next() bool
	SeekGE(key []byte) bool
	Key() []byte
	ValueAndErr() ([]byte, error)
	Error() error
	Close() error
}

// openIndex opens a Pebble database of any format: the new version reads those from 13 on, and the
// old one those before.
func openIndex(dir string) (index, error) {
	if _, err := os.Stat(dir); err != nil {
		return index{}, err
	}
	if was, err := old.Peek(dir, oldvfs.Default); err == nil && was.Exists && was.FormatMajorVersion < old.FormatMajorVersion(pebble.FormatMinSupported) {
		db, err := old.Open(dir, &old.Options{ReadOnly: true, ErrorIfNotExists: true, FS: oldFiles{oldvfs.Default}, Logger: quiet{},
			Merger: &old.Merger{Name: mergerName, Merge: old.DefaultMerger.Merge}})
		return index{db, func(lower, upper []byte) (iterator, error) {
			return db.NewIter(&old.IterOptions{LowerBound: lower, UpperBound: upper})
		}}, err
	}
	db, err := pebble.Open(dir, &pebble.Options{ReadOnly: true, ErrorIfNotExists: true, FS: files{vfs.Default}, Logger: quiet{},
		Merger: &pebble.Merger{Name: mergerName, Merge: pebble.DefaultMerger.Merge}})
	return index{db, func(lower, upper []byte) (iterator, error) {
		return db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	}}, err
}

func notFound(err error) bool {
	return errors.Is(err, pebble.ErrNotFound) || errors.Is(err, old.ErrNotFound)
}

type (
	files    struct{ vfs.FS }
	oldFiles struct{ oldvfs.FS }
)

func (files) Lock(name string) (io.Closer, error)    { return lock(name) }
func (oldFiles) Lock(name string) (io.Closer, error) { return lock(name) }

// quiet drops Pebble's messages. What it cannot go on after is a panic.
type quiet struct{}

func (quiet) Infof(string, ...any)              {}
func (quiet) Errorf(string, ...any)             {}
func (quiet) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
