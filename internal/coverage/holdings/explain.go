package holdings

import "github.com/signpost-index/signpost/api/admin"

// This file chooses the cause that Compare returns. Nothing here affects the number of replicas.

// explainOffChain explains why the others lack needed's off-chain content.
func (c comparison) explainOffChain() Result {
	result := Result{Cause: OffChain}
	for i := range c.others {
		r := &c.others[i]
		switch {
		case r.Leaving:
		case OffChainCovered(c.needed.OffChainParts, r.OffChainParts):
			return Result{Cause: c.objection(r), Indexer: r.End.Indexer} // it is unavailable or damaged
		case result.Indexer == "" && r.ingests():
			result.Indexer = r.End.Indexer
		}
	}
	return result
}

// explainChain explains why there are too few replicas of needed's ranges. It prefers an owner that lacks newer content, because
// older content can be on any indexer.
func (c comparison) explainChain() Result {
	best, bestRank := Result{Cause: TooFew}, 0
	for i := range c.others {
		r := &c.others[i]
		cause, rank := c.causeAt(r), 3
		switch {
		case r.Leaving || cause == None:
			continue
		case cause == Incomplete:
			rank = 1
		case !r.ingests():
			rank = 2
		}
		if rank > bestRank {
			best, bestRank = Result{Cause: cause, Indexer: r.End.Indexer}, rank
			if cause == Behind {
				best.Has, best.Of = c.height(r)+r.Above, Progress(c.needed.CoveredPublisher)
			}
		}
	}
	return best
}

// causeAt returns why r alone is no replica. It returns None if it is one, or if it is only expected to keep older ranges.
func (c comparison) causeAt(r *Replica) Cause {
	if cause := c.objection(r); cause != None || !r.ingests() {
		return cause
	}
	n, p := c.needed, c.part(r)
	switch {
	case r.Plain && !r.Current:
		return Unknown
	case p.Height < max(n.Height, n.Top):
		return Behind
	case !c.onSameBranch(r):
		return OtherBranch
	case c.needsSuccessor() && !c.keepsUp(r):
		return Behind
	case p.Empty && !r.Plain && (c.scope == AllContent || n.hasCheckpoint()):
		return Behind
	case Copies([]Part{{Ranges: p.Ranges, LacksContent: p.LacksContent}}, admin.Range{}, 0, 1) == 0:
		return Incomplete
	}
	return None
}
