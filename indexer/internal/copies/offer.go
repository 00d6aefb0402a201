package copies

import (
	"slices"
	"sync"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/content/offchain"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// This file determines which of the requested parts the source can provide.

// isDamaged reports whether the store may have lost content. The source then offers no content at all, because the target could not tell
// what is missing from a copy.
func (h *Handler) isDamaged() bool {
	isIncomplete := h.Incomplete != nil && h.Incomplete()
	return isIncomplete || h.Store.Condition().LostShare > 0
}

// isRestoring reports whether an operator has deleted content of a publisher, and a resync has yet to restore it. The source then offers
// nothing of that publisher, because the target would report the copied ranges as complete, although they lack the deleted content.
func (h *Handler) isRestoring(publisher peer.ID) (bool, error) {
	request, _, err := h.Store.Revisit(publisher)
	if err != nil || !request.All || request.Lost {
		return false, err
	}
	byPublisher, err := h.Store.ProvidersByPublisher()
	if err != nil {
		return false, err
	}
	for _, provider := range slices.Concat(byPublisher[publisher], []peer.ID{publisher}) {
		if deleted, err := h.Store.Inventory.WasDeleted(publisher, provider); deleted || err != nil {
			return deleted, err
		}
	}
	return false, nil
}

// availableParts returns an Answer that lists which of the requested content the store contains. It calls keepAlive before each part.
func (h *Handler) availableParts(wanted []Part, keepAlive func() error) (a Answer, err error) {
	counts, err := h.Store.Counts()
	if err != nil || h.isDamaged() {
		return a, err
	}
	a.Postings = counts.Postings
	a.Bytes = h.storeBytes()
	offers := sync.OnceValue(h.Offers)
	for _, p := range wanted {
		if err := keepAlive(); err != nil {
			return a, err
		}
		if p.WantsReadPoint {
			if err := h.addReadPoint(&a, p); err != nil {
				return a, err
			}
			continue
		}
		restoring, err := h.isRestoring(p.Publisher)
		if err != nil {
			return a, err
		}
		if restoring {
			continue
		}
		noteEmpty := func() {
			if p.CurrentFor > 0 {
				a.Empty = append(a.Empty, Part{Publisher: p.Publisher, Top: p.Top, CurrentFor: p.CurrentFor})
			}
		}
		if !p.Top.Defined() {
			if h.CurrentFor != nil {
				p.CurrentFor = h.CurrentFor(p)
			}
			if p.Offer = offers()(p.Publisher); p.Offer == nil {
				noteEmpty()
				continue
			}
			p.Top, _ = userinput.CID(p.Offer.Mark)
		}
		if err := h.Store.Bulk.NameOffChain(p.Publisher); err != nil {
			h.Log.Warn("cannot name off-chain content; offering it without a name", "publisher", p.Publisher, "err", err)
		}
		ok := false
		if p.ChainPart, ok, err = h.selectPart(p); err != nil {
			return a, err
		}
		if ok && mustCatchUpFirst(p) {
			if ok, err = h.hasAllRemovalsUpTo(p.Publisher, p.Since.Ad); err != nil {
				return a, err
			}
			p.Behind = !ok
		}
		if !ok {
			if own, _ := h.Store.Assignment(p.Publisher); p.Offer != nil && own.Role == store.RoleOwner {
				a.Checkpoints = append(a.Checkpoints, Part{Publisher: p.Publisher, Offer: p.Offer})
			}
			noteEmpty()
			continue
		}
		role, _, err := h.Store.RoleState(p.Publisher)
		if err != nil {
			return a, err
		}
		p.Multihashes, p.Read = role.Multihashes, role.Height+max(role.AppliedAbove, role.Ahead)
		p.CatchingUp = p.Behind && h.isReading(role)
		a.Parts = append(a.Parts, p)
	}
	return a, nil
}

// isReading reports whether the store has yet to read some advertisements of a chain, and no failure prevents that.
func (h *Handler) isReading(role store.RoleState) bool {
	isWalking := role.Walks > role.Gaps && !h.Store.Skimmed.Progress(role.Publisher).Complete
	isFollowing := role.Following && !h.Store.Reprocessing.Gap(role.Publisher).Ad.Defined()
	return (isWalking || isFollowing) && role.LastError == ""
}

// selectPart returns the content that the store has of a requested part.
func (h *Handler) selectPart(p Part) (_ store.ChainPart, ok bool, err error) {
	bulk := h.Store.Bulk
	if !p.OneRange && len(p.Stops) == 0 {
		part, ok, err := bulk.PartTo(p.Publisher, p.Top, p.Since.Ad, p.OnlyLeft)
		// If p.Pos is 0, the target has not stored a backfill request yet. It cannot store the result of SectionTo then, so it
		// gets only the result of PartTo.
		acceptsSections := !p.OnlyLeft && p.Pos != 0
		if ok && !part.Branched || err != nil || !acceptsSections {
			return part, ok, err
		}
	}
	return bulk.SectionTo(p.Publisher, p.Top, p.Since.Ad, p.Stops)
}

// addReadPoint adds the newest advertisement that this indexer has read to the answer, if it keeps the publisher.
func (h *Handler) addReadPoint(a *Answer, p Part) error {
	if _, keeps := h.Store.Assignment(p.Publisher); !keeps {
		return nil
	}
	bulk := h.Store.Bulk
	point, ok, err := bulk.ReadPoint(p.Publisher)
	if !ok {
		return err
	}
	answer := ReadPoint{Publisher: p.Publisher, Addrs: h.Store.PublisherAddrs(p.Publisher), ReadPoint: point}
	if h.Silence != nil {
		answer.Silent = h.Silence(p.Publisher)
	}
	if len(p.Walked) > 0 {
		answer.Fork, err = bulk.FindForkPoint(p.Publisher, p.Since.Ad, p.Walked)
	} else if p.Top.Defined() {
		answer.Order, err = bulk.OrderOf(p.Publisher, p.Top, slices.Insert(p.Landmarks, 0, p.Since.Ad))
	}
	a.ReadPoints = append(a.ReadPoints, answer)
	return err
}

// mustCatchUpFirst reports whether the source withholds off-chain content until it has reached the target's checkpoint.
//
// The source does so if the off-chain content consists only of advertisements that the target could not fetch from the publisher. A copy
// of such content includes all records of the publisher. If the source has missed a removal that the target has applied, the copy would
// therefore restore the removed record. If the publisher is dead, neither store could then get that removal again.
//
// Other off-chain content is not withheld, because that would cause a deadlock. The source catches up by merging the target's replica, and
// that merge requires that the target already has a copy of the source's off-chain content.
func mustCatchUpFirst(p Part) bool {
	isOther := func(name [16]byte) bool { return !offchain.IsUnserved(name) }
	hasOnlyUnserved := len(p.LeftNames) > 0 && !slices.ContainsFunc(p.LeftNames, isOther)
	return p.OnlyLeft && p.Behind && hasOnlyUnserved
}

// maxUnfetched limits the pending advertisements that hasAllRemovalsUpTo examines.
const maxUnfetched = 1024

// hasAllRemovalsUpTo reports whether the source has applied every removal up to the given advertisement, even though the source's
// checkpoint has not reached that advertisement. That is the case if the source has read the whole chain up to there, and lacks only
// entries that it cannot fetch. Such a source may never reach the target's checkpoint, so a copy must not wait for it to catch up.
func (h *Handler) hasAllRemovalsUpTo(publisher peer.ID, ad cid.Cid) (bool, error) {
	state, known, err := h.Store.AdState(ad)
	if err != nil || !known || state.Publisher != publisher {
		return false, err
	}
	role, _, err := h.Store.RoleState(publisher)
	if err != nil || role.Walks > 0 {
		return false, err
	}
	request, _, err := h.Store.Revisit(publisher)
	if err != nil || request.Follow {
		return false, err
	}
	pending, err := h.Store.Backlog(publisher, 0, maxUnfetched)
	if err != nil || len(pending) == maxUnfetched {
		return false, err
	}
	mayBeRemoval := func(p store.PendingAd) bool {
		return p.Pos <= state.Pos && !rejected.ConcernsEntries(p.Trouble.Reason)
	}
	return !slices.ContainsFunc(pending, mayBeRemoval), nil
}
