package convert_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestPoolScenarios(t *testing.T) {
	// The chain is an argument of pool.publish, and each store one of node.ingest. The numbers are the work after the migration.
	scenarios := map[string]struct {
		chain                          string
		stores                         []string
		copies, read, fetches, ledgers int
	}{
		"equal replicas":           {"ABaAC=B", []string{"+++++++", "+++++++"}, 0, 0, 0, 1},
		"a surplus replica":        {"AB", []string{"++", "++", "++"}, 0, 0, 0, 1},
		"equal backlogs":           {"ABCD", []string{"++.+", "++.+"}, 1, 2, 1, 1},
		"a lagging replica":        {"ABCD", []string{"++", "++++"}, 1, 2, 0, 2},
		"a missed removal":         {"ABa", []string{"++", "+++"}, 0, 1, 0, 2},
		"a missed update":          {"AB=", []string{"++", "+++"}, 0, 1, 0, 2},
		"a reused context":         {"BAaA", []string{"++", "++++"}, 1, 2, 0, 2},
		"repeated multihashes":     {"Aa+BA", []string{"+", "+++.+"}, 2, 4, 1, 2},
		"repeated in a backlog":    {"Aa+", []string{"+", "..+"}, 1, 3, 1, 2},
		"repeated between gaps":    {"Aa+BA", []string{"+", "..+.+"}, 2, 5, 1, 2},
		"pending in one store":     {"AaB", []string{"+++", "+.+"}, 0, 2, 0, 2},
		"divided ranges":           {"ABCDb", []string{"++|+++", "++|+++", "<<+++", "<<+++"}, 0, 3, 0, 2},
		"holders missed a removal": {"ABaA", []string{"++|", "++|", "<<++", "<<++"}, 0, 2, 0, 2},
		"three ranges":             {"ABC", []string{"+|++", "+|++", "<+|+", "<+|+", "<<+", "<<+"}, 0, 3, 0, 3},
	}
	for name, s := range scenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPool(t, storetest.Rand(t))
			p.publish(s.chain)
			p.addStores(s.stores...)
			p.migrate(p.nodes...)
			p.settle()
			p.check()
			got, want := []int{p.copies, p.read, p.fetches(), p.ledgers()}, []int{s.copies, s.read, s.fetches, s.ledgers}
			if !slices.Equal(got, want) {
				t.Errorf("got %d copies, advertisements read, entries fetched and ledgers, want %d", got, want)
			}
			if height := p.node(p.reader).reader.Reading(p.chain.publisher).Height; height != uint64(len(s.chain)) {
				t.Errorf("got the height %d, want %d", height, len(s.chain))
			}
			p.live()
		})
	}
}

func TestFrozenOwnersBecomeHoldersWithoutThePublisher(t *testing.T) {
	p := newPool(t, storetest.Rand(t))
	p.publish("ABCD")
	p.addStores("++|++", "++|++", "<<++", "<<++")
	p.nodes[0].freeze()
	p.nodes[1].freeze()
	p.isDead = true
	p.migrate(p.nodes...)
	p.settle()
	p.check()
	for _, n := range p.nodes[:2] {
		if !n.reader.Logs.Head(p.chain.publisher).IsHolder || n.s.CurrentCounts().Postings != 4 || p.copies > 0 {
			t.Fatalf("after %d copies, %s reports %+v; want a holder with its two items", p.copies, string(n.id), n.report())
		}
	}
	p.isDead = false
	p.live()
}

func TestUnfinishedCopyIsNotReplicated(t *testing.T) {
	p := newPool(t, storetest.Rand(t))
	p.publish("ABC")
	p.addStores("+++", "<<+")
	target := p.nodes[1]
	target.view.interruptCopy(target.view.ads[0])
	var members []convert.Member
	for _, n := range p.nodes {
		n.must(n.s.Close())
		n.start()
		n.must(n.migration.Scan(t.Context()))
		members = append(members, remote{n})
	}
	storetest.Must(t, convert.Name(t.Context(), p.chain.publisher, members))
	p.settle()
	p.check()
	if got, want := p.postings(), uint64(replicas*3*len(p.chain.ads[0].mhs)); got != want {
		t.Errorf("the pool has %d postings, want %d", got, want)
	}
	p.live()
}

func TestUnfinishedCopyStaysIfItsSourceIsLost(t *testing.T) {
	p := newPool(t, storetest.Rand(t))
	p.publish("ABC")
	p.addStores("<<+", "<<+")
	target := p.nodes[1]
	target.view.interruptCopy(target.view.ads[0])
	p.migrate(p.nodes...) // it checks that each store finds the same afterwards
}

func TestLateStore(t *testing.T) {
	// Each case has two stores that migrate together, and one that returns after the pool has read further advertisements.
	for name, stores := range map[string][]string{
		"missed a removal below the floor": {"+++++", "+++++", "++"},
		"has an addition after a removal":  {"++", "++", "+++++"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPool(t, storetest.Rand(t))
			p.publish("ABaAC")
			p.addStores(stores...)
			p.migrate(p.nodes[:2]...)
			p.publish("Db")
			p.settle()
			p.check()
			late := p.nodes[2]
			p.migrate(late)
			p.settle()
			p.check()
			p.live()
		})
	}
}

func TestFurthestStoreDescribesAContext(t *testing.T) {
	for _, stores := range [][]string{{"++", "+++"}, {"+++", "++"}, {"+", "+++", "++"}} {
		p := newPool(t, storetest.Rand(t))
		p.publish("AB=")
		p.addStores(stores...)
		p.isDead = true
		p.migrate(p.nodes...)
		p.settle()
		p.check()
		p.isDead = false
		p.live()
	}
}

func TestLostMigratedItemsAreFetchedAgain(t *testing.T) {
	for name, chain := range map[string]string{"own contexts": "ABCD", "a shared context": "ABAC", "a removal": "ABbC"} {
		t.Run(name, func(t *testing.T) {
			p := newPool(t, storetest.Rand(t))
			p.publish(chain)
			p.addStores("<<++", "<<++", "++|++", "++|++")
			p.migrate(p.nodes...)
			p.followAll()
			p.nodes = p.nodes[:2] // the others have the older range
			p.settle()
			replace := func() {
				reader := p.node(p.reader)
				census := p.placement().Census(p.chain.publisher, reader.report())
				reader.must(reader.reader.Replace(t.Context(), p.chain.publisher, census.Available))
				p.settle()
				p.check()
			}
			replace()
			read, fetches := p.read, p.fetches()
			replace()
			if p.read != read || p.fetches() != fetches {
				t.Errorf("a second census has read %d advertisements and fetched %d, want none", p.read-read, p.fetches()-fetches)
			}
			p.live()
		})
	}
}

func TestExpiryVoidsALateStore(t *testing.T) {
	p := newPool(t, storetest.Rand(t))
	p.publish("AB")
	p.addStores("++")
	late, expiry := p.nodes[0], segment.Time(time.Now().UnixMicro())
	p.migrate(late)
	must(late.reader.Logs.Update("forget", p.chain.publisher, func(tx *factlog.Tx) error {
		tx.Forget(expiry)
		return nil
	}))
	if report := late.report(); len(report.Segments) > 0 || p.postings() > 0 {
		t.Errorf("got %d postings and the report %+v, want nothing after an expiry that follows the last write", p.postings(), report)
	}
}

func TestPowerLossAtEachCall(t *testing.T) {
	rng := storetest.Rand(t)
	stride := scaled(7, 1)
	for call, isInterrupted := 1+rng.IntN(stride), true; isInterrupted; call += stride {
		p := newPool(t, rng)
		p.publish("ABCDEFGHIJKLMNOPQ")
		p.addStores(strings.Repeat("+", 17), strings.Repeat("+", 17))
		before := p.postings()
		p.crashIn = call
		p.migrate(p.nodes...)
		isInterrupted = p.crashIn <= 0
		p.settle()
		p.check()
		if p.copies > 0 || p.read > 0 || p.postings() != before || p.ledgers() != 1 {
			t.Fatalf("after a power loss in call %d: %d copies, %d advertisements read, %d ledgers, and %d postings instead of %d",
				call, p.copies, p.read, p.ledgers(), p.postings(), before)
		}
		for _, n := range p.nodes {
			n.must(n.s.Close())
		}
	}
}

// unfinishedMember fails the last call of Finish among the members that share its counter.
type unfinishedMember struct {
	convert.Member
	callsLeft *int
}

func (m unfinishedMember) Finish(ctx context.Context, publisher peer.ID, result convert.Result) error {
	if *m.callsLeft--; *m.callsLeft == 0 {
		return errPowerLoss
	}
	return m.Member.Finish(ctx, publisher, result)
}

// TestRepeatedNamingKeepsTheNewestCheckpoint leaves one member to name its items alone. That also happens without a failure, if the member
// starts its own call after the others have finished.
func TestRepeatedNamingKeepsTheNewestCheckpoint(t *testing.T) {
	p := newPool(t, storetest.Rand(t))
	p.publish("ABCD")
	p.addStores("++|", "++++", "++++")
	callsLeft := len(p.nodes)
	var members []convert.Member
	for _, n := range p.nodes {
		n.must(n.s.Close())
		n.start()
		n.must(n.migration.Scan(t.Context()))
		members = append(members, unfinishedMember{n.migration, &callsLeft})
	}
	requireError(t, "the first call of Name", convert.Name(t.Context(), p.chain.publisher, members), errPowerLoss)
	storetest.Must(t, convert.Name(t.Context(), p.chain.publisher, members))

	want := p.nodes[1].reader.Reading(p.chain.publisher).Checkpoint
	for _, n := range p.nodes {
		if got := n.reader.Reading(p.chain.publisher); got.Checkpoint != want || got.Height != 4 {
			t.Errorf("%s has the checkpoint %s at height %d, want %s at height 4", string(n.id), got.Checkpoint, got.Height, want)
		}
	}
	p.settle()
	p.check()
}

// randomStates returns an argument of node.ingest for the advertisements after the first taken ones, up to the number end.
func randomStates(rng *rand.Rand, taken, end int) string {
	states := []byte(strings.Repeat("<", taken) + strings.Repeat("+", end-taken))
	for i := taken; i < end && rng.IntN(3) > 0; i++ {
		if pending := taken + rng.IntN(end-taken); rng.IntN(2) == 0 {
			states[pending] = '.'
		}
	}
	return string(states)
}

func TestRandomPools(t *testing.T) {
	seed := seedtest.Seed(t)
	for n := range scaled(3, 30) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, uint64(n)))
			p := newPool(t, rng)
			script := "A"
			for range 6 + rng.IntN(20) {
				script += string("AAABBCDEFaabc="[rng.IntN(14)])
			}
			p.publish(script)
			var stores []string
			handoff := rng.IntN(2) * rng.IntN(len(script))
			for range replicas {
				if handoff > 0 {
					stores = append(stores, strings.Repeat("+", handoff)+"|"+strings.Repeat("+", rng.IntN(len(script)-handoff)))
				}
				stores = append(stores, randomStates(rng, handoff, len(script)-rng.IntN(2)*rng.IntN(len(script)-handoff)))
			}
			stores = append(stores, randomStates(rng, 0, 1+rng.IntN(len(script)))) // it returns late, or never
			t.Logf("chain %s, stores %q", script, stores)
			p.addStores(stores...)
			late := p.nodes[len(p.nodes)-1]
			p.crashIn = rng.IntN(20)
			p.migrate(p.nodes[:len(p.nodes)-1]...)
			p.publish("aAbC"[rng.IntN(5):])
			p.settle()
			p.check()
			if rng.IntN(2) == 0 {
				p.migrate(late)
				p.settle()
				p.check()
			} else {
				p.nodes = p.nodes[:len(p.nodes)-1]
			}
			p.live()
		})
	}
}

// unnamedPool returns a pool of two converted stores with the same three records, which have not been scanned.
func unnamedPool(t *testing.T) *pool {
	p := newPool(t, storetest.Rand(t))
	p.publish("ABC")
	p.addStores("+++", "+++")
	for _, n := range p.nodes {
		n.must(n.s.Close())
		n.start()
	}
	return p
}

func requireError(t *testing.T, operation string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", operation, got, want)
	}
}

func TestUnnamedLogAcceptsNoOtherChange(t *testing.T) {
	p := unnamedPool(t)
	n, publisher := p.nodes[0], p.chain.publisher
	n.losePower()
	if !n.migration.IsUnnamed(publisher) || n.migration.IsUnnamed("other") {
		t.Errorf("got the unnamed publishers %q, want only %q", n.migration.Unnamed(), publisher)
	}
	requireError(t, "Name", convert.Name(t.Context(), publisher, []convert.Member{n.migration}), convert.ErrUnscanned)
	requireError(t, "Finish", n.migration.Finish(t.Context(), publisher, convert.Result{}), convert.ErrUnscanned)
	requireError(t, "Resync", n.reader.Resync(publisher, false), factlog.ErrBusy)
	requireError(t, "Forget", n.reader.Forget(t.Context(), publisher), factlog.ErrBusy)
	requireError(t, "WithdrawLog", n.reader.Logs.WithdrawLog(publisher), factlog.ErrBusy)
	_, err := n.reader.Follow(publisher, nil, nil, nil)
	requireError(t, "Follow", err, factlog.ErrBusy)
}

func TestMemberRejectsBadRequests(t *testing.T) {
	p := unnamedPool(t)
	m, publisher, ctx := p.nodes[0].migration, p.chain.publisher, t.Context()
	storetest.Must(t, m.Scan(ctx))
	items := must(m.List(ctx, publisher, convert.Key{})).Items
	for i := range items {
		born := must(m.Summary(ctx, publisher)).Clock
		items[i].Name, items[i].Time = segment.Name{Segment: segment.ID{Born: born, Nonce: 1}, N: uint32(i + 1)}, born+segment.Time(i)
	}
	changed := func(change func(*convert.Item)) error {
		item := items[0]
		change(&item)
		return m.Assign(ctx, publisher, []convert.Item{item})
	}
	requireError(t, "unknown record", changed(func(item *convert.Item) { item.Key.Record += 99 }), rows.ErrInvalid)
	requireError(t, "no name", changed(func(item *convert.Item) { item.Name.N = 0 }), rows.ErrInvalid)
	requireError(t, "no time", changed(func(item *convert.Item) { item.Time = 0 }), rows.ErrInvalid)
	requireError(t, "walk", changed(func(item *convert.Item) { item.Position = facts.Position{Seen: item.Time} }), rows.ErrInvalid)
	requireError(t, "long page", m.Assign(ctx, publisher, slices.Repeat(items, convert.MaxPageItems)), rows.ErrInvalid)
	requireError(t, "gap", m.Assign(ctx, publisher, items[1:]), engine.ErrConflict)
	requireError(t, "unknown publisher", m.Assign(ctx, "other", items), factlog.ErrNamed)
	requireError(t, "early end", m.Finish(ctx, publisher, convert.Result{}), engine.ErrConflict)

	storetest.Must(t, m.Assign(ctx, publisher, items), m.Assign(ctx, publisher, items))
	requireError(t, "second name", changed(func(item *convert.Item) { item.Name.Segment.Nonce++ }), engine.ErrConflict)
	requireError(t, "needed ledger", m.Finish(ctx, publisher, convert.Result{IsRedundant: true}), engine.ErrConflict)
	storetest.Must(t, storetest.Sound(p.nodes[0].s))
}

// faultyMember changes the pages of a member.
type faultyMember struct {
	convert.Member
	change func(*convert.Page)
}

func (m faultyMember) List(ctx context.Context, publisher peer.ID, after convert.Key) (convert.Page, error) {
	page, err := m.Member.List(ctx, publisher, after)
	m.change(&page)
	return page, err
}

func TestNameRejectsBadPages(t *testing.T) {
	p := unnamedPool(t)
	m := p.nodes[0].migration
	storetest.Must(t, m.Scan(t.Context()))
	for name, change := range map[string]func(*convert.Page){
		"out of order": func(page *convert.Page) { slices.Reverse(page.Items) },
		"endless":      func(page *convert.Page) { *page = convert.Page{} },
		"no position":  func(page *convert.Page) { page.Items[1].Position = facts.Position{} },
	} {
		requireError(t, name, convert.Name(t.Context(), p.chain.publisher, []convert.Member{faultyMember{m, change}}), rows.ErrInvalid)
	}
}

// TestScanResumes cuts the power at the syncs of a scan, and checks that each of those disks yields the digests of an undisturbed one.
func TestScanResumes(t *testing.T) {
	p := newPool(t, storetest.Rand(t))
	p.publish("ABCDEFG")
	for _, a := range p.chain.ads {
		a.mhs = p.chain.w.newMultihashes(20)
	}
	p.addStores("+++++++")
	n := p.nodes[0]
	n.must(n.s.Close())
	n.start()
	n.must(n.s.Close())

	fs := &clonableFS{MemFS: n.fs}
	var disks []*vfs.MemFS
	var isScanning atomic.Bool
	cloneRNG := rand.New(rand.NewPCG(p.rng.Uint64(), 0))
	n.s, n.reader = storetest.OpenReader(t, smallSteps(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if isScanning.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			fs.mu.Lock()
			defer fs.mu.Unlock()
			for _, percent := range []int{0, 50} {
				disks = append(disks, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: cloneRNG}))
			}
		}
		return nil
	}))))
	n.migration = convert.NewStore(n.reader.Logs)
	scan := func() (items []convert.Item) {
		n.must(n.migration.Scan(t.Context()))
		isScanning.Store(false)
		for page, after := (convert.Page{}), (convert.Key{}); !page.IsLast; after = items[len(items)-1].Key {
			page = must(n.migration.List(t.Context(), p.chain.publisher, after))
			items = append(items, page.Items...)
		}
		n.must(n.s.Close())
		return items
	}
	isScanning.Store(true)
	want := scan()
	if len(want) != 7 || want[0].Key.Content.Digest.Count != 20 || len(disks) < 6 {
		t.Fatalf("got %+v after %d syncs, want 7 items of 20 multihashes after at least 3", want, len(disks)/2)
	}
	for i, disk := range disks {
		n.fs = disk
		n.start()
		if i%2 == 1 {
			n.undoLastSavedDigest()
		}
		if got := scan(); !slices.Equal(got, want) {
			t.Fatalf("disk %d of %d has the items %+v, want %+v", i, len(disks), got, want)
		}
	}
}

// undoLastSavedDigest leaves the rows as a crash between the transactions of the scan's first save would. No sync separates those.
func (n *node) undoLastSavedDigest() {
	n.must(n.s.ChangeNow("undo", func(t *state.Tx) error {
		prefix := []byte(rows.PrefixUnscanned)
		return engine.ScanBack(n.s.Rows, prefix, rows.KeyEnd(prefix), func(k, v []byte) error {
			item := must(rows.DecodeOldItem(k, v))
			item.Digest, item.Regions = rows.Digest{}, 0
			return cmp.Or(t.Set(k, rows.Encode(&item)), engine.ErrStop)
		})
	}))
}

func TestDamagedStoreMigrates(t *testing.T) {
	p := unnamedPool(t)
	damaged, intact := p.nodes[0], p.nodes[1]
	damaged.must(damaged.s.Index.MarkLost(), damaged.migration.Scan(t.Context()), intact.migration.Scan(t.Context()))
	damaged.must(convert.Name(t.Context(), p.chain.publisher, []convert.Member{damaged.migration, intact.migration}))
	for id, holding := range intact.report().Segments {
		if holding.Items > 0 && damaged.report().Segments[id].Have > 0 {
			t.Errorf("the damaged store counts as a replica of segment %s", id)
		}
	}
}
