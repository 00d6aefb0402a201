package holdings

import "slices"

// This file decides whether another indexer has the tail of the replica that Compare was asked about (c.needed). A report does not list
// the advertisements of a tail, so the evidence is one of these:
//
//   - The two indexers have exchanged lists of advertisements, and found that none is missing. That is exact, but possible only if
//     c.needed is a holder, whose tail cannot grow.
//   - The other indexer has applied at least as many advertisements as c.needed, has the newest one in the tail, and is not known to miss
//     an older one. Owners apply advertisements in the same order, so this evidence is wrong only if the publisher has withheld different
//     blocks from each.

// needsSuccessor reports whether c.needed can have content that its ranges do not show: a tail, or advertisements that it has ingested as
// an owner since its report (scope ConfirmedContent). Ranges cannot prove that other indexers have such content. A replica then counts
// only if it has a successor, which is an unfrozen owner that has the tail; see countSuccessors.
func (c *comparison) needsSuccessor() bool {
	return c.needed.tail.applied > 0 || c.scope == ConfirmedContent && c.needed.state != held
}

// countSuccessors counts the other indexers that are unfrozen owners, and have the tail of c.needed.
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
		// The caller allows r to lag, because it expects r to catch up. Having nearly as many advertisements is then enough, and it does
		// not matter which ones r is missing.
		return true
	case c.mayDifferInOrder(r):
		return false
	}
	hasNewest := c.hasNewestBeforeGaps(r) && c.hasNewestBeyondGaps(r)
	return hasNewest && !c.missesOlderAd(r)
}

// missesOlderAd reports whether r is known to lack an advertisement in the middle of the tail of c.needed.
func (c *comparison) missesOlderAd(r *extent) bool {
	return c.missesAnsweredAd(r) || c.missesListedAd(r) || c.isStuckAtNewerGap(r)
}

// hasMatchedLists reports whether c.needed is a holder, and an exchange of lists has shown that r has all of that holder's content.
// Either list can be too long to exchange, so both directions are accepted:
//
//   - r has found each advertisement of the holder's tail in its ledger.
//   - The holder has looked up the advertisements that r is missing.
//
// In the second case, r must also have read as many advertisements as the holder has applied. If the holder is to be deleted (scope
// AllContent), that is required in both cases, because any of those advertisements may be a removal. r must then also have the newest
// advertisement that the holder has applied beyond a gap.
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

// mayDifferInOrder reports whether r may have applied as many advertisements as c.needed, but different ones. That can happen if a
// replica spans several indexers. Replicas are divided at different advertisements, so they do not apply a backlog in the same order.
func (c *comparison) mayDifferInOrder(r *extent) bool {
	n := &c.needed
	hasPassedAll := c.height(r) >= max(n.read(), n.processed())
	isDivided := len(n.body.spans)+len(n.body.borrowed)+len(r.body.borrowed) > 0
	if hasPassedAll || !isDivided {
		return false
	}
	if n.state == growing {
		// Both are owners. The counts are usable once r has finished reading the chain and lists every advertisement that it is missing,
		// because hasTail then checks whether c.needed has any of those.
		return r.tail.reading || r.tail.truncated
	}
	// Equal counts can mislead if r is stuck at a gap within a span of c.needed: r lacks the advertisements in the gap, but can make up
	// the number by applying newer ones. missesAnsweredAd detects that if c.needed is an owner, because frontends ask owners about the
	// advertisements that others are missing. They do not ask holders, so the counts are no evidence if c.needed is a holder.
	hasGap := len(r.tail.missing) > 0 || r.end.Beyond != ""
	mayStopInSpan := n.state == held && len(n.body.spans) > 0 && hasGap
	// If r.tail.uncounted is set, r may have skipped advertisements while it was frozen, and still has to fetch them. Treat that as a
	// backlog too.
	hasBacklog := r.tail.reading || r.tail.waiting > 0 || r.tail.uncounted
	return hasBacklog || mayStopInSpan
}

// hasListedTail reports whether r has applied every advertisement that c.needed has listed as its tail.
func (c *comparison) hasListedTail(r *extent) bool {
	return c.needed.lists.tail != "" && slices.Contains(r.lists.matched, c.needed.lists.tail)
}

// lacksOnlyExaminedAds reports whether the indexer of c.needed has looked up in its ledger all advertisements that r has yet to apply. If
// it has the content of any of them, it reports that content as off-chain, which Compare checks separately.
func (c *comparison) lacksOnlyExaminedAds(r *extent) bool {
	return r.lists.retried != "" && slices.Contains(c.needed.lists.examined, r.lists.retried)
}

// hasAsMany reports whether r is known to have applied at least as many advertisements as c.needed may have applied.
func (c *comparison) hasAsMany(r *extent) bool {
	applied := c.height(r)
	// Count r's tail only if r is an unfrozen owner with an exact count. Otherwise, r.tail.applied can include advertisements whose
	// content r has skipped.
	if !r.tail.uncounted && r.state == growing {
		applied += r.tail.applied
	}
	return applied+r.tolerance >= c.needed.processed()
}

// hasNewestBeforeGaps reports whether r has applied an advertisement that is at least as high as c.needed.tail.newestHeight. That is the
// height of the newest advertisement that c.needed has applied before its first unread section.
//
// If r has a tail but does not report the height of that tail, r is assumed to meet the condition, unless it has applied something beyond
// a gap.
func (c *comparison) hasNewestBeforeGaps(r *extent) bool {
	unmeasured := r.tail.applied > 0 && r.tail.newestHeight == 0 && r.end.Beyond == ""
	return unmeasured || max(c.height(r), r.tail.newestHeight) >= c.needed.tail.newestHeight
}

// hasNewestBeyondGaps reports whether r has the newest advertisement that c.needed has applied beyond a gap in the chain. It returns true
// if c.needed has applied nothing beyond a gap.
func (c *comparison) hasNewestBeyondGaps(r *extent) bool {
	return r.answers.HasBeyond(r.end, c.needed.end) || c.precedesTakeover(c.needed.end.Beyond, r)
}

// missesAnsweredAd reports whether the indexer of c.needed has confirmed that it has one of the advertisements that r is missing.
// Frontends ask it about those advertisements; see branch.MissingQuestion.
func (c *comparison) missesAnsweredAd(r *extent) bool {
	return slices.ContainsFunc(r.tail.missing, func(ad string) bool { return c.needed.answers.HasMissing(r.end.Indexer, ad) })
}

// missesListedAd reports whether the two reports show that c.needed has applied an advertisement that is still pending at r. If c.needed
// has read an advertisement and does not list it as pending, it must have applied it. A pending advertisement of r is known to have been
// read by c.needed in each of these cases:
//
//   - Its number in the chain (see rank) does not exceed the number of advertisements that c.needed has read.
//   - c.needed is known to have read a newer one, for example because both indexers list that one as pending.
//
// If c.needed has unread sections that differ from r's, the result is false, because the numbers of advertisements that the two have read
// are then not comparable.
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

// isStuckAtNewerGap reports whether r cannot reach some content of c.needed that lies between two gaps, which are unread sections of the
// chain. A walk reads the chain backward, so if r's walk is stuck at the newer gap, r gets nothing between the two. r then has not
// discovered the older gap either, and does not list it as missing, although both indexers have the same checkpoint.
func (c *comparison) isStuckAtNewerGap(r *extent) bool {
	n := &c.needed
	listsSeveralGaps := len(n.tail.unread) > 1 && !n.tail.truncated
	if !listsSeveralGaps || r.body.checkpoint != n.body.checkpoint || r.end.Beyond == "" {
		return false
	}
	oldest := n.tail.unread[len(n.tail.unread)-1]
	return len(r.tail.unread) > 0 && !slices.Contains(r.tail.missing, oldest)
}
