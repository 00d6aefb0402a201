package pool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// call is a batch of steps of one kind for one indexer. If the steps are handoffs, they all have the same source.
type call struct {
	Kind  plan.Kind
	Steps []plan.Step // at most admin.MaxBatch; exactly one for an indexer without the roles API
	// From is the client of the previous owner in a handoff. It is nil if the steps are not handoffs, or if the
	// previous owner has no roles API.
	From Client
	// Handoff is the request that is sent if the previous or the new owner has no roles API.
	Handoff admin.Handoff
}

// Do executes the call. It returns one error per step, in order, with nil for success. The second result is an error
// that applies to all steps.
func (c call) Do(ctx context.Context, ix Client) ([]error, error) {
	ids := make([]peer.ID, len(c.Steps))
	for n, s := range c.Steps {
		ids[n] = s.Publisher
	}
	// batch calls f, a method of the roles API. If the indexer does not support that API, batch calls fallback instead,
	// unless fallback is nil.
	batch := func(
		f func(context.Context, []peer.ID) ([]admin.Outcome, error),
		fallback func(context.Context, peer.ID) error,
	) ([]error, error) {
		done, err := f(ctx, ids)
		if isUnsupported(err) && len(ids) == 1 && fallback != nil {
			return nil, fallback(ctx, ids[0])
		}
		return outcomesOf(ids, done), err
	}
	switch c.Kind {
	case plan.Assign:
		return batch(ix.Open, ix.Assign)
	case plan.Handoff:
		return c.handOff(ctx, ix, ids)
	case plan.Close:
		offers, err := ix.Close(ctx, ids)
		return offerErrors(ids, offers), err
	case plan.Backfill:
		if filler, ok := ix.(admin.RangeKeeper); ok && plan.FillOf(c.Steps[0]) != nil {
			requests := make([]roleops.Fill, len(c.Steps))
			for n, s := range c.Steps {
				requests[n] = *plan.FillOf(s)
			}
			done, err := filler.Fill(ctx, requests)
			return outcomesOf(ids, done), err
		}
		return batch(ix.Backfill, nil)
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

// handOff executes a batch of handoffs. It tells the previous owner to stop ingesting the publishers, if that indexer
// has the roles API. It then tells the new owner to take the publishers over.
func (c call) handOff(ctx context.Context, ix Client, ids []peer.ID) ([]error, error) {
	if c.From == nil {
		return nil, ix.Handoff(ctx, ids[0], c.Handoff)
	}
	offers, err := c.From.Close(ctx, ids)
	if err != nil {
		return nil, &sourceError{fmt.Errorf("%w: as a result, the previous owner, %s, did not hand off the publisher",
			WithCause(err), c.Handoff.FrozenID)}
	}
	out := offerErrors(ids, offers)
	var good []admin.Offer
	for n, id := range ids {
		if out[n] != nil {
			out[n] = &sourceError{out[n]}
			continue
		}
		offer := offers[slices.IndexFunc(offers, func(o admin.Offer) bool { return o.Publisher == id })]
		good = append(good, offer)
	}
	if len(good) == 0 {
		return out, nil
	}
	done, err := ix.TakeOver(ctx, admin.TakeOver{From: c.Handoff.FrozenID, Offers: good})
	taken, plain := outcomesOf(ids, done), isUnsupported(err)
	for n, id := range ids {
		if out[n] == nil && plain { // the new owner has no roles API: hand off one publisher at a time
			taken[n], err = WithCause(ix.Handoff(ctx, id, c.Handoff)), nil
		}
		out[n] = cmp.Or(out[n], taken[n])
	}
	return out, err
}

// sourceError means that a handoff failed at the previous owner. The new owner was not called.
type sourceError struct{ error }

func (e *sourceError) Unwrap() error { return e.error }

// outcomeError is the error that an indexer reported for one publisher of a batch.
type outcomeError string

func (e outcomeError) Error() string { return string(e) }

// offerErrors returns one error per publisher in ids, taken from the previous owner's response to a handoff. A
// publisher that is missing from the response gets an error too.
func offerErrors(ids []peer.ID, offers []admin.Offer) []error {
	done := make([]admin.Outcome, len(offers))
	for n, o := range offers {
		done[n] = admin.Outcome{Publisher: o.Publisher, Error: o.Error}
	}
	return outcomesOf(ids, done)
}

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
	var fromSource *sourceError
	switch {
	case err == nil:
		return accepted
	case errors.As(err, &fromSource):
		return refused // the new owner was not called, and the call to the previous owner can safely be repeated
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
