package database

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"
	"syscall"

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

// IsUnreadable reports whether err is an I/O error (EIO) from reading a file's data or metadata.
func IsUnreadable(err error) bool {
	var file *fs.PathError
	return errors.As(err, &file) && slices.Contains([]string{"read", "open", "stat"}, file.Op) && errors.Is(file.Err, syscall.EIO)
}

// IsDamage reports whether a read error is permanent, because a file is unreadable, missing, truncated or
// corrupt.
func IsDamage(err error) bool {
	return IsUnreadable(err) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) || pebble.IsCorruptionError(err)
}
