package factlog

// This file has the follower's side of the stream of new items, which package transfer drives. One small transaction reserves record IDs,
// the postings follow it in the write-ahead log, and a second transaction adds the entries and shows the items. Whatever prefix of that
// survives a crash, Have is true, and each posting has a row that leads to its deletion.

import (
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Arrival is a range of record IDs whose postings are being received. It ends with Tx.Receive or DiscardArrival, or else when the databases
// are opened again.
type Arrival struct {
	rows.Arrival
	First       uint64
	Incarnation uint64 // that of the store when the IDs were reserved
}

// ReserveArrival allocates consecutive record IDs for some items with the given total size.
func (c *Store) ReserveArrival(publisher peer.ID, items int, multihashes uint64) (a Arrival, err error) {
	a.Arrival = rows.Arrival{IDs: uint32(items), Multihashes: multihashes}
	_, err = c.s.ChangeSeq("reserve record IDs for", publisher, func(st *state.Tx) error {
		for range items {
			last, err := st.NewID()
			if err != nil {
				return err
			}
			a.First = last + 1 - uint64(items)
		}
		a.Incarnation = c.s.Incarnation
		return st.Set(rows.IDKey(rows.PrefixArrival, a.First), rows.Encode(&a.Arrival))
	})
	return a, err
}

// DiscardArrival frees the postings of an arrival. No more of them may be added afterwards.
func (c *Store) DiscardArrival(publisher peer.ID, a Arrival) error {
	_, err := c.s.ChangeSeq("discard received multihashes of", publisher, func(st *state.Tx) error {
		if a.Incarnation != c.s.Incarnation {
			return nil // the upkeep discards what has survived, and the other IDs may be in use again
		}
		return endArrival(st, a, nil)
	})
	return err
}

// endArrival deletes the row of an arrival, and frees the postings of its IDs apart from the shown ones.
func endArrival(st *state.Tx, a Arrival, shown map[uint64]bool) error {
	for id := a.First; id < a.First+uint64(a.IDs); id++ {
		if shown[id] {
			continue
		}
		if err := records.DiscardPostings(st, id, a.Multihashes/uint64(a.IDs)); err != nil {
			return err
		}
	}
	return st.Delete(rows.IDKey(rows.PrefixArrival, a.First))
}

func decodeArrival(k, v []byte) (Arrival, error) {
	first, keyErr := rows.ParseIDKey(rows.PrefixArrival, k)
	row, err := rows.Decode[rows.Arrival](v)
	return Arrival{Arrival: row, First: first}, errors.Join(keyErr, err)
}

func loadArrivals(r engine.Reader) (arrivals []Arrival, err error) {
	err = engine.ScanPrefix(r, []byte{rows.PrefixArrival}, func(k, v []byte) error {
		a, err := decodeArrival(k, v)
		arrivals = append(arrivals, a)
		return err
	})
	return arrivals, err
}

// DiscardInterrupted frees the postings of the arrivals that were unfinished when the databases were opened. The upkeep calls it.
func (c *Store) DiscardInterrupted() error {
	for {
		var left int
		c.s.ReadView(func() { left = len(c.interrupted) })
		if left == 0 {
			return nil
		}
		_, err := c.s.Update(func(st *state.Tx) error {
			if len(c.interrupted) == 0 {
				return nil
			}
			st.After(func() { c.interrupted = c.interrupted[1:] })
			return endArrival(st, c.interrupted[0], nil)
		})
		if err != nil {
			return err
		}
	}
}

// checkArrival checks that no record has one of the IDs in the row of an arrival.
func checkArrival(r engine.Reader, k, v []byte) error {
	a, err := decodeArrival(k, v)
	for id := a.First; err == nil && id < a.First+uint64(a.IDs); id++ {
		var found bool
		if found, err = records.HasItem(r, id); found {
			return fmt.Errorf("a record has the reserved ID %d: %w", id, rows.ErrCorrupt)
		}
	}
	return err
}

// Run is a part of a segment, as an owner has sent it.
type Run struct {
	Segment segment.ID
	// Items has the items with numbers above After and up to Through, in ascending order. Any other such item has been killed.
	After, Through uint32
	Items          []RunItem
}

// RunItem is what a follower needs to know about an item besides its Stored entry and its hashes.
type RunItem struct {
	N           uint32
	Multihashes uint64
	// Provider and ContextID name the item's context, and Metadata is what its Stored entry has given that context.
	Provider  peer.ID
	ContextID []byte
	Metadata  []byte
}

// Delivery is some runs whose postings the store has logged.
type Delivery struct {
	Runs []Run
	// Subjects has Registered and Extended entries that lookups need for the items, and that the log may not have yet.
	Subjects []facts.Entry
	// Arrival has a record ID for each item, in the order of the runs. It is the zero value if there are no items.
	Arrival Arrival
}

// AcceptsRuns reports whether a store accepts runs of a segment. A copy has precedence, and only a copy brings a dropped segment back.
func AcceptsRuns(s rows.Segment) bool {
	wasDropped := s.Drops > 0 && s.Have == 0
	return !s.IsLeaving && !s.IsDropping && s.Incoming.Stage == rows.NotCopying && !wasDropped
}

// IsBehind is like the method of Tx. Receive leaves out all runs while it is true.
func (c *Store) IsBehind(publisher peer.ID) (isBehind bool) {
	c.s.ReadView(func() { isBehind = c.behind[publisher] && c.logs[publisher] != nil && c.logs[publisher].isBehind() })
	return isBehind
}

// Receive makes lookups find the items of a delivery, and ends its arrival. It returns the number of their multihashes. The log must have
// their entries. It leaves out the runs that the store can no longer use.
func (t *Tx) Receive(d *Delivery) (multihashes uint64) {
	if d.Arrival.IDs > 0 && d.Arrival.Incarnation != t.store.s.Incarnation {
		t.Fail(fmt.Errorf("the store has recovered since it received the multihashes: %w", engine.ErrFailed))
		return 0
	}
	shown := make(map[uint64]bool, d.Arrival.IDs)
	record := d.Arrival.First
	accepts := t.MayWrite() && !t.IsBehind() && t.Rows.Takes(t.publisher)
	for i := range d.Runs {
		if accepts {
			multihashes += t.receiveRun(&d.Runs[i], record, shown)
		}
		record += uint64(len(d.Runs[i].Items))
	}
	for i := range d.Subjects {
		if e := &d.Subjects[i]; len(shown) > 0 && !t.HasSubject(e) {
			t.Observe(e.Time)
			t.offerSubject(e)
		}
	}
	if d.Arrival.IDs > 0 {
		t.Fail(endArrival(t.Rows, d.Arrival, shown))
	}
	return multihashes
}

// receiveRun shows the items of a run, whose record IDs start at first. It adds the IDs that it uses to shown.
func (t *Tx) receiveRun(run *Run, first uint64, shown map[uint64]bool) (multihashes uint64) {
	number := t.knownNumber(run.Segment)
	s := t.segment(number)
	if t.isVoid(run.Segment) || !AcceptsRuns(s) || s.Have < run.After || s.Have >= run.Through {
		return 0
	}
	if run.Through > s.Length {
		t.Fail(fmt.Errorf("the items of segment %s are ahead of its entries: %w", run.Segment, rows.ErrInvalid))
		return 0
	}
	t.changeSegment(number).Have = run.Through
	for i := range run.Items {
		item, record := &run.Items[i], first+uint64(i)
		e := t.entry(rows.LogName{Segment: number, N: item.N})
		if item.N <= s.Have || e == nil || e.Dead {
			continue
		}
		if !e.IsItem() || e.Multihashes != item.Multihashes || e.Context != t.store.s.KeySecret.ContextKey(item.Provider, item.ContextID) {
			t.Fail(fmt.Errorf("item %s does not match its entry; the members may have different secrets: %w", e.Name, rows.ErrInvalid))
			return 0
		}
		body := facts.Body{Provider: item.Provider, ContextID: item.ContextID, Metadata: item.Metadata}
		t.addPostings(e, record, &facts.Item{Body: body, Description: e.Version()})
		shown[record] = true
		multihashes += item.Multihashes
	}
	return multihashes
}

// CheckDelivery returns rows.ErrInvalid unless the runs and subjects of another member are well-formed.
func CheckDelivery(d *Delivery) error {
	isListed := make(map[segment.ID]bool, len(d.Runs))
	for _, run := range d.Runs {
		if isListed[run.Segment] || run.Through <= run.After {
			return fmt.Errorf("the run of segment %s is empty or repeated: %w", run.Segment, rows.ErrInvalid)
		}
		isListed[run.Segment] = true
		last := run.After
		for _, item := range run.Items {
			name := segment.Name{Segment: run.Segment, N: item.N}
			if item.N <= last || item.N > run.Through {
				return fmt.Errorf("item %s is out of place: %w", name, rows.ErrInvalid)
			}
			last = item.N
			body := facts.Body{Provider: item.Provider, ContextID: item.ContextID, Metadata: item.Metadata}
			if err := records.CheckRecord(&body); err != nil {
				return fmt.Errorf("item %s: %w", name, err)
			}
		}
	}
	return checkSubjects(d.Subjects)
}
