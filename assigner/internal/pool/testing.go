package pool

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// The functions of this file are for tests of the packages above. Run does by itself what they do.

// Learn notes what a look at the member with that admin URL brought, if there is one.
func (p *Pool) Learn(adminURL string, f *Facts, err error, now time.Time) {
	if n := p.At(adminURL); n != nil {
		look, _, _, _ := p.startLook(n, now)
		p.finishLook(n, look, f, err, now)
		if err == nil {
			p.noteNoCopy(n)
		}
	}
}

// LearnMap notes a pool map that the member with that admin URL keeps.
func (p *Pool) LearnMap(adminURL string, m *admin.PoolMap, now time.Time) {
	p.takeMap(p.At(adminURL), m, false, now)
	p.recall()
}

// Map is the pool map that would be left at the indexers.
func (p *Pool) Map(now time.Time) admin.PoolMap {
	m, _ := p.newMap(now)
	return m
}

// LookAll looks at each member once.
func (p *Pool) LookAll(ctx context.Context) {
	for _, s := range p.Members(time.Now()) {
		p.look(ctx, p.At(s.Admin))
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
