package holdings

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/rejected"
)

// Scope selects the content of an indexer that others must have.
type Scope int

const (
	// ReportedContent is the content that the indexer's report lists. This scope suffices if the indexer is known to have ingested
	// nothing since the report.
	ReportedContent Scope = iota
	// ConfirmedContent is the content that the pool may have reported as indexed. An owner may have ingested some of that content since
	// its last report, so the others contain an owner only if one of them is ingesting the chain too. Lookups, upgrades and health use
	// this scope.
	ConfirmedContent
	// AllContent is everything that the indexer stores, and every removal that it has read. Drains and cleanups use this scope, because
	// they delete the replica.
	AllContent
)

// Compare counts how many replicas the other indexers have of one indexer's content. The argument named needed describes that content,
// and is called "the needed replica" below. Compare counts up to the wanted number, and returns the cause if there are
// fewer. No other function decides whether indexers contain a replica. Each kind of content (see extent.go) has its own evidence:
//
//	content     evidence
//	off-chain   another indexer reports the same name, or the others' ranges cover the content
//	ranges      the others' ranges cover the chain, and their open range has caught up with the needed replica on the same branch
//	tail        an owner that is not frozen has applied it; see tail.go
//
// If the needed replica has listed all of its content as closed ranges, it is also enough that the others have each of those ranges; see
// pieces.go.
func Compare(others []Replica, needed Replica, scope Scope, wanted int) Result {
	if needed.Log != nil {
		return compareLogs(others, needed, scope, wanted)
	}
	if scope != AllContent && needed.isEmptyHolder() {
		// A holder without content needs no replicas. This shortcut is common, because most publishers add nothing between two handoffs.
		return Result{Replicas: wanted}
	}
	const usualReplicas = 3
	c := newComparison(others, needed, scope, make([]extent, 0, usualReplicas))
	if needed.OffChain && !c.hasOffChain() {
		return c.explainOffChain()
	}
	result := c.compareProgress(wanted)
	switch {
	case !result.Enough() && !c.hasAllPieces(wanted):
		return result
	case !c.hasUnnoticedBranches(wanted):
		// This check applies even if hasAllPieces has found enough replicas. That function trusts the reported order of advertisements,
		// and an indexer that has missed a fork can wrongly report that the abandoned branch precedes the current one.
		return Result{Cause: OtherBranch}
	case !result.Enough():
		return Result{Replicas: wanted}
	case !c.hasRanges(c.needed.layout.Uncounted, wanted):
		return Result{Cause: Unknown}
	}
	return result
}

// isEmptyHolder reports whether r is a holder that still reads the chain, but stores none of its content.
func (r *Replica) isEmptyHolder() bool {
	listsContent := r.OffChain || len(r.Ranges)+len(r.Spans)+len(r.Borrowed)+len(r.Also) > 0
	if r.Role != admin.RoleHolder || r.Plain || listsContent {
		return false
	}
	// The test below deliberately ignores r.Top. A nonzero Top normally means that the indexer has content beyond its checkpoint. However,
	// Top also covers the removals that a holder has applied beyond its checkpoint, so it can be nonzero without any content.
	hasEmptyLayout := r.Layout != nil && r.Layout.Complete && len(r.Layout.Runs)+len(r.Layout.Uncounted) == 0
	return r.Above == 0 && hasEmptyLayout
}

// compareProgress compares the ranges and the tails of the replicas. It ignores off-chain content.
func (c *comparison) compareProgress(wanted int) Result {
	if c.isUnmeasured() {
		return Result{Cause: Unknown}
	}
	replicas := c.countBodies(wanted)
	if c.needsSuccessor() {
		replicas = min(replicas, c.countSuccessors())
	}
	if replicas >= wanted {
		return Result{Replicas: replicas}
	}
	result := c.explainChain()
	result.Replicas = replicas
	return result
}

// comparison holds the arguments of Compare. In the comments of its methods, c.needed is the replica whose content the others must have,
// and r is one of the other replicas.
type comparison struct {
	others  []extent
	leaving []extent // replicas whose content does not count; they only show the order of advertisements
	needed  extent
	scope   Scope
}

// newComparison converts the arguments of Compare. It appends the extents of the others to buf.
func newComparison(others []Replica, needed Replica, scope Scope, buf []extent) comparison {
	c := comparison{others: slices.Grow(buf, len(others)), needed: extentOf(&needed), scope: scope}
	for i := range others {
		if others[i].Leaving {
			c.leaving = append(c.leaving, extentOf(&others[i]))
		} else {
			c.others = append(c.others, extentOf(&others[i]))
		}
	}
	return c
}

// isUnmeasured reports whether the comparison is impossible because the report of c.needed does not say where its content ends. That is
// the case for an owner that froze with a backlog of advertisements. Only the scope ReportedContent relies on the report to list all
// content, so the result is false for the other scopes.
func (c *comparison) isUnmeasured() bool {
	n := &c.needed
	hasBacklog := n.tail.truncated || len(n.tail.missing) > 0
	return c.scope == ReportedContent && n.state == frozen && hasBacklog
}

// hasOffChain reports whether the other indexers have at least one replica of all off-chain content of c.needed.
func (c *comparison) hasOffChain() bool { return OffChainCopies(c.offChainParts(), 0, 1) > 0 }

// objection returns the reason why none of r's content may count toward a replica, or None if it may count.
func (c *comparison) objection(r *extent) Cause {
	n := &c.needed
	switch {
	case r.unusable != None || c.scope != AllContent:
		return r.unusable
	case (r.foreign || n.foreign) && !r.current:
		// One of the two indexers does not run Signpost, and reports no height, so their progress cannot be compared. r then counts only
		// if it has applied every advertisement that it knows.
		return Unknown
	case r.foreign && r.body.checkpoint != n.body.checkpoint:
		// After a restart, an indexer that does not run Signpost forgets the advertisements that it has not applied. It can then appear
		// to be current although it is behind, so its checkpoint must also equal the checkpoint of c.needed.
		return Unknown
	case c.hasUnexaminedFailures(r):
		return Uncompared
	case r.following && !n.following:
		// r has yet to apply some older removals, which c.needed has applied. If c.needed were deleted and the publisher then failed, r
		// could no longer get those removals.
		return Behind
	}
	return None
}

// hasUnexaminedFailures reports whether r has given up fetching some advertisements, and the indexer of c.needed has not yet checked
// whether it has them. r's checkpoint has passed such advertisements, so it does not prove that r has their content.
func (c *comparison) hasUnexaminedFailures(r *extent) bool {
	own, digest := &c.needed.lists, r.lists.givenUp
	examined := digest != rejected.Unknown && (digest == own.givenUp || slices.Contains(own.examined, digest))
	return own.canExamine && digest != "" && !examined
}

// countBodies counts how many replicas the other indexers have of the body of c.needed, up to the limit. The body is the content in a
// replica's ranges, as opposed to its tail and its off-chain content; see extent.go.
//
// If c.needed is to be deleted (scope AllContent), it is not enough that the others cover its ranges. A replica then counts only if it has
// the whole chain, apart from unobtainable ranges in which c.needed has no content.
func (c *comparison) countBodies(limit int) int {
	if c.hasNoBody() && !c.involvesSpans() {
		return limit
	}
	parts := c.parts()
	whole := Copies(parts, admin.Range{}, 0, limit)
	if whole < limit && c.scope == AllContent {
		return max(whole, c.countBesideUnobtainable(parts, limit))
	}
	hasDividedTail := c.needed.tail.applied > 0 && c.involvesSpans()
	needsWholeChain := !c.endsWithRanges() || hasDividedTail
	if whole == limit || needsWholeChain {
		return whole
	}
	needed := c.needed.part()
	for _, own := range needed.all() {
		if !needed.IsAbandoned(own) && !needed.IsRewind(own) {
			limit = Copies(parts, own, 0, limit)
		}
	}
	return max(whole, limit)
}

// parts returns a Part for each of c.others, at the same index. These are followed by Parts for c.leaving and c.needed, whose content does
// not count and which only show the order of advertisements. If c.needed is to be deleted (scope AllContent), its Part is omitted, because
// its evidence of the order would be deleted together with the replica.
func (c *comparison) parts() []Part {
	parts := make([]Part, 0, len(c.others)+len(c.leaving)+1)
	for i := range c.others {
		if r := &c.others[i]; c.objection(r) == None {
			parts = append(parts, c.part(r))
		} else {
			parts = append(parts, c.ranges(r).OrderOnly())
		}
	}
	for i := range c.leaving {
		parts = append(parts, c.ranges(&c.leaving[i]).OrderOnly())
	}
	if c.scope != AllContent {
		parts = append(parts, c.ranges(&c.needed).OrderOnly())
	}
	return parts
}

// involvesSpans reports whether the tail of c.needed may include advertisements that another indexer has borrowed or skipped. That is
// possible in two cases:
//
//   - c.needed has spans, which a later owner may have borrowed.
//   - c.needed has a tail, and another indexer has borrowed ranges, or is an unfrozen owner that has taken the chain over.
//
// An indexer counts borrowed and skipped advertisements as applied, although it does not store them. Its count alone is therefore no proof
// that the tail is stored somewhere. The ranges of the other indexers must also cover the whole chain.
func (c *comparison) involvesSpans() bool {
	return len(c.needed.body.spans) > 0 || c.needed.tail.applied > 0 && slices.ContainsFunc(c.others, func(r extent) bool {
		hasTakenOver := len(r.body.ranges) > 0 && r.body.ranges[len(r.body.ranges)-1].From != ""
		return len(r.body.borrowed) > 0 || r.state == growing && hasTakenOver
	})
}

// hasNoBody reports whether c.needed has no body (no content in ranges; see extent.go), so that only its tail has to be compared. That is
// the case if it has no checkpoint, and is either an owner or a holder with a tail. The result is always false if c.needed is to be
// deleted (scope AllContent).
func (c *comparison) hasNoBody() bool {
	n := &c.needed
	mayHaveTail := n.state != held || n.tail.applied > 0
	return c.scope != AllContent && !n.hasCheckpoint() && mayHaveTail
}

// endsWithRanges reports whether c.needed is known to have no content beyond its ranges. The other indexers then have to cover only those
// ranges instead of the whole chain, unless the scope is AllContent; see countBodies.
func (c *comparison) endsWithRanges() bool {
	t := &c.needed.tail
	return t.top == 0 && !t.overtaken && !t.unreported
}

// part returns the ranges that r contributes to a replica. An open range counts only if r has caught up with c.needed.
func (c *comparison) part(r *extent) Part {
	p := c.ranges(r)
	isOpen := slices.ContainsFunc(p.Ranges, func(r admin.Range) bool { return r.To == "" })
	p.Empty = isOpen && c.shortfall(r) != None
	return p
}

// ranges returns the ranges that r has reported. A range that crosses a fork starts and ends on different branches, so it is misleading as
// evidence of the order of advertisements. If r may have such a range and c.needed is to be deleted (scope AllContent), the result has
// Forked set, which excludes that evidence. Comparisons with the other scopes still use it.
func (c *comparison) ranges(r *extent) Part {
	p := r.part()
	p.Forked = c.scope == AllContent && p.MayCrossFork()
	return p
}

// shortfall returns the reason why r has not caught up with c.needed, or None if it has.
func (c *comparison) shortfall(r *extent) Cause {
	switch {
	case r.foreign && !r.current:
		return Unknown
	case !c.reachesEnd(r):
		return Behind
	case !c.isOnSameBranch(r):
		return OtherBranch
	case !c.hasTail(r):
		return Behind
	}
	return None
}

// reachesEnd reports whether r has progressed at least as far along the chain as c.needed. It does not check that they are on the same
// branch.
func (c *comparison) reachesEnd(r *extent) bool {
	hasOnlySpans := len(c.needed.body.ranges) == 0 && len(c.needed.body.spans) > 0
	switch {
	case c.hasNoBody() || c.hasMatchedLists(r):
		return true
	case c.needed.state == held && hasOnlySpans && c.hasAsMany(r):
		// c.needed is a holder whose only content is spans, so its checkpoint does not show where its content ends. That checkpoint may
		// even be beyond a gap at which r is stuck, and r would then never reach its height. It is therefore enough that r has applied as
		// many advertisements as c.needed.
		return true
	case r.body.empty:
		return false
	}
	return r.foreign || c.height(r)+r.tolerance >= c.needed.endHeight()
}

// height returns the height of r's checkpoint. The reported height can be too low, because of an estimate or a fork, and r would then seem
// to be behind. If other evidence shows that r has reached the end of the ranges of c.needed, the result is therefore at least the height
// of c.needed. This correction is not made if c.needed is to be deleted (scope AllContent).
func (c *comparison) height(r *extent) uint64 {
	if c.scope != AllContent && (c.hasSameCheckpoint(r) || c.hasLeftBranch(r) || c.hasLastContent(r)) {
		return max(r.body.height, c.needed.body.height)
	}
	return r.body.height
}

// hasSameCheckpoint reports whether r's checkpoint is the advertisement at which c.needed has stopped. The two replicas can report
// different heights for that advertisement, because of an estimate or a fork.
func (c *comparison) hasSameCheckpoint(r *extent) bool {
	n, at := &c.needed, r.body.checkpoint
	isAtEnd := at == n.body.checkpoint && !n.tail.overtaken
	return at != "" && (at == n.body.skippedTo || isAtEnd)
}

// hasLeftBranch reports whether r has passed the last advertisement that c.needed has processed, and has then followed a fork to a
// shorter branch.
func (c *comparison) hasLeftBranch(r *extent) bool {
	isFromEnd := func(rewind admin.Range) bool { return rewind.From == c.needed.end.Passed }
	return r.answers.HasPassed(c.needed.end) || slices.ContainsFunc(r.part().rewinds(), isFromEnd)
}

// hasLastContent reports whether c.needed is a holder, and r has reached the newest advertisement whose content that holder stores.
// Requiring r to reach the holder's checkpoint would be too strict, because that checkpoint keeps advancing although the holder stores
// nothing new, and can stay ahead of all owners.
func (c *comparison) hasLastContent(r *extent) bool {
	last := c.needed.body.lastContent
	return last > 0 && r.body.exact && r.body.height >= last
}

// isOnSameBranch reports whether r is on the same branch as the last advertisement of c.needed. Only then are the heights of the two
// replicas comparable.
func (c *comparison) isOnSameBranch(r *extent) bool {
	n := &c.needed
	bothGrow := r.state == growing && n.state == growing
	isLevel := bothGrow && r.body.height > 0 && r.body.height == n.body.height
	isStrictLookup := c.scope == ConfirmedContent && r.tolerance == 0
	if isLevel && isStrictLookup && r.answers == nil {
		// r has not been asked whether it has the checkpoint of c.needed. A branch has only one advertisement at each height, so two
		// replicas of equal height are on the same branch exactly if their checkpoints are equal.
		return r.body.checkpoint == n.body.checkpoint
	}
	return r.answers.Has(r.end, n.end) || c.endsBeforeTakeover(r)
}

// endsBeforeTakeover reports whether c.needed is a holder whose content precedes the advertisement at which r took the chain over. If so,
// the two are on the same branch.
//
// The usual proof of that is r's confirmation that it has an advertisement of the holder, but r may never be able to give it. r has not
// read the advertisements before its takeover, and a holder with a full disk never advances to a newer one.
func (c *comparison) endsBeforeTakeover(r *extent) bool {
	n := &c.needed
	if c.precedesTakeover(n.end.Ad, r) {
		return true
	}
	// If c.needed has only spans, n.end is the newest advertisement that it has read, and not the end of its content. Check the end of
	// each span instead.
	isNewer := func(span admin.Range) bool { return !c.precedesTakeover(span.To, r) }
	return len(n.body.ranges) == 0 && len(n.body.spans) > 0 && !slices.ContainsFunc(n.body.spans, isNewer)
}

// precedesTakeover reports whether c.needed is a holder, and its advertisement ad is not newer than the start of r's last range. Only the
// reports of indexers other than that holder count as evidence of the order.
func (c *comparison) precedesTakeover(ad string, r *extent) bool {
	if c.needed.state != held || ad == "" || len(r.body.ranges) == 0 {
		return false
	}
	var evidence []Part
	for i := range c.others {
		other := &c.others[i]
		evidence = append(evidence, Part{Ranges: other.body.ranges, Spans: other.body.spans, Layout: &other.layout}.OrderOnly())
	}
	for i := range c.leaving {
		if other := &c.leaving[i]; !other.mayHaveForked() {
			evidence = append(evidence, c.ranges(other).OrderOnly())
		}
	}
	return NewChain(evidence, 0).IsAtOrBefore(ad, r.body.ranges[len(r.body.ranges)-1].From)
}
