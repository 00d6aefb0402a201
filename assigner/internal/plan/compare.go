package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/branch"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file converts the indexers' reports for holdings.Compare, which decides whether other indexers have an indexer's content.

// HeldOf converts a role that an indexer has reported. It sets neither Stale nor Earlier.
func HeldOf(r *admin.PublisherRole, noRolesAPI bool) Held {
	return Held{
		Publisher: r.Publisher, Role: r.Role, Continued: r.Continued, Ranges: r.Ranges, LeansOn: r.LeansOn,
		Height: r.Height, Top: r.Top, Unsure: r.Unsure || noRolesAPI && r.Mark != "", Mark: r.Mark, passed: r.Passed,
		Current: r.Mark != "" && r.Pending == 0 && r.Gaps == 0 && !r.Unsure,
		Above:   r.Above, aboveHeight: r.AboveHeight, beyondGap: r.BeyondGap,
		Loose: r.Mark == "" && (r.Multihashes > 0 || len(r.Borrowed) > 0), Pending: r.Pending,
		OffChain: r.OffChain, OffChainParts: r.OffChainParts,
		Filling: r.Filling, Load: r.MultihashesPerSecond, Weight: r.RateWeight,
		GivenUp: r.GivenUp, Retried: r.Retried, Compared: r.Compared, stranded: r.Stranded, expiry: r.Expiry,
		Stalled: r.Obstacles.Unreachable || r.Obstacles.Denied,
		blocked: r.Obstacles.Blocked, denied: r.Obstacles.Denied, deleted: r.Obstacles.Deleted,
		extraAds: r.ExtraAds, hasExtraAds: r.HasExtraAds,
		spans: r.Spans, borrowed: r.Borrowed, filled: r.Filled, multihashes: r.Multihashes, layout: r.Layout,
		unfilledTo: r.UnfilledTo, unfilledBytes: r.UnfilledBytes,
		reading: r.Obstacles.Walking && r.Gaps == 0, following: r.Following, log: r.Log, since: r.Since,
	}
}

// ReplicaOf converts one of an indexer's roles. The result includes no information about branches.
func ReplicaOf(ix *Indexer, h *Held) holdings.Replica {
	r := holdings.Replica{
		CoveredPublisher: &admin.CoveredPublisher{
			Publisher: h.Publisher, Role: h.Role, Ranges: h.Ranges, Mark: h.Mark, Height: h.Height, Top: h.Top,
			Above: h.Above, Unsure: h.Unsure, Passed: h.passed, OffChain: h.OffChain, OffChainParts: h.OffChainParts,
			AboveHeight: h.aboveHeight, Retried: h.Retried, Compared: h.Compared, ExtraAds: h.extraAds, HasExtraAds: h.hasExtraAds,
			Spans: h.spans, Borrowed: h.borrowed, Reading: h.reading, Layout: h.layout, Following: h.following, Log: h.log,
		},
		Frozen: ix.Frozen, FromAssigner: true, End: branch.End{Indexer: ix.ID}, Zone: ix.Zone,
		Unavailable: !ix.Reachable, Damaged: ix.Damaged, Leaving: ix.Lost || ix.Draining,
		Plain: ix.Plain, TookOver: h.Continued != "",
		Current: h.Current, Stalled: h.Stalled, HasOnlyTail: h.Loose && (h.Pending <= 0 || h.Stalled),
		GivenUp: h.GivenUp, Compares: ix.Compares, PendingAds: uint64(max(h.Pending, 0)), Filled: h.filled, Filling: h.Filling,
	}
	if !ix.Plain && h.log == nil {
		r.End = branch.EndOf(ix.ID, h.Ranges, h.Mark, h.passed, h.Height).WithBeyond(h.beyondGap)
	}
	for _, id := range h.LeansOn {
		r.Lacks = append(r.Lacks, admin.Lack{Indexer: id})
	}
	return r
}

// replica returns what c's indexer has reported. It must not be called for a role that this plan has created, because such a role has no
// report (c.reported is nil).
func (c placement) replica() holdings.Replica { return ReplicaOf(&c.on.Indexer, c.reported) }

// replicas returns what the indexers have reported about publisher p, and ignores planned steps. It leaves out the indexer omit, which may
// be nil.
func (t *tally) replicas(p peer.ID, omit *entry) []holdings.Replica {
	replicas := make([]holdings.Replica, 0, len(t.placements[p]))
	for _, c := range t.placements[p] {
		if c.reported != nil && c.on != omit {
			replicas = append(replicas, c.replica())
		}
	}
	return replicas
}

// addBranches sets Replica.Known of each replica to Indexer.Branches of its indexer.
func (t *tally) addBranches(replicas []holdings.Replica) {
	byID := func(e *entry, id peer.ID) int { return cmp.Compare(e.ID, id) }
	for i := range replicas {
		n, _ := slices.BinarySearchFunc(t.indexers, replicas[i].End.Indexer, byID)
		replicas[i].Known = t.indexers[n].Branches
	}
}

// compareForDrain determines whether the draining indexer in c may delete its content.
func (t *tally) compareForDrain(c placement) holdings.Result {
	others := t.replicas(c.Publisher, c.on)
	t.addBranches(others)
	// If the owners are in n failure domains, the replicas that remain after the deletion must survive the loss of n-1 domains. So if all
	// owners are in one zone, the zones do not restrict the deletion. That is intended: owners share a zone only if no other zone can
	// accept the publisher, and a drain does not wait for that to change.
	result := t.compareForDeletion(c, others, t.ownerDomains(c.Publisher)-1)
	if result.Enough() && t.awaitsOffChainFill(c) {
		return holdings.Result{Cause: holdings.OffChain}
	}
	return result
}

// compareForDeletion determines whether c's indexer may delete its content. The other indexers must have the desired number of replicas
// of that content, and must still have acrossZones replicas after the loss of any one zone.
//
// If the comparison fails because the others lag behind c's latest report, it is repeated with c's earlier report; see Held.Earlier.
func (t *tally) compareForDeletion(c placement, others []holdings.Replica, acrossZones int) holdings.Result {
	result := t.compareAllContent(c, others, acrossZones)
	if result.Cause != holdings.Behind || c.reported.Earlier == nil {
		return result
	}
	c.reported = c.reported.Earlier
	if earlier := t.compareAllContent(c, others, acrossZones); earlier.Enough() {
		return earlier
	}
	return result
}

// compareAllContent is like compareForDeletion, but ignores c's earlier report.
func (t *tally) compareAllContent(c placement, others []holdings.Replica, acrossZones int) holdings.Result {
	result := holdings.Compare(others, c.replica(), holdings.AllContent, t.desiredReplicas(c.Publisher))
	if !result.Enough() {
		return result
	}
	if across := t.compareAcrossZones(c, others, acrossZones); !across.Enough() {
		return across
	}
	return result
}

// compareForRestart determines whether lookups can do without the indexer in c; see lackingCopies.
func (t *tally) compareForRestart(c placement, copies int, tolerance uint64) holdings.Result {
	// Lookups cannot rely on an indexer without the roles API as a substitute, because frontends get no coverage reports from it.
	others := slices.DeleteFunc(t.replicas(c.Publisher, c.on), func(r holdings.Replica) bool { return r.Plain })
	// Allow each other replica that has a checkpoint to lag by up to tolerance ads. The exception is a stalled replica: it catches up
	// only through a repair, so the restart waits for that repair.
	//
	// That exception requires that both indexers take part in repairs, which requires an index secret (Indexer.Compares).
	// Otherwise the repair would never happen, and the restart would wait for ever.
	repairable := c.on.Compares
	for i := range others {
		r := &others[i]
		awaitsRepair := repairable && r.Compares && r.Stalled
		if r.Mark != "" && !awaitsRepair {
			r.Tolerance = tolerance
		}
	}
	needed := c.replica()
	// Ignore off-chain content that the pool will not replicate.
	needed.OffChain = needed.OffChain && repairable
	return holdings.Compare(others, needed, holdings.ConfirmedContent, copies)
}
