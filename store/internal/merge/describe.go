package merge

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// These constants are the obstacles to a merge (exchange.MergeResult.Obstacle). Each says why the source offers no checkpoint, or why the
// target cannot merge everything that the source has.
const (
	tooLarge       = "the replicas differ by too many advertisements"
	sharedAds      = "the chain shares advertisements with that of another publisher"
	reprocessing   = "a replica is reprocessing older advertisements"
	otherRange     = exchange.OtherRange
	skippedContent = "the other replica has skipped the content of its newest advertisements"
	otherOffChain  = "the other replica does not have this one's off-chain content yet"
	unknownOrder   = "each replica has advertisements that the other has not read, as after a fork"
	removedHere    = "an operator has removed a provider from only this replica"
	differentRules = "the policy does not allow some content of the other replica"
)

// Summary returns the state of a chain. ok is false if the store does not keep the publisher.
func (c Store) Summary(publisher peer.ID) (summary exchange.ChainSummary, ok bool, err error) {
	err = c.s.ReadSnapshot("summarize the chain of", publisher, func(r engine.Reader) (err error) {
		summary, ok, err = c.summarize(r, publisher, c.s.Known(publisher))
		return err
	})
	return summary, ok, err
}

// summarize returns the summary of a chain. keeps is false if the store has no role, or has removed the publisher's content.
func (c Store) summarize(r engine.Reader, publisher peer.ID, p *state.Publisher) (_ exchange.ChainSummary, keeps bool, err error) {
	life, keeps, err := load.Life(r, publisher, p)
	if err != nil || !keeps {
		return exchange.ChainSummary{}, false, err
	}
	role, request := p.Assignment.Role, p.Requests
	other := fnv.New64a()
	fmt.Fprint(other, p.Runs.LeftNames(), p.Assignment.Ranges, p.Progress.Again)
	fmt.Fprint(other, request.All != nil, request.Fill != nil, request.Skipped != nil)
	return exchange.ChainSummary{
		Publisher: publisher,
		Stand:     c.contentEndOf(p).Ad,
		Mark:      p.Progress.Mark.Ad,
		Height:    p.Progress.Height,
		Above:     p.Progress.Above,
		Pending:   p.Progress.Pending,
		Gaps:      p.Progress.Scans,
		Takes:     role == rows.RoleOwner && !c.s.Frozen.Load(),
		Follows:   request.Follow != nil,
		Life:      life + c.s.Incarnation,
		Other:     other.Sum64(),
	}, true, nil
}

// contentEndOf returns the point in the chain up to which the store has a publisher's content. That point can be older than the store's
// checkpoint, because a holder or a frozen store keeps advancing its checkpoint without storing content.
func (c Store) contentEndOf(p *state.Publisher) rows.Stand {
	stand := rows.StandOf(p.Progress, p.Requests)
	switch {
	case p.Assignment.Role == rows.RoleHolder:
		return p.Assignment.Stop
	case c.s.Frozen.Load() && p.Info.Frozen.Pos < stand.Pos:
		return p.Info.Frozen
	}
	return stand
}

// description is a exchange.Chain that is being built.
type description struct {
	exchange.Chain
	epoch rows.Position
}

// Describe returns what this store has beyond the summaries of another. It omits the chains that exceed the limits when
// added to the earlier ones. It calls pause between pages of a scan, and returns its error.
func (c Store) Describe(ctx context.Context, theirs []exchange.ChainSummary, pause func() error) ([]exchange.Chain, error) {
	sharing, err := c.sharingAds()
	if err != nil {
		return nil, err
	}
	var all []*description
	ahead := make(map[peer.ID]*description)
	var ads, compared uint64
	for _, target := range theirs {
		d, size, err := c.describe(target, sharing[target.Publisher])
		if err != nil {
			return nil, err
		}
		if d == nil {
			continue
		}
		ads += size
		if d.Checkpoint != nil {
			compared += d.Checkpoint.Height
		}
		exceedsLimits := ads > exchange.MaxMergedAds || compared > exchange.MaxComparedAds
		if exceedsLimits && len(all) > 0 {
			break
		}
		all = append(all, d)
		if d.Checkpoint != nil {
			ahead[d.Publisher] = d
		}
	}
	if len(ahead) > 0 {
		if err := c.addLedgers(ctx, ahead, pause); err != nil {
			return nil, err
		}
	}
	described := make([]exchange.Chain, len(all))
	for i, d := range all {
		described[i] = d.Chain
	}
	return described, nil
}

// describe builds the portion of a chain's description that needs no scan of the ledger, and estimates the number of ads in the complete
// description. It returns nil if the store does not keep the publisher.
func (c Store) describe(target exchange.ChainSummary, sharesAds bool) (d *description, ads uint64, err error) {
	if err := c.s.Enter(); err != nil {
		return nil, 0, err
	}
	defer c.s.Exit()
	var snapshot *engine.Snapshot
	var tail uint64
	err = c.s.Read(func(t *state.Tx) error {
		p := t.Publisher(target.Publisher)
		summary, keeps, err := c.summarize(t.Batch, target.Publisher, p)
		if err != nil || !keeps {
			return err
		}
		d = &description{Chain: exchange.Chain{ChainSummary: summary, Target: target, Addrs: p.Info.Addrs}, epoch: p.Progress.Epoch}
		tail = summary.Above + summary.Pending + p.Progress.Scans
		switch {
		case sharesAds:
			d.Obstacle = sharedAds
			return nil
		case tail >= exchange.MaxMergedAds:
			d.Obstacle = tooLarge
			return nil
		}
		if mark := p.Progress.Mark; mark.Ad.Defined() {
			d.Tail = append(d.Tail, c.chainAd(tailRow{AdRef: mark}))
		}
		if ads, err = c.offerCheckpoint(t, d, target); err == nil {
			snapshot = c.s.Rows.NewSnapshot()
		}
		return err
	})
	if snapshot == nil {
		return d, 0, err
	}
	// The error is ignored, because Close fails only if it is called twice.
	defer snapshot.Close()
	return d, ads + tail, cmp.Or(err, c.addTail(snapshot, d))
}

func (c Store) chainAd(row tailRow) exchange.ChainAd {
	return exchange.ChainAd{Key: c.s.KeySecret.LedgerKey(row.Ad)[1:], Ad: row.Ad, Prev: row.Prev, Pos: uint64(row.Pos), Gap: row.gap}
}

// offerCheckpoint sets d.Checkpoint if the target can catch up with this store. It returns an estimate of the number of ads by which the
// target is behind.
func (c Store) offerCheckpoint(t *state.Tx, d *description, target exchange.ChainSummary) (ads uint64, err error) {
	p := t.Publisher(d.Publisher)
	mark := p.Progress.Mark
	stand, floorAd := c.contentEndOf(p), target.Stand
	// A target that accepts no content needs only removals and metadata updates. Each store has applied those up to its checkpoint (Mark),
	// so compare the checkpoints instead of the points up to which the stores have content (Stand).
	if !target.Takes {
		stand, floorAd = rows.Stand{Ad: mark.Ad, Pos: mark.Pos, Height: p.Progress.Height}, target.Mark
	}
	// A catch-up is useful if the stores have content up to different ads. Even if not, it can bring removals in two cases:
	//
	//   - The target still has to apply some older removals (target.Follows).
	//   - The source is a holder, and has read more ads since the handoff (hasLaterRemovals). It must have the whole chain, because only
	//     then does a record's absence at the source prove that the record was removed.
	hasLaterRemovals := p.Assignment.Role == rows.RoleHolder && p.Assignment.Whole() && mark.Pos > stand.Pos
	hasNews := stand.Ad != floorAd || target.Follows || hasLaterRemovals
	if !stand.Ad.Defined() || !hasNews {
		return 0, nil
	}
	// The target has forgotten the removals up to its checkpoint (target.Mark), so it cannot apply them to the content that it loads.
	// Offer a catch-up only if this store has reached that checkpoint too, and so has applied those removals itself.
	theirCheckpoint, theirsIsKnown, err := chains.LedgerEntry(t, d.Publisher, target.Mark)
	hasPassedTheirs := !target.Mark.Defined() || theirsIsKnown && theirCheckpoint.Pos <= stand.Pos
	if err != nil {
		return 0, err
	}
	if !hasPassedTheirs {
		takeover, err := takeoverHeight(t, p.Assignment)
		if !theirsIsKnown && 0 < target.Height && target.Height < takeover {
			// The target's checkpoint is older than the ad at which this store took the publisher over. That explains why this store does
			// not know the checkpoint, so report that the ranges differ, instead of letting the target suspect a fork.
			d.Obstacle = otherRange
		}
		return 0, err
	}
	floor, floorKnown, err := chains.LedgerEntry(t, d.Publisher, floorAd)
	switch request := p.Requests; {
	case err != nil:
		return 0, err
	case floorAd.Defined() && !floorKnown, len(p.Assignment.Ranges) == 0, target.Takes && lacksContentBefore(p.Assignment, stand):
		d.Obstacle = otherRange
		return 0, nil
	case request.Follow != nil && !mayInherit(target, *request.Follow), request.IsRepairing():
		d.Obstacle = reprocessing
		return 0, nil
	case floorAd.Defined():
		end, err := load.ContentEnd(t, d.Publisher, floor.Pos)
		if err != nil {
			return 0, err
		}
		d.Floor, d.FloorContent = uint64(floor.Pos), uint64(end)
	}
	ref := rows.AdRef{Ad: stand.Ad, Pos: stand.Pos}
	if stand.Ad == mark.Ad {
		ref = mark
	}
	place := p.Runs.At(stand.Pos)
	d.Checkpoint = &exchange.Checkpoint{
		ChainAd: c.chainAd(tailRow{AdRef: ref}), Height: stand.Height, Chain: place.Chain, ChainHeight: place.Height,
	}
	d.From = p.Assignment.Run()[0].From
	d.Lossless = true
	d.InPlace = isInPlaceAbove(p, rows.Position(d.Floor))
	for _, name := range p.Runs.LeftNames() {
		d.OffChain = append(d.OffChain, name)
	}
	return stand.Height - min(p.Runs.At(rows.Position(d.Floor)).Height, stand.Height), nil
}

// takeoverHeight returns the height of the ad after which the store's newest adjoining ranges start. It returns 0 if they start at the
// beginning of the chain, or if the height is unknown.
func takeoverHeight(t *state.Tx, a rows.Assignment) (uint64, error) {
	if len(a.Ranges) == 0 || !a.Run()[0].From.Defined() {
		return 0, nil
	}
	entry, known, err := chains.LedgerEntry(t, a.Publisher, a.Run()[0].From)
	if err != nil || !known {
		return 0, err
	}
	return t.Publisher(a.Publisher).Runs.At(entry.Pos).Height, nil
}

// isInPlaceAbove reports whether the content of each ad after the position floor is stored at that ad's own position. That is not certain
// after a copy, a merge, a reset of the chain's progress or a fork, because those can put content at other positions.
func isInPlaceAbove(p *state.Publisher, floor rows.Position) bool {
	isMerged := slices.ContainsFunc(p.Assignment.Merges, func(m rows.Merge) bool { return m.Last > floor })
	isCopied := !p.Assignment.InPlace || p.Assignment.HasFilledSpans()
	wasReset, hasOffChain := p.Progress.Epoch != 0, p.Runs.LeftTo() != 0
	return !(isMerged || isCopied || wasReset || hasOffChain)
}

// lacksContentBefore reports whether the store lacks content between the start of its last range and the checkpoint stand, because it has
// left that content to other stores. That is the case if the last range is closed at a different ad, or if it is open and a borrowed range
// starts at or before stand.
func lacksContentBefore(a rows.Assignment, stand rows.Stand) bool {
	if !a.Open() {
		return a.Ranges[len(a.Ranges)-1].To != stand.Ad
	}
	return slices.ContainsFunc(a.Loans, func(l rows.Loan) bool { return l.Last != 0 && l.First <= stand.Pos })
}

// mayInherit reports whether the target can catch up with a source that has yet to apply some removals, which request describes. The
// target then "inherits" the request: it applies those removals itself, after the merge.
//
// That is safe if the request starts at the target's checkpoint, as it does if the source has copied its older content from the target.
// All of the removals are then newer than that checkpoint, and concern only content that the target already has.
//
// Inheriting has a cost: until the request is complete, the target cannot merge content from this source. A target that currently accepts
// no content may need such a merge once it accepts content again. It therefore inherits the request only if that merge is impossible
// anyway, because it has already skipped content (its Stand differs from its Mark).
func mayInherit(target exchange.ChainSummary, request rows.FollowRequest) bool {
	if target.Follows || !target.Stand.Defined() || target.Mark != request.Until.Ad {
		return false
	}
	if target.Takes {
		return target.Stand == target.Mark
	}
	return target.Stand != target.Mark
}

// addTail appends the ads and gaps beyond this store's checkpoint to d.Tail. It then fills in the outcome of each entry of d.Tail, and of
// d.Checkpoint.
func (c Store) addTail(r engine.Reader, d *description) error {
	var mark rows.Position
	if len(d.Tail) > 0 {
		mark = rows.Position(d.Tail[0].Pos)
	}
	err := scanTail(r, d.Publisher, mark, func(row tailRow) error {
		d.Tail = append(d.Tail, c.chainAd(row))
		return nil
	})
	slices.SortFunc(d.Tail, func(a, b exchange.ChainAd) int { return cmp.Compare(a.Pos, b.Pos) })
	d.Tail = withoutUnreadCopies(d.Tail, c.s.Known(d.Publisher))
	for i := 0; i < len(d.Tail) && err == nil; i++ {
		err = c.addOutcome(r, &d.Tail[i])
	}
	if err != nil || d.Checkpoint == nil {
		return err
	}
	return c.addOutcome(r, &d.Checkpoint.ChainAd)
}

// withoutUnreadCopies returns tail without the gaps that a target could not place in the chain. Such a gap only marks the end of a range
// that the store has copied without reading it, and the store has not read the ad that follows it either.
func withoutUnreadCopies(tail []exchange.ChainAd, p *state.Publisher) (kept []exchange.ChainAd) {
	for i, ad := range tail {
		isFollowed := i+1 < len(tail) && !tail[i+1].Gap
		if !ad.Gap || isFollowed || !p.CopyEndsAt(rows.Position(ad.Pos)) {
			kept = append(kept, ad)
		}
	}
	return kept
}

func (c Store) addOutcome(r engine.Reader, ad *exchange.ChainAd) error {
	entry, known, err := engine.GetRow(r, c.s.KeySecret.LedgerKey(ad.Ad), rows.Decode[rows.Ledger])
	if !known || ad.Gap {
		entry = rows.Ledger{Verdict: rows.Pending}
	}
	ad.Verdict, ad.Reason, ad.Time = uint8(entry.Verdict), entry.Reason, entry.Time
	return err
}

// addLedgers sets the fields Applied, Passed and Lossless in the descriptions that offer a checkpoint. It scans the ledger once for all of
// them.
func (c Store) addLedgers(ctx context.Context, ahead map[peer.ID]*description, pause func() error) error {
	return c.scanLedger(ctx, func(publisher peer.ID, key []byte, entry rows.Ledger) {
		d := ahead[publisher]
		if d == nil || entry.Pos <= d.epoch {
			return
		}
		pos := uint64(entry.Pos)
		if tookEffect(entry.Verdict) {
			d.Applied = append(d.Applied, keyPrefix(key))
		} else if pos <= d.Checkpoint.Pos {
			d.Lossless = false
		}
		// Include the ads at the position d.Floor itself, which is that of the target's checkpoint. All ads of a copied range share one
		// position, so some of the ads at d.Floor may be newer than the target's checkpoint.
		if d.Floor <= pos && pos <= d.Checkpoint.Pos {
			ad := exchange.ChainAd{Key: bytes.Clone(key), Pos: pos, Verdict: uint8(entry.Verdict), Reason: entry.Reason, Time: entry.Time}
			d.Passed = append(d.Passed, ad)
		}
		if len(d.Passed) > exchange.MaxMergedAds || len(d.Applied) > exchange.MaxComparedAds {
			d.Checkpoint, d.Passed, d.Applied, d.Obstacle = nil, nil, nil, tooLarge
			delete(ahead, publisher)
		}
	}, pause)
}
