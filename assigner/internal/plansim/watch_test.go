package plansim

import (
	"slices"
	"time"
)

// watch holds the measurements of a World.
type watch struct {
	samples                          []sample
	planning                         []time.Duration // real time that each plan took
	moves                            int             // number of balancing moves
	longestOwnerless, longestSurplus time.Duration
}

// sample is a snapshot of the pool. Loads are in multihashes per second.
type sample struct {
	at time.Duration
	// These fields count the publishers with no owner, with 1 to Replication owners, and with more owners.
	noOwner, oneOwner, surplus int
	loads                      []float64
	largest                    float64 // load of the largest publisher
	maxToMean                  float64
}

func (w *watch) last() sample { return w.samples[len(w.samples)-1] }

// measure records a sample of the pool's actual state, which may differ from the assigners' views.
func (w *World) measure() {
	s := sample{at: w.now, loads: make([]float64, len(w.nodes))}
	for _, p := range w.publishers {
		if p.born >= w.now {
			continue
		}
		owners := 0
		for _, r := range p.roles {
			if r.owner && r.n.ingests() {
				owners++
				s.loads[r.n.at] += p.rate
				s.largest = max(s.largest, p.rate)
			}
		}
		switch {
		case owners == 0:
			s.noOwner++
		case owners > w.cfg.Replication:
			s.surplus++
		default:
			s.oneOwner++
		}
		if owners > 0 {
			p.lastOwned = w.now
		}
		if owners <= w.cfg.Replication {
			p.lastWithoutSurplus = w.now
		}
		w.longestOwnerless, w.longestSurplus = max(w.longestOwnerless, w.now-p.lastOwned), max(w.longestSurplus, w.now-p.lastWithoutSurplus)
	}
	total, nodes := 0.0, 0
	for i, n := range w.nodes {
		if n.ingests() {
			total += s.loads[i]
			nodes++
		}
	}
	s.maxToMean = slices.Max(s.loads) * float64(nodes) / max(total, 1e-9)
	w.samples = append(w.samples, s)
}
