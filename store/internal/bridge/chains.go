package bridge

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// The methods in this file take the place of those of package chains that have the same names. An advertisement has the position of the
// checkpoint if that has passed it, and otherwise a higher one.

// AdState is like the method of chains.Store.
func (b *Bridge) AdState(ad cid.Cid) (st chains.AdState, ok bool, err error) {
	if rows.CheckCID("ad", ad) != nil {
		return st, false, nil
	}
	status, err := b.reader.Status(ad)
	if err != nil || status.Outcome == facts.Unknown {
		return st, false, err
	}
	st = chains.AdState{
		Publisher: status.Publisher, Verdict: reconcile.VerdictOf(status.Outcome), Reason: status.Reason, Time: status.Time,
		Trouble: status.Trouble, Durable: status.IsSettled, IsElsewhere: status.IsElsewhere, Change: status.Change,
	}
	if st.Verdict == rows.Pending && !b.s.Takes(st.Publisher) {
		st.Verdict, st.Trouble = rows.SkippedFrozen, rows.Trouble{}
	}
	passed, err := b.reader.IsPassed(st.Publisher, ad)
	st.Pos = b.s.Known(st.Publisher).Progress.Mark.Pos
	if !passed {
		st.Pos++
	}
	return st, err == nil, err
}

// Newest is like the method of chains.Store.
func (b *Bridge) Newest(publisher peer.ID) (newest rows.AdRef, ok bool, err error) {
	newest = b.s.Known(publisher).Progress.Mark
	if head := b.reader.Logs.Head(publisher).Reading.Newest; head.Defined() && head != newest.Ad {
		isRead, err := b.reader.EndsWalk(publisher, head)
		if isRead {
			newest = rows.AdRef{Ad: head, Pos: newest.Pos + 1}
		} else if err != nil {
			return newest, false, ignoreBusy(err)
		}
	}
	return newest, newest.Ad.Defined(), nil
}

// ignoreBusy returns nil for a log that is being deleted, which is as good as empty.
func ignoreBusy(err error) error {
	if errors.Is(err, factlog.ErrBusy) {
		return nil
	}
	return err
}

// InChain is like the method of chains.Store.
func (b *Bridge) InChain(publisher peer.ID, ad cid.Cid) (bool, error) {
	known, err := b.reader.EndsWalk(publisher, ad)
	return known, ignoreBusy(err)
}

// Scans is like the method of chains.Store.
func (b *Bridge) Scans(publisher peer.ID) (scans []rows.Scan, err error) {
	unread, err := b.reader.Unread(publisher, records.MaxListed+1)
	above := b.s.Known(publisher).Progress.Mark.Pos
	for i, ad := range unread {
		scans = append(scans, rows.Scan{Next: ad.CID, Pos: above + rows.Position(len(unread)-i), Trouble: ad.Trouble})
	}
	return scans, ignoreBusy(err)
}

// WithScans completes a publisher's progress.
func (b *Bridge) WithScans(publisher peer.ID, p chains.Progress) chains.Progress {
	scans, err := b.Scans(publisher)
	if err != nil {
		b.s.Metrics.ReadErrors.Inc()
	}
	p.Scans = scans
	return p
}

// Backlog is like the method of chains.Store. The position of each result is its number in the backlog.
func (b *Bridge) Backlog(publisher peer.ID, after rows.Position, limit int) (backlog []rows.PendingAd, err error) {
	if !b.s.Takes(publisher) || after > math.MaxInt32 {
		return nil, nil
	}
	waiting, err := b.reader.Backlog(publisher, facts.Position{}, int(after)+limit)
	for i := int(after); i < len(waiting); i++ {
		ref := rows.AdRef{Ad: waiting[i].CID, Prev: waiting[i].Previous, Pos: rows.Position(i + 1)}
		backlog = append(backlog, rows.PendingAd{AdRef: ref, Trouble: waiting[i].Trouble})
	}
	return backlog, ignoreBusy(err)
}

// AddRevisit is like the method of chains.Store. A request for all advertisements is not limited by its depth.
func (b *Bridge) AddRevisit(publisher peer.ID, request rows.Revisit) error {
	if err := rows.CheckRevisit(request); err != nil {
		return err
	}
	if request.All {
		return b.reader.Resync(publisher, true)
	}
	for _, ad := range request.Ads {
		var err error
		if ad == rejected.ByPolicy {
			_, err = b.reader.Readmit(context.Background(), publisher, rejected.ConcernsPolicy)
		} else {
			err = b.reader.Requeue(publisher, ad)
		}
		if err != nil && !errors.Is(err, reconcile.ErrNotWaived) {
			return err
		}
	}
	return nil
}

// Revisit is like the method of chains.Store.
func (b *Bridge) Revisit(publisher peer.ID) (request rows.Revisit, ok bool) {
	head := b.reader.Logs.Head(publisher)
	request = rows.Revisit{All: head.Refill || head.Reading.RefillFailed, Lost: head.Reading.RefillFailed}
	request.Walked = request.All && !head.Reading.NeedsHead && head.Queued[rows.Unread] == 0
	return request, request.All
}

// Revisits is like the method of chains.Store.
func (b *Bridge) Revisits() []peer.ID {
	publishers := b.reader.Logs.Select(func(head *rows.LogHead) bool { return head.Refill })
	for publisher := range b.thawed.Range {
		publishers = append(publishers, publisher.(peer.ID))
	}
	slices.Sort(publishers)
	return slices.Compact(publishers)
}

// ReapplyingOf is like the method of chains.Store.
func (b *Bridge) ReapplyingOf() map[peer.ID]bool {
	left := make(map[peer.ID]bool)
	if b.s.Enter() != nil {
		return left
	}
	isDamaged := b.s.Index.LostShare() > 0
	b.s.Exit()
	for _, publisher := range b.reader.Logs.Select(func(head *rows.LogHead) bool { return head.Reading.RefillFailed && isDamaged }) {
		left[publisher] = true
	}
	for _, publisher := range b.reader.Logs.Select(func(head *rows.LogHead) bool { return head.Refill }) {
		left[publisher] = false
	}
	return left
}

// RemoveProvider is like the method of records.Store, but takes time in proportion to the number of the provider's items.
func (b *Bridge) RemoveProvider(provider peer.ID) (known bool, err error) {
	if err := rows.CheckPeer("provider", provider); err != nil {
		return false, err
	}
	hadItems := false
	for {
		var hasItems bool
		err := b.s.ChangeNow("remove provider "+provider.String(), func(t *state.Tx) (err error) {
			contexts, _, err := records.ContextsOf(t, provider, nil, 1)
			if hasItems = len(contexts) > 0; err != nil || hasItems {
				return err // the rest would hide those items behind the back of their logs
			}
			known, err = records.RemoveEmptyProvider(t, provider, hadItems)
			return err
		})
		if err != nil || !hasItems {
			return known || hadItems, err
		}
		hadItems = true
		if err := b.reader.DeleteProvider(context.Background(), provider); err != nil {
			return false, err
		}
	}
}
