package roles

import (
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Takeover describes a publisher that another indexer is handing off.
type Takeover struct {
	Publisher, From peer.ID
	Time            time.Time
	// Mark is the handoff point: this store ingests the ads that follow it. If Mark is undefined, the store ingests the
	// whole chain. The caller chooses Mark.Pos as if the store knew nothing about the publisher. The store adjusts the
	// position if necessary.
	Mark      rows.AdRef
	Height    uint64
	Place     rows.Place // chain ID and height of Mark, if known
	Providers []records.Provider
	Addrs     []string // publisher's addresses; used only if the store has none
	// Spans lists ranges after Mark whose content previous owners have. The store applies only their removals and updates.
	Spans []rows.Range
}

func (o Takeover) check() error {
	if len(o.From) > rows.MaxPeerBytes {
		return rows.CheckPeer("indexer", o.From)
	}
	if err := chains.CheckMark(o.Publisher, o.Mark); err != nil {
		return err
	}
	for _, p := range o.Providers {
		if err := records.CheckProvider(p); err != nil {
			return err
		}
	}
	if len(o.Spans) > exchange.MaxBorrowed {
		return fmt.Errorf("the handoff lists more than %d ranges: %w", exchange.MaxBorrowed, rows.ErrInvalid)
	}
	for _, r := range o.Spans {
		if err := rows.CheckRef(rows.AdRef{Ad: r.To, Prev: r.From, Pos: 1}); err != nil {
			return err
		}
	}
	return rows.CheckAddrs(o.Addrs)
}

// TakeOver makes the store the owner of publishers that another indexer is handing off. Takeover.Mark is the handoff
// point in each chain: the store ingests the ads that follow it. The role, range, progress mark, height and providers
// of a publisher are written atomically. TakeOver is idempotent: it skips a publisher if the store already owns the
// publisher and knows one of its ads.
//
// The store may know a chain from an earlier assignment. In that case, it reprocesses any ads after the handoff point
// that it has skipped. If the store knows the chain but not the handoff point, it resets its progress and starts at
// that point. Of the unprocessed ads before the handoff point, it applies only removals and updates of existing records
// (see Revisit.Follow).
//
// TakeOver returns one error per publisher, such as ErrFrozen or ErrInvalid. The change is durable for each
// publisher whose error is nil.
func (c *Store) TakeOver(batch []Takeover) []error {
	publishers := make([]peer.ID, len(batch))
	for n, o := range batch {
		publishers[n] = o.Publisher
	}
	return c.extendRanges("take over", publishers, func(t *state.Tx, n int) error { return takeOver(t, batch[n]) })
}

func takeOver(t *state.Tx, o Takeover) error {
	pub := o.Publisher
	if err := o.check(); err != nil {
		return err
	}
	if t.Publisher(pub).Assignment.Role == rows.RoleHolder {
		// A running fill relies on positions that the takeover can change.
		if err := cancelFill(t, pub); err != nil {
			return err
		}
	}
	a := t.Publisher(pub).Assignment
	if a.Role == rows.RoleOwner {
		if t.Progress(pub).Chain() || !o.Mark.Ad.Defined() {
			return engine.ErrStop
		}
		a.Ranges, a.Tail = nil, 0 // the store has no ads of the publisher yet
	}
	// Unassign leaves the publisher's last range without an end. In that case, end the range at the publisher's current
	// progress.
	a = chains.ClosedAt(a, t.Stand(pub), t.Progress(pub).Epoch)
	a.InPlace = a.InPlace || isNew(t, pub)
	at, err := continueAt(t, o)
	if err != nil {
		return err
	}
	for _, p := range o.Providers {
		if err := records.TakeOverProvider(t, p, at.Pos); err != nil {
			return err
		}
	}
	if len(o.Addrs) > 0 && len(t.Publisher(pub).Info.Addrs) == 0 {
		if err := t.SetPublisherAddrs(pub, o.Addrs); err != nil {
			return err
		}
	}
	a.Publisher, a.Continued, a.Role, a.Time, a.Stop, a.Above = pub, o.From, rows.RoleOwner, o.Time, rows.Stand{}, nil
	a = a.WithRange(rows.Range{From: at.Ad}, at.Pos)
	offered, err := withoutAbandoned(t, pub, o.Spans)
	if err != nil {
		return err
	}
	if a.Loans, err = borrow(t, a, offered, at.Pos); err != nil {
		return err
	}
	return t.Assign(a)
}

// withoutAbandoned returns the offered ranges, except those that end on an abandoned branch from which the checkpoint has already moved
// away. If the store borrowed such a range, it would close one of its own ranges where the borrowed range starts. It would then claim
// content of the abandoned branch, which it never fetches.
func withoutAbandoned(t *state.Tx, pub peer.ID, ranges []rows.Range) (kept []rows.Range, _ error) {
	mark := t.Progress(pub).Mark.Pos
	for _, r := range ranges {
		end, known, err := chains.LedgerEntry(t, pub, r.To)
		if err != nil {
			return nil, err
		}
		if !known || end.Pos > mark || !t.Publisher(pub).Runs.HasLeft(end.Pos, mark) {
			kept = append(kept, r)
		}
	}
	return kept, nil
}

// continueAt sets the checkpoint of a publisher that is being taken over, and returns the start of the publisher's new range.
func continueAt(t *state.Tx, o Takeover) (rows.Stand, error) {
	pub, at := o.Publisher, rows.Stand{Ad: o.Mark.Ad, Pos: o.Mark.Pos, Height: o.Height}
	knows, until := t.Progress(pub).Chain(), t.Progress(pub).Mark.Ad
	if !at.Ad.Defined() {
		if knows {
			return at, resetProgress(t, pub)
		}
		return at, nil
	}
	if knows {
		entry, known, err := chains.LedgerEntry(t, pub, at.Ad)
		if err != nil {
			return at, err
		}
		if known && !precedesUnreadAds(t, pub, entry.Pos) && !isUnordered(t, pub, entry) {
			return continueAtKnown(t, o, at, entry.Pos)
		}
		// The store may have filled a range that is newer than the handoff point if its checkpoint is higher than that point. This
		// reasoning does not apply to a store that has read the whole chain. Such a store knows every older ad, so an unknown handoff
		// point with a lower height must be on another branch.
		a := t.Publisher(pub).Assignment
		hasFilledBeyond := a.HasFilledSpans() && t.Progress(pub).Height > at.Height && !a.Whole()
		if known || hasFilledBeyond {
			// The store's content already reflects the removals up to the handoff point, so the rows.FollowRequest below need not include
			// any older ads.
			until = at.Ad
		}
		if w := t.Requests(pub); w.Follow != nil {
			until = w.Follow.Until.Ad
		}
		if err := resetProgress(t, pub); err != nil {
			return at, err
		}
	}
	if epoch := t.Progress(pub).Epoch; at.Pos <= epoch {
		at.Pos = epoch + resetStride
	}
	if err := chains.PlaceMark(t, pub, rows.AdRef{Ad: at.Ad, Prev: o.Mark.Prev, Pos: at.Pos}); err != nil {
		return at, err
	}
	t.ChangeProgress(pub).Height = at.Height
	chains.SetPlace(t, pub, at.Pos, o.Place)
	if !knows {
		// The store knows no ads of the chain, but it may still have content from before its progress was reset. That content needs the
		// removals and updates up to the handoff point.
		older := t.Publisher(pub).Assignment.Ended(rows.Stand{})
		if len(older.Ranges)+len(older.Spans) == 0 {
			return at, nil
		}
		if n := len(older.Ranges); n > 0 {
			until = older.Ranges[n-1].To
		}
	}
	return at, chains.AddRequests(t, pub, rows.RequestFollow(rows.AdRef{Ad: at.Ad, Pos: at.Pos}, rows.AdRef{Ad: until}))
}

// precedesUnreadAds reports whether unread ads may lie between pos and the point from which the store has been reading the chain. That is
// the case if the store knows the ad at pos only because it has filled an older range. No walk would read the ads in between, so a
// takeover at pos needs a new epoch.
func precedesUnreadAds(t *state.Tx, pub peer.ID, pos rows.Position) bool {
	epoch := t.Progress(pub).Epoch
	return pos < epoch+resetStride && t.Publisher(pub).Assignment.HasSpanInSlot(epoch)
}

// isUnordered reports whether the store cannot tell which of its skipped ads are newer than the ad of the given ledger entry. That is the
// case if a merge has moved the checkpoint over that ad, because a merge can give several ads the same position.
func isUnordered(t *state.Tx, pub peer.ID, entry rows.Ledger) bool {
	p := t.Publisher(pub)
	mark := p.Progress.Mark.Pos
	return entry.Verdict == rows.SkippedFrozen && entry.Pos < mark && p.Runs.HasLeft(entry.Pos, mark)
}

// continueAtKnown implements continueAt when the store already knows the handoff point, o.Mark. pos is the position of that ad.
func continueAtKnown(t *state.Tx, o Takeover, at rows.Stand, pos rows.Position) (rows.Stand, error) {
	pub := o.Publisher
	at.Pos = pos
	w := t.ChangeProgress(pub)
	if pos > w.Mark.Pos {
		between := rows.RequestFollow(rows.AdRef{Ad: at.Ad, Pos: pos}, rows.AdRef{Ad: w.Mark.Ad, Pos: w.Mark.Pos})
		if err := chains.AddRequests(t, pub, between); err != nil {
			return at, err
		}
		if err := chains.PlaceMark(t, pub, rows.AdRef{Ad: at.Ad, Pos: pos}); err != nil {
			return at, err
		}
		if w.Mark.Pos == pos {
			w.Height = at.Height
			chains.SetPlace(t, pub, pos, o.Place)
		}
	}
	w.Height = max(w.Height, at.Height)
	return at, revisitSkipped(t, pub, at)
}
