package assigner

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// members returns the members and publisher counts that GET /signpost/v1/pool reports.
func (a *Assigner) members(now time.Time) (ms []monitor.Member, publishers, unplaced int) {
	p := a.monitor.Summary(now, false)
	return p.Members, p.Publishers, p.Unplaced
}

func (a *Assigner) explain(id peer.ID) control.Explanation { return a.controller.Explain(id) }

// says returns the message of the pool's health check with the given code, or "" if the check passes.
func (a *Assigner) says(code health.Code, now time.Time) string {
	for _, c := range a.controller.Checks() {
		if c.Code == code {
			return c.Look(now)
		}
	}
	return "no such check"
}

// recordPoll records the result of a poll of the member with the given admin URL, if there is such a member.
func recordPoll(p *pool.Pool, adminURL string, f *pool.Facts, err error, now time.Time) {
	n := p.Registry.At(adminURL)
	if n == nil {
		return
	}
	seq, _, _, _ := p.Poller.StartPoll(n, now)
	p.Poller.FinishPoll(n, seq, f, err, now)
	if err == nil {
		p.Replicator.NoteNoIntentStore(n)
	}
}

// pollAll polls each member once.
func pollAll(ctx context.Context, p *pool.Pool) {
	for _, s := range p.Registry.Members(time.Now()) {
		p.Poller.Poll(ctx, p.Registry.At(s.Admin))
	}
}

// nextMap returns the pool map that would be written to the indexers.
func nextMap(p *pool.Pool, now time.Time) admin.PoolMap {
	m, _, _ := p.MapWriter.NewMap(now)
	return m
}

// recordMap processes m as if it had been read from the member with the given admin URL.
func recordMap(p *pool.Pool, adminURL string, m *admin.PoolMap, now time.Time) {
	p.MapReader.Adopt(p.Registry.At(adminURL), m, false, now)
	p.MapReader.MergeNewest()
}
