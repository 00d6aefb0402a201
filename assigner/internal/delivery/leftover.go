package delivery

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// ForwardJournal sends the announces that a stopped assigner has left in its journal to the primary assigner. It returns when the primary
// has accepted all of them, or when ctx is canceled. The remaining ones then stay in the journal.
func ForwardJournal(ctx context.Context, dir, primaryURL string, links Links, timeout time.Duration, log *slog.Logger) error {
	if _, err := os.Stat(filepath.Join(dir, journalFile)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	metrics := NewMetrics(nil)
	t, err := Open(Config{
		Allowed: func(peer.ID) bool { return true }, // the primary applies the policy
		Standby: NewStandby(StandbyConfig{Primary: primaryURL, Metrics: metrics}),
		Journal: JournalConfig{Dir: dir, Optional: true}, CallTimeout: timeout, Links: links, Logger: log, Metrics: metrics,
	})
	if err != nil {
		return err
	}
	defer t.Close()

	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { t.primary.run(ctx) })
	for range wait.Ticks(ctx, flushInterval) {
		if t.primary.isEmpty() {
			break
		}
	}
	stop()
	wg.Wait()
	return nil
}

func (q *queue) isEmpty() bool {
	q.t.mu.Lock()
	defer q.t.mu.Unlock()
	return len(q.items) == 0
}
