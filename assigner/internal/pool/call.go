package pool

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// call is a batch of steps of one kind for one indexer.
type call struct {
	Kind  plan.Kind
	Steps []plan.Step // at most admin.MaxBatch; exactly one for a handoff, or for an indexer without the roles API
	// Handoff is the request of a handoff.
	Handoff admin.Handoff
}

// publishers returns the publisher of each step.
func (c call) publishers() []peer.ID {
	ids := make([]peer.ID, len(c.Steps))
	for n, s := range c.Steps {
		ids[n] = s.Publisher
	}
	return ids
}

// Do executes the call. It returns one error per step, in order, with nil for success. The second result is an error
// that applies to all steps.
func (c call) Do(ctx context.Context, ix Client) ([]error, error) {
	ids := c.publishers()
	// batch calls f, a method of the roles API. If the indexer does not support that API, batch calls fallback instead.
	batch := func(
		f func(context.Context, []peer.ID) ([]admin.Outcome, error),
		fallback func(context.Context, peer.ID) error,
	) ([]error, error) {
		done, err := f(ctx, ids)
		if isUnsupported(err) && len(ids) == 1 {
			return nil, fallback(ctx, ids[0])
		}
		return outcomesOf(ids, done), err
	}
	switch c.Kind {
	case plan.Assign:
		return batch(ix.Open, ix.Assign)
	case plan.Handoff:
		return nil, ix.Handoff(ctx, ids[0], c.Handoff)
	case plan.Release:
		return batch(ix.Release, func(ctx context.Context, id peer.ID) error {
			if err := ix.Unassign(ctx, id); !errors.Is(err, admin.ErrNotFound) { // "not found" means already unassigned
				return err
			}
			return nil
		})
	}
	return nil, fmt.Errorf("unknown kind of step: %s", c.Kind)
}

// outcomeError is the error that an indexer reported for one publisher of a batch.
type outcomeError string

func (e outcomeError) Error() string { return string(e) }

// outcomesOf returns the error that an indexer reported for each of ids, in order. A missing outcome is an error.
func outcomesOf(ids []peer.ID, done []admin.Outcome) []error {
	by := make(map[peer.ID]string, len(done))
	for _, o := range done {
		by[o.Publisher] = o.Error
	}
	out := make([]error, len(ids))
	for n, id := range ids {
		if text, ok := by[id]; !ok {
			out[n] = outcomeError("the indexer's response omits the publisher")
		} else if text != "" {
			out[n] = outcomeError(text)
		}
	}
	return out
}

// result classifies the outcome of a call for planning.
type result string

const (
	accepted result = "accepted"
	already  result = "already_assigned" // the publisher was already assigned; treated as success
	refused  result = "refused"          // the indexer rejected the step
	notSent  result = "not_sent"         // connection refused: the step was certainly not executed
	noAnswer result = "no_answer"        // the step may have been executed
)

// resultOf classifies the error of a call. If the indexer sent an HTTP error response, the error is an
// *api.StatusError. Any other [admin.ErrUnavailable] means that the call was interrupted, so its effect is unknown.
func resultOf(err error) result {
	var status *api.StatusError
	var msg outcomeError
	switch {
	case err == nil:
		return accepted
	case errors.Is(err, admin.ErrAlreadyAssigned):
		return already
	case errors.As(err, &status), errors.As(err, &msg), errors.Is(err, admin.ErrNotAssigner), errors.Is(err, admin.ErrNotAllowed),
		errors.Is(err, admin.ErrFrozen), errors.Is(err, admin.ErrNotFound):
		return refused
	case errors.Is(err, syscall.ECONNREFUSED):
		return notSent
	}
	return noAnswer
}
