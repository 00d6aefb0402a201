package plansim

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
)

const (
	bytesPerMultihash = 8.41           // for a compacted index of 1e9 multihashes; see doc/reference/benchmarks.md
	freezeAt          = 0.95           // fraction of the disk at which a node freezes
	fade              = 12 * time.Hour // time constant of the moving average of load, as in package indexer
	adEvery           = time.Minute    // interval between the ads of a publisher
)

// publisher is a simulated publisher, whose chain grows at a constant rate.
type publisher struct {
	id          peer.ID
	rate        float64       // multihashes per second
	born        time.Duration // time of its first announce
	before      uint64        // length of its chain at the time of its first announce
	roles       []*role
	hadLostNode bool // a node that had this publisher was lost
	// lastOwned is the last time at which the publisher had an owner. lastWithoutSurplus is the last time at which it
	// had no surplus owner.
	lastOwned, lastWithoutSurplus time.Duration
}

// ads returns the length of the publisher's chain at the given time.
func (p *publisher) ads(now time.Duration) uint64 {
	return p.before + uint64(max(now-p.born, 0)/adEvery)
}

// roleAt returns the role of node n for the publisher, or nil if the node has no such role.
func (p *publisher) roleAt(n *node) *role {
	if i := slices.IndexFunc(p.roles, func(r *role) bool { return r.n == n }); i >= 0 {
		return p.roles[i]
	}
	return nil
}

// AddPublishers adds count publishers. Their rates follow a Zipf distribution with exponent s, in random order, and add
// up to totalRate multihashes per second.
//
// The publishers' first announces are spread evenly over announcePeriod, starting now. At its first announce, each
// publisher has already been publishing for the duration of history.
func (w *World) AddPublishers(count int, s, totalRate float64, history, announcePeriod time.Duration) {
	rates, sum := make([]float64, count), 0.0
	for k := range rates {
		rates[k] = math.Pow(float64(k+1), -s)
		sum += rates[k]
	}
	w.rand.Shuffle(count, func(i, j int) { rates[i], rates[j] = rates[j], rates[i] })
	for i, rate := range rates {
		born := w.now + announcePeriod*time.Duration(i)/time.Duration(count)
		p := &publisher{
			id: peer.ID(fmt.Sprintf("publisher %06d", len(w.publishers))), rate: rate * totalRate / sum,
			born: born, lastOwned: born, lastWithoutSurplus: born, before: uint64(history / adEvery),
		}
		w.publishers = append(w.publishers, p)
		w.byID[p.id] = p
	}
}

// node is a simulated indexer.
type node struct {
	id               peer.ID
	at               int     // index in World.nodes
	disk, used       float64 // bytes
	up, frozen, lost bool
	down             time.Duration // time at which it went down
}

// ingests reports whether the node ingests new ads.
func (n *node) ingests() bool { return n.up && !n.frozen }

// role is the state of one node for one publisher.
type role struct {
	n         *node
	owner     bool
	continued peer.ID
	ranges    []admin.Range // parts of the chain that the node stores; copy-on-write; an ad's ID is its height
	height    uint64        // height of the newest ad that the node has
	stored    uint64        // number of ads stored
	weight    float64       // fraction of the averaging window in which load was measured
	filled    time.Duration // time at which the backfill ends; 0 if there is none
}

// name returns the simulated ID of the ad at the given height.
func name(height uint64) string {
	if height == 0 {
		return ""
	}
	return strconv.FormatUint(height, 10)
}

// report returns the role as the node reports it to an assigner.
func (r *role) report(p *publisher) plan.Held {
	h := plan.Held{
		Publisher: p.id, Role: admin.RoleHolder, Continued: r.continued, Ranges: r.ranges, Height: r.height, Mark: name(r.height),
		Current: true, Filling: r.filled > 0, Load: p.rate, Weight: r.weight,
	}
	if r.owner {
		h.Role = admin.RoleOwner
	}
	return h
}

// stop records that the node stops ingesting: its last range of the chain now ends at the newest ad that it has.
func (r *role) stop() {
	r.filled = 0
	if last := len(r.ranges) - 1; last >= 0 && r.ranges[last].To == "" {
		r.ranges = slices.Clone(r.ranges)
		r.ranges[last].To = name(r.height)
		if r.ranges[last].To == r.ranges[last].From { // the range is empty
			r.ranges = r.ranges[:last]
		}
	}
}

// open makes the node an owner that resumes where it stopped.
func (r *role) open() {
	r.owner = true
	if n := len(r.ranges); n == 0 {
		r.ranges = []admin.Range{{}}
	} else if to := r.ranges[n-1].To; to != "" {
		r.ranges = append(slices.Clip(r.ranges), admin.Range{From: to})
	}
}

// advance makes all nodes ingest what was published during one tick.
func (w *World) advance() {
	kept := math.Exp(-w.cfg.Tick.Seconds() / fade.Seconds())
	for _, n := range w.nodes {
		n.used = 0
	}
	for _, p := range w.publishers {
		for _, r := range p.roles {
			r.weight *= kept
			if r.n.ingests() && r.owner {
				r.stored += p.ads(w.now) - r.height
				r.height = p.ads(w.now)
				r.weight += 1 - kept
			}
			if r.n.up && r.filled > 0 && w.now >= r.filled {
				r.filled, r.ranges, r.stored = 0, []admin.Range{{}}, r.height
			}
			r.n.used += float64(r.stored) * p.rate * adEvery.Seconds() * bytesPerMultihash
		}
	}
	for _, n := range w.nodes {
		if n.ingests() && n.used >= freezeAt*n.disk {
			w.freeze(n)
		}
	}
}

func (w *World) freeze(n *node) {
	n.frozen = true
	for _, p := range w.publishers {
		if r := p.roleAt(n); r != nil {
			r.stop()
		}
	}
}

func (w *World) crash(n *node) { n.up, n.down = false, w.now }

// execute executes a step and reports whether it succeeded. A step fails if one of the nodes involved is down or in the
// wrong state.
func (w *World) execute(s plan.Step) bool {
	node := func(id peer.ID) *node {
		i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == id })
		return w.nodes[i]
	}
	p, n := w.byID[s.Publisher], node(s.Indexer)
	r := p.roleAt(n)
	gives := s.Kind == plan.Assign || s.Kind == plan.Handoff
	if !n.up || gives && n.frozen || !gives && r == nil {
		return false
	}
	if r == nil {
		r = &role{n: n}
	}
	switch s.Kind {
	case plan.Assign:
		r.open()
	case plan.Handoff:
		from := p.roleAt(node(s.From))
		if from == nil || !from.n.up || r.owner {
			return false
		}
		from.stop()
		from.owner = false
		r.owner, r.continued, r.height = true, s.From, from.height
		r.ranges = append(slices.Clip(r.ranges), admin.Range{From: name(from.height)})
	case plan.Close:
		r.stop()
		r.owner = false
	case plan.Backfill:
		if r.filled == 0 {
			missing := float64(r.height-min(r.stored, r.height)) * p.rate * adEvery.Seconds()
			r.filled = w.now + time.Duration(missing/w.cfg.Capacity*float64(time.Second))
		}
	case plan.Release:
		p.roles = slices.DeleteFunc(p.roles, func(o *role) bool { return o == r })
	}
	if gives && p.roleAt(n) == nil {
		p.roles = append(p.roles, r)
	}
	return true
}
