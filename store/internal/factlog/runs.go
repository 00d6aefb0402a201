package factlog

// This file has what an owner needs to send runs of new items. arrival.go has the follower's side.

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// SegmentsBeyond returns the segments that have entries beyond the given names and are not void, oldest first.
func (t *Tx) SegmentsBeyond(names segment.Lengths) (segments []rows.Segment) {
	for _, s := range t.eachSegment {
		if s.Length > names[s.ID] && !t.isVoid(s.ID) {
			segments = append(segments, s)
		}
	}
	slices.SortFunc(segments, func(a, b rows.Segment) int { return a.ID.Compare(b.ID) })
	return segments
}

// EachLiveItem calls fn with the number of each live item above after and up to through, until fn returns false. It reads at most limit
// rows, and does not see the transaction's changes. It returns the number up to which fn has accepted all items.
func (t *Tx) EachLiveItem(id segment.ID, after, through uint32, limit int, fn func(n uint32) bool) (reached uint32) {
	key := func(n uint32) []byte {
		return append(rows.EntryKey(t.log.number, rows.LogName{Segment: t.knownNumber(id), N: n}), 0)
	}
	reached = through
	t.Fail(engine.Scan(t.reader, key(after), key(through), func(k, v []byte) error {
		key, err := rows.ParseLogKey(k)
		if err != nil {
			return err
		}
		if limit == 0 || rows.IsItemRow(v) && !fn(key.Name.N) {
			reached = key.Name.N - 1
			return engine.ErrStop
		}
		limit--
		return nil
	}))
	return reached
}

// SubjectsOf returns the entries with a provider's addresses and with the extended providers of its whole chain, as far as they exist.
func (t *Tx) SubjectsOf(provider peer.ID) (subjects []facts.Entry) {
	for _, op := range []facts.Op{facts.Registered, facts.Extended} {
		if e := t.subject(t.subjectKey(op, provider, nil)); e != nil {
			subjects = append(subjects, e.Entry)
		}
	}
	return subjects
}

// OpenSegment returns the segment to which this process appends the publisher's entries, or the zero value if there is none.
func (c *Store) OpenSegment(publisher peer.ID) (id segment.ID) {
	c.s.ReadView(func() {
		if l := c.logs[publisher]; l != nil {
			id = l.segments[l.open].ID
		}
	})
	return id
}

// Seal makes the next entry of a publisher's log start a new segment, if the given one is still open.
func (c *Store) Seal(publisher peer.ID, id segment.ID) error {
	_, err := c.Update("seal a segment of", publisher, func(t *Tx) error {
		if t.segment(t.open).ID == id {
			t.Seal()
		}
		return nil
	})
	return err
}

// SetSegmentBytes sets the estimated size on disk at which a segment is sealed. 0 selects the default.
func (c *Store) SetSegmentBytes(bytes uint64) { c.segmentBytes.Store(bytes) }
