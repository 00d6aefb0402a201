package objects

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"time"
)

// ErrNotFound means that the requested file does not exist.
var ErrNotFound = errors.New("no such file")

// Config holds the options for Open.
type Config struct {
	// Write prepares a directory for writing: Open creates it if necessary, and removes temporary files that are
	// more than a day old. Leave it false for read-only use.
	Write bool
	// Private makes the files written to a directory readable only by their owner.
	Private bool
	// Stall is how long a server may take to start a response. It is also the grace period for transfers: a transfer
	// may take this much longer than it would at 64 KiB/s.
	Stall time.Duration
	// RateBytes limits the rate at which Put copies, in bytes per second. Zero means no limit.
	RateBytes int64
}

// Info describes a stored file.
type Info struct {
	Name      string // slash-separated
	SizeBytes int64
	Modified  time.Time
}

// Files provides access to the files in a Place. It is safe for concurrent use.
type Files interface {
	// Put atomically stores the contents of r, replacing any existing file. It reads all of r, and then passes the
	// hex-encoded SHA-256 to the given function, which returns the file name. If the function returns "", nothing is
	// stored.
	Put(ctx context.Context, r io.ReadSeeker, name func(sum string) string) error
	// Move stores the local file at the given path under the given name. The local file may no longer exist afterwards.
	Move(ctx context.Context, path, name string) error
	// Get streams a file. If limitBytes is positive, it streams at most that many bytes. Reads fail once ctx is done.
	Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error)
	// Open opens a file for random access. The file can be read until ctx is done.
	Open(ctx context.Context, name string) (io.ReadSeekCloser, Info, error)
	// Has reports whether a file exists.
	Has(ctx context.Context, name string) (bool, error)
	// List yields all files in a folder and its subfolders, in no particular order. If the folder is empty (""), it
	// lists the entire Place. The iteration ends after an error.
	List(ctx context.Context, folder string) iter.Seq2[Info, error]
	// Remove removes a file. Removing a file that does not exist is not an error.
	Remove(ctx context.Context, name string) error
	// Close releases idle connections.
	Close()
}

// Open returns access to the files at the location p, after checking that the directory or bucket exists.
func Open(ctx context.Context, p Place, cfg Config) (Files, error) {
	if p.Dir != "" {
		return openDirectory(p.Dir, cfg)
	}
	return openBucket(ctx, p, cfg)
}

// GetFrom streams a file, starting at the given offset. The stream is empty if the file ends before that.
func GetFrom(ctx context.Context, files Files, name string, offset int64) (io.ReadCloser, error) {
	if b, ok := files.(*bucket); ok && offset > 0 {
		return b.getFrom(ctx, name, offset)
	}
	r, err := files.Get(ctx, name, 0)
	if err != nil {
		return nil, err
	}
	return skip(r, offset)
}

// skip discards up to n bytes of r. It closes r if that fails.
func skip(r io.ReadCloser, n int64) (io.ReadCloser, error) {
	if _, err := io.CopyN(io.Discard, r, n); err != nil && err != io.EOF {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// MoveNew is like Files.Move, but leaves an existing file in place, which is not an error. That needs support from the
// location: hard links in a directory, and in a bucket conditional writes and a file of at most 16 MiB. Without it, the
// file is replaced.
func MoveNew(ctx context.Context, files Files, path, name string) error {
	switch f := files.(type) {
	case *bucket:
		return f.moveNew(ctx, path, name)
	case *directory:
		exclusive := *f
		exclusive.keepExisting = true
		files = &exclusive
	}
	return files.Move(ctx, path, name)
}

func isMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) }
