package backupfile

import (
	"context"
	"io"
	"time"
)

// Source is a file to copy into a snapshot.
type Source struct {
	Path    string // slash-separated
	Bytes   int64
	Changed time.Time // modification time
	Open    func(context.Context) (io.ReadSeekCloser, error)
}

// Sources lists the files of a checkpoint on another machine. Their paths are relative to the checkpoint.
type Sources []Source

// CompleteID is the ID of a snapshot that belongs to a complete backup of a pool.
type CompleteID string
