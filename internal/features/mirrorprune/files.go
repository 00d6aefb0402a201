package mirrorprune

import (
	"context"

	"github.com/ipfs/go-cid"
)

// Files is the access to a writable mirror that pruning needs. It is safe for concurrent use.
type Files interface {
	// Read reads the start of an ad's file. It returns the zero File if that is missing or corrupt.
	Read(ctx context.Context, ad cid.Cid) (File, error)
	// WriteBare atomically replaces the file with the given name by one that has only the ad. If the name is empty, it writes the file
	// that the mirror would write for the ad, unless the mirror is full.
	WriteBare(ctx context.Context, name string, ad cid.Cid, block []byte) error
	// Remove deletes a file.
	Remove(ctx context.Context, name string) error
}

// File describes the file of an ad.
type File struct {
	Name       string
	Ad         []byte // the ad's block
	HasEntries bool
}

// isBare reports whether the file exists, and has only the ad.
func (f File) isBare() bool { return f.Name != "" && !f.HasEntries }

// Wrapper holds the Files of a mirror. It has no exported fields or methods, so a type that embeds it does not offer them to other modules.
type Wrapper struct{ f Files }

// Wrap returns a Wrapper that holds f.
func Wrap(f Files) Wrapper { return Wrapper{f} }

func (w Wrapper) prunableFiles() Files { return w.f }

// FilesOf returns the Files of a *mirror.Mirror, which embeds a [Wrapper].
func FilesOf(m interface{ prunableFiles() Files }) Files { return m.prunableFiles() }
