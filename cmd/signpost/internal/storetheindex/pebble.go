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

// mergerName is the name of the daemon's merge operator, which Pebble requires in order to open the database. For
// reading, Pebble's default operator is sufficient: it concatenates the values of a key, oldest first.
const mergerName = "indexer.v1.binary.valueKeysMerger"

// index is a database opened with either Pebble v1 or Pebble v2.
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

// openIndex opens a Pebble database read-only. It uses Pebble v2 for format versions 13 and later, and Pebble v1 for
// earlier ones.
func openIndex(dir string) (index, error) {
	if _, err := os.Stat(dir); err != nil {
		return index{}, err
	}
	if was, err := old.Peek(dir, oldvfs.Default); err == nil && was.Exists &&
		was.FormatMajorVersion < old.FormatMajorVersion(pebble.FormatMinSupported) {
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

// quiet is a Pebble logger that discards messages, and panics on fatal errors.
type quiet struct{}

func (quiet) Infof(string, ...any)              {}
func (quiet) Errorf(string, ...any)             {}
func (quiet) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
