package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// indexOnNetwork publishes n multihashes, sends the announce to announceTo, and waits until indexer has indexed them. It returns the last multihash.
func indexOnNetwork(p *harness.NetPool, n int, announceTo, indexer *harness.NetDaemon) multihash.Multihash {
	p.T.Helper()
	b := harness.NewLedger(p.T, "publisher")
	b.Addr = harness.AddrOf(p.T, p.Outside.Serve(ipnihttp.NewHandler(b.Mem)))
	b.Publish(n)
	if err := message.NewSender(p.Outside.Client).Send(p.T.Context(), announceTo.URL(harness.NetIngestPort), b.Announced()); err != nil {
		p.T.Fatal(err)
	}
	key := b.Ads[0].Multihashes[n-1]
	harness.Eventually(p.T, "the content is indexed", func() error { return lookUpOnNetwork(p, indexer, key, http.StatusOK) })
	return key
}

func getOnNetwork(p *harness.NetPool, url string) (status int, body string, err error) {
	resp, err := p.Outside.Client.Get(url)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b), err
}

func lookUpOnNetwork(p *harness.NetPool, at *harness.NetDaemon, key multihash.Multihash, want int) error {
	status, _, err := getOnNetwork(p, at.URL(harness.NetFindPort)+"/multihash/"+key.B58String())
	if err == nil && status != want {
		return fmt.Errorf("got status %d, want %d", status, want)
	}
	return err
}

// followsOnNetwork reports whether a frontend has up-to-date fingerprints from its only indexer. Fingerprints are short hashes of an indexer's
// multihashes. The frontend uses them to decide which lookups to send to that indexer.
func followsOnNetwork(p *harness.NetPool, frontend *harness.NetDaemon) bool {
	_, metrics, _ := getOnNetwork(p, frontend.URL(harness.NetMetricsPort)+"/metrics")
	return strings.Contains(metrics, "\nsignpost_filter_backends 1\n")
}

// recovers waits until ok returns true, and logs the time that has passed since the fault. It fails the test if that time exceeds limit.
func recovers(t *testing.T, what string, fault time.Time, limit time.Duration, ok func() bool) {
	t.Helper()
	for tick := time.Tick(200 * time.Millisecond); !ok(); <-tick {
		if time.Since(fault) > limit+30*time.Second {
			t.Errorf("%s: not after %v, want within %v", what, time.Since(fault).Round(time.Second), limit)
			return
		}
	}
	took := time.Since(fault).Round(100 * time.Millisecond)
	t.Logf("%s: after %v", what, took)
	if took > limit {
		t.Errorf("%s: want within %v", what, limit)
	}
}

// lookupLoad repeatedly looks up an indexed and an absent multihash at a frontend, and records the time of the last failed lookup.
type lookupLoad struct {
	stop func()

	mu                   sync.Mutex
	lastFailed, lastDone time.Time
}

func startNetworkLoad(
	p *harness.NetPool, frontend *harness.NetDaemon, key multihash.Multihash, clients int, every time.Duration,
) *lookupLoad {
	ctx, cancel := context.WithCancel(p.T.Context())
	var running sync.WaitGroup
	l := &lookupLoad{stop: func() {
		cancel()
		running.Wait()
	}}
	p.T.Cleanup(l.stop)
	absent := harness.Multihashes("absent", 1)[0]
	for range clients {
		running.Go(func() {
			for tick := time.Tick(every); ctx.Err() == nil; <-tick {
				failed := lookUpOnNetwork(p, frontend, key, http.StatusOK) != nil || lookUpOnNetwork(p, frontend, absent, http.StatusNotFound) != nil
				l.mu.Lock()
				l.lastDone = time.Now()
				if failed {
					l.lastFailed = l.lastDone
				}
				l.mu.Unlock()
			}
		})
	}
	return l
}

// outage waits until lookups have succeeded for five seconds, or until 35 seconds after the fault. It returns the time from the
// fault to the last failed lookup.
func (l *lookupLoad) outage(fault time.Time) time.Duration {
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		l.mu.Lock()
		outage, observed := max(l.lastFailed.Sub(fault), 0), l.lastDone.Sub(fault)
		l.mu.Unlock()
		if observed-outage > 5*time.Second || time.Since(fault) > 35*time.Second {
			return outage.Round(100 * time.Millisecond)
		}
	}
}

// TestDroppedConnections discards the packets of each kind of long-lived connection in a pool, and measures how soon the connection is
// replaced. TestFailureMatrix checks how the same faults affect the clients of a redundant pool.
func TestDroppedConnections(t *testing.T) {
	if !harness.Soak() {
		t.Skip("needs SIGNPOST_SOAK=1")
	}
	harness.NeedNamespaces(t)
	for _, protocol := range []string{"multiplexed", "HTTP"} {
		for _, traffic := range []string{"idle", "sparse", "heavy"} {
			t.Run(protocol+" lookups, "+traffic, func(t *testing.T) {
				t.Parallel()
				testDroppedLookups(t, protocol == "multiplexed", traffic)
			})
		}
	}
	for name, test := range map[string]func(*testing.T){
		"fingerprints": testDroppedFingerprints,
		"assigners":    testDroppedAssigners,
		"gossip":       testDroppedGossip,
		"copy":         testDroppedCopy,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}

func testDroppedLookups(t *testing.T, multiplexed bool, traffic string) {
	const limit = 5 * time.Second
	p := harness.NewNetPool(t)
	ix := p.StartIndexer("indexer")
	key := indexOnNetwork(p, 10, ix, ix)
	var flags []string
	if multiplexed {
		flags = []string{"--index-secret", p.Secret}
	}
	frontend := p.StartFrontend("frontend", append(flags, "--pool", p.WritePool(ix))...)
	// Send a burst of lookups, so that the frontend connects to the indexer. With multiplexing it opens one connection. Without, it opens
	// many HTTP connections, which then stay idle.
	harness.Eventually(t, "the frontend is connected", func() error {
		var burst sync.WaitGroup
		for range 64 {
			burst.Go(func() { _ = lookUpOnNetwork(p, frontend, key, http.StatusOK) })
		}
		burst.Wait()
		if multiplexed && !followsOnNetwork(p, frontend) || !multiplexed && len(frontend.FlowsTo(ix.NetMachine)) < 16 {
			return fmt.Errorf("%d connections", len(frontend.FlowsTo(ix.NetMachine)))
		}
		return lookUpOnNetwork(p, frontend, key, http.StatusOK)
	})

	var load *lookupLoad
	switch traffic {
	case "sparse":
		load = startNetworkLoad(p, frontend, key, 1, 3*time.Second)
	case "heavy":
		load = startNetworkLoad(p, frontend, key, 32, 50*time.Millisecond)
	}
	flows := frontend.DropConnections(ix.NetMachine)
	dropped := time.Now()
	if load == nil {
		time.Sleep(limit) // the frontend has to recover without the help of lookups
		load = startNetworkLoad(p, frontend, key, 1, time.Second)
	}
	outage := load.outage(dropped)
	t.Logf("%d connections dropped; the last lookup failed after %v", len(flows), outage)
	if outage > limit {
		t.Errorf("lookups failed for %v, want at most %v", outage, limit)
	}
	if open := frontend.StillOpen(ix.NetMachine, flows); open > 0 {
		t.Errorf("the frontend keeps %d dropped connections open", open)
	}
}

func testDroppedFingerprints(t *testing.T) {
	p := harness.NewNetPool(t)
	ix := p.StartIndexer("indexer")
	indexOnNetwork(p, 10, ix, ix)
	frontend := p.StartFrontend("frontend", "--pool", p.WritePool(ix), "--index-secret", p.Secret)
	recovers(t, "start", time.Now(), harness.Patience, func() bool { return followsOnNetwork(p, frontend) })

	frontend.DropConnections(ix.NetMachine)
	dropped := time.Now()
	// The frontend treats its fingerprints as up to date until their lease expires. Wait for the expiry, because p.follows would otherwise
	// return true even if the frontend never reconnected.
	time.Sleep(2 * time.Second)
	recovers(t, "the frontend follows the fingerprints again", dropped, 5*time.Second, func() bool { return followsOnNetwork(p, frontend) })
}

func testDroppedAssigners(t *testing.T) {
	p := harness.NewNetPool(t)
	ix := p.StartIndexer("indexer", "--assigned-only")
	file := p.WritePool(ix)
	primary := p.StartAssigner("primary", file)
	standby := p.StartAssigner("standby", file, "--standby-for", primary.URL(harness.NetIngestPort))
	indexOnNetwork(p, 10, standby, ix)
	// Send concurrent announces to the standby. It forwards them, which leaves it with several idle connections to the primary.
	harness.Eventually(t, "the standby has several connections", func() error {
		var burst sync.WaitGroup
		for n := range 8 {
			c := harness.NewChain(t, fmt.Sprint("burst ", n))
			c.Addr = harness.AddrOf(t, p.Outside.Serve(ipnihttp.NewHandler(c.Mem)))
			c.Add("context", harness.Multihashes(time.Now().String(), 1))
			burst.Go(func() {
				_ = message.NewSender(p.Outside.Client).Send(t.Context(), standby.URL(harness.NetIngestPort), c.Announced())
			})
		}
		burst.Wait()
		if n := len(standby.FlowsTo(primary.NetMachine)); n < 4 {
			return fmt.Errorf("%d connections", n)
		}
		return nil
	})

	toIndexer := primary.DropConnections(ix.NetMachine)
	toPrimary := standby.DropConnections(primary.NetMachine)
	dropped := time.Now()
	replaced := func(from, to *harness.NetDaemon, flows []harness.TcpFlow) func() bool {
		return func() bool { return len(from.FlowsTo(to.NetMachine)) > from.StillOpen(to.NetMachine, flows) }
	}
	recovers(t, "the standby reaches the primary", dropped, 5*time.Second, replaced(standby, primary, toPrimary))
	recovers(t, "the primary reaches the indexer", dropped, 8*time.Second, replaced(primary, ix, toIndexer))
	recovers(t, "the assigners have closed the dropped connections", dropped, 10*time.Second, func() bool {
		return standby.StillOpen(primary.NetMachine, toPrimary)+primary.StillOpen(ix.NetMachine, toIndexer) == 0
	})
	if strings.Contains(standby.Proc.Log(), "assigner becomes active") {
		t.Error("the standby took over although the primary was reachable")
	}
}

func testDroppedGossip(t *testing.T) {
	p := harness.NewNetPool(t)
	listener := p.StartIndexer("listener", "--listen-p2p", fmt.Sprintf("0.0.0.0:%d", harness.NetGossipPort))
	peer := fmt.Sprintf("/ip4/%s/tcp/%d/p2p/%s", listener.Addr, harness.NetGossipPort, listener.Ready.ID)
	dialer := p.StartIndexer("dialer", "--gossip-peer", peer)
	connections := func() int { return strings.Count(dialer.Proc.Log(), "gossip peer connected") }
	recovers(t, "start", time.Now(), harness.Patience, func() bool { return connections() == 1 })

	atListener := listener.FlowsTo(dialer.NetMachine)
	dialer.DropConnections(listener.NetMachine)
	dropped := time.Now()
	recovers(t, "the listener has closed the connection", dropped, 15*time.Second, func() bool {
		return listener.StillOpen(dialer.NetMachine, atListener) == 0
	})
	recovers(t, "the dialer has reconnected", dropped, 20*time.Second, func() bool { return connections() == 2 })
}

func testDroppedCopy(t *testing.T) {
	p := harness.NewNetPool(t)
	source := p.StartIndexer("source", "--assigned-only")
	target := p.StartIndexer("target", "--assigned-only")
	assigner := p.StartAssigner("assigner", p.WritePool(source), "--replication", "2")
	key := indexOnNetwork(p, 100_000, assigner, source)
	// Block the publisher, so that the target must copy from the source.
	target.DropFrom(p.Outside, "")
	target.DropFrom(source.NetMachine, "limit rate over 100 kbytes/second") // throttle the copy so that it lasts long enough
	p.WritePool(source, target)
	copies := func() int { return strings.Count(source.Proc.Log(), "another indexer copies content") }
	recovers(t, "start", time.Now(), harness.Patience, func() bool { return copies() > 0 })

	before := copies()
	target.DropConnections(source.NetMachine)
	dropped := time.Now()
	recovers(t, "the copy has resumed", dropped, 8*time.Second, func() bool { return copies() > before })
	recovers(t, "the source has aborted the dropped copy", dropped, 10*time.Second, func() bool {
		return strings.Contains(source.Proc.Log(), "copy to another indexer interrupted")
	})
	target.Heal()
	recovers(t, "the copy is complete", dropped, harness.Patience, func() bool { return strings.Contains(target.Proc.Log(), `"finished copying content"`) })
	if err := lookUpOnNetwork(p, target, key, http.StatusOK); err != nil {
		t.Errorf("lookup of copied content: %v", err)
	}
}
