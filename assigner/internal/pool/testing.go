package pool

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// This file lets the tests of other packages perform individual actions of Run.

// Learn records the result of a poll of the member with the given admin URL, if there is such a member.
func (p *Pool) Learn(adminURL string, f *Facts, err error, now time.Time) {
	if n := p.At(adminURL); n != nil {
		seq, _, _, _ := p.startPoll(n, now)
		p.finishPoll(n, seq, f, err, now)
		if err == nil {
			p.noteNoIntentStore(n)
		}
	}
}

// LearnMap processes m as if it had been read from the member with the given admin URL.
func (p *Pool) LearnMap(adminURL string, m *admin.PoolMap, now time.Time) {
	p.adoptMap(p.At(adminURL), m, false, now)
	p.mergeNewestMap()
}

// Map returns the pool map that would be written to the indexers.
func (p *Pool) Map(now time.Time) admin.PoolMap {
	m, _, _ := p.newMap(now)
	return m
}

// PollAll polls each member once.
func (p *Pool) PollAll(ctx context.Context) {
	for _, s := range p.Members(time.Now()) {
		p.poll(ctx, p.At(s.Admin))
	}
}

// At returns the member with that admin URL, or nil.
func (p *Pool) At(adminURL string) *Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		if n.Admin == adminURL {
			return n
		}
	}
	return nil
}
