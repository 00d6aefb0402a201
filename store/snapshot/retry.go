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
	// maxTries bounds how often one file is tried, and retryMin is the pause after the first failure. Each
	// pause is twice the one before.
	maxTries = 6
	retryMin = 200 * time.Millisecond
)

// retry repeats the transfer of a file to or from a bucket. The bucket's client gives up within a second, and
// when a download breaks off in the middle. What a disk cannot read it will not read the next time.
func (p *place) retry(ctx context.Context, do func() error) error {
	for pause, try := retryMin, 1; ; pause, try = 2*pause, try+1 {
		err := do()
		if err == nil || p.dir != "" || try == maxTries || !mayPass(err) || !wait.For(ctx, pause) {
			return err
		}
	}
}

// mayPass: all but what is missing, and what this machine's disk refuses. Bytes that were not those
// of the manifest may have come so over the wire.
func mayPass(err error) bool {
	var local *fs.PathError
	return !errors.Is(err, objects.ErrNotFound) && !errors.Is(err, store.ErrNewerFormat) && !errors.As(err, &local)
}
