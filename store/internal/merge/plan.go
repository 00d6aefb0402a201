package merge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

const (
	// batchSize is the number of ads or records in one transaction.
	batchSize = 256
	// maxRejected limits the rejected ads that a catch-up passes, because one transaction records them all. It also limits the ads
	// that are queued for reprocessing in a target that accepts no content.
	maxRejected = 1 << 16
)

// plan is the merge of one chain.
type plan struct {
	source storeapi.Chain
	result storeapi.MergeResult
	// omitsContent is true if the target has no room for the source's content; see storeapi.Merge.OmitContent.
	omitsContent bool

	// before is the target's state when the plan was made. expected is its summary after the last transaction of the merge.
	before      *state.Publisher
	expected    storeapi.ChainSummary
	newer       newerRows
	layout      layout
	floor       rows.Position // of the target's checkpoint
	incarnation uint64

	tail   []step      // the source's ads above checkpoint, or else above its mark
	wanted []uint64    // the source's positions of the single ads whose content the target needs, sorted
	moved  []step      // the target's ads that must first make room, newest first; see room.go
	loans  []rows.Loan // the ranges that the target starts to borrow

	oldSpans []oldSpan // see oldspans.go

	// checkpoint is nil unless the target catches up. The remaining fields are set only with it.
	checkpoint *step
	passed     []step
	// hasContent is true if the target has already applied or borrowed everything that the source has up to the checkpoint, except for the
	// ads in unfetched. It then loads no other postings for that part, and its content keeps its positions.
	hasContent bool
	// unfetched maps the source's positions of the ads whose entries the target could not fetch to its own.
	unfetched map[uint64]rows.Position
	// unconfirmed has the sorted positions of the ads that the target has applied, and the source has not. The content at or
	// below keepBelow has no ledger entries, so it cannot be compared.
	unconfirmed []uint64
	keepBelow   rows.Position
	// remaining has the local IDs of the records that the source has too, and readded those whose older content it has removed.
	remaining, readded []uint64
	// continued has the local IDs of the records whose newer content the target may not load, because that is beyond the checkpoint or
	// because it accepts none. It is set only if the target has off-chain content.
	continued []uint64
	providers map[peer.ID]bool // those in the source's registry
}

func newPlan(source storeapi.Chain) *plan {
	return &plan{source: source, result: storeapi.MergeResult{Publisher: source.Publisher, Addrs: source.Addrs, Obstacle: source.Obstacle}}
}

func (m *merge) makePlan(p *plan) error {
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
	p.placeTail(tail)
	if err := m.placeOldSpans(p); err != nil {
		return err
	}
	p.markBorrowed()
	p.tolerateNewerAds()
	for _, s := range p.tail {
		if p.finishes(s) && tookEffect(rows.Verdict(s.Verdict)) && !s.borrowed {
			p.wanted = append(p.wanted, s.Pos)
		}
		if p.omits(s) {
			p.result.Obstacle = cmp.Or(p.result.Obstacle, storeapi.NoRoom)
		}
	}
	return nil
}

// checkChain returns an error if a description is malformed.
func checkChain(c storeapi.Chain) error {
	named := c.Tail
	if c.Checkpoint != nil {
		named = append(slices.Clip(named), c.Checkpoint.ChainAd)
	}
	for _, ad := range named {
		if err := rows.CheckRef(rows.AdRef{Ad: ad.Ad, Prev: ad.Prev, Pos: rows.Position(ad.Pos)}); err != nil {
			return err
		}
	}
	malformed := func(ad storeapi.ChainAd) bool {
		return len(ad.Key) != rows.KeyHashBytes || rows.Verdict(ad.Verdict) < rows.Pending || rows.Verdict(ad.Verdict) > rows.MarkedDone
	}
	byPos := func(a, b storeapi.ChainAd) int { return cmp.Compare(a.Pos, b.Pos) }
	if slices.ContainsFunc(named, malformed) || slices.ContainsFunc(c.Passed, malformed) ||
		!slices.IsSortedFunc(c.Tail, byPos) || !slices.IsSorted(c.Applied) {
		return fmt.Errorf("the description of the chain is malformed: %w", rows.ErrInvalid)
	}
	return cmp.Or(rows.CheckPeer("publisher", c.Publisher), rows.CheckAddrs(c.Addrs))
}

// readOwnState reads the target's state of the chain. It leaves p.before nil if the target cannot merge anything.
func (m *merge) readOwnState(p *plan) error {
	publisher := p.source.Publisher
	return m.s.ReadSnapshot("plan the merge of", publisher, func(r engine.Reader) error {
		before := m.s.Known(publisher)
		summary, keeps, err := m.summarize(r, publisher, before)
		if err != nil || !keeps {
			return err
		}
		if p.source.Checkpoint != nil && !sameCheckpoint(summary, p.source.Target) {
			return errChanged // the source's floor is no longer the target's, so content above it would seem to be removed
		}
		if summary.Above+summary.Pending > storeapi.MaxMergedAds {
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
			p.floor = m.standOf(before).Pos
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
func sameCheckpoint(a, b storeapi.ChainSummary) bool {
	return a.Mark == b.Mark && a.Stand == b.Stand && a.Takes == b.Takes && a.Follows == b.Follows && a.Life == b.Life
}

func sameProgress(a, b rows.Progress) bool {
	return a.Mark == b.Mark && a.Above == b.Above && a.Pending == b.Pending && a.Scans == b.Scans && a.Epoch == b.Epoch
}

// stepsOf looks up the source's ads in the target's ledger and among its gaps.
func (m *merge) stepsOf(p *plan, ads []storeapi.ChainAd) ([]step, error) {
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

func ledgerKey(ad storeapi.ChainAd) []byte { return append([]byte{rows.PrefixLedger}, ad.Key...) }

// catchUpObstacle returns why the target cannot move its mark to the source's checkpoint, or "".
func (p *plan) catchUpObstacle() string {
	own, request := p.before.Assignment, p.before.Requests
	startsElsewhere := len(own.Ranges) > 0 && own.Ranges[0].From != p.source.From
	switch {
	case p.source.From.Defined() && (request.Fill != nil || own.HasFilledSpans() || startsElsewhere):
		return otherRange
	case request.Fill != nil && !own.Whole(),
		// The target would not remember the removals that it passes, so a queued ad could bring back removed content.
		p.before.Progress.Again > 0 && (request.All != nil || request.Skipped == nil && request.Follow == nil):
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
		return storeapi.NoRoom
	}
	return ""
}

// sourceHas reports whether the source has an off-chain part.
func (p *plan) sourceHas(name rows.ChainID) bool {
	return name != rows.ChainID{} && slices.Contains(p.source.OffChain, [16]byte(name))
}

// planCatchUp gives the source's checkpoint a position. If none fits, it records the obstacle.
func (m *merge) planCatchUp(p *plan) error {
	passed, err := m.stepsOf(p, append(slices.Clip(p.source.Passed), p.source.Checkpoint.ChainAd))
	if err != nil {
		return err
	}
	newestKnown, rejections := p.layout.mark, 0
	shared := make(map[rows.Position]bool)
	for _, s := range passed {
		if s.known {
			newestKnown = max(newestKnown, s.pos)
			shared[s.pos] = true
		}
		if rows.Verdict(s.Verdict) == rows.Rejected {
			rejections++
		}
	}
	checkpoint := passed[len(passed)-1:]
	if !p.expected.Takes {
		// The target skips the passed ads. The walk that later fetches them needs a position for each, above the current mark.
		checkpoint[0].reserve = rows.Position(len(passed))
	}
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
	p.hasContent = p.hasAppliedAll(passed, m.standOf(p.before).Height) && m.placeAtGaps(p)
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

// findUnfetched sets p.unfetched if the target has borrowed content, and thus may have no room for all that the source has after the floor.
// It leaves it empty if the source cannot select single ads, or if the target may have missed a removal.
func (m *merge) findUnfetched(p *plan, passed []step) error {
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

// hasAppliedAll reports whether the target has all that the source has between the floor and its checkpoint. That is the case if only a
// skipped or rejected ad has moved the source's mark. passed ends with the checkpoint, and floorHeight is the height of the floor.
func (p *plan) hasAppliedAll(passed []step, floorHeight uint64) bool {
	if !p.expected.Takes || p.source.Follows || p.before.Requests.Follow != nil || p.before.Progress.Again > 0 {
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
		if tookEffect(rows.Verdict(s.Verdict)) && !tookEffect(s.own) && !p.hasBorrowed(s) && p.unfetched[s.Pos] == 0 {
			return false
		}
		if s.Pos > p.source.Floor {
			compared[string(s.Key)] = true
		}
	}
	// The source can have the content of ads that are not in its ledger, for example after a crash during a merge.
	return floorHeight+uint64(len(compared)) >= p.source.Checkpoint.Height
}

// placeAtGaps gives the passed ads at which the target's walks are stuck the positions of those walks. It reports whether all passed ads
// then have a position. Content can stay in place only if the ledger stays in the same order, because a copy may start at any ad.
func (m *merge) placeAtGaps(p *plan) (complete bool) {
	gaps := m.gapsByKey(p)
	for i, s := range p.passed {
		p.passed[i].pos = cmp.Or(s.pos, gaps[string(s.Key)])
	}
	return !slices.ContainsFunc(p.passed, func(s step) bool { return s.pos == 0 && s.Pos > p.source.Floor })
}

// gapsByKey returns the positions of the target's gaps, by the ledger key of the ad at which each walk resumes.
func (m *merge) gapsByKey(p *plan) map[string]rows.Position {
	gaps := make(map[string]rows.Position)
	for _, row := range p.layout.tail {
		if row.gap {
			gaps[string(m.s.KeySecret.LedgerKey(row.Ad)[1:])] = row.Pos
		}
	}
	return gaps
}

// hasBorrowed reports whether the target has processed an ad, and has left its content to a previous owner.
func (p *plan) hasBorrowed(s step) bool {
	return s.own == rows.MarkedDone && p.before.Assignment.Borrows(s.pos)
}

// offChainPosition returns the position at which a transfer of storeapi.OffChainParts loads its content.
func (p *plan) offChainPosition() rows.Position { return p.before.Progress.Epoch + 2 }

// placeTail sets p.tail from the steps of source.Tail.
func (p *plan) placeTail(tail []step) {
	base := rows.Position(0)
	switch {
	case !p.source.Mark.Defined() || len(tail) == 0:
		if !p.before.Progress.Mark.Ad.Defined() {
			base = p.layout.mark // the start of the chain
		}
	case p.checkpoint != nil && p.checkpoint.Ad == tail[0].Ad:
		base, tail = p.checkpoint.pos, tail[1:]
	default:
		base, tail = tail[0].pos, tail[1:]
		if !p.isAtOrBeyond(base) && p.result.Obstacle == "" {
			p.result.Obstacle = p.whyBehind(base)
		}
	}
	l := p.layout
	if p.checkpoint != nil {
		l = layout{mark: p.checkpoint.pos, tail: l.above(p.checkpoint.pos)}
	}
	if !l.place(tail, base) {
		p.result.Obstacle = cmp.Or(p.result.Obstacle, unknownOrder)
		p.planRoom(tail, base)
	}
	if len(p.moved) == 0 {
		p.tail = slices.DeleteFunc(tail, func(s step) bool { return s.pos <= l.mark })
	}
}

// markBorrowed marks the ads of the tail whose content the target leaves to a previous owner, including those that it has yet to read.
func (p *plan) markBorrowed() {
	for _, loan := range p.before.Assignment.Loans {
		for i, s := range slices.Backward(p.tail) {
			if !s.known && !s.Gap {
				loan = chains.ExtendLoan(loan, rows.AdRef{Ad: s.Ad, Prev: s.Prev, Pos: s.pos})
			}
			p.tail[i].borrowed = s.borrowed || loan.Has(s.pos)
		}
	}
	p.planLoans()
}

// planLoans makes the target borrow the ads that it lacks and that the source has borrowed. The source cannot supply their content, but
// the pool then finds that the target's replica lacks those ranges, and copies them from the indexers that have them. A target without room
// also borrows what the source has stored.
func (p *plan) planLoans() {
	for i, s := range slices.Backward(p.tail) {
		lacks := s.own == 0 || s.own == rows.Pending || s.own == givenUp
		isElsewhere := storeapi.OutcomeOf(s.Verdict, s.Reason) == storeapi.OutcomeBorrowed || p.omits(s)
		if !p.expected.Takes || s.borrowed || s.Gap || !lacks || !isElsewhere {
			continue
		}
		n := len(p.loans)
		switch {
		case n > 0 && p.loans[n-1].From == s.Ad:
		case n+len(p.before.Assignment.Loans) >= storeapi.MaxBorrowed:
			return
		default:
			p.loans = append(p.loans, rows.Loan{Range: rows.Range{To: s.Ad}, Last: s.pos})
		}
		loan := &p.loans[len(p.loans)-1]
		loan.From, loan.Next, loan.First = s.Prev, s.Prev, s.pos
		p.tail[i].borrowed = true
	}
}

// whyBehind returns the obstacle for a target whose mark stays below that of the source, which is at the given position, or at 0
// if the target has not read it.
func (p *plan) whyBehind(theirMark rows.Position) string {
	unread := func(row tailRow) bool { return row.gap && row.Pos <= theirMark }
	switch {
	case p.source.Stand == p.source.Mark && theirMark == 0:
		return unknownOrder
	case p.source.Stand == p.source.Mark:
		return otherRange
	case theirMark == 0 || slices.ContainsFunc(p.layout.tail, unread):
		return skippedContent
	}
	return "" // the source has only the removals of those ads, and so has the target
}

// isAtOrBeyond reports whether the target's mark will be at or beyond a position, which is 0 if it is unknown.
func (p *plan) isAtOrBeyond(pos rows.Position) bool {
	return pos != 0 && (pos <= p.layout.mark || p.checkpoint != nil && pos <= p.checkpoint.pos)
}

// finishes reports whether an ad gets the outcome that it has at the source.
func (p *plan) finishes(s step) bool { return p.needsOutcome(s) && !p.omits(s) }

// omits reports whether the target needs the content of an ad, but has no room for it.
func (p *plan) omits(s step) bool {
	return p.omitsContent && !s.borrowed && tookEffect(rows.Verdict(s.Verdict)) && p.needsOutcome(s)
}

// needsOutcome reports whether the source has processed an ad, and the target has yet to.
func (p *plan) needsOutcome(s step) bool {
	theirs := rows.Verdict(s.Verdict)
	switch {
	case s.Gap || !p.expected.Takes:
		return false
	case s.borrowed:
		return (s.own == 0 || s.own == rows.Pending || s.own == rows.SkippedFrozen || s.own == givenUp) && theirs != rows.Pending
	case s.own == 0 || s.own == rows.Pending:
		return tookEffect(theirs) || theirs == rows.Rejected
	case s.own == givenUp || s.own == rows.SkippedFrozen || s.own == rows.MarkedDone:
		return tookEffect(theirs)
	}
	return false
}

// changes reports whether an ad of the tail changes the target.
func (p *plan) changes(s step) bool {
	// A target that accepts no content still needs the removals and updates.
	return !s.known || p.finishes(s) || s.own == rows.Pending && rows.Verdict(s.Verdict) == rows.Applied
}
