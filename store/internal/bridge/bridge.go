// Package bridge presents a store that keeps logs of facts to the components that still report a chain by its checkpoint and its roles.
// It derives what they read from the log, and turns their requests into those of the reader. It stores nothing that the log does not
// determine, and is deleted with the last of those components.
package bridge

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Bridge is safe for concurrent use.
type Bridge struct {
	// Task must be passed to the engine, which runs it in the background. It keeps State.Rejections current.
	Task *engine.Task

	s      *state.State
	reader *reconcile.Reader
	// recount has the publishers whose rejections have changed since Task has counted them. It is guarded by the transaction lock.
	recount map[peer.ID]bool
	// thawed has the publishers whose backlog has become due, because the store accepts their content again.
	thawed sync.Map
}

// New connects a reader to the reports of a store that is not open yet.
func New(s *state.State, reader *reconcile.Reader) *Bridge {
	b := &Bridge{s: s, reader: reader}
	b.Task = engine.NewTask("cannot count the rejected advertisements; will retry", b.countRejections)
	reader.Changed = b.report
	s.Logs = b
	return b
}

// Load must be called whenever the logs have been loaded.
func (b *Bridge) Load() {
	b.s.Rejections.Reset()
	b.recount = make(map[peer.ID]bool)
	for _, publisher := range b.reader.Logs.Select(func(head *rows.LogHead) bool { return head.Queued[rows.Refused] > 0 }) {
		b.recount[publisher] = true
	}
	if len(b.recount) == 0 {
		b.s.Rejections.SetComplete()
	}
	b.Task.Soon()
}

// report derives a publisher's progress row from the summary of its log.
//
// The positions in that row only show that the checkpoint has moved: each new checkpoint is one above the preceding one.
func (b *Bridge) report(t *state.Tx, publisher peer.ID, head *rows.LogHead, added uint64) {
	old := t.Progress(publisher)
	w, reading := old, head.Reading
	w.Pending, w.Scans = head.Queued[rows.Unstored], head.Queued[rows.Unread]
	w.Multihashes += added
	all := reading.InheritedHeight + head.Ads
	mark, height := reading.Checkpoint, reading.Height
	var leftOut uint64
	if !t.Takes(publisher) && (w.Pending > 0 || reading.NeedsHead) {
		// The reports count the waiting additions as skipped, which lets their checkpoint pass them. It returns after a thaw.
		leftOut, w.Pending = max(w.Pending, 1), 0
		mark, height = w.Mark.Ad, w.Height
		if w.Scans == 0 && !reading.NeedsHead {
			mark, height = reading.Newest, all
		}
	}
	if mark != w.Mark.Ad && (mark.Defined() || head.Ads > 0 || head.IsConverted) {
		w.Mark, w.MarkTime = rows.AdRef{}, time.Now().Round(0)
		if mark.Defined() {
			w.Mark = rows.AdRef{Ad: mark, Pos: max(old.Mark.Pos, w.Epoch+rows.ResetStride) + 1}
		}
	}
	if mark == w.Mark.Ad {
		w.Height = height
	}
	if mark == reading.Checkpoint && mark.Defined() {
		w.MarkTime = reading.CheckpointTime
	}
	w.Above = 0
	if mark != reading.Newest && all > w.Height+w.Pending {
		w.Above = all - w.Height - w.Pending
	}
	// Any change of the log can be the first to notice a thaw.
	wasHeldBack := old.Pending == 0 && b.reader.Logs.Head(publisher).Queued[rows.Unstored] > 0
	if w.Pending == 0 {
		b.thawed.Delete(publisher)
	} else if wasHeldBack {
		b.thawed.Store(publisher, true)
	}
	if w != old || leftOut != t.Publisher(publisher).LeftOut {
		p := t.ChangePublisher(publisher)
		p.Progress, p.LeftOut = w, leftOut
	}
	if head.Queued[rows.Refused] != b.reader.Logs.Head(publisher).Queued[rows.Refused] {
		t.After(func() {
			b.recount[publisher] = true
			b.Task.Soon()
		})
	}
}

// Refresh derives the progress of the publishers that have a backlog again. It must be called after each change of which content the
// store accepts.
func (b *Bridge) Refresh() error {
	hasBacklog := func(head *rows.LogHead) bool { return head.Queued[rows.Unstored] > 0 || head.Reading.NeedsHead }
	for _, publisher := range b.reader.Logs.Select(hasBacklog) {
		err := b.s.Change("report the progress of", publisher, func(t *state.Tx) error {
			b.report(t, publisher, new(b.reader.Logs.Head(publisher)), 0)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return b.s.Write("report the progress of all publishers", nil, b.s.Syncer.Sync) // the reports show only what is durable
}

// IsPartial implements state.Logs.
func (b *Bridge) IsPartial(publisher peer.ID) bool { return b.reader.Reading(publisher).IsPartial }

// IsRetrying implements state.Logs. It overlooks such work while newer work is waiting too, which the reports show anyway.
func (b *Bridge) IsRetrying(publisher peer.ID) bool {
	head := b.reader.Logs.Head(publisher)
	isWaiting := head.Reading.NeedsHead || head.Queued[rows.Unread]+head.Queued[rows.Unstored] > 0
	return isWaiting && !head.Refill && head.Reading.Checkpoint.Defined() && head.Reading.Checkpoint == head.Reading.Newest
}

// Forget implements state.Logs.
func (b *Bridge) Forget(t *state.Tx, publisher peer.ID, hasExpired bool) error {
	t.ChangeProgress(publisher).Multihashes = 0 // the log deletes all of its content, so nothing has to look for any
	return b.reader.Logs.UpdateIn(t, publisher, func(logTx *factlog.Tx) error {
		if !hasExpired {
			logTx.Release()
		} else if logTx.Head.LastSegment > 0 {
			logTx.Forget(logTx.Tick())
		}
		return nil
	})
}

// Delete implements state.Logs.
func (b *Bridge) Delete(t *state.Tx, publisher peer.ID) (bool, error) {
	return b.reader.Logs.DeleteIfEmpty(t, publisher)
}

// maxCounted limits the rejections of one publisher whose reasons are read. The others count with the reason of the last of these.
const maxCounted = 4096

func (b *Bridge) countRejections(ctx context.Context) error {
	var publishers []peer.ID
	b.s.BetweenTransactions(func() { publishers = slices.Collect(maps.Keys(b.recount)) })
	for _, publisher := range publishers {
		err := b.s.Read(func(t *state.Tx) error {
			delete(b.recount, publisher)
			return b.reader.Logs.ViewIn(t, publisher, func(logTx *factlog.Tx) {
				b.s.Rejections.Replace(publisher, uint64(t.Progress(publisher).Epoch), reasonsOf(logTx))
			})
		})
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		b.s.ChangeLog.Note(publisher)
	}
	if !b.s.Rejections.Complete() {
		b.s.Rejections.SetComplete()
		b.s.ChangeLog.NoteAll()
	}
	return nil
}

// reasonsOf counts a log's rejected advertisements by their reasons.
func reasonsOf(t *factlog.Tx) map[string]int {
	reasons, last := make(map[string]int), ""
	ads := t.Queue(rows.Refused, factlog.Page{NewestFirst: true, Limit: maxCounted})
	for _, a := range ads {
		if a.Waiver != nil && a.Waiver.Outcome == facts.Rejected {
			last = a.Waiver.Reason
			reasons[last]++
		}
	}
	if rest := int(t.Head.Queued[rows.Refused]) - len(ads); rest > 0 {
		reasons[last] += rest
	}
	return reasons
}
