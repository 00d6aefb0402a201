package factlog

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Report returns what the store has of a publisher's log, and would still have after a power loss.
func (c *Store) Report(publisher peer.ID) (report segment.Report, err error) {
	err = c.viewDurable(publisher, func(t *Tx) {
		report = segment.Report{Role: roleOf(&t.Head), Forgotten: t.Head.Voided(), Segments: make(map[segment.ID]segment.Holding)}
		for _, s := range t.liveSegments() {
			if holding := holdingOf(s); holding != (segment.Holding{}) {
				report.Segments[s.ID] = holding
			}
		}
	})
	return report, err
}

func roleOf(head *rows.LogHead) segment.Role {
	switch {
	case head.IsHolder:
		return segment.Holder
	case head.IsLeaving:
		return segment.LeavingOwner
	}
	return segment.Owner
}

func holdingOf(s rows.Segment) segment.Holding {
	return segment.Holding{
		Applied:    applied(s),
		Live:       s.Live.Last,
		Have:       s.Have,
		Needs:      min(s.Local.Last, s.Have), // the others are being dropped
		Items:      s.Local.N,
		LiveItems:  s.Live.N,
		Bytes:      uint64(s.Local.N)*itemBytes + s.Multihashes*postingBytes,
		LogBytes:   uint64(s.Length) * entryBytes,
		IsLeaving:  s.IsLeaving,
		IsIncoming: s.Incoming.Stage != rows.NotCopying,
	}
}
