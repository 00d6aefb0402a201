package bench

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

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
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
	b := &recordsBench{
		t: t, dir: harness.WorkDir(t), records: records, adder: harness.NewLedger(t, "adder"), remover: harness.NewLedger(t, "remover"),
	}
	b.fill("m1")
	first := b.start("m1")
	b.advertise(first)

	var second, third *harness.Served
	b.measure("copy to a second machine", first, func() {
		second = b.start("m2", first.JoinFlags()...)
		b.awaitReplicas(2)
		b.awaitRedundancy(first)
	})
	b.measure("restart", second, func() {
		first.Stop()
		first.Launch()
		first.AwaitReady()
		b.awaitRedundancy(first)
	})
	third = b.start("m3", first.JoinFlags()...)
	first.AwaitActive(t, 3)
	b.measure("hand off", second, func() {
		b.command(second, "pool", "freeze", first.Pool)
		b.advertise(second)
		b.awaitStores(func(held map[*harness.Served]uint64) bool { return held[third] >= 2 })
		b.awaitRedundancy(second)
	})
	b.measure("drain", second, func() {
		b.command(second, "pool", "drain", first.Pool)
		b.awaitStores(func(held map[*harness.Served]uint64) bool { return held[first] == 0 })
		b.awaitRedundancy(second)
	})
	b.measure("clean", second, func() {
		b.command(second, "pool", "replication", b.adder.ID.String(), "1")
		b.command(second, "pool", "replication", b.remover.ID.String(), "1")
		harness.Eventually(t, "both replicas are surplus", func() error {
			if said := second.Run(t, "pool", "clean", "--dry-run").Stderr; !strings.Contains(said, "would release 2 surplus replicas") {
				return errors.New(said)
			}
			return nil
		})
		b.command(second, "pool", "clean")
		b.awaitReplicas(1)
	})
	b.stocks = nil
	b.measure("delete", second, func() {
		b.command(second, "store", "remove-provider", "--whole-pool", b.adder.ID.String())
		b.command(second, "store", "remove-provider", "--whole-pool", b.remover.ID.String())
		b.awaitReplicas(0)
	})
}

// recordsBench holds the state of TestBenchScaleRecords.
type recordsBench struct {
	t              *testing.T
	dir            string
	records        int
	adder, remover *harness.Ledger
	stocks         []stock // what lookups must find
	machines       []*harness.Served
}

// fill creates the data directory of a machine, and writes both chains to its store.
func (b *recordsBench) fill(name string) {
	began, data := time.Now(), filepath.Join(b.dir, name)
	harness.StartIndexer(b.t, b.dir, name).Stop()
	secret, err := secretfile.Read(filepath.Join(data, "index-secret"))
	b.must(err)
	s, err := store.Open(store.Config{Dir: filepath.Join(data, "store"), Secret: secret, MemoryBytes: 2 << 30})
	b.must(err)
	var sample []multihash.Multihash
	additions := storefill.NewChain(b.adder.ID, b.adder.ID)
	for n := 1; n <= b.records; n++ {
		mh := appendNumbered(nil, 0, n)
		additions.Add(b.t, s.Reader, string(mh), string(harness.Bitswap), mh)
		if n%100 == 0 {
			sample = append(sample, mh)
		}
	}
	removals, remover := b.records*2/5, storefill.NewChain(b.remover.ID, b.remover.ID)
	for n := range removals {
		remover.Remove(b.t, s.Reader, fmt.Sprint(n))
	}
	b.adder.Head, b.remover.Head = additions.Head, remover.Head
	b.must(s.Close())
	b.stocks = []stock{{b.adder.ID, sample}}
	b.t.Logf("stored %d records and %d removals in %v", b.records, removals, time.Since(began).Round(time.Second))
}

func (b *recordsBench) must(err error) {
	if err != nil {
		b.t.Helper()
		b.t.Fatal(err)
	}
}

// start starts a machine with the default memory.
func (b *recordsBench) start(name string, flags ...string) *harness.Served {
	m := &harness.Served{Dir: filepath.Join(b.dir, name)}
	m.Process = harness.Spawn(b.t, b.dir, name, harness.ServeArgs(b.t, m.Dir, append(flags, "--allow-private", "--replication", "2")...)...)
	m.ReadyLine = m.AwaitReady()
	b.t.Cleanup(func() {
		if m.Running() {
			m.Kill() // an orderly shutdown would wait for the other replicas
		}
	})
	b.machines = append(b.machines, m)
	return m
}

func (b *recordsBench) command(at *harness.Served, args ...string) {
	harness.CommandOK(b.t, slices.Concat(args, []string{"--data", at.Dir})...)
}

// advertise adds a real advertisement to both chains, and waits until it is found.
func (b *recordsBench) advertise(at *harness.Served) {
	for _, publisher := range []*harness.Ledger{b.adder, b.remover} {
		publisher.Publish(1)
		publisher.Announce(at.HTTP)
		harness.Eventually(b.t, "the new content is found", func() error { return publisher.Want.Check(at.HTTP) })
	}
}

// measure runs an operation while a machine gets 200 lookups per second, and logs its time.
func (b *recordsBench) measure(name string, at *harness.Served, operation func()) {
	l := load{
		addr: harness.HostPort(at.HTTP), conns: 20, every: 100 * time.Millisecond, stocks: b.stocks, seed: name, stop: new(atomic.Bool),
	}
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
func (b *recordsBench) awaitStores(done func(held map[*harness.Served]uint64) bool) {
	harness.Within(b.t, operationLimit, "the stores have the expected records", func() error {
		<-time.After(time.Second)
		held := make(map[*harness.Served]uint64)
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
	b.awaitStores(func(held map[*harness.Served]uint64) bool {
		surplus := -want * b.records
		for _, records := range held {
			surplus += int(records)
		}
		return 0 <= surplus && surplus <= want*mostAdvertised
	})
}

func (b *recordsBench) storeOf(m *harness.Served) admin.StoreStatus {
	member, err := membership.NewClient(m.Dir)
	b.must(err)
	defer member.HTTP.CloseIdleConnections()
	client, err := admin.NewClient(member.Local.URL(membership.Admin), member.HTTP, "")
	b.must(err)
	status, err := client.Store(b.t.Context())
	b.must(err)
	return status
}

func (b *recordsBench) awaitRedundancy(at *harness.Served) {
	harness.Within(b.t, operationLimit, "the pool is redundant", func() error {
		<-time.After(time.Second)
		if out := at.Run(b.t, "health").Stdout; !strings.Contains(out, "the pool would survive") {
			return errors.New(out)
		}
		return nil
	})
}
