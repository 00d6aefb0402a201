package pool

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/internal/base/text"
)

// This file measures the drains and repairs of a pool. The plan says how many bytes are left, and the targets how far
// their running copies have come.

// Progress is how far a drain has come, or the copies to an indexer. An assigner counts from when it has first seen that work. The zero
// value means that there is none.
//
// This is an implementation detail of Signpost.
type Progress struct {
	Since time.Time
	// Bytes is the estimated size of the content, and DoneBytes the part of it that has been copied.
	Bytes, DoneBytes uint64
	// SecondsLeft is 0 if there is no estimate, because nothing has been copied yet or the rest has nowhere to go.
	SecondsLeft float64 `json:",omitzero"`
}

// String returns a phrase such as "1.0 GiB of 4.0 GiB (25 %), about 3 min left".
func (p Progress) String() string {
	s := fmt.Sprintf("%s of %s (%.0f %%)", humanize.IBytes(p.DoneBytes), humanize.IBytes(p.Bytes),
		100*float64(p.DoneBytes)/float64(max(p.Bytes, 1)))
	if p.SecondsLeft > 0 {
		s += ", about " + text.Seconds(p.SecondsLeft) + " left"
	}
	return s
}

// gauge derives a Progress from the bytes that are left. The zero value is ready for use.
type gauge struct {
	Progress
	observed time.Time // zero unless copies were ordered at the last observation
	// copying is the time during which copies were ordered, and copied what they have achieved. A wait for room does not lower that rate.
	copying time.Duration
	copied  int64
}

// observe records the bytes that are left. isCopying is true if copies have been ordered for them.
func (g *gauge) observe(left uint64, isCopying bool, now time.Time) {
	if g.Since.IsZero() {
		g.Since = now.UTC()
	}
	done := max(g.Bytes, left) - left
	if !g.observed.IsZero() {
		g.copying += now.Sub(g.observed)
		g.copied += int64(done) - int64(g.DoneBytes)
	}
	g.Bytes, g.DoneBytes, g.SecondsLeft, g.observed = done+left, done, 0, time.Time{}
	if !isCopying {
		return
	}
	g.observed = now
	if g.copied > 0 {
		const longest = 365 * 24 * time.Hour
		g.SecondsLeft = min(g.copying.Seconds()*float64(left)/float64(g.copied), longest.Seconds())
	}
}

// transferProgress has the gauges of one member.
type transferProgress struct{ drain, incoming gauge }

// noteWorkload updates the progress of each member from a plan. The caller holds Registry.mu.
func (p *Planner) noteWorkload(w Workload, now time.Time) {
	rest := make(map[route]float64) // the fraction of each route's bytes that has not arrived yet
	incoming := make(map[peer.ID]uint64)
	for _, t := range w.Transfers {
		if n := p.registry.byID(t.Indexer); n != nil && t.Kind == admin.TransferCopy {
			left := t.Bytes - min(copiedBytes(n.facts, t.From), t.Bytes)
			rest[route{To: t.Indexer, From: t.From}] = float64(left) / float64(max(t.Bytes, 1))
			incoming[t.Indexer] += left
		}
	}
	for _, n := range p.registry.members {
		id, progress := Seen{Facts: n.facts}.ID(), &n.transfers
		if left, isCopying := incoming[id]; isCopying {
			progress.incoming.observe(left, true, now)
		} else {
			progress.incoming = gauge{}
		}
		drain, isDraining := w.drains[id]
		if !isDraining || len(n.facts.Roles) == 0 {
			progress.drain = gauge{}
			continue
		}
		if progress.drain.Since.IsZero() {
			progress.drain.Bytes = storedBytes(n.facts) // what has enough other replicas is done from the start
		}
		left := drain.Bytes
		for r, bytes := range drain.ByRoute {
			left -= min(uint64(float64(bytes)*(1-rest[r])), left)
		}
		progress.drain.observe(left, len(drain.ByRoute) > 0, now)
	}
}

// copiedBytes returns how much the running copy from a source has brought to a member.
func copiedBytes(f *Facts, source peer.ID) uint64 {
	for _, c := range f.Node.Copies {
		if c.To == f.ID && c.From == source {
			return uint64(float64(c.Bytes) * min(max(c.Done, 0), 1))
		}
	}
	return 0
}

func storedBytes(f *Facts) (bytes uint64) {
	for _, role := range f.Roles {
		if role.Log != nil {
			bytes += role.Log.Bytes()
		}
	}
	return bytes
}

// noteTransfers records an event for each copy and drop that a member has finished between its last poll and f.
func (h *History) noteTransfers(n *Member, f *Facts) {
	if n.facts == nil || n.fromMap {
		return
	}
	var known uint64
	if f.Node.Started.Equal(n.facts.Node.Started) {
		known = n.facts.Node.Finished.Count
	}
	for _, t := range f.Node.Finished.Since(known) {
		e := events.Event{Kind: string(admin.TransferDrop), Indexer: f.ID, Text: "dropped " + t.String()}
		if t.Kind == admin.TransferCopy {
			e.Kind, e.From, e.Text = string(t.Kind), t.From, fmt.Sprintf("copied %s from %s", t, t.From)
		}
		if t.Publisher != "" {
			e.Publisher, e.Text = t.Publisher, e.Text+"; the publisher is "+t.Publisher.String()
		}
		h.cfg.Events.Add(e)
	}
}
