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
	"github.com/signpost-index/signpost/internal/coverage/holdings"
	"github.com/signpost-index/signpost/internal/fetch"
)

// The interval, the timeout and the concurrency limit for polling which content the backends store.
const (
	holdingsEvery  = holdings.PollEvery
	holdingsWithin = holdings.PollWithin
	holdingsAtOnce = 32
)

// Teller reports which parts of which chains a backend stores. An admin.Client for the backend's find URL implements
// it.
type Teller interface {
	Coverage(ctx context.Context) (admin.Coverage, error)
}

// FollowHoldings asks the backends every few seconds which content they store, and passes their reports to SetHoldings.
// It runs until ctx ends.
//
// assignerReports may be nil. It returns the assigner's reports about the same backends. The assigner's report about a
// backend is used only if all of these conditions are true:
//
//   - The backend does not answer.
//   - The assigner's report is newer than the backend's last report.
//   - The backend has not promised to stay frozen.
func (f *Finder) FollowHoldings(ctx context.Context, assignerReports func(context.Context) []Holdings) error {
	tick := time.Tick(holdingsEvery)
	var own, previous map[string]Holdings
	for {
		began := time.Now()
		// Read the assigner's reports before polling the backends. An unresponsive backend prolongs the poll. If the
		// assigner's report about it were read afterward, that report would be newer than those of its replicas, and
		// the replicas would appear to be missing content.
		var relayed []Holdings
		if assignerReports != nil {
			relayed = assignerReports(ctx)
		}
		own = f.askHoldings(ctx, own)
		previous = f.apply(ctx, chooseReports(own, relayed, previous, began), previous)
		// Mark the backends as responsive only now, so that the frontend does not become ready before it knows which
		// content they store.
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
// A round starts early when a backend recovers (its circuit breaker closes), if any backend did not answer in the last
// round. The recovered backend's old report becomes invalid as soon as the backend answers lookups. Without a new
// report, replicas could not replace the backend if it failed again, and misses would turn into errors. A round also
// starts early when a backend has restarted, because it cannot replace another until it has reported again.
func (f *Finder) awaitRound(ctx context.Context, tick <-chan time.Time, last map[string]Holdings) bool {
	for {
		select {
		case <-ctx.Done():
			return false
		case <-tick:
			return true
		case <-f.recovered:
			if len(f.coverage.Load().restarted()) > 0 {
				return true
			}
			for _, h := range last {
				if h.silent {
					return true
				}
			}
		}
	}
}

// apply adds branch information (see askBranches) to the reports of a polling round, passes the reports to SetHoldings,
// and returns them.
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

// chooseReports chooses one report for each backend. The candidates are the backend's own last report, the report that
// the assigner relayed, and the report chosen in the previous round. A backend has answered in this round if its own
// report is not older than roundStart.
func chooseReports(own map[string]Holdings, relayed []Holdings, previous map[string]Holdings, roundStart time.Time) map[string]Holdings {
	answered := func(name string) bool { return !own[name].AsOf.Before(roundStart) }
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
			current[name] = h // keep the previous round's report, which is newer than any available now
		case !reported:
			// There is no report for this backend, for example because its indexer has moved and the assigner has
			// forgotten the old address. Keep the indexer's ID, so that the indexer is recognized if it responds at a
			// new address.
			current[name] = Holdings{Backend: name, AsOf: h.AsOf, Coverage: admin.Coverage{ID: h.Coverage.ID}}
		}
	}
	for name, h := range current {
		h.silent, h.previous = !answered(name), nil
		h.process = own[name].process
		current[name] = h.withPrevious(previous[name])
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

// askHoldings polls all backends concurrently. A backend that does not respond keeps its previous report, from the
// given map.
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
			return Holdings{Backend: l.Name, AsOf: start, HeldFor: held, Coverage: c, process: l.process.ID()}
		case !errors.Is(err, admin.ErrNotSupported):
			return last[l.Name]
		case l.answersLookups(ctx):
			l.noteAnswer()
		}
		return Holdings{}
	})
}

// askBranches checks that backends are on the same branch of each chain, because a publisher's chain can fork. Each
// responding backend is compared with the frozen, stale and replicated backends, which it may have to replace in lookups. The
// results are by backend name, and are nil for a backend whose Teller is not a branch.Witness.
func (f *Finder) askBranches(ctx context.Context, current, previous map[string]Holdings) map[string]branch.Known {
	needed := make(map[peer.ID][]branch.End)
	add := func(h Holdings) {
		for i := range h.Coverage.Publishers {
			p := &h.Coverage.Publishers[i]
			needed[p.Publisher] = append(needed[p.Publisher], h.end(p))
		}
	}
	stale := f.coverage.Load().stale
	for _, h := range current {
		if h.Coverage.Frozen || slices.Contains(stale, h.Backend) {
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
		// If the backend does not respond, it is treated as being on a different branch.
		known, _ := was.known.Ask(ctx, w, h.branchQuestions(needed, was))
		return known
	})
}

// branchQuestions returns the queries that check whether this backend is on the same branch of each chain as other
// indexers. A query asks whether this backend has the other indexer's newest advertisement. No query is needed if both
// have the same newest advertisement. lastRound is this backend's report from the previous polling round.
func (h Holdings) branchQuestions(ends map[peer.ID][]branch.End, lastRound Holdings) []branch.Question {
	var questions []branch.Question
	previous := sync.OnceValue(lastRound.byPublisher)
	for i := range h.Coverage.Publishers {
		p := &h.Coverage.Publishers[i]
		own := h.end(p)
		for _, other := range ends[p.Publisher] {
			if other.Indexer == own.Indexer || other.Ad == own.Ad {
				continue
			}
			// Also compare with this backend's newest advertisement of the previous round. It is often the same as the
			// other indexer's newest advertisement, which proves without a request that both are on the same branch.
			if q := previous()[p.Publisher]; q != nil && lastRound.Coverage.ID == own.Indexer {
				questions = append(questions, branch.Question{Own: lastRound.end(q), Other: other, Unasked: true})
			}
			questions = append(questions, branch.Question{Own: own, Other: other, Unasked: h.silent || p.Role != admin.RoleOwner})
		}
	}
	return questions
}
