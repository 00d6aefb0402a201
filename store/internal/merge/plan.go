package merge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

const (
	// batchSize is the number of ads or records in one transaction.
	batchSize = 256
	// maxRejected limits the number of rejected ads that a catch-up passes, because one transaction records them all. If the target
	// accepts no content, maxRejected also limits the ads that the catch-up drops from the target's reprocessing queue.
	maxRejected = 1 << 16
)

// plan describes the merge of one chain, and holds its state. A plan can have two stages. In a catch-up, the target moves its checkpoint
// to the one that the source offers. The target then merges the source's tail, which consists of the ads beyond the source's checkpoint.
type plan struct {
	source exchange.Chain
	result exchange.MergeResult
	// omitsContent is true if the target has no room for the source's content; see Merge.OmitContent.
	omitsContent bool

	// before is the target's state when the plan was made. expected is the target's summary after the last transaction of the merge.
	before   *state.Publisher
	expected exchange.ChainSummary
	newer    newerRows
	layout   layout
	// floor is the position from which the target catches up. If the target accepts content, floor is the end of its own content (see
	// contentEndOf), because it needs everything after that. Otherwise, floor is its checkpoint (Progress.Mark), because it needs only the
	// removals that it has not applied yet.
	floor       rows.Position
	incarnation uint64

	// tail has the ads of the source's tail that the target merges one by one, oldest first.
	tail []step
	// wanted has the source's positions of the individual ads whose content the target needs. It is sorted.
	wanted []uint64
	// moved has the target's ads that must move to higher positions before the source's tail fits, newest first; see room.go.
	moved []step
	loans []rows.Loan // the ranges that the target starts to borrow

	oldSpans []oldSpan // see oldspans.go

	// checkpoint is the checkpoint that the source offers, and passed has the older ads that the target passes to reach it. checkpoint is
	// nil if the plan has no catch-up. All following fields are set only if checkpoint is not nil.
	checkpoint *step
	passed     []step
	// loadsAfter is the position above which the catch-up can replace the target's content. It normally equals the field floor.
	loadsAfter rows.Position
	// hasContent is true if the catch-up need not load the content up to the offered checkpoint, because the target has already applied or
	// borrowed those ads. The ads in plan.unfetched are the exception, and the target loads postings only for them. Its existing content
	// keeps its positions.
	hasContent bool
	// unfetched describes the ads whose entries the target could not fetch. It maps each ad's position at the source to its position at
	// the target.
	unfetched map[uint64]rows.Position
	// unconfirmed has the sorted positions of the ads that the target has applied, and the source has not. The method prune keeps their
	// content, because its absence at the source does not prove a removal.
	unconfirmed []uint64
	// keepBelow is the position up to which no content is pruned. That content has no ledger entries, so nothing shows whether the
	// source ever had it.
	keepBelow rows.Position
	// remaining has the target's IDs of the records for which the source still has content.
	remaining []uint64
	// readded lists those records in p.remaining that the publisher has removed and then added again, so that the target's older content
	// for them is obsolete.
	readded []uint64
	// continued lists those records in p.remaining for which the source may have content that this merge does not load. It is set only if
	// the target has off-chain content or oldSpans; see isMissingAtSource.
	continued []uint64
	// providers has the providers that are in the source's registry.
	providers map[peer.ID]bool
}

func newPlan(source exchange.Chain) *plan {
	return &plan{source: source, result: exchange.MergeResult{Publisher: source.Publisher, Addrs: source.Addrs, Obstacle: source.Obstacle}}
}

func (m *Merge) makePlan(p *plan) error {
	if err := checkChain(p.source); err != nil {
		return err
	}
	if err := m.readOwnState(p); err != nil || p.before == nil {
		return err
	}
	tail, err := m.stepsOf(p, p.source.Tail)
	if err != nil {
		return err
	}
	if p.source.Checkpoint != nil {
		if p.result.Obstacle = p.catchUpObstacle(); p.result.Obstacle == "" {
			if err := m.planCatchUp(p); err != nil {
				return err
			}
		}
	}
	p.positionTail(tail)
	if err := m.positionOldSpans(p); err != nil {
		return err
	}
	p.flagBorrowed()
	p.tolerateNewerAds()
	for _, s := range p.tail {
		if p.finishes(s) && tookEffect(rows.Verdict(s.Verdict)) && !s.borrowed {
			p.wanted = append(p.wanted, s.Pos)
		}
		if p.omits(s) {
			p.result.Obstacle = cmp.Or(p.result.Obstacle, exchange.NoRoom)
		}
	}
	return nil
}

// checkChain returns an error if a description is malformed.
func checkChain(c exchange.Chain) error {
	named := c.Tail
	if c.Checkpoint != nil {
		named = append(slices.Clip(named), c.Checkpoint.ChainAd)
	}
	for _, ad := range named {
		if err := rows.CheckRef(rows.AdRef{Ad: ad.Ad, Prev: ad.Prev, Pos: rows.Position(ad.Pos)}); err != nil {
			return err
		}
	}
	malformed := func(ad exchange.ChainAd) bool {
		return len(ad.Key) != rows.KeyHashBytes || rows.Verdict(ad.Verdict) < rows.Pending || rows.Verdict(ad.Verdict) > rows.MarkedDone
	}
	byPos := func(a, b exchange.ChainAd) int { return cmp.Compare(a.Pos, b.Pos) }
	isSorted := slices.IsSortedFunc(c.Tail, byPos) && slices.IsSorted(c.Applied)
	if !isSorted || slices.ContainsFunc(named, malformed) || slices.ContainsFunc(c.Passed, malformed) {
		return fmt.Errorf("the description of the chain is malformed: %w", rows.ErrInvalid)
	}
	return cmp.Or(rows.CheckPeer("publisher", c.Publisher), rows.CheckAddrs(c.Addrs))
}

// readOwnState reads the target's state of the chain. It leaves p.before nil if the target cannot merge anything.
func (m *Merge) readOwnState(p *plan) error {
	publisher := p.source.Publisher
	return m.s.ReadSnapshot("plan the merge of", publisher, func(r engine.Reader) error {
		before := m.s.Known(publisher)
		summary, keeps, err := m.summarize(r, publisher, before)
		if err != nil || !keeps {
			return err
		}
		if p.source.Checkpoint != nil && !sameCheckpoint(summary, p.source.Target) {
			// The target has changed since the source described the chain, so p.source.Floor is no longer the target's checkpoint. The
			// merge must not continue, because it would mistake the content that the target has stored since then for removed content.
			return errChanged
		}
		if summary.Above+summary.Pending > exchange.MaxMergedAds {
			p.result.Obstacle = tooLarge
			return nil
		}
		stored, _, err := engine.Get[rows.Progress](r, publisher)
		if err != nil || !sameProgress(stored, before.Progress) {
			return cmp.Or(err, errChanged)
		}
		p.before, p.expected, p.incarnation = before, summary, m.s.Incarnation
		p.floor = stored.Mark.Pos
		if summary.Takes {
			p.floor = m.contentEndOf(before).Pos
		}
		p.layout.mark = max(stored.Mark.Pos, stored.Epoch, 1)
		err = scanTail(r, publisher, stored.Mark.Pos, func(row tailRow) error {
			row.endsCopy = row.gap && before.CopyEndsAt(row.Pos)
			p.layout.tail = append(p.layout.tail, row)
			return nil
		})
		slices.SortFunc(p.layout.tail, func(a, b tailRow) int { return cmp.Compare(a.Pos, b.Pos) })
		return err
	})
}

// sameCheckpoint reports whether a source would offer the same catch-up for both summaries.
func sameCheckpoint(a, b exchange.ChainSummary) bool {
	return a.Mark == b.Mark && a.Stand == b.Stand && a.Takes == b.Takes && a.Follows == b.Follows && a.Life == b.Life
}

func sameProgress(a, b rows.Progress) bool {
	return a.Mark == b.Mark && a.Above == b.Above && a.Pending == b.Pending && a.Scans == b.Scans && a.Epoch == b.Epoch
}

// stepsOf looks up the source's ads in the target's ledger and among its gaps.
func (m *Merge) stepsOf(p *plan, ads []exchange.ChainAd) ([]step, error) {
	if err := m.s.Enter(); err != nil {
		return nil, err
	}
	defer m.s.Exit()
	gaps := make(map[string]rows.Position)
	for _, row := range p.layout.tail {
		if row.gap {
			gaps[row.Ad.KeyString()] = row.Pos
		}
	}
	steps := make([]step, 0, len(ads))
	for batch := range slices.Chunk(ads, batchSize) {
		err := m.s.Read(func(t *state.Tx) error {
			for _, ad := range batch {
				entry, by, known, err := chains.LedgerAt(t, ledgerKey(ad))
				if err != nil {
					return err
				}
				s := step{ChainAd: ad}
				if known && by == p.source.Publisher {
					s.known, s.own, s.pos = true, entry.Verdict, entry.Pos
					if entry.Verdict == rows.Rejected && rejected.WasGivenUp(entry.Reason) {
						s.own = givenUp
					}
				} else if ad.Gap {
					s.pos, s.known = gaps[ad.Ad.KeyString()]
				}
				steps = append(steps, s)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return steps, nil
}

// givenUp is the value of step.own for an ad that the target has rejected only because it could not fetch it.
const givenUp rows.Verdict = 255

func ledgerKey(ad exchange.ChainAd) []byte { return append([]byte{rows.PrefixLedger}, ad.Key...) }

// catchUpObstacle returns the reason why the target cannot move its checkpoint to the one that the source offers. It returns "" if the
// target can.
func (p *plan) catchUpObstacle() string {
	own, request := p.before.Assignment, p.before.Requests
	startsElsewhere := len(own.Ranges) > 0 && own.Ranges[0].From != p.source.From
	needsWholeChain := request.Fill != nil || own.HasFilledSpans() || startsElsewhere || p.floor == 0
	// A catch-up must leave none of the ads that it passes in the target's reprocessing queue (Progress.Again). The target does not
	// remember the removals that its checkpoint has passed, so a queued ad could bring back removed content. The catch-up can drop the
	// queued ads if they were queued because their content had been skipped (request.Skipped), or only to apply their removals
	// (request.Follow). Any other queue is an obstacle.
	dropsQueue := request.All == nil && (request.Skipped != nil || request.Follow != nil)
	switch {
	case p.source.From.Defined() && needsWholeChain:
		return otherRange
	case request.Fill != nil && !own.Whole(), p.before.Progress.Again > 0 && !dropsQueue:
		return reprocessing
	case !p.expected.Takes && p.before.Progress.Again > maxRejected:
		return tooLarge
	}
	for _, name := range p.before.Runs.LeftNames() {
		if !p.sourceHas(name) && !name.IsUnserved() {
			return otherOffChain
		}
	}
	if p.omitsContent {
		return exchange.NoRoom
	}
	return ""
}

// sourceHas reports whether the source has the off-chain content with the given name.
func (p *plan) sourceHas(name rows.ChainID) bool {
	return name != rows.ChainID{} && slices.Contains(p.source.OffChain, [16]byte(name))
}

// planCatchUp plans the move of the target's checkpoint to the one that the source offers. It gives the offered checkpoint a position at
// the target, and decides which content must be loaded. If a catch-up is impossible, it sets p.result.Obstacle instead.
func (m *Merge) planCatchUp(p *plan) error {
	passed, err := m.stepsOf(p, append(slices.Clip(p.source.Passed), p.source.Checkpoint.ChainAd))
	if err != nil {
		return err
	}
	p.loadsAfter = p.floor
	newestKnown, rejections := p.layout.mark, 0
	shared, gaps := make(map[rows.Position]bool), m.gapsByKey(p)
	for _, s := range passed {
		if gap := gaps[string(s.Key)]; gap != 0 && s.Ad != p.source.Checkpoint.Ad && p.before.CopyEndsAt(gap) {
			newestKnown = max(newestKnown, gap)
		}
		if s.known {
			newestKnown = max(newestKnown, s.pos)
			shared[s.pos] = true
		}
		if s.known && s.pos <= p.floor && s.Pos > p.source.Floor {
			// The stores disagree about the order. The target has the ad at or before its checkpoint (p.floor). The source has read the ad
			// later, and has given it a position after that same checkpoint (p.source.Floor). The ad's content therefore seems new, and
			// the catch-up loads it again. Extend FloorContent and loadsAfter to cover the ad.
			p.source.FloorContent = max(p.source.FloorContent, s.Pos+1)
			p.loadsAfter = min(p.loadsAfter, s.pos-1)
		}
		if rows.Verdict(s.Verdict) == rows.Rejected {
			rejections++
		}
	}
	checkpoint := passed[len(passed)-1:]
	// Leave one free position for each passed ad between the target's current checkpoint and the new one. A later walk needs those
	// positions if it fetches skipped content, or applies removals again.
	checkpoint[0].reserve = rows.Position(len(passed))
	p.layout.place(checkpoint, newestKnown)
	pos := checkpoint[0].pos
	onlyHere := func(row tailRow) bool { return !row.gap && row.Pos <= pos && !shared[row.Pos] }
	switch {
	case pos < newestKnown || slices.ContainsFunc(p.layout.tail, onlyHere):
		p.result.Obstacle = unknownOrder
		return nil
	case rejections > maxRejected:
		p.result.Obstacle = tooLarge
		return nil
	}
	p.checkpoint, p.passed = &checkpoint[0], passed[:len(passed)-1]
	if err := m.findUnfetched(p, passed); err != nil {
		return err
	}
	if !p.expected.Takes {
		p.positionSkipped()
	}
	p.hasContent = p.hasAppliedAll(passed, m.contentEndOf(p.before).Height) && m.positionAtGaps(p)
	if m.shouldSkipAhead(p, passed) {
		p.checkpoint, p.passed, p.unfetched = nil, nil, nil
		p.result.Obstacle = exchange.HasBorrowed
		return nil
	}
	if p.hasContent {
		p.wanted = slices.Sorted(maps.Keys(p.unfetched))
	}
	for i, s := range passed {
		passed[i].borrowed = p.hasContent && p.hasBorrowed(s)
	}
	p.providers = make(map[peer.ID]bool)
	epoch := p.before.Progress.Epoch
	if slices.ContainsFunc(p.before.Runs.LeftNames(), func(name rows.ChainID) bool { return !p.sourceHas(name) }) {
		p.keepBelow = p.offChainPosition()
	} else if !p.source.Lossless {
		p.keepBelow = epoch
	}
	return nil
}

// findUnfetched sets p.unfetched to the ads whose entries the target could not fetch, and that the source has applied. The catch-up can
// then load only those ads, instead of all content between the target's checkpoint and the offered one. This applies only to a target with
// borrowed ranges, which may have no room for all of that content.
//
// The map stays empty if the source cannot select the content of individual ads, or if the target may have missed a removal.
func (m *Merge) findUnfetched(p *plan, passed []step) error {
	if !p.source.InPlace || len(p.before.Assignment.Loans) == 0 {
		return nil
	}
	publisher := p.source.Publisher
	return m.s.ReadSnapshot("examine the pending ads of", publisher, func(r engine.Reader) error {
		hasRemovals, err := chains.HasReadRemovals(r, publisher, p.before.Progress, p.floor, p.checkpoint.pos)
		if err != nil || !hasRemovals {
			return err
		}
		p.unfetched = make(map[uint64]rows.Position)
		for _, s := range passed {
			if s.own == rows.Pending && s.pos > p.floor && tookEffect(rows.Verdict(s.Verdict)) {
				p.unfetched[s.Pos] = s.pos
			}
		}
		return nil
	})
}

// hasAppliedAll reports whether the target already has all of the source's content between the target's checkpoint and the offered one.
// That is the case if the source is ahead only because it has skipped or rejected an ad. The argument passed lists the ads in between, and
// ends with the offered checkpoint. floorHeight is the height of the target's checkpoint.
func (p *plan) hasAppliedAll(passed []step, floorHeight uint64) bool {
	awaitsRemovals := p.source.Follows || p.before.Requests.Follow != nil
	if !p.expected.Takes || awaitsRemovals || p.before.Progress.Again > 0 {
		return false
	}
	own := p.before.Runs.LeftNames()
	for _, name := range p.source.OffChain {
		if name == [16]byte{} || !slices.Contains(own, rows.ChainID(name)) {
			return false
		}
	}
	compared := make(map[string]bool)
	for _, s := range passed {
		isCovered := tookEffect(s.own) || p.hasBorrowed(s) || p.unfetched[s.Pos] != 0
		if tookEffect(rows.Verdict(s.Verdict)) && !isCovered {
			return false
		}
		if s.Pos > p.source.Floor {
			compared[string(s.Key)] = true
		}
	}
	// The source can have the content of ads that are not in its ledger, for example after a crash during a merge. The loop above has not
	// seen such ads. To rule them out, check that the compared ads account for the whole difference between the heights of the two
	// checkpoints.
	return floorHeight+uint64(len(compared)) >= p.source.Checkpoint.Height
}

// positionAtGaps finds the ads in p.passed at which the target has a gap, and gives each of them the position of that gap. It reports
// whether all passed ads beyond the target's checkpoint then have a position. If some have none, the catch-up must load the content again,
// because later copies select content by the positions in the ledger.
func (m *Merge) positionAtGaps(p *plan) (complete bool) {
	gaps := m.gapsByKey(p)
	for i, s := range p.passed {
		p.passed[i].pos = cmp.Or(s.pos, gaps[string(s.Key)])
	}
	return !slices.ContainsFunc(p.passed, func(s step) bool { return s.pos == 0 && s.Pos > p.source.Floor })
}

// gapsByKey returns the positions of the target's gaps, by the ledger key of the ad at which each walk resumes.
func (m *Merge) gapsByKey(p *plan) map[string]rows.Position {
	gaps := make(map[string]rows.Position)
	for _, row := range p.layout.tail {
		if row.gap {
			gaps[string(m.s.KeySecret.LedgerKey(row.Ad)[1:])] = row.Pos
		}
	}
	return gaps
}

// loadsBody reports whether a catch-up loads all of the source's content between the target's checkpoint and the offered one.
func (p *plan) loadsBody() bool { return p.expected.Takes && !p.hasContent }

// hasBorrowed reports whether the target has processed an ad, and has left its content to a previous owner.
func (p *plan) hasBorrowed(s step) bool {
	return s.own == rows.MarkedDone && p.before.Assignment.Borrows(s.pos)
}

// offChainPosition returns the position at which the target stores the off-chain content that it copies from other stores (a transfer of
// exchange.OffChainParts).
func (p *plan) offChainPosition() rows.Position { return p.before.Progress.Epoch + 2 }
