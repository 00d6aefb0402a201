package e2e

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
)

// TestBenchServe compares the CPU time per lookup of "signpost serve" on one machine with that of a standalone indexer that has the same
// content. The CPU time includes the daemons' background work. The benchmark runs only with SIGNPOST_BENCH=1.
func TestBenchServe(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	dir := workDir(t)
	ix, s := startIndexer(t, dir, "indexer"), startServed(t, dir, "serve", "--allow-private")
	c := newChain(t, "publisher")
	c.codec = schema.DagCBOR
	content := stock{c.id, multihashes("content", costMultihashes)}
	c.push(c.ad("content", c.entries(content.mhs, benchChunkSize)[0]))
	c.announce(ix.Ingest)
	c.announce(s.HTTP)
	untilIndexed(t, ix.Ingest, c.head)
	untilIndexed(t, s.HTTP, c.head)
	commandOK(t, "store", "compact", "--admin", ix.Admin)
	commandOK(t, "store", "compact", "--data", s.dir)
	rows := []*costRow{
		{name: "signpost indexer", stocks: []stock{content}, frontend: func() *process { return ix.process }},
		{name: "signpost serve", stocks: []stock{content}, frontend: func() *process { return s.process }},
	}
	for _, r := range rows {
		r.route, r.missPercent = cidRoute, productionMissPercent
		r.connect(t)
		r.turn(t, 0) // use the connections now, or the daemon closes them as unused
	}
	measureCosts(t, rows, 10*time.Second, productionRate)
}

// TestBenchServePool compares the CPU time per lookup of "signpost serve" on two and three machines with that on one. It measures twice:
// at rest, and while a third of the publishers are dead and the others publish. The CPU time is that of all machines, and includes their
// background work and ingest. The benchmark runs only with SIGNPOST_BENCH=1.
func TestBenchServePool(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	const publishers, dying = 12, 4
	pools := [][]*served{startMachines(t, 1), startMachines(t, 2), startMachines(t, 3), startMachines(t, 1)}
	var chains []*chain
	var stocks []stock
	var dead atomic.Bool
	for n := range publishers {
		c := newChain(t, fmt.Sprint("publisher ", n))
		blocks := ipnisync.NewHandler(c.mem)
		c.addr = c.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if n < dying && dead.Load() {
				panic(http.ErrAbortHandler)
			}
			blocks.ServeHTTP(w, r)
		}))
		content := stock{c.id, multihashes(c.id.String(), costMultihashes/publishers)}
		c.push(c.ad("content", c.entries(content.mhs, benchChunkSize)[0]))
		for _, machines := range pools {
			c.announce(machines[0].HTTP)
		}
		chains, stocks = append(chains, c), append(stocks, content)
	}
	for _, m := range slices.Concat(pools...) {
		for _, c := range chains {
			untilIndexed(t, m.HTTP, c.head)
		}
		commandOK(t, "store", "compact", "--data", m.dir)
	}
	time.Sleep(18 * time.Second) // after a machine has joined, lookups query all machines for 15 seconds and one poll
	var rows []*costRow
	for _, machines := range pools[:3] {
		rows = append(rows, serveCostRow(t, machines, 1, stocks))
		if len(machines) > 1 {
			rows = append(rows, serveCostRow(t, machines, len(machines), stocks))
		}
	}
	// Half the rate costs more per lookup even without a pool, because more lookups have to wake a thread.
	unrelated := serveCostRow(t, slices.Concat(pools[0], pools[3]), 2, stocks)
	unrelated.name = "two pools of 1, clients at both"
	rows = append(rows, unrelated)
	t.Log("at rest:")
	measureCosts(t, rows, 5*time.Second, productionRate)

	advertise := func(c *chain) {
		c.add(c.head.String(), multihashes(c.head.String(), 10))
		for _, machines := range pools {
			if err := sendOnce(t, machines[0].HTTP, c.announced()); err != nil {
				t.Error(err)
			}
		}
	}
	dead.Store(true)
	for _, c := range chains[:dying] {
		advertise(c)
	}
	stop := make(chan struct{})
	defer func() { stop <- struct{}{} }()
	go func() {
		for n, tick := 0, time.Tick(time.Second); ; n++ {
			select {
			case <-stop:
				return
			case <-tick:
				advertise(chains[dying+n%(publishers-dying)])
			}
		}
	}()
	t.Log("with dead publishers, and one advertisement per second:")
	measureCosts(t, rows, 5*time.Second, productionRate)
}

// startMachines starts a pool of n machines with the default settings.
func startMachines(t *testing.T, n int) (machines []*served) {
	dir := workDir(t)
	for i := range n {
		flags := []string{"--allow-private"}
		if i > 0 {
			flags = append(flags, machines[0].joinFlags()...)
		}
		m := startServed(t, dir, fmt.Sprint("m", i+1), flags...)
		t.Cleanup(m.kill) // an orderly shutdown would wait for the other replicas
		machines = append(machines, m)
	}
	machines[0].awaitActive(t, n)
	return machines
}

// serveCostRow returns a row whose connections are spread over the given number of a pool's machines. The column "frontend" is the first
// machine, and the column "indexers" the others.
func serveCostRow(t *testing.T, machines []*served, entries int, stocks []stock) *costRow {
	r := &costRow{
		name:   fmt.Sprintf("pool of %d, clients at %d", len(machines), entries),
		stocks: stocks, route: cidRoute, missPercent: productionMissPercent,
		frontend: func() *process { return machines[0].process },
	}
	for _, m := range machines[1:] {
		r.servers = append(r.servers, m.process)
	}
	for n := range poolConns {
		r.clients = append(r.clients, r.newClient(t, hostport(machines[n%entries].HTTP)))
	}
	r.turn(t, 0) // use the connections now, or the daemons close them as unused
	return r
}
