package chains

import (
	"cmp"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Progress describes how much of a publisher's chain is applied.
type Progress struct {
	// Mark is the checkpoint: that advertisement and all older ones are done. Mark.Ad is undefined if there is none yet.
	Mark     rows.AdRef
	MarkTime time.Time

	AppliedCount int    // the number of finished advertisements beyond the checkpoint
	Pending      int    // the number of additions that are waiting to be stored
	Scans        []Scan // see Store.Scans
}

// ProgressSummary returns a publisher's committed progress, which matches what Find sees. It returns the zero Progress for an unknown
// publisher. After an error, which it logs, the result is incomplete.
func (c *Store) ProgressSummary(publisher peer.ID) Progress {
	return c.progress(publisher, func() (rows.Progress, error) {
		if c.s.Changes.Load()%2 == 0 { // during a commit, the in-memory copy may be older than the rows
			return c.s.Known(publisher).Progress, nil
		}
		w, _, err := engine.Get[rows.Progress](c.s.Rows, publisher)
		return w, err
	})
}

// DurableProgressSummary is like ProgressSummary, but returns the checkpoint and the counts that would survive a power loss. Use it to
// report progress to other components of the pool.
func (c *Store) DurableProgressSummary(publisher peer.ID) Progress {
	return c.progress(publisher, func() (w rows.Progress, err error) {
		err = c.s.Syncer.Read(func(r engine.Reader) (err error) {
			w, _, err = engine.Get[rows.Progress](r, publisher)
			return err
		})
		return w, err
	})
}

func (c *Store) progress(publisher peer.ID, readRow func() (rows.Progress, error)) Progress {
	if c.s.Enter() != nil {
		return Progress{}
	}
	w, rowErr := readRow()
	c.s.Exit()
	scans, err := c.Scans(publisher)
	if err := cmp.Or(rowErr, err); err != nil {
		c.s.Metrics.ReadErrors.Inc()
		c.s.Config.Logger.Warn("read progress", "publisher", publisher, "err", err)
	}
	if rowErr != nil {
		return Progress{}
	}
	return Progress{Mark: w.Mark, MarkTime: w.MarkTime.Round(0), AppliedCount: int(w.Above), Pending: int(w.Pending), Scans: scans}
}

// report derives a publisher's progress row from the summary of its log.
//
// The positions in that row only show that the checkpoint has moved: each new checkpoint is one above the preceding one.
func (c *Store) report(t *state.Tx, publisher peer.ID, head *rows.LogHead, added uint64) {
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
			w.Mark = rows.AdRef{Ad: mark, Pos: max(old.Mark.Pos, w.Epoch) + 1}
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
	wasHeldBack := old.Pending == 0 && c.reader.Logs.Head(publisher).Queued[rows.Unstored] > 0
	if w.Pending == 0 {
		c.thawed.Delete(publisher)
	} else if wasHeldBack {
		c.thawed.Store(publisher, true)
	}
	if w != old || leftOut != t.Publisher(publisher).LeftOut {
		p := t.ChangePublisher(publisher)
		p.Progress, p.LeftOut = w, leftOut
	}
	if head.Queued[rows.Refused] != c.reader.Logs.Head(publisher).Queued[rows.Refused] {
		t.After(func() {
			c.recount[publisher] = true
			c.counter.Soon()
		})
	}
}

// ForgetCheckpoint clears the checkpoint that a former holder still has while its new log is empty. The pool takes an owner's checkpoint as
// evidence of a replica.
func ForgetCheckpoint(c *Store, publisher peer.ID) error {
	return c.s.Change("reset the progress of", publisher, func(t *state.Tx) error {
		if c.reader.Logs.Head(publisher).Ads == 0 {
			w := &t.ChangePublisher(publisher).Progress
			w.Mark, w.MarkTime, w.Height, w.Above = rows.AdRef{}, time.Now().Round(0), 0, 0
		}
		return nil
	})
}

// Refresh derives the progress of the publishers that have a backlog again. It must be called after each change of which content the
// store accepts.
func Refresh(c *Store) error {
	hasBacklog := func(head *rows.LogHead) bool { return head.Queued[rows.Unstored] > 0 || head.Reading.NeedsHead }
	for _, publisher := range c.reader.Logs.Select(hasBacklog) {
		err := c.s.Change("report the progress of", publisher, func(t *state.Tx) error {
			c.report(t, publisher, new(c.reader.Logs.Head(publisher)), 0)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return c.s.Write("report the progress of all publishers", nil, c.s.Syncer.Sync) // the reports show only what is durable
}
