package holdings

import "slices"

// PrefixHeight returns a height up to which the other indexers together have every advertisement of a chain, or 0 if the reports show
// none. The needed replica contributes only evidence of order and heights. The result is 0 if any of the replicas has off-chain content,
// because a height then does not identify an advertisement.
//
// The result is no proof that the others have the content of the needed replica up to that height, because that replica may be on a
// branch that they have never seen. It must therefore not justify a deletion or a "not found".
func PrefixHeight(others []Replica, needed Replica) (height uint64) {
	c := newComparison(others, needed, ReportedContent, nil)
	all := slices.Concat(c.others, c.leaving, []extent{c.needed})
	if slices.ContainsFunc(all, func(e extent) bool { return len(e.offChain) > 0 || e.layout.Forked }) {
		return 0
	}
	reached := c.supply().reach("", nil)
	note := func(ad string, at uint64) {
		if _, isReached := reached[ad]; isReached && ad != "" {
			height = max(height, at)
		}
	}
	for _, e := range all {
		for ad, at := range e.layout.Heights {
			note(ad, at)
		}
		// Use the height of the checkpoint too, unless the indexer is a holder. A holder's checkpoint and height can belong to different
		// advertisements: the checkpoint is the end of its ranges, but the height is that of the newest advertisement that it has
		// processed.
		if e.state != held && e.body.exact {
			note(e.body.checkpoint, e.body.height)
		}
	}
	return height
}
