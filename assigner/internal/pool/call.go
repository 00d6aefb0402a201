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
)

// call has steps of one kind for one indexer and, if they are handoffs, from one source.
type call struct {
	Kind  plan.Kind
	Steps []plan.Step // at most admin.MaxBatch; one, if the indexer is plain
	From  Client      // the source of a handoff; nil, if it is plain or not needed
	// Handoff is what a plain indexer, or the target of a plain one, is told.
	Handoff admin.Handoff
}

// Do makes the call. It returns what became of each step, in their order: nil is good. The
// other error is about all steps.
func (c call) Do(ctx context.Context, ix Client) ([]error, error) {
	ids := make([]peer.ID, len(c.Steps))
	for n, s := range c.Steps {
		ids[n] = s.Publisher
	}
	// batch calls f, of the roles API. If the indexer lacks that API, batch calls plain, unless plain is nil.
	batch := func(f func(context.Context, []peer.ID) ([]admin.Outcome, error), plain func(context.Context, peer.ID) error) ([]error, error) {
		done, err := f(ctx, ids)
		if foreign(err) && len(ids) == 1 && plain != nil {
			return nil, plain(ctx, ids[0])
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
		return offered(ids, offers), err
	case plan.Backfill:
		return batch(ix.Backfill, nil)
	case plan.Release:
		return batch(ix.Release, func(ctx context.Context, id peer.ID) error {
			if err := ix.Unassign(ctx, id); !errors.Is(err, admin.ErrNotFound) { // else it was not assigned
				return err
			}
			return nil
		})
	}
	return nil, fmt.Errorf("%s is no step", c.Kind)
}

// handOff has the source stop, if it can be told, and the target go on.
func (c call) handOff(ctx context.Context, ix Client, ids []peer.ID) ([]error, error) {
	if c.From == nil {
		return nil, ix.Handoff(ctx, ids[0], c.Handoff)
	}
	offers, err := c.From.Close(ctx, ids)
	if err != nil {
		return nil, &sourceError{fmt.Errorf("%w: so indexer %s did not stop", WithCause(err), c.Handoff.FrozenID)}
	}
	out := offered(ids, offers)
	var good []admin.Offer
	for n, id := range ids {
		if out[n] != nil {
			out[n] = &sourceError{out[n]}
			continue
		}
		good = append(good, offers[slices.IndexFunc(offers, func(o admin.Offer) bool { return o.Publisher == id })])
	}
	if len(good) == 0 {
		return out, nil
	}
	done, err := ix.TakeOver(ctx, admin.TakeOver{From: c.Handoff.FrozenID, Offers: good})
	taken, plain := outcomesOf(ids, done), foreign(err)
	for n, id := range ids {
		if out[n] == nil && plain { // it knows no roles: one after the other
			taken[n], err = WithCause(ix.Handoff(ctx, id, c.Handoff)), nil
		}
		out[n] = cmp.Or(out[n], taken[n])
	}
	return out, err
}

// sourceError is the error of a handoff whose source could not do its part. The target was
// not asked.
type sourceError struct{ error }

func (e *sourceError) Unwrap() error { return e.error }

// outcomeError is what an indexer said of one publisher of a batch.
type outcomeError string

func (e outcomeError) Error() string { return string(e) }

// offered is outcomesOf for offers.
func offered(ids []peer.ID, offers []admin.Offer) []error {
	done := make([]admin.Outcome, len(offers))
	for n, o := range offers {
		done[n] = admin.Outcome{Publisher: o.Publisher, Error: o.Error}
	}
	return outcomesOf(ids, done)
}

// outcomesOf puts what an indexer said of publishers into their order.
func outcomesOf(ids []peer.ID, done []admin.Outcome) []error {
	by := make(map[peer.ID]string, len(done))
	for _, o := range done {
		by[o.Publisher] = o.Error
	}
	out := make([]error, len(ids))
	for n, id := range ids {
		if text, ok := by[id]; !ok {
			out[n] = outcomeError("the indexer said nothing about it")
		} else if text != "" {
			out[n] = outcomeError(text)
		}
	}
	return out
}

// result is how a call ended, as far as planning cares.
type result string

const (
	accepted result = "accepted"
	already  result = "already_assigned" // as good as accepted
	refused  result = "refused"          // the indexer answered no
	notSent  result = "not_sent"         // nothing listens there: surely not assigned
	noAnswer result = "no_answer"        // may have been assigned
)

// resultOf judges the error of a call. An answer over HTTP is an
// *api.StatusError; an [admin.ErrUnavailable] without one is a call that broke
// off, and says nothing of what the indexer did.
func resultOf(err error) result {
	var status *api.StatusError
	var said outcomeError
	var fromSource *sourceError
	switch {
	case err == nil:
		return accepted
	case errors.As(err, &fromSource):
		return refused // the target was not told, and a close can be repeated
	case errors.Is(err, admin.ErrAlreadyAssigned):
		return already
	case errors.As(err, &status), errors.As(err, &said), errors.Is(err, admin.ErrNotAssigner), errors.Is(err, admin.ErrNotAllowed),
		errors.Is(err, admin.ErrFrozen), errors.Is(err, admin.ErrNotFound):
		return refused
	case errors.Is(err, syscall.ECONNREFUSED):
		return notSent
	}
	return noAnswer
}
