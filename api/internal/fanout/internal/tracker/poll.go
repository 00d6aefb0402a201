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
		previous = chooseReports(own, relayed, previous, began)
		p.pool.SetHoldings(slices.Collect(maps.Values(previous)))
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

// askHoldings polls all backends concurrently, and returns their reports by name. last is the result of the previous round.
func (p *Poller) askHoldings(ctx context.Context, last map[string]Holdings) map[string]Holdings {
	ctx, cancel := context.WithTimeout(ctx, holdings.PollWithin)
	defer cancel()
	members := p.pool.Members()
	answers, _ := fetch.All(members, maxConcurrentPolls, func(m *Member) (Holdings, error) { return m.poll(ctx, last[m.Name]), nil })
	byName := make(map[string]Holdings, len(members))
	for n, m := range members {
		byName[m.Name] = answers[n]
	}
	return byName
}

// poll returns the member's current report, or its last one if it does not respond.
func (m *Member) poll(ctx context.Context, last Holdings) Holdings {
	if m.Teller == nil {
		return Holdings{}
	}
	start := time.Now()
	c, publishers, err := askCoverage(ctx, m.Teller, last)
	switch {
	case err == nil:
		held := time.Duration(min(c.HeldSeconds, admin.MaxHold.Seconds()) * float64(time.Second))
		m.lastPoll.Store(&start)
		return Holdings{Backend: m.Name, AsOf: start, HeldFor: held, Coverage: c, shards: publishers, process: m.Process.ID()}
	case !errors.Is(err, admin.ErrNotSupported):
		return last
	case m.answersLookups(ctx):
		m.lastPoll.Store(&start)
		m.NoteAnswer()
	}
	return Holdings{}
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
