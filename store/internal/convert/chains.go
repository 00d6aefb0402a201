package convert

import (
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// convertChain gives a publisher's log its checkpoint, and clears the old progress. The reader derives that row from the log.
func (t *step) convertChain(k, _ []byte) error {
	publisher := publisherOfPlan(k)
	plan := t.c.plans[publisher]
	t.write(publisher, func(log *factlog.Tx) {
		at := plan.Checkpoint
		hasEntry := !log.Head.Ledgers.Checkpoint(t.c.progress.Ledger).IsZero()
		if at.Ad.Defined() && !hasEntry { // its ledger row is missing, or belongs to another publisher
			log.Write(facts.Entry{
				Op: facts.Inherited, Ad: adID(t.State, at.Ad), Outcome: facts.Unknown, Position: t.c.position(at.Pos),
				EndsWalk: at.Pos <= plan.Floor, IsCheckpoint: true,
			})
		}
		log.Head.Reading = rows.Reading{
			Newest: plan.Newest, NeedsHead: plan.NeedsHead, Checkpoint: at.Ad, CheckpointTime: plan.CheckpointTime,
			Height: at.Height, InheritedHeight: plan.FloorHeight, IsPartial: plan.IsPartial,
		}
	})
	if t.Publisher(publisher).Known {
		// The fields that stay describe the publisher's content, its last release, and how far a frozen store has skipped.
		p := t.ChangePublisher(publisher)
		old := p.Progress
		if p.IsReleased() {
			old.Multihashes = 0 // see addItem
		}
		p.Progress = rows.Progress{
			Multihashes: old.Multihashes, Epoch: old.Epoch, LastPeerAtRelease: old.LastPeerAtRelease,
			Mark: old.Mark, MarkTime: old.MarkTime, Height: old.Height,
		}
	}
	return t.convertRole(t.Publisher(publisher).Assignment)
}

// convertRole deletes the ranges of an assignment.
func (t *step) convertRole(a rows.Assignment) error {
	hasRanges, _, err := a.Old.Summary()
	if err != nil || a.Role == 0 {
		return err
	}
	a.Old = rows.OldRanges{}
	switch {
	case a.Role != rows.RoleHolder:
	case t.c.isPoolMember():
		// The store has a log, which the other members need. The planner makes it a holder again if the log has enough other owners.
		a = rows.Assignment{Publisher: a.Publisher, Role: rows.RoleOwner, Time: a.Time}
	case !hasRanges && a.Continued == "":
		a.Stop = rows.Stand{} // the advertisements up to there may be on no indexer, so nobody may continue from it
	}
	return t.Assign(a)
}

// chainPrefixes lists the kinds of row about the old chains that no phase deletes one by one.
var chainPrefixes = []byte{
	rows.PrefixLedger, rows.PrefixAbove, rows.PrefixPending, rows.PrefixAgain, rows.PrefixScan, rows.PrefixTombstone, rows.PrefixLeans,
	rows.PrefixPassedRemoval, rows.PrefixCursor, rows.PrefixRequests, rows.PrefixRuns,
}

func (t *step) deleteChainRows() (err error) {
	for _, prefix := range chainPrefixes {
		err = errors.Join(err, t.DeletePrefix([]byte{prefix}))
	}
	return err
}

// resumeRequests is the last phase. It is idempotent, and works through the reader, so that the reader reports each publisher's progress.
func (c *converter) resumeRequests() error {
	for _, publisher := range c.reader.Logs.Publishers() {
		if publisher == rows.Imported || c.reader.Logs.Head(publisher).IsUnnamed {
			continue
		}
		if err := c.resumeRequestsOf(publisher, c.plans[publisher]); err != nil {
			return err
		}
		if err := c.awaitNames(publisher); err != nil {
			return err
		}
	}
	return nil
}

// awaitNames closes a pool member's log to all changes but those of Name.
func (c *converter) awaitNames(publisher peer.ID) error {
	if !c.isPoolMember() {
		return nil
	}
	_, err := c.reader.Logs.Update("finish the conversion of", publisher, func(log *factlog.Tx) error {
		log.Head.IsUnnamed = true
		return nil
	})
	return err
}

func (c *converter) resumeRequestsOf(publisher peer.ID, plan rows.ChainPlan) error {
	if plan.Resync {
		if err := c.reader.Resync(publisher, true); err != nil {
			return err
		}
	}
	if err := c.reader.RequeueAll(publisher, plan.Retry); err != nil {
		return err
	}
	_, err := c.reader.Reconcile(publisher)
	return err
}
