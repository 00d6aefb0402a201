package damage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
)

// Each item has the same name at all members. Lost postings can therefore come from any member that has the item, whatever else it has
// applied. The store is complete again once the others have supplied all of its items.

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
	Self   peer.ID
	HTTP   *http.Client
	Member *replication.Member
	// Members returns the find URLs of the other members.
	Members  func() map[peer.ID]string
	PoolMap  func() admin.PoolMap
	Coverage func(context.Context) (admin.Coverage, error)
	// LastCoverage returns the newest successful result of Coverage, or nil.
	LastCoverage func() *admin.Coverage
	// WithoutSync calls a function while no sync of the publisher is running.
	WithoutSync func(publisher peer.ID, fn func() error) error
}

// repair is the progress of restoring one loss.
type repair struct {
	loss  store.Loss
	spans []store.Span // those of the loss, and those that an operator has accepted
	// remaining lists the publishers whose postings may still be missing.
	remaining []peer.ID
}

// Run restores lost postings until ctx ends, and then returns nil. It returns ErrReplace if the store must be replaced.
func (r *Restorer) Run(ctx context.Context) error {
	defer r.HTTP.CloseIdleConnections()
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
	return r.restore(ctx, current)
}

// restore fetches the lost postings of the remaining publishers, and updates the repair.
func (r *Restorer) restore(ctx context.Context, current *repair) error {
	own, err := r.Coverage(ctx)
	if err != nil {
		return err
	}
	left, hasAskedAll, err := r.Member.RestoreLost(ctx, current.spans, current.remaining)
	if err := errors.Join(err, r.store.Damage.Flush(ctx, current.loss)); err != nil {
		return err
	}
	current.remaining = left
	return r.finish(current, own.Replicas > 1, hasAskedAll)
}

// noteLoss starts a new repair if there is a further loss.
func (r *Restorer) noteLoss(current *repair) error {
	loss, err := r.store.Damage.Lost()
	if err != nil {
		return err
	}
	spans := union(loss.Spans, r.state.Load().Accepted)
	if slices.Equal(spans, current.spans) && loss.Version == current.loss.Version && loss.Incarnation == current.loss.Incarnation {
		return nil
	}
	var publishers []peer.ID
	for _, a := range r.store.Assignments() {
		publishers = append(publishers, a.Publisher)
		// The items that were incomplete at the time of the loss must start over, because other members may not have them.
		err = errors.Join(err, r.WithoutSync(a.Publisher, func() error { return r.Member.DiscardUnfinished(a.Publisher) }))
	}
	if err != nil {
		return err
	}
	slices.Sort(publishers)
	*current = repair{loss: loss, spans: spans, remaining: publishers}
	return nil
}

// finish clears the records of the loss as far as the repair allows, and returns what it still waits for. described is false if
// the store may have content that belongs to none of its publishers.
func (r *Restorer) finish(current *repair, described, hasAskedAll bool) error {
	exhausted := hasAskedAll || len(current.remaining) == 0 // no member has more to offer now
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
	case !hasAskedAll:
		return errors.New("a member that may have the content does not respond")
	case len(current.remaining) > 0:
		ids := current.remaining
		return fmt.Errorf("no other replica has all content of %s, such as %s", text.Count(len(ids), "publisher"), ids[0])
	case !described:
		return errors.New("the pool is not replicated, or the store has content that is not assigned to it")
	}
	return errors.New("more were lost during the repair")
}
