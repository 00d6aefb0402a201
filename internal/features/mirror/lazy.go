package mirror

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// openWithin is how long Open waits for an optional mirror, so that a healthy one is usually open when Open returns.
const openWithin = 250 * time.Millisecond

// lazyFiles is the backend of an optional mirror. It opens the real backend in the background, and retries until that
// succeeds. Nothing waits for the goroutine, because a call to a network file system cannot be canceled.
type lazyFiles struct {
	stop  context.CancelFunc
	tried chan struct{} // closed after the first attempt
	last  atomic.Pointer[openResult]
}

type openResult struct {
	files files
	err   error
}

func openLazily(open func(context.Context) (files, error), log *slog.Logger) *lazyFiles {
	ctx, stop := context.WithCancel(context.Background())
	l := &lazyFiles{stop: stop, tried: make(chan struct{})}
	l.last.Store(&openResult{err: errors.New("the mirror has not responded yet")})
	go func() {
		for try := 1; ; try++ {
			fs, err := open(ctx)
			l.last.Store(&openResult{fs, err})
			if try == 1 {
				close(l.tried)
			}
			if err == nil {
				context.AfterFunc(ctx, fs.Close)
				return
			}
			if try == 1 && ctx.Err() == nil {
				log.Warn("cannot open the mirror; continuing without it, and retrying", "err", err)
			}
			if !wait.For(ctx, wait.Backoff(try, retryMin, retryMax)) {
				return
			}
		}
	}()
	wait.Or(ctx, openWithin, l.tried)
	return l
}

// backend returns the real backend of fs, or the reason why it is not open.
func backend(ctx context.Context, fs files) (files, error) {
	l, ok := fs.(*lazyFiles)
	if !ok {
		return fs, nil
	}
	select {
	case <-l.tried:
	case <-ctx.Done():
	}
	last := l.last.Load()
	return last.files, last.err
}

func (l *lazyFiles) Move(ctx context.Context, path, name string) error {
	fs, err := backend(ctx, l)
	if err != nil {
		return err
	}
	return fs.Move(ctx, path, name)
}

func (l *lazyFiles) Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error) {
	fs, err := backend(ctx, l)
	if err != nil {
		return nil, err
	}
	return fs.Get(ctx, name, limitBytes)
}

func (l *lazyFiles) Close() { l.stop() }
