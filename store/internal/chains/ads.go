package chains

import (
	"errors"
	"math"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// AdState is the status of one advertisement.
type AdState struct {
	Publisher peer.ID
	Pos       rows.Position
	Verdict   rows.Verdict
	Reason    string
	Time      time.Time    // when the status last changed
	Trouble   rows.Trouble // the retry state, if the advertisement is waiting
	Durable   bool         // this status would survive a power loss

	// IsElsewhere and Change are the same as in reconcile.Status.
	IsElsewhere bool
	Change      segment.Name
}

// Indexed reports whether the advertisement was applied.
func (a AdState) Indexed() bool { return a.Verdict == rows.Applied }

// AdState returns the status of an advertisement. ok is false if the store does not know it. If several publishers serve it, one that has
// applied it takes precedence.
func (c *Store) AdState(ad cid.Cid) (st AdState, ok bool, err error) {
	if rows.CheckCID("ad", ad) != nil {
		return st, false, nil
	}
	status, err := c.reader.Status(ad)
	if err != nil || status.Outcome == facts.Unknown {
		return st, false, err
	}
	st = AdState{
		Publisher: status.Publisher, Verdict: reconcile.VerdictOf(status.Outcome), Reason: status.Reason, Time: status.Time,
		Trouble: status.Trouble, Durable: status.IsSettled, IsElsewhere: status.IsElsewhere, Change: status.Change,
	}
	if st.Verdict == rows.Pending && !c.s.Takes(st.Publisher) {
		st.Verdict, st.Trouble = rows.SkippedFrozen, rows.Trouble{}
	}
	passed, err := c.reader.IsPassed(st.Publisher, ad)
	st.Pos = c.s.Known(st.Publisher).Progress.Mark.Pos
	if !passed {
		st.Pos++
	}
	return st, err == nil, err
}

// Newest returns the newest advertisement of a publisher that the store has read. ok is false if there is none.
func (c *Store) Newest(publisher peer.ID) (newest rows.AdRef, ok bool, err error) {
	newest = c.s.Known(publisher).Progress.Mark
	if head := c.reader.Logs.Head(publisher).Reading.Newest; head.Defined() && head != newest.Ad {
		isRead, err := c.reader.EndsWalk(publisher, head)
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

// InChain reports whether the store knows an advertisement as part of a publisher's chain.
func (c *Store) InChain(publisher peer.ID, ad cid.Cid) (bool, error) {
	known, err := c.reader.EndsWalk(publisher, ad)
	return known, ignoreBusy(err)
}

// Scan is an unfinished walk along a publisher's chain, which resumes at the advertisement Next.
type Scan struct {
	Next    cid.Cid
	Pos     rows.Position // orders the walks of one result
	Trouble rows.Trouble
}

// Scans returns a publisher's unfinished walks, newest first. It returns at most one more than records.MaxListed.
func (c *Store) Scans(publisher peer.ID) (scans []Scan, err error) {
	unread, err := c.reader.Unread(publisher, records.MaxListed+1)
	above := c.s.Known(publisher).Progress.Mark.Pos
	for i, ad := range unread {
		scans = append(scans, Scan{Next: ad.CID, Pos: above + rows.Position(len(unread)-i), Trouble: ad.Trouble})
	}
	return scans, ignoreBusy(err)
}

// PendingAd is an addition that is waiting to be stored, with its retry state.
type PendingAd struct {
	rows.AdRef
	Trouble rows.Trouble
}

// Backlog returns a page of a publisher's pending additions, oldest first. The position of each is its number in the backlog. The backlog
// is empty while the store does not accept the publisher's content.
func (c *Store) Backlog(publisher peer.ID, after rows.Position, limit int) (backlog []PendingAd, err error) {
	if !c.s.Takes(publisher) || after > math.MaxInt32 {
		return nil, nil
	}
	waiting, err := c.reader.Backlog(publisher, facts.Position{}, int(after)+limit)
	for i := int(after); i < len(waiting); i++ {
		ref := rows.AdRef{Ad: waiting[i].CID, Prev: waiting[i].Previous, Pos: rows.Position(i + 1)}
		backlog = append(backlog, PendingAd{AdRef: ref, Trouble: waiting[i].Trouble})
	}
	return backlog, ignoreBusy(err)
}
