package reconcile_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

// TestPoolHistories runs real stores under the real planner, with the steps of the protocol (poolsteps_test.go) in a random order and
// faults between them. pooloracle_test.go has what must hold after each step, and once the pool has settled. For a long run, use
//
//	go test ./store/internal/reconcile -run TestPoolHistories -sequences 1000 -timeout 0
func TestPoolHistories(t *testing.T) {
	runSequences(t, 8, func(t *testing.T, seed uint64) { newPool(t, seed).run() })
}

// pool is one history of a pool.
type pool struct {
	t        *testing.T
	rand     *rand.Rand
	tuning   engine.Tuning
	replicas int
	zones    int // 0 if the members have none
	contexts int
	events   []func(*node, *chain)
	nodes    []*node
	chains   []*chain
	trace    []string

	steps      []placement.Step    // those that have been planned, and may still be delivered
	readers    map[peer.ID]peer.ID // as in the latest plan
	streams    bool                // the members may send items with their entries
	isSettling bool
	isCopying  bool
	knowledge
}

// node is a member of the pool.
type node struct {
	*machine
	copies *transfer.Store
	stream *transfer.Stream
	id     peer.ID
	zone   string
	side   int // members reach each other only if they are on the same side of a partition
	backup *vfs.MemFS

	isDraining bool
	approvals  map[*chain]placement.Approval // those that have not been carried out; a restart loses them
	delayed    []func()                      // batches of entries that are on their way
}

func newPool(t *testing.T, seed uint64) *pool {
	rng := rand.New(rand.NewPCG(seed, 1))
	p := &pool{t: t, rand: rng, replicas: pick(rng, []int{1, 2, 2, 2, 3}), zones: pick(rng, []int{0, 0, 1, 2, 3})}
	p.contexts = 2 << rng.IntN(4)
	p.tuning = engine.Tuning{StepAds: pick(rng, []int{1, 2, 256}), SegmentBytes: pick(rng, []uint64{400, 1500, 0})}
	p.streams = rng.IntN(4) > 0
	p.knowledge = newKnowledge()
	for range p.replicas + 1 + rng.IntN(2) {
		p.addNode()
	}
	for i := range pick(rng, []uint64{1, 1, 2}) {
		c := newChain(i)
		c.provider = peer.ID(fmt.Sprint("provider", i))
		p.chains = append(p.chains, c)
		for range 1 + rng.IntN(8) {
			p.publish(nil, c)
		}
	}
	always := func(weight int, event func(*node, *chain)) {
		p.events = append(p.events, slices.Repeat([]func(*node, *chain){event}, weight)...)
	}
	sometimes := func(weight int, event func(*node, *chain)) {
		if rng.IntN(2) == 0 {
			always(weight, event)
		}
	}
	always(14, p.publish)
	always(50, p.read)
	always(15, p.consultMembers)
	always(20, p.followSome)
	if p.streams {
		always(40, p.streamSome)
	}
	always(8, p.plan)
	always(15, p.deliverSome)
	always(35, p.improvise)
	always(4, p.dropEverywhere)
	always(8, p.ask)
	always(15, p.deleteApproved)
	always(20, p.stepUpkeep)
	always(25, func(n *node, _ *chain) { n.must(n.s.Sync()) })
	always(1, func(*node, *chain) { p.settle() })
	always(4, p.freezeOrThaw)
	sometimes(1, p.drain)
	sometimes(3, p.partition)
	sometimes(2, p.losePower)
	sometimes(1, p.failDisk)
	if rng.IntN(2) == 0 {
		always(1, p.replaceDisk)
		always(2, p.backUpOrRestore)
	}
	if rng.IntN(4) == 0 {
		always(1, pick(rng, []func(*node, *chain){p.fork, p.expire, p.resync}))
	}
	return p
}

func (p *pool) run() {
	defer func() {
		if p.t.Failed() {
			p.t.Logf("%d replicas, %d zones, steps of %d:\n%s", p.replicas, p.zones, p.tuning.StepAds, strings.Join(p.trace, "\n"))
		}
	}()
	p.plan(p.nodes[0], nil)
	for range 500 {
		p.step()
	}
	p.settle()
	for _, n := range p.nodes {
		p.discardPieces(n)
		n.checkPostings(p.chains...)
	}
}

// step runs one random event.
func (p *pool) step() {
	time.Sleep(time.Second)
	pick(p.rand, p.events)(pick(p.rand, p.nodes), pick(p.rand, p.chains))
	p.checkStep()
}

func (p *pool) log(n *node, format string, args ...any) {
	if n != nil {
		format = string(n.id) + ": " + format
	}
	p.trace = append(p.trace, fmt.Sprintf(format, args...))
}

func (p *pool) addNode() {
	n := &node{id: peer.ID(fmt.Sprint("m", len(p.nodes)))}
	if p.zones > 0 {
		n.zone = fmt.Sprint("zone", len(p.nodes)%p.zones)
	}
	p.start(n, vfs.NewCrashableMem())
	p.nodes = append(p.nodes, n)
	p.log(n, "joins in %q", n.zone)
}

// start replaces a node's process with one on the given disk.
func (p *pool) start(n *node, disk *vfs.MemFS) {
	n.machine = openMachine(p.t, disk, p.tuning)
	n.copies = transfer.New(n.Logs)
	n.stream = transfer.NewStream(n.Reader)
	n.stream.SetItemBytes(pick(p.rand, []int{10, 20, 200, 1 << 20}))
	n.Spool.SetCapacity(pick(p.rand, []int{2000, 1 << 20, 1 << 20}))
	n.approvals, n.delayed = make(map[*chain]placement.Approval), nil
}

func (p *pool) publish(_ *node, c *chain) {
	context := fmt.Sprint(string(c.publisher), "/", p.rand.IntN(p.contexts))
	p.log(nil, "publish %s", c.publishRandom(p.rand, context).describe())
}

func (p *pool) fork(_ *node, c *chain) {
	p.isForked = true
	c.head = pick(p.rand, c.matching(c.head.follows)).previous
	p.publish(nil, c)
}

func (p *pool) resync(n *node, c *chain) {
	if n.reads(c) {
		p.log(n, "resync %s", string(c.publisher))
		n.must(n.Resync(c.publisher, p.rand.IntN(2) == 0))
	}
}

// expire voids a publisher's segments at one member. The others learn that whenever they contact it.
func (p *pool) expire(n *node, c *chain) {
	p.log(n, "expire %s", string(c.publisher))
	p.hasExpired = true
	n.forget(c, segment.TimeOf(time.Now()))
}

func (p *pool) freezeOrThaw(n *node, _ *chain) {
	isFrozen := p.rand.IntN(4) == 0
	if isFrozen != n.s.Takes("") {
		return
	}
	p.log(n, "frozen: %t", isFrozen)
	n.setFrozen(isFrozen)
}

// maxNodes limits the events that make a pool grow.
const maxNodes = 6

func (p *pool) drain(n *node, _ *chain) {
	if !n.isDraining && len(p.nodes) < maxNodes {
		p.log(n, "drain")
		n.isDraining = true
		p.addNode()
	}
}

func (p *pool) partition(n *node, _ *chain) {
	n.side = p.rand.IntN(2)
	p.log(n, "moves to side %d", n.side)
}

func (p *pool) losePower(n *node, _ *chain) {
	p.log(n, "lose power")
	p.start(n, n.diskAfterPowerLoss(p.rand))
	p.acceptLosses()
}

func (p *pool) failDisk(n *node, _ *chain) {
	p.log(n, "the disk fails")
	n.failAndRecover()
	clear(n.approvals)
	p.acceptLosses()
}

func (p *pool) replaceDisk(n *node, _ *chain) {
	p.log(n, "gets an empty disk")
	p.start(n, vfs.NewCrashableMem())
	p.destroyed++
	p.acceptLosses()
}

// backUpOrRestore copies a node's disk, or returns it to such a copy without telling anybody.
func (p *pool) backUpOrRestore(n *node, _ *chain) {
	if n.backup == nil {
		p.log(n, "back up")
		n.backup = n.diskAfterPowerLoss(p.rand)
		return
	}
	p.log(n, "restore")
	p.start(n, n.backup)
	n.backup = nil
	p.destroyed++
	p.acceptLosses()
}

// settle ends all faults, and runs the protocol until it has nothing to do. The operator only adds the machines that it asks for.
func (p *pool) settle() {
	if p.isCopying {
		return
	}
	p.log(nil, "settle")
	p.isSettling = true
	defer func() { p.isSettling = false }()
	for _, n := range p.nodes {
		n.side, n.delayed = 0, nil
		if len(p.nodes) >= maxNodes {
			n.setFrozen(false)
		}
	}
	p.runUntilIdle()
	if p.isForked { // a removal on an abandoned branch holds until a resync
		for _, c := range p.chains {
			reader := p.node(p.readers[c.publisher])
			reader.must(reader.Resync(c.publisher, false))
		}
		p.runUntilIdle()
	}
	p.checkSettled()
}

func (p *pool) runUntilIdle() {
	for range 30 {
		time.Sleep(time.Second)
		before := p.reports()
		p.steps = nil
		plan := p.planFrom(p.nodes[0])
		if len(plan.Cramped) > 0 || plan.Unplaced > 0 {
			p.addNode()
			continue
		}
		for len(p.steps) > 0 {
			p.deliver(0)
		}
		for _, c := range p.chains {
			p.finishRound(c)
		}
		p.checkStep()
		if len(plan.Steps) == 0 && p.reports() == before {
			return
		}
	}
	p.t.Fatalf("the pool does not settle:\n%s", p.reports())
}

// finishRound lets each member do all that it can for one chain.
func (p *pool) finishRound(c *chain) {
	for _, n := range p.nodes {
		for _, owner := range p.nodes {
			p.followAll(n, owner, c)
		}
		p.deleteApproved(n, c)
		p.ask(n, c)
		p.deleteApproved(n, c)
		n.catchUp(c)
	}
	if reader := p.node(p.readers[c.publisher]); reader != nil && reader.reads(c) {
		p.consultMembers(reader, c)
		if reader.s.Takes(c.publisher) {
			reader.settle(c)
		}
		p.noteItems(reader, c)
	}
	for _, n := range p.nodes {
		n.must(n.s.Sync())
	}
}

// node returns the node with an ID, or nil.
func (p *pool) node(id peer.ID) *node {
	if i := slices.IndexFunc(p.nodes, func(n *node) bool { return n.id == id }); i >= 0 {
		return p.nodes[i]
	}
	return nil
}

// reports returns the reports of all members as text.
func (p *pool) reports() string {
	var b strings.Builder
	for _, n := range p.nodes {
		for _, c := range p.chains {
			fmt.Fprintf(&b, "%s, %s: %+v\n", string(n.id), string(c.publisher), n.report(c))
		}
	}
	return b.String()
}
