package holdings

import "slices"

// This file compares the tails of replicas. A report does not list the advertisements of a tail, so the evidence is one of these:
//
//   - The two indexers have matched their lists. That is exact, but requires a held replica, whose tail cannot grow.
//   - The other has applied as many advertisements, has the newest one, and is not known to miss one in between. Owners apply
//     advertisements in the same order, so that is wrong only if the publisher has withheld different blocks from each.

// needsSuccessor reports whether needed can have content that its ranges do not show. A growing replica must then have that content.
func (c *comparison) needsSuccessor() bool {
	return c.needed.tail.applied > 0 || c.scope == ConfirmedContent && c.needed.state != held
}

// countSuccessors counts the growing replicas that have needed's tail.
func (c *comparison) countSuccessors() (n int) {
	for i := range c.others {
		if r := &c.others[i]; r.state == growing && c.objection(r) == None && c.hasTail(r) {
			n++
		}
	}
	return n
}

func (c *comparison) hasTail(r *extent) bool {
	switch {
	case r.foreign:
		return r.current
	case c.hasMatchedLists(r):
		return true
	case !c.hasAsMany(r):
		return false
	case r.tolerance > 0:
		return true // r has a tolerance because it is expected to catch up, so the count suffices
	case c.mayDifferInOrder(r):
		return false
	}
	hasNewest := c.hasNewestBeforeGaps(r) && c.hasNewestBeyondGaps(r)
	return hasNewest && !c.missesOlderAd(r)
}

// missesOlderAd reports whether r is known to lack an advertisement in the middle of needed's tail.
func (c *comparison) missesOlderAd(r *extent) bool {
	return c.missesAnsweredAd(r) || c.missesListedAd(r) || c.isStuckAtNewerGap(r)
}

// hasMatchedLists reports whether needed is held, and an exchange of lists has shown that r has all of needed's content. Either r has
// found needed's tail in its ledger, or needed has looked up the advertisements that r is missing. Both ways are accepted, because either
// list can be too long to exchange. For a deletion, r must also have read as much as needed, because any advertisement may be a removal.
func (c *comparison) hasMatchedLists(r *extent) bool {
	if c.needed.state != held {
		return false
	}
	hasReadAsMuch := r.state == growing && !r.tail.uncounted && r.read()+r.tolerance >= c.needed.processed()
	matched := c.hasListedTail(r) || c.lacksOnlyExaminedAds(r) && hasReadAsMuch
	if c.scope != AllContent {
		return matched
	}
	return matched && hasReadAsMuch && c.hasNewestBeyondGaps(r)
}

// mayDifferInOrder reports whether r may have as many advertisements as needed without having all of needed's. Replicas that consist of
// several indexers are divided at different places, so they do not apply a backlog in the same order.
func (c *comparison) mayDifferInOrder(r *extent) bool {
	n := &c.needed
	hasPassedAll := c.height(r) >= max(n.read(), n.processed())
	isDivided := len(n.body.spans)+len(n.body.borrowed)+len(r.body.borrowed) > 0
	if hasPassedAll || !isDivided {
		return false
	}
	if n.state == growing {
		// If r has finished reading and has listed all that it is missing, hasTail can compare the pending advertisements, which reveals a
		// difference in order.
		return r.tail.reading || r.tail.truncated
	}
	// If r is stuck at a gap within one of needed's spans, newer advertisements can still give r an equal count. missesAnsweredAd would
	// not detect that if needed is held, because frontends ask only owners about the advertisements that others are missing.
	hasGap := len(r.tail.missing) > 0 || r.end.Beyond != ""
	mayStopInSpan := n.state == held && len(n.body.spans) > 0 && hasGap
	// An uncounted tail can include advertisements that r has skipped while it was frozen, and has yet to fetch.
	hasBacklog := r.tail.reading || r.tail.waiting > 0 || r.tail.uncounted
	return hasBacklog || mayStopInSpan
}

// hasListedTail reports whether r has applied every advertisement that needed has listed as its tail.
func (c *comparison) hasListedTail(r *extent) bool {
	return c.needed.lists.tail != "" && slices.Contains(r.lists.matched, c.needed.lists.tail)
}

// lacksOnlyExaminedAds reports whether needed has looked up all advertisements that r has yet to apply.
func (c *comparison) lacksOnlyExaminedAds(r *extent) bool {
	return r.lists.retried != "" && slices.Contains(c.needed.lists.examined, r.lists.retried)
}

// hasAsMany reports whether r is known to have applied as many advertisements as needed may have.
func (c *comparison) hasAsMany(r *extent) bool {
	applied := c.height(r)
	if !r.tail.uncounted && r.state == growing { // for a replica that is not growing, tail.applied includes skipped advertisements
		applied += r.tail.applied
	}
	return applied+r.tolerance >= c.needed.processed()
}

// hasNewestBeforeGaps reports whether r has reached the height of the newest advertisement that needed has applied before its first unread
// section. It also returns true if r has a tail without a known height, and has applied nothing beyond a gap.
func (c *comparison) hasNewestBeforeGaps(r *extent) bool {
	unmeasured := r.tail.applied > 0 && r.tail.newestHeight == 0 && r.end.Beyond == ""
	return unmeasured || max(c.height(r), r.tail.newestHeight) >= c.needed.tail.newestHeight
}

// hasNewestBeyondGaps reports whether r has the newest advertisement that needed has applied beyond a missing block, if there is one.
func (c *comparison) hasNewestBeyondGaps(r *extent) bool {
	return r.answers.HasBeyond(r.end, c.needed.end) || c.precedesTakeover(c.needed.end.Beyond, r)
}

// missesAnsweredAd reports whether needed has answered that it has one of the advertisements that r is missing.
func (c *comparison) missesAnsweredAd(r *extent) bool {
	return slices.ContainsFunc(r.tail.missing, func(ad string) bool { return c.needed.answers.HasMissing(r.end.Indexer, ad) })
}

// missesListedAd reports whether needed's report shows that needed has applied one of r's pending advertisements. That is the case if the
// advertisement is not pending at needed, and cannot be newer than everything that needed has read. If needed has unread sections that
// differ from r's, the result is false, because the numbers of advertisements that the two have read are then not comparable.
func (c *comparison) missesListedAd(r *extent) bool {
	n := &c.needed
	listsTail := n.state != held && !n.tail.truncated && n.tail.applied > 0
	if !listsTail || len(r.tail.pending) == 0 || c.height(r) >= n.read() {
		return false
	}
	if len(n.tail.unread) > 0 && !slices.Equal(n.tail.unread, r.tail.unread) {
		return false
	}
	shared := make(map[string]bool, len(n.tail.pending))
	for _, ad := range n.tail.pending {
		shared[ad] = true
	}
	wasRead := false
	for i, ad := range slices.Backward(r.tail.pending) {
		wasRead = wasRead || shared[ad] || c.rank(r, i) <= n.read()
		if wasRead && !shared[ad] {
			return true
		}
	}
	return false
}

// rank returns the number of advertisements that r has read up to and including r.tail.pending[pending]. If r has not reported the offset
// of that advertisement, the result is an upper bound.
func (c *comparison) rank(r *extent, pending int) uint64 {
	t := &r.tail
	switch i := len(t.unread) + pending; {
	case i < len(t.offsets) && t.offsets[i] > 0:
		return c.height(r) + t.offsets[i]
	case pending == 0 && len(c.needed.tail.unread) == 0:
		return c.height(r) + 1 // the oldest pending advertisement directly follows the checkpoint
	}
	return r.read() - uint64(len(t.pending)-1-pending)
}

// isStuckAtNewerGap reports whether r cannot reach the content between two of needed's unread sections.
func (c *comparison) isStuckAtNewerGap(r *extent) bool {
	n := &c.needed
	listsSeveralGaps := len(n.tail.unread) > 1 && !n.tail.truncated
	if !listsSeveralGaps || r.body.checkpoint != n.body.checkpoint || r.end.Beyond == "" {
		return false
	}
	oldest := n.tail.unread[len(n.tail.unread)-1]
	return len(r.tail.unread) > 0 && !slices.Contains(r.tail.missing, oldest)
}
