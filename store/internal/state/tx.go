package state

import (
	"errors"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rowcache"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Tx is a transaction that updates both the rows and the in-memory state.
type Tx struct {
	engine.Tx
	Batch   *rowcache.Batch // the batch of engine.Tx, with cached point reads
	State   *State
	changed map[peer.ID]*Publisher

	refusesViolations bool
}

// Update runs fn as a transaction and returns the commit's sequence number. If fn returns an error, nothing is
// changed. The result is visible immediately, and becomes durable with the next sync.
func (s *State) Update(fn func(*Tx) error) (seq engine.Seq, err error) {
	for admitted := false; !admitted; {
		s.Quota.AwaitBudget()
		err = s.Transact(func() (err error) {
			admitted = !s.Quota.Exhausted() // other transactions may have used the budget in the meantime
			if admitted {
				seq, err = s.update(fn)
			}
			return err
		})
	}
	return seq, err
}

// UpdateWithoutWaiting is like Update, but does not wait for the disk quota, which may truncate the log. It is for small transactions
// within WithoutTruncation.
func (s *State) UpdateWithoutWaiting(fn func(*Tx) error) error {
	return s.Transact(func() error {
		_, err := s.update(fn)
		return err
	})
}

// update implements Update. The caller must hold the transaction lock.
func (s *State) update(fn func(*Tx) error) (engine.Seq, error) {
	t := &Tx{State: s}
	if err := s.Begin(&t.Tx); err != nil {
		return 0, err
	}
	t.Batch = s.rowCache.Wrap(t.Tx.Batch)
	err := fn(t)
	if err == nil {
		err = t.finish()
	}
	if err == nil {
		t.Batch.CatchUp()
	}
	seq, err := s.Commit(&t.Tx, err)
	if err != nil {
		t.Batch.Rollback()
	}
	return seq, err
}

// Read runs fn as a read-only transaction on the committed rows. It discards any writes, and does not run functions
// registered with Tx.After.
func (s *State) Read(fn func(*Tx) error) error {
	return s.Transact(func() error {
		t := &Tx{State: s, Tx: engine.Tx{Batch: s.NewBatch()}}
		t.Batch = s.rowCache.Wrap(t.Tx.Batch)
		defer t.Batch.Rollback()
		return errors.Join(fn(t), t.Batch.Close())
	})
}

// Has reports whether a row exists.
func (t *Tx) Has(key []byte) (bool, error) { return engine.Has(t.Batch, key) }

// finish writes the Progress and Runs rows of each changed publisher. These rows are written only at the end, because a
// transaction may update them many times. finish also checks the invariants, and schedules the in-memory updates.
func (t *Tx) finish() error {
	for id, p := range t.changed {
		t.Peers = append(t.Peers, id)
		before := t.State.publisher(id)
		if err := t.checkChange(id, before, p); err != nil {
			return err
		}
		if p.Progress != before.Progress {
			if err := t.Put(id, &p.Progress); err != nil {
				return err
			}
		}
		if sameRuns(p.Runs, before.Runs) {
			continue
		}
		if err := t.SetOrDelete(rows.Key(&p.Runs, id), len(p.Runs) > 0, rows.Encode(&p.Runs)); err != nil {
			return err
		}
	}
	if len(t.Records) > 0 {
		t.After(func() { t.State.Records.drop(t.Records) })
	}
	if len(t.changed) > 0 {
		t.After(func() { t.State.setPublishers(t.changed) })
	}
	return nil
}

// sameRuns reports whether a and b are the same slice. This suffices to detect changes, because Runs are
// immutable.
func sameRuns(a, b rows.Runs) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

// Publisher returns the state of a publisher, including this transaction's changes. The caller must not modify the
// result.
func (t *Tx) Publisher(id peer.ID) *Publisher {
	if p := t.changed[id]; p != nil {
		return p
	}
	return t.State.publisher(id)
}

// ChangePublisher returns a modifiable copy of a publisher's state. Changes to its Progress and Runs are
// written when the transaction commits.
func (t *Tx) ChangePublisher(id peer.ID) *Publisher {
	p := t.change(id)
	p.Known = true
	return p
}

func (t *Tx) change(id peer.ID) *Publisher {
	p := t.changed[id]
	if p == nil {
		p = new(*t.State.publisher(id))
		if t.changed == nil {
			t.changed = make(map[peer.ID]*Publisher)
		}
		t.changed[id] = p
	}
	return p
}

// Progress returns a publisher's progress, including this transaction's changes.
func (t *Tx) Progress(id peer.ID) rows.Progress { return t.Publisher(id).Progress }

// ChangeProgress returns a publisher's progress for modification. The progress row is written when the transaction
// commits.
func (t *Tx) ChangeProgress(id peer.ID) *rows.Progress { return &t.ChangePublisher(id).Progress }

// SetInfo writes the row that holds a publisher's addresses, its last error, and its progress at the time when the
// store was frozen.
func (t *Tx) SetInfo(pub peer.ID, info rows.Publisher) error {
	p := t.ChangePublisher(pub)
	if !info.Frozen.Ad.Equals(p.Info.Frozen.Ad) {
		p.LeftOut = 0
	}
	p.Info = info
	return t.Put(pub, &info)
}

// SetPublisherAddrs stores the addresses at which a publisher was reached, if they have changed.
func (t *Tx) SetPublisherAddrs(pub peer.ID, addrs []string) error {
	info := t.Publisher(pub).Info
	if slices.Equal(info.Addrs, addrs) {
		return nil
	}
	info.Addrs = slices.Clone(addrs)
	return t.SetInfo(pub, info)
}

// Requests returns a publisher's reprocessing requests.
func (t *Tx) Requests(pub peer.ID) rows.Requests { return t.Publisher(pub).Requests }

// SetRequests writes a publisher's reprocessing requests, or deletes their row if w is empty.
//
// If the reported progress thereby passes skipped ads, SetRequests also updates the time of the mark. A pool measures from that time how
// long the store has had their content. The end of a backfill also clears Assignment.Fill.
func (t *Tx) SetRequests(pub peer.ID, w rows.Requests) error {
	if err := t.State.CheckRanges(); err != nil {
		if w.Fill != nil {
			return err
		}
		w = rows.Requests{} // the log's queues have all outstanding work
	}
	if t.Takes(pub) && rows.StandOf(t.Progress(pub), w).Pos > t.Stand(pub).Pos {
		t.ChangeProgress(pub).MarkTime = time.Now()
	}
	empty := w.IsEmpty()
	if empty {
		w = rows.Requests{}
	}
	if a := t.Publisher(pub).Assignment; a.Fill != nil && w.Fill == nil {
		a.Fill = nil
		if err := t.Assign(a); err != nil {
			return err
		}
	}
	t.change(pub).Requests = w
	return t.SetOrDelete(rows.Key(&w, pub), !empty, rows.Encode(&w))
}

// Assign writes an assignment.
func (t *Tx) Assign(a rows.Assignment) error {
	t.change(a.Publisher).Assignment = a
	return t.Put(a.Publisher, &a)
}

// Unassign deletes an assignment.
func (t *Tx) Unassign(pub peer.ID) error {
	t.change(pub).Assignment = rows.Assignment{}
	return t.Delete(rows.PeerKey(rows.PrefixAssignment, pub))
}

// DeletePublisher deletes the rows and the state of a publisher that has no role, no advertisements and no reprocessing request. The
// transaction must not change that publisher otherwise.
func (t *Tx) DeletePublisher(pub peer.ID) (err error) {
	for _, prefix := range []byte{rows.PrefixPublisher, rows.PrefixProgress, rows.PrefixPlaces, rows.PrefixState} {
		err = errors.Join(err, t.Delete(rows.PeerKey(prefix, pub)))
	}
	t.Peers = append(t.Peers, pub)
	t.After(func() {
		if t.State.publisher(pub).Known {
			t.State.known--
		}
		delete(t.State.publishers, pub)
		t.State.Rejections.Forget(pub)
	})
	return err
}

// Takes reports whether the store accepts content from a publisher.
func (t *Tx) Takes(publisher peer.ID) bool {
	return !t.State.freezeCommitted && t.Publisher(publisher).Assignment.Role != rows.RoleHolder
}

// Fills reports whether the store accepts content from a publisher for one range, which it does in either role.
func (t *Tx) Fills(publisher peer.ID) bool {
	return !t.State.freezeCommitted && t.Publisher(publisher).Assignment.Fill != nil
}

// StoppedAt returns the position at which the store stopped accepting a publisher's content, or 0 if it accepts content.
func (t *Tx) StoppedAt(publisher peer.ID) rows.Position {
	p := t.Publisher(publisher)
	switch {
	case t.Takes(publisher):
		return 0
	case p.Assignment.Role == rows.RoleHolder:
		return p.Assignment.Stop.Pos
	}
	return p.Info.Frozen.Pos
}

// Stand returns the progress to report for a publisher; see rows.StandOf.
func (t *Tx) Stand(pub peer.ID) rows.Stand { return rows.StandOf(t.Progress(pub), t.Requests(pub)) }

// Passed returns the position up to which a publisher's history of removals and updates can be discarded. That history
// only stops older ads from overwriting newer changes, so it is obsolete once all older ads are done.
//
// The result is normally the position of the progress mark, including this transaction's changes. It is 0 while ads are
// being reprocessed, because a reprocessed ad must be checked against all newer removals.
//
// A request for skipped ads does not count while the store is frozen. Its walk starts from the newest ad after the freeze, and finds
// the removals in the chain. Such a request never ends if the live content exceeds the disk, so the history would grow without limit.
func (t *Tx) Passed(p peer.ID) rows.Position { return t.Publisher(p).passed(t.State.freezeCommitted) }

func (p *Publisher) passed(frozen bool) rows.Position {
	w := p.Requests
	onlySkipped := w.Skipped != nil && w.Fill == nil && w.Follow == nil
	awaitsUnfreeze := frozen && onlySkipped && w.Phase == rows.Walking
	if p.Progress.Again > 0 || w.BearsOnMark() && !awaitsUnfreeze {
		return 0
	}
	return max(p.Progress.Mark.Pos, p.Progress.Epoch) // ads from before a reset of the progress are never applied
}
