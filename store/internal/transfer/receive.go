package transfer

// This file has the follower's end of the stream.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
)

const (
	// refusalPause is how long cursors ask for no items after the store has had no room for some.
	refusalPause = time.Second
	// partialPatience is how long the store keeps the pieces of an item if no further one arrives.
	partialPatience = time.Minute
)

// partial is an item of which the store has received some pieces. A restart discards them.
type partial struct {
	n        uint32
	arrival  factlog.Arrival
	received uint64
	at       time.Time // of the latest piece
}

// Cursor returns the argument for an owner's Beyond. It asks for items only if wantsItems is true and the store accepts them.
func (s *Stream) Cursor(publisher peer.ID, wantsItems bool) Cursor {
	head, segments := s.logs.Head(publisher), s.logs.UnsortedSegments(publisher)
	c := Cursor{Applied: factlog.LengthsOf(segments), Forgotten: head.Voided(), Progress: head.Reading.Progress(), Follower: s.id}
	if !wantsItems || !s.acceptsItems(publisher, &head) {
		return c
	}
	c.WantsItems, c.Have = true, make(segment.Lengths, len(segments))
	c.Declined, c.Partial = make(map[segment.ID]bool), make(map[segment.Name]uint64)
	for _, row := range segments {
		if row.Have > 0 {
			c.Have[row.ID] = row.Have
		}
		if !factlog.AcceptsRuns(row) {
			c.Declined[row.ID] = true
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for of, p := range s.partials {
		if of.Publisher == publisher {
			c.Partial[segment.Name{Segment: of.ID, N: p.n}] = p.received
		}
	}
	return c
}

func (s *Stream) acceptsItems(publisher peer.ID, head *rows.LogHead) bool {
	if head.IsHolder || head.IsLeaving || !s.s.Takes(publisher) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.refusedAt) >= refusalPause
}

// Apply applies an owner's update for the cursor c. It does not wait until that is durable. If the store has no room for the items, it
// applies only the entries. It returns rows.ErrInvalid for a malformed update. If it returns factlog.ErrBusy or engine.ErrConflict, the
// caller must request another update with a new cursor.
func (s *Stream) Apply(_ context.Context, publisher peer.ID, c Cursor, u *Update) error {
	if err := cmp.Or(rows.CheckPeer("publisher", publisher), u.check()); err != nil {
		return err
	}
	s.discardStalePartials()
	if u.Forgotten > s.logs.Head(publisher).Voided() {
		_, err := s.logs.Update("forget the expired segments of", publisher, func(t *factlog.Tx) error {
			t.Forget(u.Forgotten)
			return nil
		})
		if err != nil || s.logs.Head(publisher).Purging {
			return errors.Join(err, factlog.ErrBusy)
		}
	}
	delivery, itemsErr := s.logItems(publisher, &c, u)
	if errors.Is(itemsErr, engine.ErrFrozen) || errors.Is(itemsErr, engine.ErrNoSpace) {
		s.mu.Lock()
		s.refusedAt, itemsErr = time.Now(), nil
		s.mu.Unlock()
	}
	if _, err := s.reader.FollowWithItems(publisher, c.Applied, u.Entries, u.Progress, &delivery); err != nil {
		s.discard(publisher, delivery.Arrival)
		return err
	}
	return itemsErr
}

// check returns rows.ErrInvalid unless the items of an update are well-formed. The transaction checks the entries.
func (u *Update) check() error {
	if err := factlog.CheckDelivery(&factlog.Delivery{Runs: u.Runs, Subjects: u.Subjects}); err != nil {
		return err
	}
	items, total := 0, uint64(0)
	for _, run := range u.Runs {
		for _, item := range run.Items {
			items++
			total += item.Multihashes
			if item.Multihashes > math.MaxUint32 {
				return fmt.Errorf("an item has %d multihashes: %w", item.Multihashes, rows.ErrInvalid)
			}
		}
	}
	if len(u.Entries) > entriesPerUpdate || items > itemsPerUpdate || len(u.Subjects) > 2*items || len(u.Hashes) > itemBytesPerUpdate {
		return fmt.Errorf("the update is too large: %w", rows.ErrInvalid)
	}
	count := uint64(len(u.Hashes) / hashBytes)
	isConsistent := u.Offset == 0 && count == total
	if u.IsPiece {
		isConsistent = items == 1 && count > 0 && u.Offset < total && count <= total-u.Offset
	}
	if !isConsistent || len(u.Hashes)%hashBytes != 0 {
		return fmt.Errorf("the update has %d bytes of hashes for items with %d multihashes: %w", len(u.Hashes), total, rows.ErrInvalid)
	}
	return nil
}

// logItems stores the postings of those runs of an update that the store can use. The delivery is empty if it returns an error.
func (s *Stream) logItems(publisher peer.ID, c *Cursor, u *Update) (d factlog.Delivery, err error) {
	if len(u.Runs) == 0 || !c.WantsItems || !s.acceptsItems(publisher, new(s.logs.Head(publisher))) {
		return d, nil
	}
	if s.logs.IsBehind(publisher) {
		return d, factlog.ErrBusy
	}
	var hashes [][]byte // of each item
	var total uint64
	rest := u.Hashes
	for _, run := range u.Runs {
		row := s.logs.Segment(publisher, run.Segment)
		isUsable := factlog.AcceptsRuns(row) && row.Have >= run.After && row.Have < run.Through
		if isUsable {
			d.Runs = append(d.Runs, run)
		}
		for _, item := range run.Items {
			size := min(int(item.Multihashes)*hashBytes, len(rest))
			if isUsable {
				hashes = append(hashes, rest[:size])
				total += item.Multihashes
			}
			rest = rest[size:]
		}
	}
	if len(hashes) == 0 {
		return d, nil
	}
	d.Subjects = u.Subjects
	if u.IsPiece {
		err = s.logPiece(publisher, u, &d)
	} else if d.Arrival, err = s.reserve(publisher, len(hashes), total); err == nil {
		err = s.logPostings(publisher, d.Arrival, hashes)
	}
	if err != nil {
		return factlog.Delivery{}, err
	}
	return d, nil
}

// logPiece stores the piece of an update. It gives d the item's arrival if that was the last piece, and otherwise removes the item's run.
func (s *Stream) logPiece(publisher peer.ID, u *Update, d *factlog.Delivery) error {
	i := slices.IndexFunc(d.Runs, func(run factlog.Run) bool { return len(run.Items) > 0 })
	of, item := Segment{Publisher: publisher, ID: d.Runs[i].Segment}, d.Runs[i].Items[0]
	p := s.swapPartial(of, nil)
	if p != nil && (p.n != item.N || p.arrival.Multihashes != item.Multihashes) {
		s.discard(publisher, p.arrival)
		p = nil
	}
	if p == nil && u.Offset > 0 || p != nil && u.Offset != p.received {
		s.keepPartial(of, p)
		return fmt.Errorf("the store needs another piece of item %d of %s: %w", item.N, of, engine.ErrConflict)
	}
	if p == nil {
		arrival, err := s.reserve(publisher, 1, item.Multihashes)
		if err != nil {
			return err
		}
		p = &partial{n: item.N, arrival: arrival}
	}
	if err := s.logPostings(publisher, p.arrival, [][]byte{u.Hashes}); err != nil {
		return err
	}
	p.received += uint64(len(u.Hashes) / hashBytes)
	if p.received == item.Multihashes {
		d.Arrival = p.arrival
		return nil
	}
	d.Runs, p.at = slices.Delete(d.Runs, i, i+1), time.Now()
	s.keepPartial(of, p)
	return nil
}

// keepPartial makes p the partial item of a segment. It discards any that a concurrent call of Apply has left.
func (s *Stream) keepPartial(of Segment, p *partial) {
	if rival := s.swapPartial(of, p); rival != nil {
		s.discard(of.Publisher, rival.arrival)
	}
}

// swapPartial replaces the partial item of a segment, and returns the preceding one. Either may be nil.
func (s *Stream) swapPartial(of Segment, p *partial) *partial {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.partials[of]
	delete(s.partials, of)
	if p != nil {
		s.partials[of] = p
	}
	return old
}

// discardStalePartials frees the pieces of items that have been killed or copied, or whose reader has disappeared.
func (s *Stream) discardStalePartials() {
	stale := make(map[Segment]*partial)
	s.mu.Lock()
	for of, p := range s.partials {
		if time.Since(p.at) >= partialPatience {
			stale[of] = p
			delete(s.partials, of)
		}
	}
	s.mu.Unlock()
	for of, p := range stale {
		s.discard(of.Publisher, p.arrival)
	}
}

// reserve allocates record IDs, if the store accepts content.
func (s *Stream) reserve(publisher peer.ID, items int, multihashes uint64) (factlog.Arrival, error) {
	err := s.s.Write("receive multihashes of", publisher, func() error { return s.s.Admit(publisher, 0, func() error { return nil }) })
	if err != nil {
		return factlog.Arrival{}, err
	}
	return s.logs.ReserveArrival(publisher, items, multihashes)
}

// logPostings stores hashes under each record ID of an arrival. It discards the arrival if that fails.
func (s *Stream) logPostings(publisher peer.ID, arrival factlog.Arrival, hashes [][]byte) error {
	bytes := 0
	for _, item := range hashes {
		bytes += len(item)
	}
	err := s.s.Write("receive multihashes of", publisher, func() error {
		if arrival.Incarnation != s.s.Incarnation {
			return fmt.Errorf("the store has recovered from a failure since the first piece: %w", engine.ErrConflict)
		}
		return s.s.Admit(publisher, bytes, func() error {
			for i, item := range hashes {
				if err := s.s.LogPostings(arrival.First+uint64(i), postings.HashesOf(item)); err != nil {
					return cmp.Or(s.s.Disk.Err(), err)
				}
			}
			return s.s.Disk.Err()
		})
	})
	if err != nil {
		s.discard(publisher, arrival)
		return err
	}
	s.s.Metrics.Puts.Add(float64(bytes / hashBytes))
	return nil
}

// discard frees the postings of an arrival, which may be the zero value. If that fails, they are freed when the store is opened again.
func (s *Stream) discard(publisher peer.ID, arrival factlog.Arrival) {
	if arrival.IDs > 0 {
		_ = s.logs.DiscardArrival(publisher, arrival)
	}
}
