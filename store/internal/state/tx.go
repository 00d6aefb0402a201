package state

import (
	"errors"
	"slices"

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

// finish writes the Progress row of each changed publisher, which a transaction may have updated many times. It also schedules the
// in-memory updates.
func (t *Tx) finish() error {
	for id, p := range t.changed {
		t.Peers = append(t.Peers, id)
		if p.Progress != t.State.publisher(id).Progress {
			if err := t.Put(id, &p.Progress); err != nil {
				return err
			}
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

// Publisher returns the state of a publisher, including this transaction's changes. The caller must not modify the
// result.
func (t *Tx) Publisher(id peer.ID) *Publisher {
	if p := t.changed[id]; p != nil {
		return p
	}
	return t.State.publisher(id)
}

// ChangePublisher returns a modifiable copy of a publisher's state. Changes to its Progress are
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

// DeletePublisher deletes the rows and the state of a publisher that has no role and no advertisements. The
// transaction must not change that publisher otherwise.
func (t *Tx) DeletePublisher(pub peer.ID) (err error) {
	for _, prefix := range []byte{rows.PrefixPublisher, rows.PrefixProgress, rows.PrefixState} {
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
