package damage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
)

// An attempt to restore lost postings has these steps:
//
//  1. Note the position of each publisher's newest advertisement.
//  2. Read this indexer's coverage, and then that of the other members.
//  3. For each publisher, choose the members that have read at least as much of its chain. They have applied all removals up
//     to the noted position, and only records from before that position get postings, so no removed content returns.
//  4. Fetch the lost ranges from them.
//  5. If those members contain this indexer's content of every publisher, mark the store as complete.

const (
	// checkEvery is the interval at which the Restorer checks for damage.
	checkEvery = 2 * time.Second
	// maxBackoff limits the delay after an attempt that did not finish.
	maxBackoff = time.Minute
	// reportDelay is the time after which a coverage report includes everything that is applied now.
	reportDelay = holdings.CoverageAge + time.Second
)

// Restorer restores lost postings from the other members of the pool.
type Restorer struct {
	*Record
	Client *copies.Client
	// Members returns the find URLs of the other members.
	Members  func() map[peer.ID]string
	PoolMap  func() admin.PoolMap
	Coverage func(context.Context) (admin.Coverage, error)
	// LastCoverage returns the newest successful result of Coverage, or nil.
	LastCoverage func() *admin.Coverage
	// HasCompared reports whether the advertisements that a member has given up are known; see peersync.Repairer.
	HasCompared func(member, publisher peer.ID) bool
	// Member is nil unless the pool has segments. HasCompared is then not needed; see segments.go.
	Member *replication.Member
	// WithoutSync calls a function while no sync of the publisher is running.
	WithoutSync func(publisher peer.ID, fn func() error) error
}

// repair is the progress of restoring one loss.
type repair struct {
	loss  store.Loss
	spans []store.Span // those of the loss, and those that an operator has accepted
	// remaining lists the publishers whose postings may still be missing. The value is true if no member has more to offer now.
	remaining map[peer.ID]bool
}

// Run restores lost postings until ctx ends, and then returns nil. It returns ErrReplace if the store must be replaced.
func (r *Restorer) Run(ctx context.Context) error {
	var current repair
	for attempts := 0; wait.For(ctx, wait.Backoff(attempts+1, checkEvery, maxBackoff)); {
		obstacle := ""
		if err := r.attempt(ctx, &current); errors.Is(err, ErrReplace) {
			r.log.Error("restarting to replace the damaged store", "err", r.damagedRows())
			return err
		} else if err != nil {
			attempts++
			obstacle = err.Error()
		} else {
			attempts = 0
		}
		if before := r.obstacle.Swap(&obstacle); obstacle != "" && obstacle != *before && ctx.Err() == nil {
			r.log.Warn("cannot repair the store from other replicas yet", "err", obstacle)
		}
	}
	return nil
}

// attempt returns nil if there is no damage, or if it has repaired it.
func (r *Restorer) attempt(ctx context.Context, current *repair) error {
	if r.damagedRows() != "" {
		return r.requestReplacement(ctx)
	}
	if *r.checked.Load() != "" && len(r.Members()) > 0 {
		if _, err := r.store.Repair(ctx); err != nil {
			return err
		}
		r.Dropped()
	}
	if r.store.Condition().LostShare == 0 && !r.Incomplete() {
		return nil
	}
	if s := r.state.Load(); s.failsRepeatedly(time.Now()) {
		return errFailing
	}
	if err := r.noteLoss(current); err != nil {
		return err
	}
	if r.Member != nil {
		return r.restoreSegments(ctx, current)
	}
	bounds, err := r.newestPositions(current)
	if err != nil || !wait.For(ctx, reportDelay) {
		return errors.Join(err, ctx.Err())
	}
	own, err := r.Coverage(ctx)
	if err != nil || !wait.For(ctx, reportDelay) {
		return errors.Join(err, ctx.Err())
	}
	members, askErr := askMembers(ctx, r.Client.HTTP, r.Members(), own)
	if err := r.fetch(ctx, current, bounds, r.chooseSources(own, members, askErr == nil)); err != nil {
		return err
	}
	return r.finish(current, own.Replicas > 1, askErr)
}

// noteLoss starts a new repair if there is a further loss.
func (r *Restorer) noteLoss(current *repair) error {
	damage := r.store.Damage
	loss, err := damage.Lost()
	if err != nil {
		return err
	}
	spans := union(loss.Spans, r.state.Load().Accepted)
	if slices.Equal(spans, current.spans) && loss.Version == current.loss.Version && loss.Incarnation == current.loss.Incarnation {
		return nil
	}
	// Other members may not have finished the advertisements that are only partly stored here.
	partial, err := damage.WithPartialAds()
	if r.Member != nil {
		err = errors.Join(err, r.discardUnfinished())
	}
	for _, id := range partial {
		err = errors.Join(err, r.WithoutSync(id, func() error { return damage.RestartPartialAds(id) }))
	}
	if err != nil {
		return err
	}
	*current = repair{loss: loss, spans: spans, remaining: make(map[peer.ID]bool)}
	for _, a := range r.store.Assignments() {
		current.remaining[a.Publisher] = false
	}
	return nil
}

// newestPositions returns the position of the newest advertisement of each remaining publisher.
func (r *Restorer) newestPositions(current *repair) (map[peer.ID]uint64, error) {
	bounds := make(map[peer.ID]uint64, len(current.remaining))
	for id := range current.remaining {
		newest, _, err := r.store.Newest(id)
		if err != nil {
			return nil, err
		}
		bounds[id] = uint64(newest.Pos)
	}
	return bounds, nil
}

// fetch restores the postings of the remaining publishers for which that can make progress, and updates the repair.
func (r *Restorer) fetch(ctx context.Context, current *repair, bounds map[peer.ID]uint64, chosen map[peer.ID]sources) error {
	wanted := make(map[string][]peer.ID) // by URL
	for id, exhausted := range current.remaining {
		if from := chosen[id]; from.contain || from.all && !exhausted {
			for _, url := range from.urls {
				wanted[url] = append(wanted[url], id)
			}
		}
	}
	damage := r.store.Damage
	for url, publishers := range wanted {
		lost := copies.Lost{Spans: current.spans, Publishers: publishers}
		err := r.Client.FetchLost(ctx, url, lost, func(page []store.RecordHashes) error { return damage.Restore(page, bounds) })
		if err != nil {
			return fmt.Errorf("fetch them from %s: %w", url, err)
		}
	}
	if len(wanted) > 0 { // an attempt without a source recurs every minute, and must not force a flush
		if err := damage.Flush(ctx, current.loss); err != nil {
			return err
		}
	}
	for id := range current.remaining {
		from, hasContent := chosen[id]
		if !hasContent || from.contain {
			delete(current.remaining, id)
		} else if from.all {
			current.remaining[id] = true
		}
	}
	return nil
}

// finish clears the records of the loss as far as the repair allows, and returns what it still waits for. described is false if
// the store may have content that belongs to none of its publishers.
func (r *Restorer) finish(current *repair, described bool, askErr error) error {
	exhausted := !slices.Contains(slices.Collect(maps.Values(current.remaining)), false)
	restored := false
	if len(current.remaining) == 0 && described {
		var err error
		if restored, err = r.store.Damage.MarkRestored(current.loss); err != nil {
			return err
		}
	}
	if restored || exhausted && r.Incomplete() {
		err := r.change(func(s *state) {
			if slices.Equal(union(s.Accepted, current.spans), current.spans) {
				s.Accepted = nil
			}
			if restored {
				s.noteRepair(time.Now())
			}
		})
		if err != nil {
			return err
		}
		r.log.Info("restored lost postings from other replicas", "all", restored)
	}
	switch {
	case r.store.Condition().LostShare == 0 && !r.Incomplete():
		*current = repair{}
		return nil
	case askErr != nil:
		return askErr
	case len(current.remaining) > 0:
		ids := slices.Sorted(maps.Keys(current.remaining))
		return fmt.Errorf("no other replica has all content of %s, such as %s", text.Count(len(ids), "publisher"), ids[0])
	case !described:
		return errors.New("the pool is not replicated, or the store has content that is not assigned to it")
	}
	return errors.New("more were lost during the repair")
}
