package snapshot

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/objects"
)

const (
	// maxTries is the maximum number of attempts for one file. retryMin is the initial backoff, which doubles after
	// each failure.
	maxTries = 6
	retryMin = 200 * time.Millisecond
)

// retry runs a transfer to or from a bucket, retrying with backoff. The S3 client's own retries are not enough:
// they end within a second, and do not cover an interrupted download. Transfers to or from a directory are not
// retried, because disk errors are rarely transient.
func (p *place) retry(ctx context.Context, do func() error) error {
	for pause, try := retryMin, 1; ; pause, try = 2*pause, try+1 {
		err := do()
		if err == nil || p.dir != "" || try == maxTries || !mayBeTransient(err) || !wait.For(ctx, pause) {
			return err
		}
	}
}

// mayBeTransient reports whether err may be transient. Missing objects, unsupported formats and local disk errors are
// permanent. A checksum mismatch is treated as transient, because the data may have been corrupted in transit.
func mayBeTransient(err error) bool {
	var local *fs.PathError
	return !errors.Is(err, objects.ErrNotFound) && !errors.Is(err, store.ErrNewerFormat) && !errors.As(err, &local)
}
