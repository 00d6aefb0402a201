package plan

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// Wait describes why a drain or a restart of an indexer cannot proceed.
type Wait struct {
	Publishers int     // the number of publishers that the drain or restart waits for
	Example    peer.ID // one of them, to which the other fields apply
	// Reason is set if the planner can take no step for the publisher. Otherwise, Result says which indexer lacks the content that the
	// draining or restarting indexer has.
	Reason Reason
	Result holdings.Result
}

const (
	waitsDraining Reason = "the draining indexer is unavailable"
	waitsRefused  Reason = "the draining indexer has rejected the last step"
)

// drainWaits returns a Wait for each draining indexer that keeps some publishers after the releases.
func (t *tally) drainWaits(short []shortage, releases []Step) map[peer.ID]Wait {
	released := make(map[Step]bool, len(releases))
	for _, s := range releases {
		released[Step{Publisher: s.Publisher, Indexer: s.Indexer}] = true
	}
	waits := make(map[peer.ID]Wait)
	for _, e := range t.indexers {
		if !e.Draining {
			continue
		}
		var w Wait
		var example *Held
		for i, h := range e.Held {
			if released[Step{Publisher: h.Publisher, Indexer: e.ID}] {
				continue
			}
			w.Publishers++
			if example == nil || t.isBetterExample(h.Publisher, example.Publisher) {
				example = &e.Held[i]
			}
		}
		if example != nil {
			w.Example = example.Publisher
			w.Result = t.compareForDrain(placement{e, *example, example})
			w.Reason = t.drainReason(e, w, short)
			waits[e.ID] = w
		}
	}
	return waits
}

// isBetterExample reports whether p is a better Wait.Example than the other publisher. It prefers a publisher without a step in progress,
// and then the lowest ID, so that successive plans name the same example.
func (t *tally) isBetterExample(p, than peer.ID) bool {
	if t.busy[p] != t.busy[than] {
		return t.busy[than]
	}
	return p < than
}

// drainReason returns w.Reason for the draining indexer e.
func (t *tally) drainReason(e *entry, w Wait, short []shortage) Reason {
	switch {
	case !e.Reachable:
		return waitsDraining
	case t.denied[w.Example]:
		return waitsDenied
	case e.refused[w.Example]:
		return waitsRefused
	case t.busy[w.Example]:
		return waitsBusy
	}
	for _, s := range short {
		switch {
		case s.publisher != w.Example:
		case s.stepped:
			return waitsBusy
		case s.owned < s.desired, s.waiting == WaitsRoom:
			return s.waiting
		}
	}
	return ""
}

// RestartWait describes the publishers that would have too few replicas during a restart of the indexer; see lackingCopies. It
// returns the zero Wait if there are none.
func RestartWait(v View, indexer peer.ID, copies int, tolerance uint64) Wait {
	t := newTally(v)
	publishers := t.lackingCopies(indexer, copies, tolerance)
	if len(publishers) == 0 {
		return Wait{}
	}
	w := Wait{Publishers: len(publishers), Example: publishers[0]}
	for _, c := range t.placements[w.Example] {
		if c.on.ID == indexer {
			w.Result = t.compareForRestart(c, copies, tolerance)
		}
	}
	return w
}
