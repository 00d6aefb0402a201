package convert_test

// This file does for the tests of pools what the indexers and the assigner do, without a network and without timers.

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/internal/testutil/election"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

const replicas = 2

// pool has one chain, and members that start in the old format.
type pool struct {
	t     *testing.T
	rng   *rand.Rand
	chain *chain // belongs to no store
	nodes []*node

	reader       peer.ID
	isDead       bool // the publisher serves nothing
	copies, read int  // the segments copied and the advertisements read since the migration
	// crashIn is the number of the call of a convert.Member that a power loss interrupts. 0 means none.
	crashIn int
}

// node is a member. Its view of the chain has the same advertisements at positions of its own.
type node struct {
	*world
	p              *pool
	id             peer.ID
	view           *chain
	offset, stride rows.Position
	migration      *convert.Store // nil until the store is converted
}

func newPool(t *testing.T, rng *rand.Rand) *pool {
	return &pool{t: t, rng: rng, chain: (&world{t: t}).newChain("publisher", "provider")}
}

// publish appends an advertisement for each character: an upper-case letter adds to its context, a lower-case one removes it, '=' updates
// the metadata of A, and '+' adds the multihashes of the first advertisement to A again.
func (p *pool) publish(script string) {
	for _, c := range script {
		switch {
		case c == '=':
			p.chain.publish(facts.Update, "A")
		case c == '+':
			p.chain.publish(facts.Addition, "A").mhs = p.chain.ads[0].mhs
		case c >= 'a':
			p.chain.publish(facts.Removal, string(c-'a'+'A'))
		default:
			p.chain.publish(facts.Addition, string(c))
		}
	}
}

func (p *pool) addNode() *node {
	n := &node{world: newWorld(p.t), p: p, id: peer.ID(fmt.Sprint("node", len(p.nodes)))}
	n.offset, n.stride = rows.Position(p.rng.IntN(40)), rows.Position(1+p.rng.IntN(3))
	n.view = n.newChain(p.chain.publisher, p.chain.provider)
	p.nodes = append(p.nodes, n)
	return n
}

// refresh adds the new advertisements to the node's view.
func (n *node) refresh() {
	for _, a := range n.p.chain.ads[len(n.view.ads):] {
		own := *a
		own.Pos = n.offset + a.Pos*n.stride
		n.view.ads = append(n.view.ads, &own)
	}
	n.ads = n.view.ads
}

// ingest gives the old store a state for each of the first advertisements: '+' is applied and '.' pending. '<' precedes the store's range,
// and '|' hands the publisher off between two advertisements.
func (n *node) ingest(states string) {
	n.refresh()
	n.view.assign(rows.RoleOwner)
	taken := strings.Count(states, "<")
	if taken > 0 {
		n.view.setMark(n.view.ads[taken-1])
	}
	ads := n.view.ads[taken:]
	for _, state := range states[taken:] {
		if state == '|' {
			n.view.assign(rows.RoleHolder)
			continue
		}
		n.view.scan(ads[0])
		if state == '+' {
			n.view.apply(ads[0])
		}
		ads = ads[1:]
	}
}

// addStores adds an old store for each argument of node.ingest.
func (p *pool) addStores(states ...string) {
	for _, s := range states {
		p.addNode().ingest(s)
	}
}

// start opens the store as a member of a pool.
func (n *node) start() {
	cfg := smallSteps(n.fs)
	cfg.PoolMember, cfg.SegmentBytes = true, 1000
	n.s, n.reader = storetest.OpenReader(n.t, cfg)
	n.migration = convert.NewStore(n.reader.Logs)
}

// answers omits the last field of each provider, which is the handoff point. That ends with the old role.
func (n *node) answers() []string {
	answers := n.world.answers()
	for i, answer := range answers {
		if strings.HasPrefix(answer, "provider") {
			answers[i] = answer[:strings.LastIndex(answer, " ")]
		}
	}
	return answers
}

// losePower also checks that lookups find the same afterwards.
func (n *node) losePower() {
	want := n.answers()
	n.fs = n.fs.CrashClone(vfs.CrashCloneCfg{})
	n.must(n.s.Close())
	n.start()
	requireSame(n.t, n.answers(), want)
	n.must(storetest.Sound(n.s))
}

// migrate converts some stores together, and checks that the lookups of each stay the same.
func (p *pool) migrate(nodes ...*node) {
	var members []convert.Member
	answers := make(map[*node][]string)
	for _, n := range nodes {
		answers[n] = n.answers()
		n.must(n.s.Close())
		n.start()
		requireSame(p.t, n.answers(), answers[n])
		n.must(n.migration.Scan(p.t.Context()), storetest.Sound(n.s))
		members = append(members, remote{n})
	}
	for {
		p.rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		err := convert.Name(p.t.Context(), p.chain.publisher, members)
		if !errors.Is(err, errPowerLoss) {
			storetest.Must(p.t, err)
			break
		}
	}
	for _, n := range nodes {
		requireSame(p.t, n.answers(), answers[n])
		requireConverted(p.t, n.s)
		if unnamed := n.migration.Unnamed(); len(unnamed) > 0 {
			p.t.Fatalf("%s is still waiting for the names of %q", string(n.id), unnamed)
		}
	}
}

var errPowerLoss = errors.New("power loss")

// remote passes all values through package gob, and injects the power loss of pool.crashIn before or after a call.
type remote struct{ *node }

func overGob[T any](t testing.TB, value T) (decoded T) {
	var b bytes.Buffer
	storetest.Must(t, gob.NewEncoder(&b).Encode(value), gob.NewDecoder(&b).Decode(&decoded))
	return decoded
}

func (r remote) call(fn func() error) error {
	r.p.crashIn--
	if r.p.crashIn != 0 {
		return fn()
	}
	if r.p.rng.IntN(2) == 0 {
		r.must(fn())
	}
	for _, n := range r.p.nodes {
		if n.migration != nil && (n == r.node || r.p.rng.IntN(2) == 0) {
			n.losePower()
		}
	}
	return errPowerLoss
}

func (r remote) Summary(ctx context.Context, publisher peer.ID) (summary convert.Summary, err error) {
	err = r.call(func() error {
		summary, err = r.migration.Summary(ctx, publisher)
		return err
	})
	return overGob(r.t, summary), err
}

func (r remote) List(ctx context.Context, publisher peer.ID, after convert.Key) (page convert.Page, err error) {
	err = r.call(func() error {
		page, err = r.migration.List(ctx, publisher, overGob(r.t, after))
		return err
	})
	return overGob(r.t, page), err
}

func (r remote) Assign(ctx context.Context, publisher peer.ID, items []convert.Item) error {
	return r.call(func() error { return r.migration.Assign(ctx, publisher, overGob(r.t, items)) })
}

func (r remote) Finish(ctx context.Context, publisher peer.ID, result convert.Result) error {
	return r.call(func() error { return r.migration.Finish(ctx, publisher, overGob(r.t, result)) })
}

// members returns the nodes that have been converted.
func (p *pool) members() []*node {
	return slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return n.migration == nil })
}

func (p *pool) node(id peer.ID) *node {
	return p.nodes[slices.IndexFunc(p.nodes, func(n *node) bool { return n.id == id })]
}

// report returns the node's report once its upkeep has finished.
func (n *node) report() segment.Report {
	for more := true; more; {
		must(n.reader.Logs.Update("catch up", n.view.publisher, func(tx *factlog.Tx) error {
			if more = tx.NeedsUpkeep(); more {
				tx.CatchUp()
			}
			return nil
		}))
	}
	n.must(n.s.Sync())
	return must(n.reader.Logs.Report(n.view.publisher))
}

func (p *pool) placement() *placement.Pool {
	view := &placement.Pool{Replicas: replicas}
	for _, n := range p.members() {
		m := placement.Member{ID: n.id, Room: 1 << 30, Reports: map[peer.ID]segment.Report{p.chain.publisher: n.report()}}
		if n.s.Frozen.Load() {
			m.Room = 0
		}
		view.Members = append(view.Members, m)
	}
	return view
}

// followAll passes entries from the owners to all members, until there are no more.
func (p *pool) followAll() {
	publisher := p.chain.publisher
	for more := true; more; {
		more = false
		for _, n := range p.members() {
			for _, owner := range p.members() {
				n.report()
				owner.must(owner.s.Sync()) // it sends only what is durable
				have := n.reader.Logs.Lengths(publisher)
				entries := must(owner.reader.Logs.EntriesBeyond(publisher, have, 1+p.rng.IntN(50)))
				if len(entries) > 0 && slices.Contains(n.reader.Logs.Publishers(), publisher) {
					progress := new(owner.reader.Reading(publisher)).Progress()
					must(n.reader.Follow(publisher, have, entries, &progress))
					more = true
				}
			}
		}
	}
}

// settle runs the planner and the reader until they have nothing to do, and no member differs from the reader.
func (p *pool) settle() {
	p.t.Helper()
	publisher := p.chain.publisher
	for range 10 {
		p.followAll()
		p.reader = election.Reader(p.placement(), publisher, p.reader)
		reader := p.node(p.reader)
		if !p.isDead {
			reader.refresh()
			p.read += reader.view.sync()
		}
		p.followAll()
		plan := p.placement().Plan([]peer.ID{publisher})
		for _, step := range plan.Steps {
			p.node(step.Member).take(step)
		}
		census := p.placement().Census(publisher, reader.report())
		if len(plan.Steps)+len(census.Ahead)+len(census.Divergent) == 0 {
			return
		}
	}
	p.t.Fatalf("the pool does not settle: %+v", p.placement().Members)
}

func (n *node) take(step placement.Step) {
	logs := n.reader.Logs
	switch step.Verb {
	case placement.Own:
		n.must(logs.Own(step.Publisher))
	case placement.Disown:
		n.must(logs.WithdrawLog(step.Publisher))
	case placement.Drop:
		n.must(logs.Withdraw(step.Publisher, []segment.ID{step.Segment}))
	case placement.Copy:
		n.p.copies++
		source := transfer.New(n.p.node(step.Source).reader.Logs)
		n.must(transfer.New(logs).Copy(n.t.Context(), source, []transfer.Segment{{Publisher: step.Publisher, ID: step.Segment}}))
	}
	approval := n.p.placement().Approve(n.id, step.Publisher, n.report())
	n.must(logs.Drop(step.Publisher, approval.Drop), logs.Promise(step.Publisher, approval.Keep))
	if approval.DropLog {
		n.must(logs.DropLog(step.Publisher))
	}
}

// check compares the members' lookups with the chain.
func (p *pool) check() {
	p.t.Helper()
	want := make(map[string]string) // the metadata of each multihash; its newest addition counts
	for _, a := range p.chain.ads {
		for _, mh := range a.mhs {
			want[string(mh)], _ = p.chain.metadataOf(a)
		}
	}
	for i, a := range p.chain.ads {
		for _, mh := range a.mhs {
			var got []string
			for _, n := range p.members() {
				got = slices.AppendSeq(got, maps.Values(storetest.Found(p.t, n.s, mh)))
			}
			metadata := want[string(mh)]
			isWrong := slices.ContainsFunc(got, func(m string) bool { return m != metadata })
			if isWrong || metadata != "" && len(got) < replicas {
				p.t.Fatalf("the members find advertisement %d with the metadata %q, want %d times %q", i+1, got, replicas, metadata)
			}
		}
	}
	for _, n := range p.members() {
		n.must(storetest.Sound(n.s))
	}
	if p.isDead {
		return
	}
	reader := p.node(p.reader)
	if provider, _, _ := records.On(reader.s).Provider(p.chain.provider); !slices.Equal(provider.Addrs, p.chain.head().addrs) {
		p.t.Fatalf("the provider has the addresses %q, want %q", provider.Addrs, p.chain.head().addrs)
	}
}

func (p *pool) postings() (n uint64) {
	for _, node := range p.nodes {
		n += node.s.CurrentCounts().Postings
	}
	return n
}

// fetches returns how often entries have been fetched since the migration.
func (p *pool) fetches() (n int) {
	for _, node := range p.nodes {
		for _, a := range node.view.ads {
			n += a.fetches
		}
	}
	return n
}

// ledgers returns the number of old ledgers in the reader's log.
func (p *pool) ledgers() int {
	return p.node(p.reader).reader.Logs.Head(p.chain.publisher).Ledgers.Len()
}

// live continues the life of a pool that has settled: a resync, and the removal of all contexts.
func (p *pool) live() {
	p.t.Helper()
	before := p.postings()
	storetest.Must(p.t, p.node(p.reader).reader.Resync(p.chain.publisher, p.rng.IntN(2) == 0))
	p.settle()
	p.check()
	if after := p.postings(); after > before {
		p.t.Fatalf("a resync has raised the number of postings from %d to %d", before, after)
	}
	p.publish("=abcdefghijklmnopqrstuvwxyz")
	p.settle()
	p.check()
	if n := p.postings(); n > 0 {
		p.t.Fatalf("%d postings are left after the removal of all contexts", n)
	}
}
