package fanout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
	"github.com/signpost-index/signpost/internal/wait"
)

// The interval, the timeout and the concurrency limit for polling which content the backends store.
const (
	holdingsEvery  = holdings.PollEvery
	holdingsWithin = holdings.PollWithin
	holdingsAtOnce = 32
)

// pollOverdue is how long a poll may take before the assigner's reports are needed. They then arrive before the next round.
const pollOverdue = 500 * time.Millisecond

// maxPublishers limits how far changes can grow a report. Beyond it, the whole report is requested, whose size is limited.
const maxPublishers = 1 << 20

// Teller reports which parts of which chains a backend stores. An admin.Client for the backend's find URL implements
// it.
type Teller interface {
	Coverage(ctx context.Context) (admin.Coverage, error)
}

// FollowHoldings asks the backends every few seconds which content they store, and passes their reports to SetHoldings.
// It runs until ctx ends.
//
// assignerReports may be nil. It returns the assigner's reports about the same backends, and must not modify them afterward.
// The assigner's report about a backend is used only if all of these conditions are true:
//
//   - The backend does not answer.
//   - The assigner's report is newer than the backend's last report.
//   - The backend has not promised to stay frozen.
func (f *Finder) FollowHoldings(ctx context.Context, assignerReports func(context.Context) []Holdings) error {
	f.traceVerdicts(ctx)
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
		wait.Wake(f.roundDone)
		if !f.awaitRound(ctx, tick, previous) {
			return nil
		}
	}
}

// AwaitHoldings waits until FollowHoldings has finished its first round, or until that round is overdue. Before that, the Finder
// cannot tell which backends have missed removals. Signpost's own components use AwaitHoldings.
func (f *Finder) AwaitHoldings(ctx context.Context) {
	wait.Or(ctx, holdingsWithin+pollOverdue, f.roundDone)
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
	for name, branches := range f.askBranches(ctx, current, previous) {
		if h, ok := current[name]; ok {
			h.branches = branches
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
			current[h.Backend] = h.shardRelayed(own[h.Backend], previous[h.Backend])
		}
	}
	for name, h := range previous {
		if _, asked := own[name]; !asked && h.silent && previous[h.lostName()].AsOf.IsZero() {
			name, h.Backend = h.lostName(), h.lostName()
		}
		if _, asked := own[name]; !asked || h.Coverage.ID == "" {
			continue
		}
		known, reported := current[name]
		switch {
		case h.Coverage.Replicas > 1 && h.AsOf.Sub(known.AsOf) > holdingsEvery:
			current[name] = h // keep the previous round's report, which is newer than any available now
		case h.Coverage.Replicas > 1 && known.Coverage.Replicas == 0 && name == h.lostName():
			current[name] = h // the assigner has restarted, and knows the lost indexer only from the pool map
		case !reported:
			// There is no report for this backend, for example because its indexer has moved and the assigner has
			// forgotten the old address. Keep the indexer's ID, so that the indexer is recognized if it responds at a
			// new address.
			current[name] = Holdings{Backend: name, AsOf: h.AsOf, Coverage: admin.Coverage{ID: h.Coverage.ID}}
		}
	}
	keepReplaced(current, previous, roundStart)
	for name, h := range current {
		h.silent, h.previous = !answered(name), nil
		h.process = own[name].process
		current[name] = h.sharded().withPrevious(previous[name])
	}
	return current
}

// relayOrigin identifies the immutable inputs of shardRelayed.
type relayOrigin struct {
	first  *admin.CoveredPublisher // of the assigner's list; nil if it is empty
	count  int
	direct *shards
}

// shardRelayed returns the assigner's report h in sharded form, with the progress of the backend's own last report. Neither changes while
// the backend is down. The shards of the previous round are then reused, so that they are not evaluated again.
func (h Holdings) shardRelayed(direct, previous Holdings) Holdings {
	if list := h.Coverage.Publishers; len(list) > 0 {
		h.origin = relayOrigin{first: &list[0], count: len(list), direct: direct.shards}
	}
	if h.origin.first == nil || h.origin != previous.origin {
		return h.withProgressOf(direct).sharded()
	}
	h.shards, h.Coverage.Publishers = previous.shards, nil
	return h
}

// keepReplacedFor is how long assigners may need to list a replaced indexer as lost, and to report its content.
const keepReplacedFor = 30 * time.Second

// keepReplaced adds to the current reports the last ones of replicated indexers whose address another indexer has recently taken, under
// their lostName. Such a report is used only if the pool lists the indexer as lost, and until the assigner's report arrives.
func keepReplaced(current, previous map[string]Holdings, now time.Time) {
	for name, h := range previous {
		if successor := current[name].Coverage.ID; successor != "" && successor != h.Coverage.ID {
			h.Backend, h.replacedAt = h.lostName(), now
		}
		if _, reported := current[h.Backend]; !reported && h.Coverage.Replicas > 1 && now.Sub(h.replacedAt) < keepReplacedFor {
			current[h.Backend] = h
		}
	}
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
		c, publishers, err := askCoverage(ctx, l.Teller, last[l.Name])
		switch {
		case err == nil:
			held := time.Duration(min(c.HeldSeconds, admin.MaxHold.Seconds()) * float64(time.Second))
			l.lastPoll.Store(&start)
			return Holdings{Backend: l.Name, AsOf: start, HeldFor: held, Coverage: c, shards: publishers, process: l.process.ID()}
		case !errors.Is(err, admin.ErrNotSupported):
			return last[l.Name]
		case l.answersLookups(ctx):
			l.lastPoll.Store(&start)
			l.noteAnswer()
		}
		return Holdings{}
	})
}

// askCoverage requests a backend's report, and returns its publishers separately. If the Teller supports it, only the changes since
// the last report are transferred.
func askCoverage(ctx context.Context, t Teller, last Holdings) (c admin.Coverage, publishers *shards, err error) {
	cursor := last.Coverage.Cursor
	deltas, ok := t.(interface {
		CoverageSince(ctx context.Context, cursor string) (admin.Coverage, error)
	})
	if ok && cursor != "" && last.shards.len() <= maxPublishers {
		c, err = deltas.CoverageSince(ctx, cursor)
	} else {
		c, err = t.Coverage(ctx)
	}
	switch {
	case err != nil:
		return c, nil, err
	case c.Since == "":
		publishers = new(shards).with(c.Publishers, nil)
	case c.Since == cursor:
		publishers = last.shards.with(c.Publishers, c.Removed)
	default:
		return c, nil, fmt.Errorf("coverage report lists the changes since %.80q instead of %q", c.Since, cursor)
	}
	c.Publishers, c.Removed = nil, nil
	return c, publishers, nil
}

// NeedsAssignerReports reports whether a member has missed a poll, or cannot be polled. Until then, FollowHoldings has no use
// for the assigner's reports, so the caller need not fetch them. Signpost's own components use NeedsAssignerReports.
func (f *Finder) NeedsAssignerReports() bool {
	return slices.ContainsFunc(f.links.Load().all, func(l *link) bool {
		at := l.lastPoll.Load()
		return at == nil || time.Since(*at) > holdingsEvery+pollOverdue
	})
}
