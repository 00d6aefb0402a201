package bench

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	// costMultihashes is the total number of multihashes in the pool. It does not depend on the number of indexers, so that the
	// frontend's cache answers the same share of hits in every pool.
	costMultihashes = 200_000
	// costTurn is how long one costRow is measured before the benchmark switches to the next.
	costTurn = 100 * time.Millisecond
)

// costRoute is a way to look up a multihash.
type costRoute struct {
	name       string
	path       string
	query      string
	accept     string
	missStatus int
}

var (
	cidRoute = costRoute{name: "/cid", path: "/cid/", accept: harness.AsJSON, missStatus: http.StatusNotFound}
	// multihashRoute is the only route whose key is in base58.
	multihashRoute = costRoute{name: "/multihash", path: "/multihash/", accept: harness.AsJSON, missStatus: http.StatusNotFound}
	// kuboRoute imitates Kubo, the IPFS node. It sends the same protocol filter and Accept header as Kubo's routing client (from the boxo
	// library) does when HTTP retrieval is enabled.
	kuboRoute = costRoute{
		name:       "/routing/v1",
		path:       "/routing/v1/providers/",
		query:      "?filter-protocols=transport-bitswap%2Ctransport-ipfs-gateway-http%2Cunknown",
		accept:     "application/x-ndjson,application/json",
		missStatus: http.StatusOK,
	}
)

// costRow is a row of the result table: one kind of lookup at one frontend, and its measurements.
type costRow struct {
	name        string
	servers     []*harness.Process // the daemons behind the frontend
	stocks      []stock
	frontend    func() *harness.Process // returns the frontend, and starts it on the first call
	route       costRoute
	missPercent int
	tls         *tls.Config // nil for plain HTTP

	clients                 []costClient
	lookups                 atomic.Int64
	frontendCPU, indexerCPU time.Duration
}

// costClient sends one GET request for target, which is a path and query. The returned body is valid until the next call.
type costClient func(target []byte) (status int, body []byte, err error)

// TestBenchPoolCost measures the CPU time of all daemons per lookup, for each kind of frontend, each route, and TLS. Each combination is a
// row of the result table. The rows are measured in short alternating turns, so that the ratios between them stay valid on a busy machine.
// The benchmark runs only with SIGNPOST_BENCH=1, and reads:
//
//   - SIGNPOST_BENCH_POOL: the numbers of indexers (default 4);
//   - SIGNPOST_BENCH_POOL_ROW: the total duration of each row (default 3s);
//   - SIGNPOST_BENCH_POOL_ROWS: a regular expression that selects rows by name;
//   - SIGNPOST_BENCH_POOL_RATE: lookups per second (default: as many as 8 connections achieve);
//   - SIGNPOST_BENCH_POOL_OTHER: the absolute path of a second binary, whose pool is measured in the same run.
func TestBenchPoolCost(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	duration, err := time.ParseDuration(envOr("SIGNPOST_BENCH_POOL_ROW", poolRow.String()))
	if err != nil || duration < costTurn {
		t.Fatalf("SIGNPOST_BENCH_POOL_ROW: want a duration of at least %s", costTurn)
	}
	rate, err := strconv.ParseUint(envOr("SIGNPOST_BENCH_POOL_RATE", "0"), 10, 31)
	if err != nil {
		t.Fatalf("SIGNPOST_BENCH_POOL_RATE: %v", err)
	}
	selected, err := regexp.Compile(os.Getenv("SIGNPOST_BENCH_POOL_ROWS"))
	if err != nil {
		t.Fatalf("SIGNPOST_BENCH_POOL_ROWS: %v", err)
	}
	for text := range strings.SplitSeq(envOr("SIGNPOST_BENCH_POOL", "4"), ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			t.Fatalf("SIGNPOST_BENCH_POOL: %q is not a number of indexers", text)
		}
		t.Run(text, func(t *testing.T) {
			rows := startCostRows(t, "", n, selected)
			if other := os.Getenv("SIGNPOST_BENCH_POOL_OTHER"); other != "" {
				own := harness.Binary
				defer func() { harness.Binary = own }()
				harness.Binary = other
				rows = append(rows, startCostRows(t, "other binary, ", n, selected)...)
			}
			measureCosts(t, rows, duration, int(rate))
		})
	}
}

// startCostRows starts a pool of n indexers. It returns the rows whose names match the expression selected, with their clients already
// connected.
func startCostRows(t *testing.T, prefix string, n int, selected *regexp.Regexp) (rows []*costRow) {
	dir := harness.WorkDir(t)
	nodes, poolFile := startPoolNodes(t, dir, n, costMultihashes/n)
	ca := harness.NewAuthority(t, dir, "authority")
	secure := ca.Client("").Transport.(*http.Transport).TLSClientConfig
	frontend := func(name string, args ...string) func() *harness.Process {
		var p *harness.Process
		return func() *harness.Process {
			if p != nil {
				return p
			}
			common := []string{"frontend", "--listen", harness.AnyPort, "--listen-metrics", harness.AnyPort, "--pool", poolFile}
			p = harness.Spawn(t, dir, name, append(common, args...)...)
			if slices.Contains(args, "--index-secret") {
				untilFilters(t, ca.Client(""), p.AwaitReady().Metrics, n)
			}
			return p
		}
	}
	secret := filepath.Join(dir, "secret")
	inMemory := frontend("memory", "--index-secret", secret)
	onDisk := frontend("disk", "--index-secret", secret, "--filter-dir", filepath.Join(dir, "filters"), "--filter-memory", "1MiB")
	askAll := frontend("all")
	withTLS := frontend("tls", append(ca.Issue("frontend"), "--index-secret", secret)...)
	add := func(name string, frontend func() *harness.Process, route costRoute, config *tls.Config) {
		for i, outcome := range []string{"hit", "miss"} {
			row := &costRow{frontend: frontend, route: route, missPercent: 100 * i, tls: config}
			for _, nd := range nodes {
				row.servers, row.stocks = append(row.servers, nd.Process), append(row.stocks, nd.stock)
			}
			row.name = fmt.Sprintf("%s%s, %s, %s", prefix, name, route.name, outcome)
			if selected.MatchString(row.name) {
				row.connect(t)
				row.turn(t, 0) // use the connections now, or the frontend closes them as unused
				rows = append(rows, row)
			}
		}
	}
	add("filters in memory", inMemory, multihashRoute, nil)
	add("filters in memory", inMemory, cidRoute, nil)
	add("filters in memory", inMemory, kuboRoute, nil)
	add("filters on disk", onDisk, multihashRoute, nil)
	add("asks all", askAll, multihashRoute, nil)
	add("asks all", askAll, kuboRoute, nil)
	add("filters in memory with TLS", withTLS, kuboRoute, secure)
	return rows
}

// untilFilters waits until the frontend with the given metrics URL has the filters of n indexers.
func untilFilters(t *testing.T, hc *http.Client, metricsURL string, n int) {
	defer hc.CloseIdleConnections()
	harness.Eventually(t, "the frontend has all filters", func() error {
		resp, err := hc.Get(metricsURL + "/metrics")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		if got := harness.Metric(t, page, "signpost_filter_backends"); got != float64(n) {
			return fmt.Errorf("it has %v of %d", got, n)
		}
		return err
	})
}

// connect creates the row's clients.
func (r *costRow) connect(t *testing.T) {
	ready := r.frontend().AwaitReady()
	addr := harness.HostPort(cmp.Or(ready.Find, ready.HTTP))
	for range poolConns {
		r.clients = append(r.clients, r.newClient(t, addr))
	}
}

// newClient returns a client with its own HTTP/1.1 connection. It avoids http.Transport, which would use more CPU than
// the daemons.
func (r *costRow) newClient(t *testing.T, addr string) costClient {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	if r.tls != nil {
		config := r.tls.Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr)
		conn = tls.Client(conn, config)
	}
	t.Cleanup(func() { conn.Close() })
	in := bufio.NewReader(conn)
	var body bytes.Buffer
	return func(target []byte) (int, []byte, error) {
		_ = conn.SetDeadline(time.Now().Add(harness.Patience))
		if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nAccept: %s\r\n\r\n", target, addr, r.route.accept); err != nil {
			return 0, nil, err
		}
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			return 0, nil, err
		}
		defer resp.Body.Close()
		body.Reset()
		_, err = body.ReadFrom(resp.Body)
		return resp.StatusCode, body.Bytes(), err
	}
}

// turn sends lookups for costTurn, checks the responses, and adds to the row's measurements. A rate of 0 is unlimited.
func (r *costRow) turn(t *testing.T, rate int) {
	frontendBefore, indexersBefore := r.cpu(t)
	providers := make([][]byte, len(r.stocks))
	for i, s := range r.stocks {
		providers[i] = []byte(`"ID":"` + s.provider.String() + `"`)
	}
	start := time.Now()
	var g errgroup.Group
	for n, ask := range r.clients {
		g.Go(func() error {
			var target []byte
			for sent := n; time.Since(start) < costTurn; sent += len(r.clients) {
				if rate > 0 {
					<-time.After(time.Until(start.Add(time.Duration(sent) * time.Second / time.Duration(rate))))
				}
				node, hit := rand.N(len(r.stocks)), rand.N(100) >= r.missPercent
				target = r.appendTarget(target[:0], r.stocks[node].mhs, hit)
				status, body, err := ask(target)
				switch {
				case err != nil:
					return err
				case status == http.StatusServiceUnavailable: // an indexer was too slow on a busy machine
				case hit && status == http.StatusOK && bytes.Contains(body, providers[node]),
					!hit && status == r.route.missStatus && !bytes.Contains(body, []byte(`"ID"`)):
					r.lookups.Add(1)
				default:
					return fmt.Errorf("GET %s: got %d %s", target, status, body)
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatalf("%s: %v", r.name, err)
	}
	frontend, indexers := r.cpu(t)
	r.frontendCPU += frontend - frontendBefore
	r.indexerCPU += indexers - indexersBefore
}

// appendTarget appends the request target for one of the stored multihashes, or for a random one if hit is false.
func (r *costRow) appendTarget(b []byte, stored []multihash.Multihash, hit bool) []byte {
	mh := stored[rand.N(len(stored))]
	if !hit {
		mh = slices.Clone(mh)
		binary.BigEndian.PutUint64(mh[2:], rand.Uint64())
	}
	b = append(b, r.route.path...)
	if r.route == multihashRoute {
		return append(b, mh.B58String()...)
	}
	return append(rig.AppendCID(b, mh), r.route.query...)
}

// cpu returns the CPU time that the row's daemons have used so far.
func (r *costRow) cpu(t *testing.T) (frontend, indexers time.Duration) {
	for _, p := range r.servers {
		indexers += preciseCPU(t, p)
	}
	return preciseCPU(t, r.frontend()), indexers
}

// preciseCPU reads the CPU clock of a process. The times in /proc are too coarse for one turn.
func preciseCPU(t *testing.T, p *harness.Process) time.Duration {
	clock := int32(^p.Daemon.PID()<<3 | 2) // as clock_getcpuclockid(3) computes it
	var now unix.Timespec
	if err := unix.ClockGettime(clock, &now); err != nil {
		t.Fatalf("CPU time of %s: %v", p.Name, err)
	}
	return time.Duration(now.Nano())
}

// measureCosts measures each row for the given duration, and logs the table.
func measureCosts(t *testing.T, rows []*costRow, duration time.Duration, rate int) {
	if len(rows) == 0 {
		t.Fatal("SIGNPOST_BENCH_POOL_ROWS matches no row")
	}
	for _, r := range rows {
		for range poolWarm / costTurn {
			r.turn(t, rate)
		}
		r.lookups.Store(0)
		r.frontendCPU, r.indexerCPU = 0, 0
	}
	for range duration / costTurn {
		for _, i := range rand.Perm(len(rows)) {
			rows[i].turn(t, rate)
		}
	}
	var table strings.Builder
	table.WriteString("| lookup | lookups/s | us of CPU: frontend | indexers | total | ratio to the first row |\n|---|---|---|---|---|---|\n")
	cost := func(r *costRow, cpu time.Duration) float64 { return perUnit(cpu, int(r.lookups.Load())) }
	first := cost(rows[0], rows[0].frontendCPU+rows[0].indexerCPU)
	for _, r := range rows {
		total := cost(r, r.frontendCPU+r.indexerCPU)
		fmt.Fprintf(&table, "| %s | %.0f | %.1f | %.1f | %.1f | %.2f |\n", r.name, float64(r.lookups.Load())/duration.Seconds(),
			cost(r, r.frontendCPU), cost(r, r.indexerCPU), total, total/first)
	}
	t.Logf("\n%s", table.String())
}
