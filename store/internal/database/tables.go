package database

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// OpenTable opens an sstable for reading.
func OpenTable(opts *pebble.Options, path string) (*sstable.Reader, error) {
	f, err := opts.FS.Open(path)
	if err != nil {
		return nil, err
	}
	file, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(context.Background(), file, opts.MakeReaderOptions())
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return r, nil
}
