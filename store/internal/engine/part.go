package engine

import (
	"errors"
	"strings"
	"syscall"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/wal"
)

// PartError identifies the component of the store that failed to open.
type PartError struct {
	Part string
	Err  error
	// Damaged is true if the component's files are the cause. The error then matches ErrCorrupt.
	Damaged bool
}

func (e *PartError) Error() string { return e.Part + ": " + e.Err.Error() }

func (e *PartError) Unwrap() error { return e.Err }

func (e *PartError) Is(target error) bool { return e.Damaged && target == rows.ErrCorrupt }

func inPart(part string, err error) error {
	if err == nil {
		return nil
	}
	return &PartError{Part: part, Err: err}
}

// diagnose sets PartError.Damaged in an error from opening the components. Pebble does not mark all errors that invalid files
// cause, and does not wrap all errors of the file system. So the files are damaged unless there is another explanation.
func (s *DB) diagnose(err error) {
	var part *PartError
	if !errors.As(err, &part) {
		return
	}
	writeErr := s.Disk.Err()
	environmental := database.IsEnvironmental(err) || s.Disk.reads.recentFailure() != nil ||
		writeErr != nil && !errors.Is(writeErr, syscall.ENOTDIR)
	newer := errors.Is(err, wal.ErrNewerFormat) || errors.Is(err, postings.ErrNewerFormat) ||
		strings.Contains(err.Error(), "unknown format major version")
	part.Damaged = !environmental && !newer
}
