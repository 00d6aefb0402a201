package state

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Tx is a change of the rows and of the state in memory.
type Tx struct {
	engine.Tx
	State   *State
	changed map[peer.ID]*Publisher
}

// lockSpin is how long lock tries before it sleeps: about as long as the commit of an ad takes.
const lockSpin = 60 * time.Microsecond

// Update runs fn and applies its changes as one batch, unless fn returns an error. Update
// returns the commit's number. The result is visible at once and durable with the next sync.
func (s *State) Update(fn func(*Tx) error) (engine.Seq, error) {
	s.lock()
	defer s.Mu.Unlock()
	t := &Tx{State: s}
	if err := s.Begin(&t.Tx); err != nil {
		return 0, err
	}
	err := fn(t)
	if err == nil {
		err = t.finish()
	}
	return s.Commit(&t.Tx, err)
}

// lock takes Mu. A processor that slept takes longer to wake than a change takes, so one waiter
// spins before it sleeps. That waiter does not yield: on a busy machine a goroutine that yields can
// wait for many milliseconds.
func (s *State) lock() {
	if s.Mu.TryLock() {
		return
	}
	if s.spinner.TryLock() {
		locked := false
		for began := time.Now(); !locked && time.Since(began) < lockSpin; {
			locked = s.Mu.TryLock()
		}
		if s.spinner.Unlock(); locked {
			return
		}
	}
	s.Mu.Lock()
}

// Read runs fn on the committed rows. fn only reads: Read drops its writes, and does not run
// the functions given to After.
func (s *State) Read(fn func(*Tx) error) error {
	s.lock()
	defer s.Mu.Unlock()
	t := &Tx{State: s, Tx: engine.Tx{Batch: s.NewBatch()}}
	return errors.Join(fn(t), t.Batch.Close())
}

// finish writes the rows that change with many others.
func (t *Tx) finish() error {
	for id, p := range t.changed {
		before := t.State.Publisher(id)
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
		t.After(func() { maps.Copy(t.State.Publishers, t.changed) })
	}
	return nil
}

// sameRuns relies on runs being replaced, never edited.
func sameRuns(a, b rows.Runs) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

// Publisher returns what is known of a publisher as this change leaves it so far, not to be
// changed.
func (t *Tx) Publisher(id peer.ID) *Publisher {
	if p := t.changed[id]; p != nil {
		return p
	}
	return t.State.Publisher(id)
}

// ChangePublisher is Publisher for the caller to change. Update writes the rows of Progress and Runs
// when the change ends.
func (t *Tx) ChangePublisher(id peer.ID) *Publisher {
	p := t.change(id)
	p.Known = true
	return p
}

func (t *Tx) change(id peer.ID) *Publisher {
	p := t.changed[id]
	if p == nil {
		p = new(*t.State.Publisher(id))
		if t.changed == nil {
			t.changed = make(map[peer.ID]*Publisher)
		}
		t.changed[id] = p
	}
	return p
}

// Progress returns a publisher's progress as this change leaves it so far.
func (t *Tx) Progress(id peer.ID) rows.Progress { return t.Publisher(id).Progress }

// ChangeProgress returns a publisher's progress for the caller to change.
func (t *Tx) ChangeProgress(id peer.ID) *rows.Progress { return &t.ChangePublisher(id).Progress }

// SetInfo writes the row with a publisher's addresses, last error and mark of the freeze.
func (t *Tx) SetInfo(pub peer.ID, info rows.Publisher) error {
	p := t.ChangePublisher(pub)
	if !info.Frozen.Ad.Equals(p.Info.Frozen.Ad) {
		p.LeftOut = 0
	}
	p.Info = info
	return t.Put(pub, &info)
}

// SetPublisherAddrs notes where a publisher was reached, if that is new.
func (t *Tx) SetPublisherAddrs(pub peer.ID, addrs []string) error {
	info := t.Publisher(pub).Info
	if slices.Equal(info.Addrs, addrs) {
		return nil
	}
	info.Addrs = slices.Clone(addrs)
	return t.SetInfo(pub, info)
}

// Revisit returns the request to apply ads of a publisher again, the zero Revisit if there is none.
func (t *Tx) Revisit(pub peer.ID) rows.Revisit { return t.Publisher(pub).Revisit }

// SetRevisit writes a request; an empty one is deleted.
func (t *Tx) SetRevisit(pub peer.ID, w rows.Revisit) error {
	empty := rows.EmptyRevisit(w)
	if empty {
		w = rows.Revisit{}
	}
	t.change(pub).Revisit = w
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

// Takes tells whether the store takes content of a publisher.
func (t *Tx) Takes(publisher peer.ID) bool {
	return !t.State.Latched && t.Publisher(publisher).Assignment.Role != rows.RoleHolder
}

// Stand returns the newest ad of a publisher below which no ad is missing: its mark, or the
// floor of the ads that were skipped and are still to be applied.
func (t *Tx) Stand(pub peer.ID) rows.Stand { return rows.StandOf(t.Progress(pub), t.Revisit(pub)) }

// Passed returns how far a publisher's chain is done, this change included: positions up to there need
// not be remembered. While ads are to be applied again, Passed is 0: each ad needs to know of all
// removals above it.
func (t *Tx) Passed(p peer.ID) rows.Position {
	w := t.Publisher(p)
	if w.Progress.Again > 0 || rows.BearsOnMark(w.Revisit) {
		return 0
	}
	return w.Progress.Mark.Pos
}
