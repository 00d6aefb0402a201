package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/store"
)

// operationLimit is how long TestBenchScaleRecords waits for one operation.
const operationLimit = time.Hour

// TestBenchScaleRecords operates a pool of signpost serve in which one provider has 5 million records, and another has 2 million removals.
// It fails if a lookup fails. It runs only with SIGNPOST_BENCH=1, and SIGNPOST_BENCH_RECORDS sets the number of records.
func TestBenchScaleRecords(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	records, err := strconv.Atoi(envOr("SIGNPOST_BENCH_RECORDS", "5000000"))
	if err != nil || records < 1000 {
		t.Fatal("SIGNPOST_BENCH_RECORDS: want at least 1000")
	}
	b := &recordsBench{t: t, dir: workDir(t), records: records, adder: newLedger(t, "adder"), remover: newLedger(t, "remover")}
	b.fill("m1")
	first := b.start("m1")
	b.advertise(first)

	var second, third *served
	b.measure("copy to a second machine", first, func() {
		second = b.start("m2", first.joinFlags()...)
		b.awaitReplicas(2)
		b.awaitRedundancy(first)
	})
	b.measure("restart", second, func() {
		first.stop()
		first.launch()
		first.ready()
		b.awaitRedundancy(first)
	})
	third = b.start("m3", first.joinFlags()...)
	first.awaitActive(t, 3)
	b.measure("hand off", second, func() {
		b.command(second, "pool", "freeze", first.Pool)
		b.advertise(second)
		b.awaitStores(func(held map[*served]uint64) bool { return held[third] >= 2 })
		b.awaitRedundancy(second)
	})
	b.measure("drain", second, func() {
		b.command(second, "pool", "drain", first.Pool)
		b.awaitStores(func(held map[*served]uint64) bool { return held[first] == 0 })
		b.awaitRedundancy(second)
	})
	b.measure("clean", second, func() {
		b.command(second, "pool", "replication", b.adder.id.String(), "1")
		b.command(second, "pool", "replication", b.remover.id.String(), "1")
		second.awaitOutput(t, "pool clean --dry-run", "would release 2 surplus replicas")
		b.command(second, "pool", "clean")
		b.awaitReplicas(1)
	})
	b.stocks = nil
	b.measure("delete", second, func() {
		b.command(second, "store", "remove-provider", "--whole-pool", b.adder.id.String())
		b.command(second, "store", "remove-provider", "--whole-pool", b.remover.id.String())
		b.awaitReplicas(0)
	})
}

// recordsBench holds the state of TestBenchScaleRecords.
type recordsBench struct {
	t              *testing.T
	dir            string
	records        int
	adder, remover *ledger
	stocks         []stock // what lookups must find
	machines       []*served
}

// fill creates the data directory of a machine, and writes both chains to its store.
func (b *recordsBench) fill(name string) {
	began, data := time.Now(), filepath.Join(b.dir, name)
	startIndexer(b.t, b.dir, name).stop()
	secret, err := secretfile.Read(filepath.Join(data, "index-secret"))
	b.must(err)
	s, err := store.Open(store.Config{Dir: filepath.Join(data, "store"), Secret: secret, MemoryBytes: 2 << 30})
	b.must(err)
	var sample []multihash.Multihash
	for n := 1; n <= b.records; n++ {
		mh := appendNumbered(nil, 0, n)
		b.must(applyNumbered(s, b.adder, 1, n, store.EffectContent, mh))
		if n%100 == 0 {
			sample = append(sample, mh)
		}
	}
	// A first walk applies the newest removals first, so that each of them leaves a tombstone.
	removals := b.records * 2 / 5
	for n := removals; n > 0; n-- {
		b.must(applyNumbered(s, b.remover, 2, n, store.EffectRemove))
	}
	b.adder.head, b.remover.head = numberedAd(1, b.records), numberedAd(2, removals)
	within(b.t, operationLimit, "the checkpoint has passed the removals", func() error {
		if left := s.ProgressSummary(b.remover.id).AppliedCount; left > 0 {
			return fmt.Errorf("%d are left", left)
		}
		return nil
	})
	b.must(s.Close())
	b.stocks = []stock{{b.adder.id, sample}}
	b.t.Logf("stored %d records and %d removals in %v", b.records, removals, time.Since(began).Round(time.Second))
}

// numberedAd returns the CID of advertisement n of a synthetic chain. The first one is number 1.
func numberedAd(chain, n int) cid.Cid {
	if n == 0 {
		return cid.Undef
	}
	return cid.NewCidV1(cid.DagJSON, appendNumbered(nil, chain, n))
}

// applyNumbered applies advertisement n of a synthetic chain, which has its own context.
func applyNumbered(s *store.Store, of *ledger, chain, n int, kind store.EffectKind, mhs ...multihash.Multihash) error {
	ref := store.AdRef{Ad: numberedAd(chain, n), Prev: numberedAd(chain, n-1), Pos: store.Position(n)}
	w, err := s.Begin(store.Ad{AdRef: ref, Publisher: of.id, Provider: of.id, ContextID: ref.Ad.Bytes(), Metadata: bitswap})
	if err != nil {
		return err
	}
	defer w.Abort()
	if len(mhs) > 0 {
		if err := w.Put(mhs); err != nil {
			return err
		}
	}
	_, err = w.Commit(store.Effect{Kind: kind, Verdict: store.Applied})
	return err
}

func (b *recordsBench) must(err error) {
	if err != nil {
		b.t.Helper()
		b.t.Fatal(err)
	}
}

// start starts a machine with the default memory.
func (b *recordsBench) start(name string, flags ...string) *served {
	m := &served{dir: filepath.Join(b.dir, name)}
	m.process = spawn(b.t, b.dir, name, serveArgs(b.t, m.dir, append(flags, "--allow-private", "--replication", "2")...)...)
	m.readyLine = m.ready()
	b.t.Cleanup(func() {
		if m.running() {
			m.kill() // an orderly shutdown would wait for the other replicas
		}
	})
	b.machines = append(b.machines, m)
	return m
}

func (b *recordsBench) command(at *served, args ...string) {
	commandOK(b.t, slices.Concat(args, []string{"--data", at.dir})...)
}

// advertise adds a real advertisement to both chains, and waits until it is found.
func (b *recordsBench) advertise(at *served) {
	for _, publisher := range []*ledger{b.adder, b.remover} {
		publisher.publish(1)
		publisher.announce(at.HTTP)
		eventually(b.t, "the new content is found", func() error { return publisher.want.check(at.HTTP) })
	}
}

// measure runs an operation while a machine gets 200 lookups per second, and logs its time.
func (b *recordsBench) measure(name string, at *served, operation func()) {
	l := load{addr: hostport(at.HTTP), conns: 20, every: 100 * time.Millisecond, stocks: b.stocks, seed: name, stop: new(atomic.Bool)}
	if len(b.stocks) > 0 {
		l.hits = 0.5
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f, err := l.run(3 * operationLimit)
		if err != nil || f.undecided > 0 {
			b.t.Errorf("%s: got %d failed lookups and the error %v, want none", name, f.undecided, err)
		}
		if len(f.took) > 0 {
			b.t.Logf("%s: %.0f s, %d lookups, p99 %.1f ms", name, f.elapsed.Seconds(), len(f.took), milliseconds(f.at(0.99)))
		}
	}()
	defer func() {
		l.stop.Store(true)
		<-ended
	}()
	operation()
}

// awaitStores waits until the numbers of records on the machines meet a condition. A machine that does not answer in time is a failure.
func (b *recordsBench) awaitStores(done func(held map[*served]uint64) bool) {
	within(b.t, operationLimit, "the stores have the expected records", func() error {
		<-time.After(time.Second)
		held := make(map[*served]uint64)
		var counts []uint64
		for _, m := range b.machines {
			held[m] = b.storeOf(m).Records
			counts = append(counts, held[m])
		}
		if !done(held) {
			return fmt.Errorf("they have %v", counts)
		}
		return nil
	})
}

// awaitReplicas waits until the pool stores each record the given number of times.
func (b *recordsBench) awaitReplicas(want int) {
	const mostAdvertised = 100 // the records that advertise adds
	b.awaitStores(func(held map[*served]uint64) bool {
		surplus := -want * b.records
		for _, records := range held {
			surplus += int(records)
		}
		return 0 <= surplus && surplus <= want*mostAdvertised
	})
}

func (b *recordsBench) storeOf(m *served) admin.StoreStatus {
	member, err := membership.NewClient(m.dir)
	b.must(err)
	defer member.HTTP.CloseIdleConnections()
	client, err := admin.NewClient(member.Local.URL(membership.Admin), member.HTTP, "")
	b.must(err)
	status, err := client.Store(b.t.Context())
	b.must(err)
	return status
}

func (b *recordsBench) awaitRedundancy(at *served) {
	within(b.t, operationLimit, "the pool is redundant", func() error {
		<-time.After(time.Second)
		if out := at.run(b.t, "health").stdout; !strings.Contains(out, "the pool would survive") {
			return errors.New(out)
		}
		return nil
	})
}
