package node

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// Task is a component of a daemon that runs until its context is done.
type Task = func(context.Context) error

// RunBehind runs a frontend together with the indexers and assigners of its process. It stops those only after the frontend has
// returned, because the frontend would otherwise fail lookups and warn that they are unreachable. If one of them fails, it cancels
// the frontend's context.
func RunBehind(ctx context.Context, frontend Task, behind ...Task) error {
	ctx, stopFrontend := context.WithCancel(ctx)
	defer stopFrontend()
	later, stopRest := context.WithCancel(context.WithoutCancel(ctx))
	var rest errgroup.Group
	for _, task := range behind {
		rest.Go(func() error {
			err := task(later)
			if err != nil {
				stopFrontend()
			}
			return err
		})
	}
	err := frontend(ctx)
	stopRest()
	return errors.Join(err, rest.Wait())
}

// AwaitMembers waits until an assigner knows all indexers, including the one with the given find URL, for at most the given time. A
// frontend that opened earlier could not answer "not found" until its next poll.
func AwaitMembers(ctx context.Context, client *assigner.Client, findURL string, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for range wait.Ticks(ctx, 20*time.Millisecond) {
		pool, err := client.Pool(ctx)
		if err != nil || pool.Incomplete {
			continue
		}
		for _, member := range pool.Members {
			if member.Find == findURL {
				return
			}
		}
	}
}
