package convert

import (
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/rows"
)

func (t *step) deleteCursor(k, _ []byte) error {
	t.CursorDeleted()
	return t.Delete(k)
}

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
	if err := t.SetRequests(publisher, rows.Requests{}); err != nil {
		return err
	}
	if old := t.Publisher(publisher).Assignment; t.c.isPoolMember() && old.Role == rows.RoleHolder {
		// The store has a log, which the other members need. The planner makes it a holder again if the log has enough other owners.
		owner := rows.Assignment{Publisher: publisher, Role: rows.RoleOwner, Time: old.Time}
		if err := t.Assign(owner.WithRange(rows.Range{}, 0)); err != nil {
			return err
		}
	}
	if t.Publisher(publisher).Known {
		p := t.ChangePublisher(publisher)
		// The fields that stay describe the publisher's content, its last release, and how far a frozen store has skipped.
		old := p.Progress
		p.Progress, p.Runs = rows.Progress{
			Multihashes: old.Multihashes, Epoch: old.Epoch, LastPeerAtRelease: old.LastPeerAtRelease,
			Mark: old.Mark, MarkTime: old.MarkTime, Height: old.Height,
		}, nil
	}
	return nil
}

// chainPrefixes lists the kinds of row about the old chains that no phase deletes one by one.
var chainPrefixes = []byte{
	rows.PrefixLedger, rows.PrefixAbove, rows.PrefixPending, rows.PrefixAgain, rows.PrefixScan, rows.PrefixTombstone, rows.PrefixLeans,
	rows.PrefixPassedRemoval,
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
	for _, ad := range plan.Retry {
		var err error
		if ad == rejected.ByPolicy {
			_, err = c.reader.Readmit(context.Background(), publisher, rejected.ConcernsPolicy)
		} else {
			err = c.reader.Requeue(publisher, ad)
		}
		if err != nil && !errors.Is(err, reconcile.ErrNotWaived) {
			return err
		}
	}
	_, err := c.reader.Reconcile(publisher)
	return err
}
