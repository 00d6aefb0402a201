package pool

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// This file makes full indexers store the pool's own content; see roleops.OwnSharePath.

// ownShareInterval is the pause between two checks whether own publishers lack owners.
const ownShareInterval = time.Second

// IsFrozenForFollowed reports whether the indexer stores no new content of followed publishers.
func (f *Facts) IsFrozenForFollowed() bool { return f.Frozen || f.Node.OwnOnly }

// CanStoreOwn reports whether a member that is full for followed publishers stores own content, or will on request.
func (s *Seen) CanStoreOwn() bool {
	return s.State == StateFrozen && (s.Facts.Node.OwnRoom || !s.Facts.Frozen)
}

// A PublisherSet is a set of publishers that may be too large to copy for each plan.
type PublisherSet interface {
	Contains(peer.ID) bool
	IsEmpty() bool
}

// ownPublishersOf returns the own publishers among those of a view.
func (p *Planner) ownPublishersOf(v plan.View) map[peer.ID]bool {
	if p.cfg.Own == nil {
		return nil
	}
	all, own := p.cfg.Own(), make(map[peer.ID]bool)
	add := func(id peer.ID) {
		if !own[id] && all.Contains(id) {
			own[id] = true
		}
	}
	for _, id := range v.Wanted {
		add(id)
	}
	for _, ix := range v.Indexers {
		for n := range ix.Held {
			add(ix.Held[n].Publisher)
		}
	}
	return own
}

// useOwnShares sends requests to roleops.OwnSharePath when they are needed, until ctx is canceled.
func (p *Planner) useOwnShares(ctx context.Context) {
	var failures wait.Streak
	for p.cfg.Own != nil && wait.For(ctx, ownShareInterval) {
		if active, _ := p.cfg.Active(); !active {
			continue
		}
		members := p.registry.Members(time.Now())
		full := slices.DeleteFunc(slices.Clone(members), func(m Seen) bool { return m.State != StateFrozen || !m.Facts.Node.OwnRoom })
		if len(full) == 0 {
			continue
		}
		own := p.cfg.Own()
		if !lacksOwners(own, members, p.Outcome().Homeless, p.registry.replicas()) {
			continue
		}
		_, errs := fetch.All(full, len(full), func(m Seen) (struct{}, error) { return struct{}{}, p.requestOwnShare(ctx, m, own) })
		err := errors.Join(errs...)
		if level := failures.Level(err, slog.LevelInfo); err != nil && ctx.Err() == nil {
			p.cfg.Logger.Log(ctx, level, "cannot make a full indexer store own content; will retry", "err", err)
		}
	}
}

// lacksOwners reports whether the own publishers need the space of frozen members. homeless lists the publishers without any owner.
func lacksOwners(own PublisherSet, members []Seen, homeless []peer.ID, replication int) bool {
	ingesting := 0
	for _, m := range members {
		switch m.State {
		case StateActive, StateStandby, StateResting:
			ingesting++
		case StateFrozen:
			if !m.Facts.Frozen {
				ingesting++
			}
		}
	}
	return !own.IsEmpty() && ingesting < replication || slices.ContainsFunc(homeless, own.Contains)
}

// requestOwnShare sends the request to one member. The planner reopens the own publishers that do not fit in it.
func (p *Planner) requestOwnShare(ctx context.Context, m Seen, own PublisherSet) error {
	open := []peer.ID{}
	for _, r := range m.Facts.Roles {
		if r.Role == admin.RoleOwner && own.Contains(r.Publisher) && len(open) < admin.MaxBatch {
			open = append(open, r.Publisher)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
	defer cancel()
	_, err := m.Client.UseOwnShare(ctx, open)
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	if n := p.registry.byID(m.ID()); n != nil {
		n.pollSoon()
	}
	return WithCause(err)
}
