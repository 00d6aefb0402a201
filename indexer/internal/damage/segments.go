package damage

import (
	"context"
	"errors"
	"maps"
	"slices"
)

// In a pool that has segments, each item has the same name at all members. Lost postings can therefore come from any member that has the
// item, whatever else it has applied.

var errUnanswered = errors.New("a member that may have the content does not respond")

// discardUnfinished makes the items start over that were incomplete at the time of a loss.
func (r *Restorer) discardUnfinished() (err error) {
	for _, a := range r.store.Assignments() {
		err = errors.Join(err, r.WithoutSync(a.Publisher, func() error { return r.Member.DiscardUnfinished(a.Publisher) }))
	}
	return err
}

// restoreSegments is the part of an attempt that follows noteLoss.
func (r *Restorer) restoreSegments(ctx context.Context, current *repair) error {
	own, err := r.Coverage(ctx)
	if err != nil {
		return err
	}
	left, hasAskedAll, err := r.Member.RestoreLost(ctx, current.spans, slices.Sorted(maps.Keys(current.remaining)))
	if err := errors.Join(err, r.store.Damage.Flush(ctx, current.loss)); err != nil {
		return err
	}
	clear(current.remaining)
	for _, id := range left {
		current.remaining[id] = hasAskedAll
	}
	var askErr error
	if !hasAskedAll {
		askErr = errUnanswered
	}
	return r.finish(current, own.Replicas > 1, askErr)
}
