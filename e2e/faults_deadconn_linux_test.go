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

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// index publishes n multihashes, sends the announce to announceTo, and waits until indexer has indexed them. It returns the last multihash.
func (p *netPool) index(n int, announceTo, indexer *netDaemon) multihash.Multihash {
	p.t.Helper()
	b := newLedger(p.t, "publisher")
	b.addr = addrOf(p.t, p.outside.serve(ipnisync.NewHandler(b.mem)))
	b.publish(n)
	if err := announce.NewSender(p.outside.client).Send(p.t.Context(), announceTo.url(netIngestPort), b.announced()); err != nil {
		p.t.Fatal(err)
	}
	key := b.ads[0].mhs[n-1]
	eventually(p.t, "the content is indexed", func() error { return p.lookUp(indexer, key, http.StatusOK) })
	return key
}

func (p *netPool) get(url string) (status int, body string, err error) {
	resp, err := p.outside.client.Get(url)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b), err
}

func (p *netPool) lookUp(at *netDaemon, key multihash.Multihash, want int) error {
	status, _, err := p.get(at.url(netFindPort) + "/multihash/" + key.B58String())
	if err == nil && status != want {
		return fmt.Errorf("got status %d, want %d", status, want)
	}
	return err
}

// follows reports whether a frontend has up-to-date fingerprints from its only indexer. Fingerprints are short hashes of an indexer's
// multihashes. The frontend uses them to decide which lookups to send to that indexer.
func (p *netPool) follows(frontend *netDaemon) bool {
	_, metrics, _ := p.get(frontend.url(netMetricsPort) + "/metrics")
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

func (p *netPool) startLoad(frontend *netDaemon, key multihash.Multihash, clients int, every time.Duration) *lookupLoad {
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	l := &lookupLoad{stop: func() {
		cancel()
		running.Wait()
	}}
	p.t.Cleanup(l.stop)
	absent := multihashes("absent", 1)[0]
	for range clients {
		running.Go(func() {
			for tick := time.Tick(every); ctx.Err() == nil; <-tick {
				failed := p.lookUp(frontend, key, http.StatusOK) != nil || p.lookUp(frontend, absent, http.StatusNotFound) != nil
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
	if !soak() {
		t.Skip("needs SIGNPOST_SOAK=1")
	}
	needNamespaces(t)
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
	p := newNetPool(t)
	ix := p.startIndexer("indexer")
	key := p.index(10, ix, ix)
	var flags []string
	if multiplexed {
		flags = []string{"--index-secret", p.secret}
	}
	frontend := p.startFrontend("frontend", append(flags, "--pool", p.writePool(ix))...)
	// Send a burst of lookups, so that the frontend connects to the indexer. With multiplexing it opens one connection. Without, it opens
	// many HTTP connections, which then stay idle.
	eventually(t, "the frontend is connected", func() error {
		var burst sync.WaitGroup
		for range 64 {
			burst.Go(func() { _ = p.lookUp(frontend, key, http.StatusOK) })
		}
		burst.Wait()
		if multiplexed && !p.follows(frontend) || !multiplexed && len(frontend.flowsTo(ix.netMachine)) < 16 {
			return fmt.Errorf("%d connections", len(frontend.flowsTo(ix.netMachine)))
		}
		return p.lookUp(frontend, key, http.StatusOK)
	})

	var load *lookupLoad
	switch traffic {
	case "sparse":
		load = p.startLoad(frontend, key, 1, 3*time.Second)
	case "heavy":
		load = p.startLoad(frontend, key, 32, 50*time.Millisecond)
	}
	flows := frontend.dropConnections(ix.netMachine)
	dropped := time.Now()
	if load == nil {
		time.Sleep(limit) // the frontend has to recover without the help of lookups
		load = p.startLoad(frontend, key, 1, time.Second)
	}
	outage := load.outage(dropped)
	t.Logf("%d connections dropped; the last lookup failed after %v", len(flows), outage)
	if outage > limit {
		t.Errorf("lookups failed for %v, want at most %v", outage, limit)
	}
	if open := frontend.stillOpen(ix.netMachine, flows); open > 0 {
		t.Errorf("the frontend keeps %d dropped connections open", open)
	}
}

func testDroppedFingerprints(t *testing.T) {
	p := newNetPool(t)
	ix := p.startIndexer("indexer")
	p.index(10, ix, ix)
	frontend := p.startFrontend("frontend", "--pool", p.writePool(ix), "--index-secret", p.secret)
	recovers(t, "start", time.Now(), patience, func() bool { return p.follows(frontend) })

	frontend.dropConnections(ix.netMachine)
	dropped := time.Now()
	// The frontend treats its fingerprints as up to date until their lease expires. Wait for the expiry, because p.follows would otherwise
	// return true even if the frontend never reconnected.
	time.Sleep(2 * time.Second)
	recovers(t, "the frontend follows the fingerprints again", dropped, 5*time.Second, func() bool { return p.follows(frontend) })
}

func testDroppedAssigners(t *testing.T) {
	p := newNetPool(t)
	ix := p.startIndexer("indexer", "--assigned-only")
	file := p.writePool(ix)
	primary := p.startAssigner("primary", file)
	standby := p.startAssigner("standby", file, "--standby-for", primary.url(netIngestPort))
	p.index(10, standby, ix)
	// Send concurrent announces to the standby. It forwards them, which leaves it with several idle connections to the primary.
	eventually(t, "the standby has several connections", func() error {
		var burst sync.WaitGroup
		for n := range 8 {
			c := newChain(t, fmt.Sprint("burst ", n))
			c.addr = addrOf(t, p.outside.serve(ipnisync.NewHandler(c.mem)))
			c.add("context", multihashes(time.Now().String(), 1))
			burst.Go(func() {
				_ = announce.NewSender(p.outside.client).Send(t.Context(), standby.url(netIngestPort), c.announced())
			})
		}
		burst.Wait()
		if n := len(standby.flowsTo(primary.netMachine)); n < 4 {
			return fmt.Errorf("%d connections", n)
		}
		return nil
	})

	toIndexer := primary.dropConnections(ix.netMachine)
	toPrimary := standby.dropConnections(primary.netMachine)
	dropped := time.Now()
	replaced := func(from, to *netDaemon, flows []tcpFlow) func() bool {
		return func() bool { return len(from.flowsTo(to.netMachine)) > from.stillOpen(to.netMachine, flows) }
	}
	recovers(t, "the standby reaches the primary", dropped, 5*time.Second, replaced(standby, primary, toPrimary))
	recovers(t, "the primary reaches the indexer", dropped, 8*time.Second, replaced(primary, ix, toIndexer))
	recovers(t, "the assigners have closed the dropped connections", dropped, 10*time.Second, func() bool {
		return standby.stillOpen(primary.netMachine, toPrimary)+primary.stillOpen(ix.netMachine, toIndexer) == 0
	})
	if strings.Contains(standby.proc.log(), "assigner becomes active") {
		t.Error("the standby took over although the primary was reachable")
	}
}

func testDroppedGossip(t *testing.T) {
	p := newNetPool(t)
	listener := p.startIndexer("listener", "--listen-p2p", fmt.Sprintf("0.0.0.0:%d", netGossipPort))
	peer := fmt.Sprintf("/ip4/%s/tcp/%d/p2p/%s", listener.addr, netGossipPort, listener.ready.ID)
	dialer := p.startIndexer("dialer", "--gossip-peer", peer)
	connections := func() int { return strings.Count(dialer.proc.log(), "gossip peer connected") }
	recovers(t, "start", time.Now(), patience, func() bool { return connections() == 1 })

	atListener := listener.flowsTo(dialer.netMachine)
	dialer.dropConnections(listener.netMachine)
	dropped := time.Now()
	recovers(t, "the listener has closed the connection", dropped, 15*time.Second, func() bool {
		return listener.stillOpen(dialer.netMachine, atListener) == 0
	})
	recovers(t, "the dialer has reconnected", dropped, 20*time.Second, func() bool { return connections() == 2 })
}

func testDroppedCopy(t *testing.T) {
	p := newNetPool(t)
	source := p.startIndexer("source", "--assigned-only")
	target := p.startIndexer("target", "--assigned-only")
	assigner := p.startAssigner("assigner", p.writePool(source), "--replication", "2")
	key := p.index(100_000, assigner, source)
	// Block the publisher, so that the target must copy from the source.
	target.dropFrom(p.outside, "")
	target.dropFrom(source.netMachine, "limit rate over 100 kbytes/second") // throttle the copy so that it lasts long enough
	p.writePool(source, target)
	copies := func() int { return strings.Count(source.proc.log(), "another indexer copies content") }
	recovers(t, "start", time.Now(), patience, func() bool { return copies() > 0 })

	before := copies()
	target.dropConnections(source.netMachine)
	dropped := time.Now()
	recovers(t, "the copy has resumed", dropped, 8*time.Second, func() bool { return copies() > before })
	recovers(t, "the source has aborted the dropped copy", dropped, 10*time.Second, func() bool {
		return strings.Contains(source.proc.log(), "copy to another indexer interrupted")
	})
	target.heal()
	recovers(t, "the copy is complete", dropped, patience, func() bool { return strings.Contains(target.proc.log(), `"finished copying content"`) })
	if err := p.lookUp(target, key, http.StatusOK); err != nil {
		t.Errorf("lookup of copied content: %v", err)
	}
}
