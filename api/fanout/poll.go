package fanout

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/coverage/branch"
	"github.com/signpost-index/signpost/internal/fetch"
)

// The interval, the timeout and the concurrency limit for polling the backends' holdings.
const (
	holdingsEvery  = 3 * time.Second
	holdingsWithin = 2 * time.Second
	holdingsAtOnce = 32
)

// Teller reports a backend's holdings. An admin.Client for the backend's find URL implements it.
type Teller interface {
	Coverage(ctx context.Context) (admin.Coverage, error)
}

// FollowHoldings polls the backends for their holdings every few seconds until ctx ends, and calls SetHoldings.
//
// more may be nil. It returns what the assigner knows of the same backends. That is used for a backend that does not
// answer, if it is newer than the backend's last report and the backend has not promised to stay frozen.
func (f *Finder) FollowHoldings(ctx context.Context, more func(context.Context) []Holdings) error {
	tick := time.Tick(holdingsEvery)
	var own, previous map[string]Holdings
	for {
		began := time.Now()
		// The relayed reports are read first. An unresponsive backend prolongs the round, and a report from its end would be
		// ahead of those that the replicas gave at its start.
		var relayed []Holdings
		if more != nil {
			relayed = more(ctx)
		}
		own = f.askHoldings(ctx, own)
		previous = f.apply(ctx, combine(own, relayed, previous, began), previous)
		// Mark the backends as responsive only now, so that the frontend does not become ready before it knows their
		// coverage.
		for _, l := range f.links.Load().all {
			if !own[l.Name].AsOf.Before(began) {
				l.noteAnswer()
			}
		}
		if !f.awaitRound(ctx, tick, previous) {
			return nil
		}
	}
}

// awaitRound waits until the next polling round is due, and returns false if ctx ends first.
//
// A round starts early when a backend recovers that did not answer in the last round. Its old report is no longer valid
// once it answers lookups, so without a new one a second failure would turn misses into errors.
func (f *Finder) awaitRound(ctx context.Context, tick <-chan time.Time, last map[string]Holdings) bool {
	for {
		select {
		case <-ctx.Done():
			return false
		case <-tick:
			return true
		case <-f.recovered:
			for _, h := range last {
				if h.silent {
					return true
				}
			}
		}
	}
}

// apply adds branch information to the reports of a round, installs them as the Finder's holdings, and returns them.
func (f *Finder) apply(ctx context.Context, current, previous map[string]Holdings) map[string]Holdings {
	for name, known := range f.askBranches(ctx, current, previous) {
		if h, ok := current[name]; ok {
			h.known = known
			current[name] = h
		}
	}
	f.SetHoldings(slices.Collect(maps.Values(current)))
	return current
}

// combine chooses one report for each backend, from the backends' own last reports, those that the assigner relayed,
// and the choice of the previous round. began is the start time of the current round.
func combine(own map[string]Holdings, relayed []Holdings, previous map[string]Holdings, began time.Time) map[string]Holdings {
	answered := func(name string) bool { return !own[name].AsOf.Before(began) }
	current := make(map[string]Holdings)
	for name, h := range own {
		if !h.AsOf.IsZero() {
			current[name] = h
		}
	}
	for _, h := range relayed {
		known := current[h.Backend]
		if !answered(h.Backend) && h.AsOf.After(known.AsOf) && !(h.Rough && known.heldAt(time.Now())) {
			current[h.Backend] = h.withProgressOf(known)
		}
	}
	for name, h := range previous {
		if _, asked := own[name]; !asked || h.Coverage.ID == "" {
			continue
		}
		known, reported := current[name]
		switch {
		case h.Coverage.Replicas > 1 && h.AsOf.Sub(known.AsOf) > holdingsEvery:
			current[name] = h // the assigner no longer relays this newer report
		case !reported:
			// The assigner may forget a former address, and which indexer was there, before the frontend stops asking it.
			current[name] = Holdings{Backend: name, AsOf: h.AsOf, Coverage: admin.Coverage{ID: h.Coverage.ID}}
		}
	}
	for name, h := range current {
		h.silent, h.previous = !answered(name), nil
		current[name] = h.after(previous[name])
	}
	return current
}

// askAll calls ask for all backends concurrently, and returns the results by backend name.
func askAll[A any](f *Finder, ask func(*link) A) map[string]A {
	links, byName := f.links.Load().all, make(map[string]A)
	answers, _ := fetch.All(links, holdingsAtOnce, func(l *link) (A, error) { return ask(l), nil })
	for n, l := range links {
		byName[l.Name] = answers[n]
	}
	return byName
}

// askHoldings polls all backends concurrently. A backend that does not respond keeps its report from last.
func (f *Finder) askHoldings(ctx context.Context, last map[string]Holdings) map[string]Holdings {
	ctx, cancel := context.WithTimeout(ctx, holdingsWithin)
	defer cancel()
	return askAll(f, func(l *link) Holdings {
		if l.Teller == nil {
			return Holdings{}
		}
		start := time.Now()
		c, err := l.Teller.Coverage(ctx)
		switch {
		case err == nil:
			held := time.Duration(min(c.HeldSeconds, admin.MaxHold.Seconds()) * float64(time.Second))
			return Holdings{Backend: l.Name, AsOf: start, HeldFor: held, Coverage: c}
		case !errors.Is(err, admin.ErrNotSupported):
			return last[l.Name]
		case l.answersLookups(ctx):
			l.noteAnswer()
		}
		return Holdings{}
	})
}

// askBranches asks the responding backends whether they are on the same branches as the backends that they may have to
// replace. It returns what is known of each backend that can be asked.
func (f *Finder) askBranches(ctx context.Context, current, previous map[string]Holdings) map[string]branch.Known {
	needed := make(map[peer.ID][]branch.End)
	add := func(h Holdings) {
		for i := range h.Coverage.Publishers {
			p := &h.Coverage.Publishers[i]
			needed[p.Publisher] = append(needed[p.Publisher], h.end(p))
		}
	}
	for _, h := range current {
		if h.Coverage.Frozen {
			add(h)
		}
		if h.Coverage.Replicas > 1 {
			add(h.baseline())
		}
	}
	return askAll(f, func(l *link) branch.Known {
		w, ok := l.Teller.(branch.Witness)
		if !ok {
			return nil
		}
		h, was := current[l.Name], previous[l.Name]
		known, _ := was.known.Ask(ctx, w, h.questions(needed, was)) // no response is treated as a different branch
		return known
	})
}

// questions returns the queries that check whether this backend has the chain ends of other indexers, where those
// differ from its own. was is its report from the previous round.
func (h Holdings) questions(ends map[peer.ID][]branch.End, was Holdings) []branch.Question {
	var questions []branch.Question
	previous := sync.OnceValue(was.byPublisher)
	for i := range h.Coverage.Publishers {
		p := &h.Coverage.Publishers[i]
		own := h.end(p)
		for _, other := range ends[p.Publisher] {
			if other.Indexer == own.Indexer || other.Ad == own.Ad {
				continue
			}
			// Replicas were usually at the same advertisement in the previous round, which answers the question without a request.
			if q := previous()[p.Publisher]; q != nil && was.Coverage.ID == own.Indexer {
				questions = append(questions, branch.Question{Own: was.end(q), Other: other, Unasked: true})
			}
			questions = append(questions, branch.Question{Own: own, Other: other, Unasked: h.silent || p.Role != admin.RoleOwner})
		}
	}
	return questions
}
