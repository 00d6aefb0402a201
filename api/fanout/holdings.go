package fanout

import (
	"context"
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/branch"
	"github.com/signpost-index/signpost/internal/fetch"
)

// How often the frontend asks backends for their holdings, how long a backend may take to
// answer, and how many are asked at once.
const (
	holdingsEvery  = 3 * time.Second
	holdingsWithin = 2 * time.Second
	holdingsAtOnce = 32
)

// Teller reports what a backend holds. An admin.Client of the backend's find API is
// one.
type Teller interface {
	Coverage(ctx context.Context) (admin.Coverage, error)
}

// FollowHoldings asks the backends for their holdings every few seconds until ctx
// ends, and calls SetHoldings. more may be nil; it returns what the assigner knows of
// the same backends. The newer report of a backend counts. While a backend is sure to
// stay frozen, its own report does.
func (f *Finder) FollowHoldings(ctx context.Context, more func(context.Context) []Holdings) error {
	tick := time.Tick(holdingsEvery)
	last := make(map[string]Holdings)
	var known map[string]branch.Known
	var all []Holdings
	for {
		began := time.Now()
		last = f.askHoldings(ctx, last)
		newest := make(map[string]Holdings)
		add := func(h Holdings) {
			if known := newest[h.Backend]; h.AsOf.After(known.AsOf) && !(h.Rough && known.heldAt(time.Now())) {
				newest[h.Backend] = h
			}
		}
		for _, h := range last {
			add(h)
		}
		if more != nil {
			for _, h := range more(ctx) {
				add(h)
			}
		}
		for _, h := range all { // the assigner may forget a former address first, and which indexer was there
			if _, asked := last[h.Backend]; asked && h.Coverage.ID != "" && newest[h.Backend].AsOf.IsZero() {
				add(Holdings{Backend: h.Backend, AsOf: h.AsOf, Coverage: admin.Coverage{ID: h.Coverage.ID}})
			}
		}
		known = f.askBranches(ctx, newest, known, func(name string) bool { return !last[name].AsOf.Before(began) })
		all = make([]Holdings, 0, len(newest))
		for name, h := range newest {
			h.known = known[name]
			all = append(all, h)
		}
		f.SetHoldings(all)
		for _, l := range f.links.Load().all { // not before: a frontend is ready once it knows what it can do without
			if !last[l.Name].AsOf.Before(began) {
				l.noteAnswer()
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
	}
}

// askAll asks all backends at once, and returns the answers by the backends' names.
func askAll[A any](f *Finder, ask func(*link) A) map[string]A {
	links, byName := f.links.Load().all, make(map[string]A)
	answers, _ := fetch.All(links, holdingsAtOnce, func(l *link) (A, error) { return ask(l), nil })
	for n, l := range links {
		byName[l.Name] = answers[n]
	}
	return byName
}

// askHoldings asks all backends at once. Of those that do not answer, what they said last counts.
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

// askBranches asks the backends that answer whether they are on the branches of the frozen ones. It
// returns what is known of each backend that can be asked.
func (f *Finder) askBranches(ctx context.Context, all map[string]Holdings, was map[string]branch.Known, answers func(name string) bool) map[string]branch.Known {
	frozen := make(map[peer.ID][]branch.End)
	for _, h := range all {
		for i := 0; i < len(h.Coverage.Publishers) && h.Coverage.Frozen; i++ {
			p := &h.Coverage.Publishers[i]
			frozen[p.Publisher] = append(frozen[p.Publisher], h.end(p))
		}
	}
	return askAll(f, func(l *link) branch.Known {
		w, ok := l.Teller.(branch.Witness)
		if !ok {
			return nil
		}
		h, silent := all[l.Name], !answers(l.Name)
		var questions []branch.Question
		for _, p := range h.Coverage.Publishers {
			for _, other := range frozen[p.Publisher] {
				if other.Indexer != h.Coverage.ID {
					questions = append(questions, branch.Question{Own: h.end(&p), Other: other, Unasked: silent || p.Role != admin.RoleOwner})
				}
			}
		}
		known, _ := was[l.Name].Ask(ctx, w, questions) // what is not known counts as another branch
		return known
	})
}
