package pool

import (
	"slices"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// This file determines the number of replicas of a pool whose assigner has no Config.Replication.
//
// A new pool gets two. A pool that already stores content with one replica keeps that number, because its disks may lack the room for a
// second. The difference is recorded with the operator settings, so it is on the assigner's disk and on all indexers.

const (
	// defaultReplicas is the number of replicas of a new pool that has enough indexers.
	defaultReplicas = 2
	// redundantKey is the replicated key that is set if the pool has room for defaultReplicas.
	redundantKey = "default-replicas"
)

// Replicas returns the number of replicas of a publisher that has no number of its own.
func (p *Pool) Replicas() int { return p.Registry.replicas() }

// WantedReplicas returns the value that Replicas has once the pool has enough indexers.
func (p *Pool) WantedReplicas() int { return p.cfg.wantedReplicas() }

// replicas implements Pool.Replicas. It needs no lock. The default is limited to the number of members, so that a pool of one is healthy.
func (r *Registry) replicas() int {
	if r.cfg.Replication > 0 {
		return r.cfg.Replication
	}
	return max(min(r.cfg.wantedReplicas(), int(r.listed.Load())), 1)
}

func (c *Config) wantedReplicas() int {
	switch {
	case c.Replication > 0:
		return c.Replication
	case c.Requests.Value(redundantKey) != "":
		return defaultReplicas
	}
	return 1
}

// recordReplicas sets or deletes redundantKey, given a plan that has not been dispatched. It reports whether that has changed the
// number of replicas, which makes the plan obsolete.
//
// A configured number is recorded too, so that removing the setting neither adds a second replica nor gives it up.
func (p *Planner) recordReplicas(v plan.View, d plan.Decision) (changed bool, err error) {
	was := p.cfg.Requests.Value(redundantKey) != ""
	is := p.cfg.Replication >= defaultReplicas
	if p.cfg.Replication == 0 {
		is = was || isNew(v, d)
	}
	if is == was {
		return false, nil
	}
	err = p.cfg.Requests.ChangeValues(redundantKey, func(values map[string]string) error {
		clear(values)
		if is {
			values[redundantKey] = "true"
		}
		return nil
	})
	return p.registry.replicas() != v.Replication, err
}

// isNew reports whether a pool stores nothing. It waits for the members that have never responded, but only as long as the plan does.
func isNew(v plan.View, d plan.Decision) bool {
	hasContent := slices.ContainsFunc(v.Indexers, func(ix plan.Indexer) bool { return len(ix.Held) > 0 })
	return !hasContent && (len(d.Steps) > 0 || v.Unread == 0 && len(v.Indexers) > 0)
}
