package bench

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
	"github.com/signpost-index/signpost/store"
)

const (
	idleIndexers = 3
	// publisherMemory is the number of bytes by which each publisher in the pool raises each indexer's memory limit.
	publisherMemory = 16 << 10
	// idleAfter is how long a pool must go without polling any publisher to be considered idle.
	idleAfter = 10 * time.Second
	// idleTimeout limits how long a pool may take to become idle.
	idleTimeout = 20 * time.Minute
)

// TestBenchIdlePool measures the CPU time and the traffic of pools with different numbers of publishers, at rest and while one publisher
// advertises every second. Each pool has three indexers, two replicas, an assigner and a frontend. All pools run at the same time, so
// that their ratios hold on a busy machine. It runs only with SIGNPOST_BENCH=1, and reads:
//
//   - SIGNPOST_BENCH_PUBLISHERS: the numbers of publishers (default 10,10000);
//   - SIGNPOST_BENCH_SEGMENTS: the number of segments of each publisher (default 1);
//   - SIGNPOST_BENCH_IDLE_FOR: the duration of each of the two measurements (default 2m, the longest period of any regular task).
func TestBenchIdlePool(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	duration, err := time.ParseDuration(envOr("SIGNPOST_BENCH_IDLE_FOR", "2m"))
	if err != nil || duration < time.Second {
		t.Fatal("SIGNPOST_BENCH_IDLE_FOR: want a duration of at least 1s")
	}
	segments, err := strconv.Atoi(envOr("SIGNPOST_BENCH_SEGMENTS", "1"))
	if err != nil || segments < 1 {
		t.Fatal("SIGNPOST_BENCH_SEGMENTS: want a positive number")
	}
	var pools []*idlePool
	for text := range strings.SplitSeq(envOr("SIGNPOST_BENCH_PUBLISHERS", "10,10000"), ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < idleIndexers {
			t.Fatalf("SIGNPOST_BENCH_PUBLISHERS: %q is not a number of at least %d", text, idleIndexers)
		}
		pools = append(pools, startIdlePool(t, n, segments))
	}
	for _, p := range pools {
		p.untilIdle(t)
	}
	t.Run("rest", func(t *testing.T) { measureIdlePools(t, pools, duration, func(*idlePool) {}) })
	t.Run("active", func(t *testing.T) {
		measureIdlePools(t, pools, duration, (*idlePool).advertise)
		for _, p := range pools {
			p.want.MustFind(t, p.frontend.AwaitReady().HTTP, "after the advertisements")
		}
	})
}

// idlePool is a pool that has indexed all of its publishers. Only the publisher in the field active publishes new advertisements.
type idlePool struct {
	publishers         int
	indexers           []*harness.Indexer
	assigner, frontend *harness.Process
	started            time.Time
	polls              atomic.Int64 // number of head requests that the inactive publishers have received
	traffic            atomic.Int64 // number of bytes that the daemons have sent to each other

	active *harness.Chain
	ads    int
	want   harness.Index // the content of the active publisher
}

func startIdlePool(t *testing.T, publishers, segments int) *idlePool {
	p := &idlePool{publishers: publishers, active: harness.NewChain(t, "active"), want: make(harness.Index)}
	dir := harness.WorkDir(t)
	secret, secretFile := make([]byte, 32), filepath.Join(dir, "secret")
	if err := os.WriteFile(secretFile, secret, 0o600); err != nil {
		t.Fatal(err)
	}
	p.prepareStores(t, dir, secret, segments)

	p.started = time.Now()
	var lines []string
	for i := range idleIndexers {
		ix := harness.StartIndexer(t, dir, fmt.Sprint("indexer-", i), "--assigned-only", "--index-secret", secretFile, "--freeze-at", "-1",
			"--store-memory", "512MiB", "--ingest-memory", fmt.Sprint(512<<20+publishers*publisherMemory))
		p.indexers = append(p.indexers, ix)
		lines = append(lines, "find="+p.counted(t, ix.Find)+" ingest="+p.counted(t, ix.Ingest)+" admin="+p.counted(t, ix.Admin))
	}
	listen := harness.FreeAddr(t)
	assignerURL := p.counted(t, "http://"+listen)
	p.assigner = harness.Spawn(t, dir, "assigner", "assigner", "--listen", listen, "--advertise-url", assignerURL, "--replication", "2",
		"--pool", harness.WritePoolLines(t, dir, lines...), "--identity", filepath.Join(dir, "assigner.key"), "--listen-p2p", "none",
		"--listen-admin", harness.AnyPort, "--journal", filepath.Join(dir, "journal"))
	p.assigner.AwaitReady()
	p.frontend = harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--assigner", assignerURL)
	p.frontend.AwaitReady()
	p.advertise()
	return p
}

// prepareStores writes the chains of the inactive publishers directly to the indexers' stores, which is much faster than ingesting them. It
// also starts a server for the heads of these chains.
func (p *idlePool) prepareStores(t *testing.T, dir string, secret []byte, segments int) {
	heads := make(map[string][]byte, p.publishers)
	var served sync.RWMutex
	served.Lock()
	defer served.Unlock()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		served.RLock()
		defer served.RUnlock()
		p.polls.Add(1)
		if head := heads[r.URL.Path]; head != nil {
			_, _ = w.Write(head) // if the write fails, the indexer retries
		} else {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)

	stores, owned := make([]*store.Store, idleIndexers), make([][]peer.ID, idleIndexers)
	for i := range stores {
		var err error
		stores[i], err = store.Open(store.Config{Dir: filepath.Join(dir, fmt.Sprint("indexer-", i), "store"), Secret: secret})
		if err != nil {
			t.Fatal(err)
		}
	}
	for n := range p.publishers - 1 {
		name := fmt.Sprint("publisher ", n)
		c, mhs := &harness.Chain{Key: harness.KeyOf(t, name)}, harness.Multihashes(name, segments)
		id, err := peer.IDFromPrivateKey(c.Key)
		addr := harness.AddrOf(t, fmt.Sprint(server.URL, "/", n)).String()
		i := n % idleIndexers // the pool adds the second replica
		owned[i] = append(owned[i], id)
		err = errors.Join(err, storeChain(stores[i], id, addr, mhs))
		if err != nil {
			t.Fatal(err)
		}
		heads[fmt.Sprintf("/%d/ipni/v1/ad/head", n)] = harness.RenderHead(t, c, harness.Raw(mhs[len(mhs)-1])).Body
	}
	for i, s := range stores {
		if err := errors.Join(append(s.Open(owned[i], time.Now()), s.Close())...); err != nil {
			t.Fatal(err)
		}
	}
}

// storeChain stores an advertisement for each multihash, each in a segment of its own. An advertisement's CID has the same multihash.
func storeChain(s *store.Store, publisher peer.ID, addr string, mhs []multihash.Multihash) error {
	chain := storefill.Chain{Publisher: publisher, Provider: publisher, Addrs: []string{harness.ProviderAddr}}
	for n, mh := range mhs {
		ad := chain.Next(facts.Addition, fmt.Sprint(n), string(harness.Bitswap))
		ad.CID = harness.Raw(mh)
		chain.Head = ad.CID
		if err := storefill.Apply(s.Reader, publisher, ad, mh); err != nil {
			return err
		}
		if err := s.Reader.Logs.Seal(publisher, s.Reader.Logs.OpenSegment(publisher)); err != nil {
			return err
		}
	}
	return s.SetPublisherAddrs(publisher, []string{addr})
}

// counted starts a TCP proxy for url and returns the proxy's URL. The proxy adds the number of bytes that it forwards to p.traffic.
func (p *idlePool) counted(t *testing.T, url string) string {
	return "http://" + startCountingProxy(t, harness.HostPort(url), &p.traffic).Addr().String()
}

// startCountingProxy starts a TCP proxy for addr, which adds the number of bytes that it forwards to traffic.
func startCountingProxy(t *testing.T, addr string, traffic *atomic.Int64) net.Listener {
	ln, err := net.Listen("tcp", harness.AnyPort)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(countingWriter{to, traffic}, from) // on an error, the daemons see the connection close
		to.Close()
		from.Close()
	}
	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", addr)
			if err != nil {
				in.Close()
				continue
			}
			go forward(out, in)
			go forward(in, out)
		}
	}()
	return ln
}

type countingWriter struct {
	w     io.Writer
	total *atomic.Int64
}

func (c countingWriter) Write(b []byte) (int, error) {
	c.total.Add(int64(len(b)))
	return c.w.Write(b)
}

// advertise publishes and announces an advertisement with three multihashes.
func (p *idlePool) advertise() {
	p.ads++
	context := fmt.Sprint("context ", p.ads)
	mhs := harness.Multihashes(context, 3)
	p.active.Add(context, mhs)
	p.active.Announce(p.assigner.AwaitReady().HTTP)
	p.want.With(harness.NewHolding(p.active.ID, []byte(context), harness.Bitswap), mhs)
}

// untilIdle waits until the pool is healthy, and the indexers have finished polling all publishers after startup.
func (p *idlePool) untilIdle(t *testing.T) {
	harness.Within(t, idleTimeout, "the pool is replicated", func() error {
		resp, err := harness.Client.Get(p.assigner.AwaitReady().Admin + health.Path)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var report health.Report
		if err := json.NewDecoder(resp.Body).Decode(&report); err != nil {
			return err
		}
		if !strings.HasPrefix(report.Survival, "the pool would survive") {
			return errors.New(report.Survival)
		}
		return nil
	})
	polls, lastPoll := int64(0), time.Now()
	harness.Within(t, idleTimeout, "the pool is idle", func() error {
		// Expect four polls per publisher: each of its two owners polls at startup, and again when the assigner tells it to.
		if now := p.polls.Load(); now != polls || now < int64(2*2*(p.publishers-1)) && time.Since(p.started) < time.Minute {
			polls, lastPoll = now, time.Now()
		}
		if time.Since(lastPoll) < idleAfter {
			return fmt.Errorf("%d heads were requested", polls)
		}
		return nil
	})
	t.Logf("%d publishers: idle %.0f s after the start", p.publishers, lastPoll.Sub(p.started).Seconds())
}

// idleCost is the CPU time and the traffic that a pool has used.
type idleCost struct {
	indexers, assigner, frontend time.Duration
	bytes                        int64
}

func (p *idlePool) cost(t *testing.T) idleCost {
	c := idleCost{assigner: preciseCPU(t, p.assigner), frontend: preciseCPU(t, p.frontend), bytes: p.traffic.Load()}
	for _, ix := range p.indexers {
		c.indexers += preciseCPU(t, ix.Process)
	}
	return c
}

func (c idleCost) minus(d idleCost) idleCost {
	return idleCost{c.indexers - d.indexers, c.assigner - d.assigner, c.frontend - d.frontend, c.bytes - d.bytes}
}

func (c idleCost) cpu() time.Duration { return c.indexers + c.assigner + c.frontend }

// measureIdlePools measures the pools for the given duration, and logs the results as a table. Once per second, it calls everySecond for
// each pool.
func measureIdlePools(t *testing.T, pools []*idlePool, duration time.Duration, everySecond func(*idlePool)) {
	costs := make([]idleCost, len(pools))
	for i, p := range pools {
		costs[i] = p.cost(t)
	}
	start, tick := time.Now(), time.Tick(time.Second)
	for range duration / time.Second {
		for _, p := range pools {
			everySecond(p)
		}
		<-tick
	}
	seconds := time.Since(start).Seconds()
	percent := func(d time.Duration) float64 { return 100 * d.Seconds() / seconds }
	var table strings.Builder
	table.WriteString("| publishers | % of a core: indexers | assigner | frontend | total | ratio | kB/s | ratio " +
		"| peak MiB: an indexer | assigner | frontend |\n" + strings.Repeat("|---", 11) + "|\n")
	for i, p := range pools {
		c := p.cost(t).minus(costs[i])
		costs[i] = c
		fmt.Fprintf(&table, "| %d | %.2f | %.2f | %.2f | %.2f | %.2f | %.1f | %.2f | %d | %d | %d |\n", p.publishers,
			percent(c.indexers), percent(c.assigner), percent(c.frontend), percent(c.cpu()), c.cpu().Seconds()/costs[0].cpu().Seconds(),
			float64(c.bytes)/1000/seconds, float64(c.bytes)/float64(costs[0].bytes),
			harness.PeakMemory(t, p.indexers[0].Process)>>20, harness.PeakMemory(t, p.assigner)>>20, harness.PeakMemory(t, p.frontend)>>20)
	}
	t.Logf("\n%s", table.String())
}
