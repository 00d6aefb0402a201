package pool

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// recordPoll records the result of a poll of the member with the given admin URL, if there is such a member.
func recordPoll(p *Pool, adminURL string, f *Facts, err error, now time.Time) {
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
func pollAll(ctx context.Context, p *Pool) {
	for _, s := range p.Registry.Members(time.Now()) {
		p.Poller.Poll(ctx, p.Registry.At(s.Admin))
	}
}

// nextMap returns the pool map that would be written to the indexers.
func nextMap(p *Pool, now time.Time) admin.PoolMap {
	m, _, _ := p.MapWriter.NewMap(now)
	return m
}
