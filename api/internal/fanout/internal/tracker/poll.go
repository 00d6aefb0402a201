package tracker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/process"
	"github.com/signpost-index/signpost/internal/replicas/branch"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/verdicts"
)

// maxConcurrentPolls limits the number of backends that are polled at the same time.
const maxConcurrentPolls = 32

// maxPublishers limits how far changes can grow a report. Beyond it, the whole report is requested, whose size is limited.
const maxPublishers = 1 << 20

// Poller asks the members of a pool which content they store.
type Poller struct {
	pool      Pool
	recovered chan struct{} // signals Run that a backend has recovered or restarted
	roundDone chan struct{} // signals AwaitFirstRound that a polling round has ended

	staleAtLastCheck []string // the stale backends in the last call of askBranches; used only by Run
	// quietRounds counts, for each shard, the rounds since its reports last changed. It is used only by Run.
	quietRounds [shardCount]int
}

// NewPoller returns a Poller that does nothing until Run is called.
func NewPoller(pool Pool) *Poller {
	return &Poller{pool: pool, recovered: make(chan struct{}, 1), roundDone: make(chan struct{}, 1)}
}

// NoteRecovery tells the Poller that a backend responds again, which can start a round early.
func (p *Poller) NoteRecovery() { wait.Wake(p.recovered) }

// WatchRestarts makes the Poller start a round early when the server responds from a new process.
func (p *Poller) WatchRestarts(server *process.Server) { server.Notify(p.recovered) }

// Run polls the members until ctx ends. assignerReports may be nil. It returns the assigner's reports about the same members, and must not
// modify them afterward.
func (p *Poller) Run(ctx context.Context, assignerReports func(context.Context) []Holdings) {
	if observer := verdicts.ObserverOf(ctx); observer != nil {
		observer.FrontendStarted(ctx, tracedPool{p.pool})
	}
	tick := time.Tick(holdings.PollEvery)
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
		own = p.askHoldings(ctx, own)
		previous = p.apply(ctx, chooseReports(own, relayed, previous, began), previous)
		// Mark the backends as responsive only now, so that the frontend does not become ready before it knows which
		// content they store.
		for _, m := range p.pool.Members() {
			if !own[m.Name].AsOf.Before(began) {
				m.NoteAnswer()
			}
		}
		wait.Wake(p.roundDone)
		if !p.awaitRound(ctx, tick, previous) {
			return
		}
	}
}

// AwaitFirstRound waits until Run has finished its first round, or until that round is overdue.
func (p *Poller) AwaitFirstRound(ctx context.Context) {
	wait.Or(ctx, holdings.PollWithin+pollOverdue, p.roundDone)
}

// awaitRound waits until the next polling round is due, and returns false if ctx ends first.
//
// A round starts early when a backend recovers (see NoteRecovery), if any backend did not answer in the last
// round. The recovered backend's old report becomes invalid as soon as the backend answers lookups. Without a new
// report, replicas could not replace the backend if it failed again, and misses would turn into errors. A round also
// starts early when a backend has restarted, because it cannot replace another until it has reported again.
func (p *Poller) awaitRound(ctx context.Context, tick <-chan time.Time, last map[string]Holdings) bool {
	for {
		select {
		case <-ctx.Done():
			return false
		case <-tick:
			return true
		case <-p.recovered:
			if len(p.pool.Coverage().restarted()) > 0 {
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
func (p *Poller) apply(ctx context.Context, current, previous map[string]Holdings) map[string]Holdings {
	for name, branches := range p.askBranches(ctx, current, previous) {
		if h, ok := current[name]; ok {
			h.branches = branches
			current[name] = h
		}
	}
	p.pool.SetHoldings(slices.Collect(maps.Values(current)))
	return current
}

// askAll calls ask for all backends concurrently, and returns the results by backend name.
func askAll[A any](members []*Member, ask func(*Member) A) map[string]A {
	byName := make(map[string]A)
	answers, _ := fetch.All(members, maxConcurrentPolls, func(m *Member) (A, error) { return ask(m), nil })
	for n, m := range members {
		byName[m.Name] = answers[n]
	}
	return byName
}

// askHoldings polls all backends concurrently. A backend that does not respond keeps its previous report, from the
// given map.
func (p *Poller) askHoldings(ctx context.Context, last map[string]Holdings) map[string]Holdings {
	ctx, cancel := context.WithTimeout(ctx, holdings.PollWithin)
	defer cancel()
	return askAll(p.pool.Members(), func(m *Member) Holdings {
		if m.Teller == nil {
			return Holdings{}
		}
		start := time.Now()
		c, publishers, err := askCoverage(ctx, m.Teller, last[m.Name])
		switch {
		case err == nil:
			held := time.Duration(min(c.HeldSeconds, admin.MaxHold.Seconds()) * float64(time.Second))
			m.lastPoll.Store(&start)
			return Holdings{Backend: m.Name, AsOf: start, HeldFor: held, Coverage: c, shards: publishers, process: m.Process.ID()}
		case !errors.Is(err, admin.ErrNotSupported):
			return last[m.Name]
		case m.answersLookups(ctx):
			m.lastPoll.Store(&start)
			m.NoteAnswer()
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

// askBranches checks that backends are on the same branch of each chain, because a publisher's chain can fork. Each
// responding backend is compared with the frozen, stale and replicated backends, which it may have to replace in lookups. The
// results are by backend name, and are nil for a backend whose Teller is not a branch.Witness.
func (p *Poller) askBranches(ctx context.Context, current, previous map[string]Holdings) map[string]*[shardCount]*shardBranches {
	stale := p.pool.Coverage().stale
	reports := sortedReports(slices.Collect(maps.Values(current)))
	changed := changedShards(withoutBranches(sortedReports(slices.Collect(maps.Values(previous)))), withoutBranches(reports))
	var needed [shardCount]*subjects // nil for the shards that need no questions
	for n := range needed {
		p.quietRounds[n]++
		if changed[n] {
			p.quietRounds[n] = 0
		}
		repeats := hasOpenQuestions(previous, n) && isRepetitionDue(n, p.quietRounds[n])
		if changed[n] || repeats || !slices.Equal(stale, p.staleAtLastCheck) {
			needed[n] = &subjects{neededEnds(reports, n, stale), gapsOf(reports, n)}
		}
	}
	p.staleAtLastCheck = stale
	return askAll(p.pool.Members(), func(m *Member) *[shardCount]*shardBranches {
		w, ok := m.Teller.(branch.Witness)
		if !ok {
			return nil
		}
		return current[m.Name].askWitness(ctx, w, &needed, previous[m.Name])
	})
}
