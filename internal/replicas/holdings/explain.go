package holdings

import "github.com/signpost-index/signpost/api/admin"

// This file chooses the cause that Compare returns. Nothing here affects the number of replicas.

// explainOffChain explains why the other indexers lack the off-chain content of c.needed.
func (c *comparison) explainOffChain() Result {
	result := Result{Cause: OffChain}
	for i := range c.others {
		r := &c.others[i]
		switch {
		case OffChainCovered(c.needed.offChain, r.offChain):
			return Result{Cause: r.unusable, Indexer: r.end.Indexer}
		case result.Indexer == "" && r.state == growing:
			result.Indexer = r.end.Indexer
		}
	}
	return result
}

// explainChain explains why the ranges of c.needed have too few replicas. If several indexers have a cause, it prefers to name an owner
// that lacks newer content. An owner that lacks only older content is a less likely cause, because any other indexer may store that
// content for it.
func (c *comparison) explainChain() Result {
	best, bestRank := Result{Cause: TooFew}, 0
	for i := range c.others {
		r := &c.others[i]
		cause, rank := c.causeAt(r), 3
		switch {
		case cause == None:
			continue
		case cause == Incomplete:
			rank = 1
		case r.state != growing:
			rank = 2
		}
		if rank > bestRank {
			best, bestRank = Result{Cause: cause, Indexer: r.end.Indexer}, rank
			if cause == Behind {
				best.Has, best.Of = c.height(r)+r.tail.applied, c.needed.processed()
			}
		}
	}
	return best
}

// causeAt returns the reason why r alone is not a complete replica, or None if it is one. It also returns None for a usable holder or
// frozen owner, because such an indexer is expected to have only older ranges.
func (c *comparison) causeAt(r *extent) Cause {
	if cause := c.objection(r); cause != None || r.state != growing {
		return cause
	}
	if cause := c.shortfall(r); cause != None {
		return cause
	}
	if Copies([]Part{c.part(r)}, admin.Range{}, 0, 1) == 0 {
		return Incomplete
	}
	return None
}
