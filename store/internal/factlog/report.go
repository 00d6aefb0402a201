package factlog

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Report returns what the store has of a publisher's log, and would still have after a power loss.
func (c *Store) Report(publisher peer.ID) (report segment.Report, err error) {
	err = c.viewDurable(publisher, func(t *Tx) {
		report = t.summary()
		report.HasDuplicates = t.hasDuplicates()
	})
	c.s.ReadView(func() {
		if l := c.logs[publisher]; l != nil && l.open != 0 {
			report.Open = l.segments[l.open].ID
		}
	})
	return report, err
}

// ReportFromMemory is like Report, but reads no rows, so it works if they are damaged. It includes the changes that are not durable yet,
// and omits Open and HasDuplicates.
func (c *Store) ReportFromMemory(publisher peer.ID) (report segment.Report) {
	c.s.ReadView(func() {
		if l := c.logs[publisher]; l != nil {
			report = c.newTx(nil, publisher, l).summary()
		}
	})
	return report
}

// summary returns the part of a report that needs no rows.
func (t *Tx) summary() segment.Report {
	report := segment.Report{
		Role: roleOf(&t.Head), Forgotten: t.Head.Voided(), IsUnnamed: t.Head.IsUnnamed, Segments: make(segment.Holdings),
	}
	for _, s := range t.liveSegments() {
		if holding := holdingOf(s); holding != (segment.Holding{}) {
			report.Segments[s.ID] = holding
		}
	}
	return report
}

// LiveDigest returns a digest of the advertisements that have live items in the durable state of a log. Unlike names, it can be compared
// between logs that have fetched the chain independently. It is 0 if it is unknown, or if the log has no items or several of one
// advertisement.
func (c *Store) LiveDigest(publisher peer.ID) (digest uint64, err error) {
	err = c.viewDurable(publisher, func(t *Tx) {
		if t.hasDuplicates() {
			return
		}
		for _, s := range t.liveSegments() {
			if s.IsDigestUnknown && s.Live.N > 0 {
				digest = 0
				return
			}
			digest += s.LiveDigest
		}
	})
	return digest, err
}

func (t *Tx) hasDuplicates() (found bool) {
	t.Fail(engine.ScanPrefix(t.reader, rows.LogKey(rows.PrefixDuplicated, t.log.number), func(_, _ []byte) error {
		found = true
		return engine.ErrStop
	}))
	return found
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
		Bytes:      StoredBytes(uint64(s.Local.N), s.Multihashes),
		LogBytes:   uint64(s.Length)*entryBytes + uint64(min(s.Live.N, s.Length))*payloadBytes,
		IsLeaving:  s.IsLeaving,
		IsIncoming: s.Incoming.Stage != rows.NotCopying,
	}
}

// Exists reports whether the store keeps a publisher's log, or a cursor of it.
func (c *Store) Exists(publisher peer.ID) (exists bool) {
	c.s.ReadView(func() { exists = c.logs[publisher] != nil })
	return exists
}
