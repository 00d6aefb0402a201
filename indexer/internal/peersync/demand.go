package peersync

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/recent"
	"github.com/signpost-index/signpost/store"
)

// This file estimates whether other members will ask for this indexer's recent blocks. A wrong estimate costs a needless write or a
// merge, but never content.

// backlogAds is the number of pending advertisements from which a replica is not expected to catch up within seconds.
const backlogAds = 256

// workOf returns what this indexer has left to do for a publisher.
func (c *Config) workOf(publisher peer.ID) work {
	at := c.Store.ProgressSummary(publisher)
	role, _ := c.Store.Assignment(publisher)
	w := work{Pending: at.Pending, Gaps: len(at.Scans)}
	if w.Pending+w.Gaps > 0 {
		w.Mark = at.Mark.Ad
	}
	w.Unable = role.Role == store.RoleOwner && c.Store.Frozen() || !c.downSince(publisher).IsZero()
	return w
}

// Demand returns the demand of the other members for a publisher's recent blocks.
func (r *Repairer) Demand(publisher peer.ID) recent.Demand {
	var greatest recent.Demand
	members := r.currentMembers()
	for id := range r.cfg.Members() {
		var theirs progress
		var down bool
		if m := members[id]; m != nil {
			theirs, down = m.lastReport(publisher)
		}
		demand := recent.Demand{Progressed: theirs.received}
		switch {
		case !r.cfg.MayKeep(id, publisher):
		case down:
			demand.Need = recent.Needed
		case !theirs.newest.Defined():
			demand.Need = recent.Backlog
		default:
			demand.Need = r.needOf(publisher, theirs)
		}
		if demand.Need > greatest.Need || demand.Need == greatest.Need && demand.Progressed.Before(greatest.Progressed) {
			greatest = demand
		}
	}
	return greatest
}

// needOf compares a responding member's report with this indexer's replica.
func (r *Repairer) needOf(publisher peer.ID, theirs progress) recent.Need {
	switch {
	case theirs.work.Unable:
		return recent.Needed
	case !r.isBehind(publisher, theirs):
		return recent.Unneeded
	case theirs.work.Pending >= backlogAds:
		return recent.Backlog
	}
	return recent.Expected
}

// isBehind reports whether a member seems to lack advertisements that this indexer has. It returns true if the store cannot be read.
func (r *Repairer) isBehind(publisher peer.ID, theirs progress) bool {
	ours := r.cfg.workOf(publisher)
	if theirs.work.Pending > ours.Pending || theirs.work.Gaps > ours.Gaps {
		return true
	}
	newest, _, err := r.cfg.Store.Newest(publisher)
	if err != nil {
		return true
	}
	if newest.Ad == theirs.newest {
		// The replicas may be missing equally many, but different, advertisements.
		return theirs.work.Pending == ours.Pending && theirs.work.Mark != ours.Mark
	}
	older, err := r.cfg.Store.InChain(publisher, theirs.newest)
	return older || err != nil
}
