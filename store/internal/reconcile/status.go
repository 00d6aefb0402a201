package reconcile

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Status is what has become of an advertisement in one publisher's chain.
type Status struct {
	Publisher peer.ID
	Outcome   facts.Outcome
	Reason    string
	Time      time.Time    // when the log last learned something about the advertisement
	Trouble   rows.Trouble // the state of the retries, if the advertisement is waiting
	// IsSettled is true if the advertisement's effect is complete, and survives a power loss.
	IsSettled bool
	// IsElsewhere is true if the advertisement has items, but this store has none of them.
	IsElsewhere bool
	// Change is the entry that other members must apply before their answers reflect the advertisement. It is the zero value if the
	// advertisement can affect only its own item.
	Change segment.Name
}

// outcomeOf returns the outcome of an advertisement, and the reason of a waiver.
func (t *tx) outcomeOf(a *factlog.Ad) (facts.Outcome, string) {
	isSuperseded := a.Kind == facts.Addition && t.IsSuperseded(a)
	switch {
	case len(a.Items) > 0 && !isSuperseded && localItem(a) == 0 && (t.QueueOf(a) == rows.Unstored || a.Replacing() && !a.IsLost()):
		return facts.Pending, "" // its item is lost
	case len(a.Items) > 0 && !isSuperseded:
		return facts.Applied, ""
	case a.Waiver != nil && !(isSuperseded && a.Waiver.Outcome == facts.Applied):
		return a.Waiver.Outcome, a.Waiver.Reason
	case isSuperseded:
		return facts.Superseded, ""
	case a.Read && (a.Kind == facts.Addition || a.Kind == facts.Unverified):
		return facts.Pending, ""
	case a.Read && a.Kind.HasContext() && t.Context(a.Context).NeedsWork():
		return facts.Pending, ""
	case a.Read:
		return facts.Applied, ""
	case a.Inherited != nil && !a.Inherited.IsWaiver():
		return a.Inherited.Outcome, a.Inherited.Reason
	case a.Time != 0: // it has not been read again since a Reset
		return facts.Pending, ""
	}
	return facts.Unknown, ""
}

// countOutcome updates the metric of finished advertisements when a transaction is committed.
func (r *Reader) countOutcome(t *tx, outcome facts.Outcome) {
	if outcome != facts.Pending {
		t.Rows.After(r.s.Metrics.Commits.WithLabelValues(VerdictOf(outcome).String()).Inc)
	}
}

// VerdictOf returns the verdict by which the APIs and the metrics know an outcome.
func VerdictOf(outcome facts.Outcome) rows.Verdict {
	switch outcome {
	case facts.Applied, facts.Deleted:
		return rows.Applied
	case facts.Superseded:
		return rows.Superseded
	case facts.Rejected:
		return rows.Rejected
	case facts.Excluded:
		return rows.MarkedDone
	}
	return rows.Pending
}

// StatusIn returns the status of an advertisement in one publisher's chain.
func (r *Reader) StatusIn(publisher peer.ID, ad cid.Cid) (st Status, err error) {
	var newest *factlog.Ad
	err = r.view("read the status of an advertisement of", publisher, func(t *tx) {
		newest = t.Ad(t.id(ad))
		st = t.statusOf(newest)
	})
	if errors.Is(err, factlog.ErrBusy) {
		return Status{}, nil
	}
	if err != nil || st.Outcome == facts.Unknown {
		return st, err
	}
	err = r.Logs.ViewDurable(publisher, func(durable *factlog.Tx) {
		before := (&tx{Tx: durable, r: r}).statusOf(durable.Ad(newest.ID))
		st.IsSettled = before.Outcome == st.Outcome && before.IsElsewhere == st.IsElsewhere
	})
	return st, err
}

// ItemsOf returns the names of an advertisement's live items, or nil if the log cannot be read. The simulator uses them to check reports.
func (r *Reader) ItemsOf(publisher peer.ID, ad cid.Cid) (names []segment.Name) {
	_ = r.view("read the items of an advertisement of", publisher, func(t *tx) {
		for _, item := range t.Ad(t.id(ad)).Items {
			names = append(names, item.Name)
		}
	})
	return names
}

func (t *tx) statusOf(a *factlog.Ad) Status {
	outcome, reason := t.outcomeOf(a)
	st := Status{Publisher: t.Publisher(), Outcome: outcome, Reason: reason, Time: a.Time.Wall(), Trouble: a.Trouble()}
	st.IsElsewhere = outcome == facts.Applied && len(a.Items) > 0 && localItem(a) == 0
	if isOnlyItem := a.Kind == facts.Addition && t.Context(a.Context).Items() == 1; a.Kind.HasContext() && !isOnlyItem {
		st.Change = a.NewestEntry()
	}
	return st
}

// Status returns the status of an advertisement. If several publishers serve it, one that has applied it takes precedence.
func (r *Reader) Status(ad cid.Cid) (best Status, err error) {
	if err := r.s.Enter(); err != nil {
		return Status{}, err
	}
	publishers, err := r.Logs.PublishersOf(r.s.KeySecret.AdID(ad))
	r.s.Exit()
	for _, publisher := range publishers {
		st, statusErr := r.StatusIn(publisher, ad)
		if precedence[st.Outcome] > precedence[best.Outcome] {
			best = st
		}
		err = cmp.Or(err, statusErr)
	}
	return best, err
}

var precedence = [facts.NumOutcomes]int{
	facts.Excluded: 1, facts.Rejected: 2, facts.Pending: 3, facts.Deleted: 4, facts.Superseded: 5, facts.Applied: 6,
}

// Waiting is an advertisement for which the reader needs something from the publisher.
type Waiting struct {
	CID      cid.Cid
	Position facts.Position
	Trouble  rows.Trouble

	// These fields are set only by Backlog.
	Previous cid.Cid
	Entries  cid.Cid
	IsRefill bool
}

// IsUnfetchable reports whether the log has dropped the advertisement's CID; see Unread.
func (w Waiting) IsUnfetchable() bool { return !w.CID.Defined() }

// Backlog returns up to limit additions whose multihashes are to be fetched, oldest first. They are above the position after. It may
// include a few that Begin refuses, while a large removal is being applied.
func (r *Reader) Backlog(publisher peer.ID, after facts.Position, limit int) (backlog []Waiting, err error) {
	if r.Logs.Head(publisher).Queued[rows.Unstored] == 0 {
		return nil, nil
	}
	err = r.view("read the backlog of", publisher, func(t *tx) {
		for _, a := range t.Queue(rows.Unstored, factlog.Page{After: after, Limit: limit}) {
			w := Waiting{CID: a.CID(), Position: a.Position, Trouble: a.Trouble(), Previous: a.PreviousCID, IsRefill: a.Refilling()}
			if a.Body != nil {
				w.Entries = a.Body.Entries
			}
			backlog = append(backlog, w)
		}
	})
	return backlog, err
}

// Unread returns up to limit advertisements that are to be fetched and passed to Record, newest first. Most are where walks have stopped.
//
// The CID of one is undefined if the log has dropped it. That is normal while another owner's entries are arriving, because that owner
// has dropped what it no longer needed. If no further entries are expected, the reader must call RecoverCIDs.
func (r *Reader) Unread(publisher peer.ID, limit int) (unread []Waiting, err error) {
	if r.Logs.Head(publisher).Queued[rows.Unread] == 0 {
		return nil, nil
	}
	err = r.view("read the unfinished walks of", publisher, func(t *tx) {
		for _, a := range t.Queue(rows.Unread, factlog.Page{NewestFirst: true, Limit: limit}) {
			unread = append(unread, Waiting{CID: a.CID(), Position: cmp.Or(a.Link(), a.Position), Trouble: a.Trouble()})
		}
	})
	return unread, err
}

// RecoverCIDs makes the reader walk the whole chain again, if a result of Unread with the same limit has no CID.
func (r *Reader) RecoverCIDs(publisher peer.ID, limit int) error {
	return r.update("look for unfetchable advertisements of", publisher, func(t *tx) error {
		unread := t.Queue(rows.Unread, factlog.Page{NewestFirst: true, Limit: limit})
		if slices.ContainsFunc(unread, func(a *factlog.Ad) bool { return !a.CID().Defined() && t.QueueOf(a) == rows.Unread }) {
			t.readAgain()
		}
		return nil
	})
}

// SetTrouble stores the state of the retries of an advertisement that is waiting. It does nothing for any other.
func (r *Reader) SetTrouble(publisher peer.ID, ad cid.Cid, trouble rows.Trouble) error {
	return r.update("record a failure of", publisher, func(t *tx) error {
		if a := t.Ad(t.id(ad)); t.QueueOf(a) != rows.NotQueued {
			a.SetTrouble(trouble)
		}
		return nil
	})
}

// Work is what a log lists as unfinished.
type Work struct {
	Unread, Unstored uint64 // the numbers of advertisements to be fetched
	NeedsHead        bool
	IsLocal          bool // there is work for Reconcile
}

// IsDone reports whether the reader has nothing to do until the publisher has a new head.
func (w Work) IsDone() bool { return w == Work{} }

// Work returns what a publisher's log lists as unfinished.
func (r *Reader) Work(publisher peer.ID) Work {
	head := r.Logs.Head(publisher)
	return Work{
		Unread: head.Queued[rows.Unread], Unstored: head.Queued[rows.Unstored], NeedsHead: head.Reading.NeedsHead,
		IsLocal: hasLocalWork(&head) || head.Reading.NeedsReset,
	}
}
