// Package backup takes snapshots of running indexers: of the one on this machine, or of all members of a pool. Each snapshot also has
// the pool's intents, machines and settings. Package snapshot defines the format.
package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/internal/features/snapshot"
)

// releaseTimeout is the timeout for releasing a checkpoint.
const releaseTimeout = 30 * time.Second

// lease is a checkpoint that an indexer has made of its store. The indexer deletes a checkpoint whose lease expires, so it is renewed
// until release is called.
type lease struct {
	admin.Checkpoint
	indexer admin.Snapshotter
	remote  backupfile.Sources // the files of the checkpoint, if they are read through a pool port
	release func()             // may be called more than once
}

func acquire(ctx context.Context, indexer admin.Snapshotter, log *slog.Logger) (*lease, error) {
	point, err := indexer.BeginSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	l := &lease{Checkpoint: point, indexer: indexer}
	ctx, stop := context.WithCancel(ctx)
	interval := max(time.Duration(point.LeaseSeconds*float64(time.Second))/5, 10*time.Millisecond)
	go func() {
		for wait.For(ctx, interval) {
			_ = l.renew(ctx) // snapshot.Take checks the lease itself
		}
	}()
	l.release = sync.OnceFunc(func() {
		stop()
		// Release the checkpoint even if the command was interrupted.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		if err := indexer.EndSnapshot(ctx, point.ID); err != nil && !errors.Is(err, admin.ErrNotFound) {
			log.Warn("cannot release the indexer's checkpoint; the indexer will remove it automatically", "err", err)
		}
	})
	return l, nil
}

func (l *lease) renew(ctx context.Context) error { return l.indexer.RenewSnapshot(ctx, l.ID) }

// take stores the checkpoint as a snapshot.
func (l *lease) take(ctx context.Context, cfg snapshot.TakeConfig, state []snapshot.StateFile) (snapshot.Taken, error) {
	cfg.Held = l.renew
	cfg.Head = snapshot.Manifest{
		Time: l.Time, Node: l.Node, Format: l.Format, Secret: l.Secret, Postings: l.Postings, Records: l.Records, State: state,
	}
	for _, m := range l.Marks {
		cfg.Head.Marks = append(cfg.Head.Marks, snapshot.Mark(m))
	}
	taken, err := snapshot.TakeFrom(ctx, cfg, l.remote)
	if err != nil && errors.Is(l.renew(ctx), admin.ErrNotFound) {
		err = fmt.Errorf("the indexer removed the checkpoint, because it restarted, was unreachable for too long, or needed space: %w", err)
	}
	return taken, err
}
