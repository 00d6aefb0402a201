package factlog

// The summary of a log in a snapshot is derived from that in memory, because few of its rows can differ. A scan of the segments' rows
// would also pass each earlier version of the open segment's row, until Pebble has compacted those.

import (
	"errors"
	"maps"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// changes has the numbers of the batches that have last written the rows of a log's summary; see engine.DB.LastBatch.
type changes struct {
	since    uint64 // earlier changes are unknown; 0 until the log has been loaded or created
	any      uint64
	segments map[uint32]uint64 // includes deleted segments
}

// note records that a batch has written the head, and possibly some segments.
func (c *changes) note(batch uint64, segments map[uint32]*rows.Segment) {
	if c.segments == nil {
		c.segments = make(map[uint32]uint64)
	}
	if c.since == 0 {
		c.since = batch
	}
	c.any = batch
	for number := range segments {
		c.segments[number] = batch
	}
}

// logInSnapshot returns a private copy of the summary that a snapshot has of a publisher's log, or nil if it has none.
func (c *Store) logInSnapshot(r engine.Reader, publisher peer.ID) (*log, error) {
	batch, err := engine.LastBatchIn(r)
	if err != nil {
		return nil, err
	}
	var l *log
	var isHeadNewer bool
	var newer []uint32
	c.s.ReadView(func() {
		current := c.logs[publisher]
		if current == nil || current.changes.since > batch {
			return
		}
		l = &log{number: current.number, head: current.head, clock: current.clock}
		l.segments, l.numbers = maps.Clone(current.segments), maps.Clone(current.numbers)
		isHeadNewer = current.changes.any > batch
		for number, changed := range current.changes.segments {
			if changed > batch {
				newer = append(newer, number)
			}
		}
	})
	switch {
	case l == nil:
		return loadLogOf(r, publisher)
	case !isHeadNewer:
		return l, nil
	}
	l.head, _, err = engine.GetRow(r, rows.LogKey(rows.PrefixHead, l.number), rows.Decode[rows.LogHead])
	for _, number := range newer {
		delete(l.numbers, l.segments[number].ID)
		delete(l.segments, number)
	}
	for _, number := range newer {
		s, found, segmentErr := engine.GetRow(r, rows.SegmentKey(l.number, number), rows.Decode[rows.Segment])
		if found {
			l.setSegment(number, s)
		}
		err = errors.Join(err, segmentErr)
	}
	return l, err
}

// loadLogOf reads the whole summary of a publisher's log. It returns nil if there is none.
func loadLogOf(r engine.Reader, publisher peer.ID) (*log, error) {
	number, known, err := engine.GetRow(r, rows.PeerKey(rows.PrefixNumber, publisher), rows.Decode[rows.Number])
	if err == nil && known {
		known, err = engine.Has(r, rows.LogKey(rows.PrefixHead, uint32(number)))
	}
	if err != nil || !known {
		return nil, err
	}
	return loadLog(r, uint32(number))
}
