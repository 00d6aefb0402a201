package reconcile

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/spool"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Reader writes the logs of the publishers whose chains this store reads. It is safe for concurrent use.
//
// Its methods return factlog.ErrBusy while a log's tables are being built again, which ends without the caller's help. Those that
// write return factlog.ErrNotOwner at a holder, and at an owner that has withdrawn the log.
type Reader struct {
	Logs *factlog.Store
	// Spool has the hashes of recent items for the other owners.
	Spool *spool.Spool
	// Task must be passed to the engine, which runs it in the background.
	Task *engine.Task
	// Changed is called at the end of each of the reader's transactions, with the log's new summary and the number of multihashes that the
	// transaction has stored. It may be nil, and must be set before the store is opened.
	Changed func(t *state.Tx, publisher peer.ID, head *rows.LogHead, added uint64)

	s *state.State
	// unfinished has the publishers that have work for Task. It is guarded by the transaction lock.
	unfinished map[peer.ID]bool
}

// spoolDivisor is the ratio of the store's memory budget to the capacity of the spool, which is not a part of that budget.
const spoolDivisor = 4

// New returns the reader of a store that is not open yet.
func New(logs *factlog.Store) *Reader {
	r := &Reader{Logs: logs, s: logs.State()}
	r.Spool = spool.New(int(r.s.Config.WithDefaults().MemoryBytes/spoolDivisor), func() { r.s.SyncSoon() })
	r.Task = engine.NewTask("cannot finish applying a removal; will retry", r.finishAll)
	return r
}

// Load finds the work that was unfinished when the store was closed. It must be called after each call of the logs' Load.
func (r *Reader) Load() {
	r.unfinished = make(map[peer.ID]bool)
	for _, publisher := range r.Logs.Select(hasLocalWork) {
		r.unfinished[publisher] = true
	}
}

// hasLocalWork reports whether a log has work for which the reader needs nothing from the publisher.
func hasLocalWork(head *rows.LogHead) bool { return head.Dirty > 0 || head.Queued[rows.Misplaced] > 0 }

// tx is a transaction of the reader.
type tx struct {
	*factlog.Tx
	r *Reader
	// echoes has the advertisements that also affect the content of other publishers, by those publishers.
	echoes    map[peer.ID][]*Advertisement
	added     uint64 // the number of multihashes in the items that the transaction has stored
	afterStep func() // reads the final state; may be nil
}

// update runs fn as a transaction, together with the work that follows from it.
func (r *Reader) update(operation string, publisher peer.ID, fn func(*tx) error) error {
	if err := rows.CheckPeer("publisher", publisher); err != nil {
		return err
	}
	_, err := r.s.ChangeSeq(operation, publisher, func(st *state.Tx) error { return r.updateIn(st, publisher, fn) })
	return err
}

func (r *Reader) updateIn(st *state.Tx, publisher peer.ID, fn func(*tx) error) error {
	t := &tx{r: r}
	err := r.Logs.UpdateIn(st, publisher, func(logTx *factlog.Tx) error {
		t.Tx = logTx
		if !t.MayWrite() {
			return factlog.ErrNotOwner
		}
		if t.IsBehind() {
			return factlog.ErrBusy
		}
		if err := fn(t); err != nil {
			return err
		}
		t.step()
		return nil
	})
	if err != nil {
		return err
	}
	if r.Changed != nil {
		r.Changed(st, publisher, &t.Head, t.added)
	}
	st.After(func() { r.noteWork(publisher, hasLocalWork(&t.Head)) })
	return t.sendEchoes()
}

// isUnwritable reports whether an error means only that a log accepts no entries from this store for the time being.
func isUnwritable(err error) bool {
	return errors.Is(err, factlog.ErrBusy) || errors.Is(err, factlog.ErrNotOwner)
}

// view runs fn as a transaction that only reads a publisher's log.
func (r *Reader) view(operation string, publisher peer.ID, fn func(*tx)) error {
	return r.Logs.View(operation, publisher, func(logTx *factlog.Tx) error {
		if logTx.Head.Purging {
			return factlog.ErrBusy
		}
		fn(&tx{Tx: logTx, r: r})
		return nil
	})
}

func (r *Reader) noteWork(publisher peer.ID, hasWork bool) {
	if !hasWork {
		delete(r.unfinished, publisher)
		return
	}
	r.unfinished[publisher] = true
	r.Task.Soon()
}

// finishAll takes steps until no log has local work. It takes one for each in turn, so that a large removal does not delay the others.
// Like all background tasks, it runs without the engine's lifecycle lock.
func (r *Reader) finishAll(ctx context.Context) error {
	for worked := true; worked; {
		worked = false
		var publishers []peer.ID
		r.s.BetweenTransactions(func() { publishers = slices.Collect(maps.Keys(r.unfinished)) })
		for _, publisher := range publishers {
			_, err := r.s.Update(func(st *state.Tx) error { return r.updateIn(st, publisher, (*tx).loadUnfinished) })
			if err != nil && !isUnwritable(err) || ctx.Err() != nil {
				return cmp.Or(ctx.Err(), err)
			}
			worked = worked || err == nil
		}
	}
	return nil
}

// Reconcile takes one step of the work that needs nothing from the publisher, and reports whether any is left. The background task does
// that for the reader's own entries, so this is needed only after entries of another writer have been added.
func (r *Reader) Reconcile(publisher peer.ID) (more bool, err error) {
	err = r.update("reconcile the log of", publisher, (*tx).loadUnfinished)
	return hasLocalWork(new(r.Logs.Head(publisher))), err
}

func (t *tx) id(ad cid.Cid) facts.AdID { return t.r.s.KeySecret.AdID(ad) }

func (t *tx) contextKey(body *facts.Body) facts.ContextKey {
	return t.r.s.KeySecret.ContextKey(body.Provider, body.ContextID)
}
