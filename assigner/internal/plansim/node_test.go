package plansim

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

const (
	bytesPerMultihash = 8.41           // for a compacted index of 1e9 multihashes; see doc/reference/benchmarks.md
	freezeAt          = 0.95           // fraction of the disk at which a node freezes
	fade              = 12 * time.Hour // time constant of the moving average of load, as in package indexer
	adEvery           = time.Minute    // interval between the ads of a publisher
)

// publisher is a simulated publisher, whose chain grows at a constant rate.
type publisher struct {
	id     peer.ID
	rate   float64       // multihashes per second
	born   time.Duration // time of its first announce
	before uint64        // length of its chain at the time of its first announce
	roles  []*role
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
	n      *node
	owner  bool
	since  time.Duration // when the node last became an owner
	height uint64        // height of the newest ad that the node has
	stored uint64        // number of ads stored
	weight float64       // fraction of the averaging window in which load was measured
}

// report returns the role as the node reports it to an assigner.
func (r *role) report(p *publisher) plan.Held {
	h := plan.Held{Publisher: p.id, IsOwner: r.owner, Since: time.Time{}.Add(r.since), HasLog: true, Load: p.rate, Weight: r.weight}
	if r.owner {
		h.Log.Role = segment.Owner
	}
	return h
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
			r.n.used += float64(r.stored) * p.rate * adEvery.Seconds() * bytesPerMultihash
		}
	}
	for _, n := range w.nodes {
		if n.ingests() && n.used >= freezeAt*n.disk {
			w.freeze(n)
		}
	}
}

func (w *World) freeze(n *node) { n.frozen = true }

func (w *World) crash(n *node) { n.up, n.down = false, w.now }

func (w *World) node(id peer.ID) *node {
	return w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == id })]
}

// assign makes a node an owner, which continues where the others are. It reports false if the node cannot ingest.
func (w *World) assign(s plan.Step) bool {
	p, n := w.byID[s.Publisher], w.node(s.Indexer)
	if !n.ingests() {
		return false
	}
	r := p.roleAt(n)
	if r == nil {
		r = &role{n: n}
		p.roles = append(p.roles, r)
	}
	for _, other := range p.roles {
		if !other.n.lost {
			r.height = max(r.height, other.height)
		}
	}
	if !r.owner {
		r.owner, r.since = true, w.now
	}
	return true
}

// disown makes an owner a holder, if enough other owners respond.
func (w *World) disown(s placement.Step) {
	p, n := w.byID[s.Publisher], w.node(s.Member)
	others := 0
	for _, r := range p.roles {
		if r.owner && r.n.up && r.n != n {
			others++
		}
	}
	if n.up && others >= w.cfg.Replication {
		p.roleAt(n).owner = false
	}
}
