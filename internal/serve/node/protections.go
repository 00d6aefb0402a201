package node

import (
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// The settings allow-private and any-publisher weaken a protection, so they end when no current member has them. They are built into
// an indexer's connections, caches and policy, and into the frontend. A machine that has started with one therefore restarts.

// Machines restart in the order of their IDs, so that the other replica of their content stays available.
const (
	firstRestartAfter = 2 * time.Second
	restartInterval   = 15 * time.Second
)

// MustRestart returns a channel that is closed when the process should shut down gracefully and start again.
func (n *Node) MustRestart() <-chan struct{} { return n.mustRestart }

// isWeakerThan reports whether s disables a protection that other has.
func (s Settings) isWeakerThan(other Settings) bool {
	return s.AllowPrivate && !other.AllowPrivate || s.AnyPublisher && !other.AnyPublisher
}

// watchProtections closes n.mustRestart once the pool has a protection that the settings of the running indexer lack.
func (n *Node) watchProtections(ctx context.Context, running Settings) error {
	member := n.cfg.Member
	isOutdated := func(d *membership.Directory) bool {
		current, _ := settingsOf(d) // an invalid setting does not affect the others
		_, isMember := d.Machine(member.Self().ID)
		return isMember && running.isWeakerThan(current)
	}
	n.awaitIndexer(ctx) // the directory then has this machine's own settings
	for ctx.Err() == nil {
		d := member.Directory()
		if !isOutdated(d) {
			select {
			case <-ctx.Done():
			case <-d.Replaced():
			}
			continue
		}
		turn := slices.IndexFunc(d.Machines, func(m membership.Machine) bool { return m.ID == member.Self().ID })
		delay := firstRestartAfter + time.Duration(turn)*restartInterval
		n.cfg.Log.Info("no member has --allow-private or --any-publisher as before; restarting to restore that protection", "in", delay)
		if wait.For(ctx, delay) && isOutdated(member.Directory()) {
			close(n.mustRestart)
			break
		}
	}
	return nil
}
