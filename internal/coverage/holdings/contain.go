package holdings

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/rejected"
)

// Scope selects the content of an indexer that others must have.
type Scope int

const (
	// CheckpointedContent is the content up to the indexer's checkpoint, and its off-chain content.
	CheckpointedContent Scope = iota
	// ConfirmedContent is the content that the pool may have reported as indexed. If the indexer is an owner, or has content beyond
	// its checkpoint, another must continue the chain and have applied as many advertisements. Lookups, upgrades and health ask about it.
	ConfirmedContent
	// FinalContent is like ConfirmedContent, for an indexer that is known to ingest no more. No other has to continue the chain.
	FinalContent
	// AllContent is everything that the indexer stores. Drains and cleanups ask about it, because they delete the content.
	AllContent
)

// Compare counts the replicas of needed's content on the other indexers, up to the wanted number, and says why there are too
// few. It is the only function that decides this, and uses only what the indexers have applied.
//
// The others must have needed's off-chain content, at least once. A replica then consists of one of these:
//
//   - Ranges that form the complete chain, on the same branch and at least to the same height. For AllContent, they must adjoin.
//   - Each of needed's ranges, if it has no content beyond them. That is not enough for the scope AllContent.
func Compare(others []Replica, needed Replica, scope Scope, wanted int) Result {
	c := comparison{others, &needed, scope}
	if scope == FinalContent && needed.Role == admin.RoleOwner && (needed.More || len(needed.Gaps) > 0) {
		// It was ingesting a chain with missing advertisements, so its content beyond the checkpoint cannot be compared exactly.
		return Result{Cause: Unknown}
	}
	if r := c.forkedOwner(); r != nil {
		return Result{Cause: OtherBranch, Indexer: r.End.Indexer}
	}
	if needed.OffChain && !OffChainCovered(needed.OffChainParts, c.offChainParts()) {
		return c.explainOffChain()
	}
	replicas := c.chainReplicas(wanted)
	if c.needsSuccessor() {
		replicas = min(replicas, c.successors())
	}
	if replicas >= wanted {
		return Result{Replicas: replicas}
	}
	result := c.explainChain()
	result.Replicas = replicas
	return result
}

// Contains reports whether the other replicas together have the content of needed, up to its checkpoint.
func Contains(others []Replica, needed Replica) bool {
	return Compare(others, needed, CheckpointedContent, 1).Enough()
}

// Continues reports whether one of the other replicas ingests the chain, and has applied as many advertisements as needed has.
// This covers the advertisements beyond the checkpoint, which Contains ignores.
func Continues(others []Replica, needed Replica) bool {
	return comparison{others, &needed, CheckpointedContent}.successors() > 0
}

// comparison holds the arguments of Compare.
type comparison struct {
	others []Replica
	needed *Replica
	scope  Scope
}

// needsSuccessor reports whether needed can have confirmed content that its checkpoint does not show.
func (c comparison) needsSuccessor() bool {
	return c.scope == ConfirmedContent && (c.needed.Role == admin.RoleOwner || c.needed.Above > 0)
}

// forkedOwner returns an owner that rules out a deletion, or nil. An owner that has reached needed's height on another branch
// suggests that the publisher has abandoned needed's branch, and that needed does not report it as off-chain content yet.
func (c comparison) forkedOwner() *Replica {
	for i := 0; i < len(c.others) && c.scope == AllContent; i++ {
		if r := &c.others[i]; r.Role == admin.RoleOwner && r.Height >= c.needed.Height && !c.onSameBranch(r) {
			return r
		}
	}
	return nil
}

func (c comparison) onSameBranch(r *Replica) bool {
	n := c.needed
	level := r.ingests() && n.ingests() && r.Height > 0 && r.Height == n.Height
	if level && r.Known == nil && c.scope == ConfirmedContent && r.Tolerance == 0 {
		return r.Mark == n.Mark // nobody has asked r, but a branch has only one advertisement at each height
	}
	return r.Known.Has(r.End, n.End)
}

// offChainParts returns the names of the off-chain content that lookups find on the other indexers.
func (c comparison) offChainParts() (names []string) {
	for i := range c.others {
		if r := &c.others[i]; !r.Leaving && !r.Unavailable && !r.Damaged {
			names = append(names, r.OffChainParts...)
		}
	}
	return names
}

// chainReplicas counts the replicas of needed's ranges, up to the limit.
func (c comparison) chainReplicas(limit int) int {
	n := c.needed
	if (c.scope != AllContent && n.Role == admin.RoleOwner || c.needsSuccessor()) && !n.hasCheckpoint() {
		return limit
	}
	height := max(n.Height, n.Top)
	var parts []Part
	for i := range c.others {
		if r := &c.others[i]; !r.Leaving && c.objection(r) == None {
			parts = append(parts, c.part(r))
		}
	}
	whole := Copies(parts, admin.Range{}, height, limit)
	if whole < limit && c.scope != AllContent {
		// The planner counts two replicas if each uses a different range of the same indexer. The others then overlap.
		whole = OverlappingCopies(parts, n.Ranges, height, limit)
	}
	if whole == limit || c.scope == AllContent || n.Rough || len(n.Also) > 0 || n.Top > 0 {
		return whole
	}
	for _, stretch := range n.Ranges {
		limit = Copies(parts, stretch, n.Height, limit)
	}
	return max(whole, limit)
}

// part returns what r contributes to a replica. Its open range does not count if it is on another branch.
func (c comparison) part(r *Replica) Part {
	p := r.part(max(c.needed.Height, c.needed.Top))
	p.Height = max(p.Height, c.height(r))
	p.Empty = p.Empty && !c.hasAllItCan(r) && !c.hasExtraAds(r) || !c.onSameBranch(r)
	if c.scope == CheckpointedContent && !p.Empty && c.needed.Above == 0 && c.endsAfterCheckpoint(r) {
		// The last range is as good as one that still grows.
		p.Ranges = slices.Clone(p.Ranges)
		p.Ranges[len(p.Ranges)-1].To = ""
	}
	return p
}

// endsAfterCheckpoint reports whether r's last range has ended, but not before needed's checkpoint.
func (c comparison) endsAfterCheckpoint(r *Replica) bool {
	n := c.needed
	if n.Top == 0 && n.Mark != "" && len(r.Ranges) > 0 && r.Ranges[len(r.Ranges)-1].To == n.Mark {
		return true // even if a fork has since made the height of that advertisement unknown
	}
	return r.endHeight() >= max(n.Height, n.Top, 1)
}

// height returns the height of r's checkpoint. A height can be an estimate, so lookups trust equal checkpoints more.
func (c comparison) height(r *Replica) uint64 {
	if c.hasExtraAds(r) {
		return max(r.Height, c.needed.Height, c.needed.Top)
	}
	// A holder's Mark is the end of its ranges, so it says nothing about content beyond them.
	sameCheckpoint := r.Mark != "" && r.Mark == c.needed.Mark && len(c.needed.Also) == 0
	if sameCheckpoint && (c.scope == ConfirmedContent || c.scope == FinalContent) {
		return max(r.Height, c.needed.Height)
	}
	if c.hasAllItCan(r) {
		return r.Height + r.Above + r.RetriedAds
	}
	if c.scope != AllContent && (c.hasPassedHolder(r) || c.hasPassed(r)) {
		return max(r.Height, c.needed.Height)
	}
	return r.Height
}

// hasPassed reports whether r's checkpoint has passed all that needed has processed. After a fork to a shorter branch, the heights do
// not show that. A frozen indexer even keeps the height of the old branch after it has followed the fork.
func (c comparison) hasPassed(r *Replica) bool {
	return c.needed.Passed != "" && r.Mark == c.needed.Passed || r.Known.HasPassed(c.needed.End)
}

// hasPassedHolder reports whether needed is a holder, and r has reached the end of its content. A holder's checkpoint needs no entries,
// and a holder may have read past a gap, so it can stay ahead of all owners.
//
// For CheckpointedContent, r must also have read all of the holder's removals. A lookup need not wait for that, because leaving out the
// holder cannot add a result.
func (c comparison) hasPassedHolder(r *Replica) bool {
	n := c.needed
	hasContent := n.EndHeight > 0 && n.Top <= n.EndHeight && r.ExactHeight && r.Height >= n.EndHeight
	return hasContent && (c.scope != CheckpointedContent || Walked(r.CoveredPublisher) >= n.Height)
}

// hasAllItCan reports whether r lacks only advertisements that needed has looked up. needed has none of them, or reports them as
// off-chain content. A holder's checkpoint passes those advertisements, so it would otherwise stay ahead of r.
func (c comparison) hasAllItCan(r *Replica) bool {
	final := c.scope == AllContent || c.needed.Role == admin.RoleHolder
	return final && r.Retried != "" && r.ingests() && slices.Contains(c.needed.Compared, r.Retried)
}

// hasExtraAds reports whether needed is a holder, and r has reached the end of its ranges and has all of its content beyond them. That
// suffices for lookups. For a deletion, r must also have read as many advertisements, because any of them may be a removal.
func (c comparison) hasExtraAds(r *Replica) bool {
	n := c.needed
	if n.ExtraAds == "" || !slices.Contains(r.HasExtraAds, n.ExtraAds) {
		return false
	}
	if c.scope == AllContent {
		return r.ingests() && !r.Unsure && r.Height+r.Above+r.RetriedAds >= n.Height+n.Above
	}
	return c.scope != CheckpointedContent
}

// successors counts the other indexers that ingest the chain, and have applied as many advertisements as needed has.
func (c comparison) successors() (n int) {
	for i := range c.others {
		if r := &c.others[i]; r.ingests() && !r.Leaving && c.objection(r) == None && c.keepsUp(r) {
			n++
		}
	}
	return n
}

// keepsUp compares the advertisements beyond the checkpoint by count, because all owners apply them in the same order. A failed
// fetch breaks that order, so it also compares the pending advertisements.
func (c comparison) keepsUp(r *Replica) bool {
	if r.Plain {
		return r.Current
	}
	if c.hasExtraAds(r) {
		return true
	}
	if c.applied(r)+r.Tolerance < Progress(c.needed.CoveredPublisher) {
		return false
	}
	return r.Tolerance > 0 || !c.awaitsAppliedAd(r) && !c.missesKnownAd(r) && !c.missesAdBeyondGap(r) && !c.endsBelowAppliedAd(r)
}

// missesKnownAd reports whether needed has answered that it has one of the advertisements that r is missing.
func (c comparison) missesKnownAd(r *Replica) bool {
	return slices.ContainsFunc(r.Gaps, func(ad string) bool { return c.needed.Known.HasMissing(r.End.Indexer, ad) })
}

// endsBelowAppliedAd reports whether needed has applied an advertisement that is newer than all that r has applied. Counts do not show
// that if r has older advertisements which needed cannot fetch, or has grown beyond a gap since needed's report. Heights are known only
// up to the first gap.
func (c comparison) endsBelowAppliedAd(r *Replica) bool {
	known := r.Above == 0 || r.AboveHeight > 0 || r.End.Beyond != ""
	return known && max(c.height(r), r.AboveHeight) < c.needed.AboveHeight
}

// missesAdBeyondGap reports whether needed has applied an advertisement beyond a gap, and r is not known to have it. Counts do not show
// that if r has older advertisements that needed is missing. They suffice if r has a gap too, is no higher, and is missing the same.
func (c comparison) missesAdBeyondGap(r *Replica) bool {
	n := c.needed
	if unread := unreadSections(n.CoveredPublisher); len(unread) > 1 && r.Mark == n.Mark && r.End.Beyond != "" && !n.More && !n.Unsure {
		if len(r.Gaps) > 0 && !slices.Contains(r.Gaps, unread[len(unread)-1]) {
			return true // r is stuck at a newer gap, and cannot reach what lies between the two
		}
	}
	if r.Known.HasBeyond(r.End, n.End) {
		return false
	}
	onlyNeededMisses := func(ad string) bool { return !slices.Contains(r.Gaps, ad) }
	sameOrder := r.End.Beyond != "" && r.Height <= n.Height && (n.More || !slices.ContainsFunc(n.Gaps, onlyNeededMisses))
	return !sameOrder
}

// awaitsAppliedAd reports whether one of r's pending advertisements is certain to be one that needed has applied. That is the case if
// it is not pending at needed, and cannot be newer than everything that needed has read. If needed has yet to read sections of the chain,
// r must have the same ones. Otherwise, the numbers of advertisements that they have read are not comparable.
func (c comparison) awaitsAppliedAd(r *Replica) bool {
	n := c.needed.CoveredPublisher
	theirs := pendingAds(n)
	if n.Role == admin.RoleHolder {
		return false // it does not list its pending advertisements
	}
	if n.Above == 0 || n.More || n.Ahead == 0 || c.height(r) >= Walked(n) {
		return false
	}
	unread := unreadSections(n)
	if len(unread) > 0 && !slices.Equal(unread, unreadSections(r.CoveredPublisher)) {
		return false
	}
	shared := make(map[string]bool, len(theirs))
	for _, ad := range theirs {
		shared[ad] = true
	}
	newer := Walked(r.CoveredPublisher) - min(Walked(n), Walked(r.CoveredPublisher))
	unshared := uint64(0)
	for i, ad := range pendingAds(r.CoveredPublisher) {
		if !shared[ad] {
			unshared++
		}
		// Without unread sections, the first one directly follows r's checkpoint, which is below needed's newest advertisement.
		if unshared > newer || unshared > 0 && (i == 0 && len(unread) == 0 || shared[ad]) {
			return true
		}
	}
	return false
}

// pendingAds returns the pending advertisements that a report lists, oldest first. They follow the unread sections in Gaps.
func pendingAds(p *admin.CoveredPublisher) []string {
	if p.Unsure || p.Ahead < p.Above {
		return nil
	}
	return p.Gaps[uint64(len(p.Gaps))-min(p.Ahead-p.Above, uint64(len(p.Gaps))):]
}

// unreadSections returns the newest advertisement of each section of the chain that a report lists as unread.
func unreadSections(p *admin.CoveredPublisher) []string {
	return p.Gaps[:len(p.Gaps)-len(pendingAds(p))]
}

// applied returns a lower bound of the number of advertisements that r has applied.
func (c comparison) applied(r *Replica) uint64 {
	if r.Unsure {
		return c.height(r)
	}
	return c.height(r) + r.Above
}

// objection returns why none of r's ranges count, or None.
func (c comparison) objection(r *Replica) Cause {
	n := c.needed
	switch {
	case r.Unavailable:
		return Unavailable
	case r.Damaged:
		return Damaged
	case c.scope != AllContent:
		return None
	case (r.Plain || n.Plain) && !r.Current:
		return Unknown // there are no heights to compare
	case r.Plain && r.Mark != n.Mark:
		// After a restart, such an indexer forgets the advertisements that it has not applied, so it can appear to be current.
		return Unknown
	case n.Compares && !n.hasCompared(r.GivenUp):
		return Uncompared
	case r.ingests() && c.missesAdBeyondGap(r):
		return Behind
	case c.hasExtraAds(r), c.hasAllItCan(r) && c.height(r) >= n.Height+n.Above:
		return None
	case r.ingests() && !r.Plain && c.endsBelowAppliedAd(r):
		return Behind
	case r.Loose && r.Stalled && r.Above < n.Height+n.Above:
		return Behind // its height is 0, so comparing heights does not show the difference
	case n.Above > 0 && r.ingests() && !r.Plain && r.Height+r.Above < n.Height+n.Above:
		return Behind // a handoff does not transfer the content beyond the checkpoint, and the publisher may have died
	}
	return None
}

// hasCompared reports whether the indexer has looked for the advertisements that another has given up, which the digest
// identifies. It then reports those that it has as off-chain content.
func (r *Replica) hasCompared(digest string) bool {
	return digest == "" || digest != rejected.Unknown && (digest == r.GivenUp || slices.Contains(r.Compared, digest))
}
