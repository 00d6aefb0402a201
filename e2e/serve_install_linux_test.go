package e2e

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

const (
	installPage = "../doc/manual/install.md"
	netPoolPort = 3002
	// invisibleAfter is how long lookups may fail after the loss of a machine.
	invisibleAfter = 5 * time.Second
)

// servedPool is a pool that is set up by running the commands of installPage on the machines of a test network. It implements loadTarget.
type servedPool struct {
	*harness.TestNetwork
	followed *harness.NetDaemon // stands in for the public index
	// These are the shell code blocks of installPage.
	start, inspect, join, remove string

	mu      sync.Mutex
	running []*harness.NetDaemon
}

func (p *servedPool) frontends() []*harness.NetDaemon {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.running)
}

// entry returns a random running machine, as a load balancer would.
func (p *servedPool) entry() *harness.NetDaemon {
	running := p.frontends()
	return running[rand.N(len(running))]
}

func (p *servedPool) announceURLs() []string { return []string{p.entry().URL(harness.NetFindPort)} }

// home returns the working directory of a machine. It contains the machine's /var/lib/signpost.
func (p *servedPool) home(m *harness.NetMachine) string { return filepath.Join(p.Dir, m.Name) }

// shell returns the arguments for sh that run a code block of installPage on machine m. It replaces the placeholders MEMBER and GONE
// with the address of other.
func (p *servedPool) shell(m *harness.NetMachine, block string, other *harness.NetMachine) []string {
	block = strings.NewReplacer(
		"/var/lib/signpost", "data", "https://cid.contact", p.followed.URL(harness.NetFindPort), "MEMBER", other.Addr, "GONE", other.Addr,
	).Replace(block)
	return []string{"-euc", fmt.Sprintf("PATH=%s:$PATH; mkdir -p %[2]s; cd %[2]s; %s", filepath.Dir(harness.Binary), p.home(m), block)}
}

// run runs a code block of installPage to completion on a daemon's machine, and returns its output.
func (p *servedPool) run(on *harness.NetDaemon, block string, other *harness.NetMachine) (string, error) {
	cmd := exec.Command("ip", append([]string{"netns", "exec", on.Namespace, "sh"}, p.shell(on.NetMachine, block, other)...)...)
	cmd.Env = harness.CleanEnv()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s on %s: %w\n%s", block, on.Name, err, out)
	}
	return string(out), nil
}

// serve runs a code block of installPage that starts a daemon on m. Once the daemon is ready, clients start to send it lookups.
func (p *servedPool) serve(m *harness.NetMachine, block string, other *harness.NetMachine) *harness.NetDaemon {
	p.T.Helper()
	// The test's addresses are private, and that flag applies only while a current member has it.
	proc := m.Spawn("sh", p.shell(m, "exec env SIGNPOST_ALLOW_PRIVATE=true "+block, other)...)
	d := &harness.NetDaemon{NetMachine: m, Proc: proc, Ready: proc.AwaitReady()}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = append(p.running, d)
	return d
}

// token returns the content of a member's token file.
func (p *servedPool) token(member *harness.NetDaemon) []byte {
	p.T.Helper()
	token, err := os.ReadFile(filepath.Join(p.home(member.NetMachine), "data", "join-token"))
	if err != nil {
		p.T.Fatal(err)
	}
	return token
}

// add copies a member's token to a new machine, which joins through that member.
func (p *servedPool) add(name string, member *harness.NetDaemon) *harness.NetDaemon {
	p.T.Helper()
	m := p.AddMachine(name)
	if err := errors.Join(os.Mkdir(p.home(m), 0o700), os.WriteFile(filepath.Join(p.home(m), "join-token"), p.token(member), 0o600)); err != nil {
		p.T.Fatal(err)
	}
	return p.serve(m, p.join, member.NetMachine)
}

// destroy cuts a machine off, so that its peers get no response at all, and deletes its disk. It returns the time of the failure.
func (p *servedPool) destroy(d *harness.NetDaemon) time.Time {
	p.T.Helper()
	p.mu.Lock()
	p.running = slices.DeleteFunc(p.running, func(other *harness.NetDaemon) bool { return other == d })
	p.mu.Unlock()
	at := time.Now()
	d.Run("ip", "link", "set", "eth0", "down")
	d.Proc.Kill()
	if err := os.RemoveAll(p.home(d.NetMachine)); err != nil {
		p.T.Fatal(err)
	}
	return at
}

// awaitRedundancy waits until the pool reports that it is healthy, would survive a failure, and has a standby assigner.
func (p *servedPool) awaitRedundancy(at *harness.NetDaemon) {
	p.T.Helper()
	harness.Within(p.T, 2*harness.Patience, "the pool is redundant", func() error {
		out, err := p.run(at, p.inspect, at.NetMachine)
		if err == nil && (!strings.HasPrefix(out, "ok; the pool would survive") || !strings.Contains(out, "  standby")) {
			return errors.New(out)
		}
		return err
	})
}

// TestServeInstall runs the commands of the install page verbatim, while clients send lookups and check every answer. The pool starts
// on one machine, and must survive the loss of both that machine and the second one.
//
// The test does not run in parallel with others, because their load could stall its machines. A pool that has just lost a machine
// cannot hide such a second failure from clients.
func TestServeInstall(t *testing.T) {
	harness.NeedNamespaces(t)
	p := &servedPool{TestNetwork: harness.NewNetwork(t)}
	blocks := blocksFor(t, installPage, "TestServeInstall")
	if len(blocks) != 4 {
		t.Fatalf("%s has %d blocks for this test, want 4", installPage, len(blocks))
	}
	p.start, p.inspect, p.join, p.remove = blocks[0], blocks[1], blocks[2], blocks[3]
	outside := p.AddMachine("outside")
	p.followed = outside.StartDaemon([]string{"indexer", "--data", filepath.Join(p.Dir, "followed"), "--allow-private", "--listen-p2p", "none"})
	elsewhere := harness.NewLedger(t, "announces only to the followed index")
	elsewhere.Addr = harness.AddrOf(t, outside.Serve(ipnihttp.NewHandler(elsewhere.Mem)))
	announceElsewhere := func() {
		if err := message.NewSender(outside.Client).Send(t.Context(), p.followed.URL(harness.NetIngestPort), elsewhere.Announced()); err != nil {
			t.Fatal(err)
		}
	}
	elsewhere.Publish(10)
	announceElsewhere()
	traffic := startCapture(p.TestNetwork)

	// Only the first machine gets these settings. The test cannot wait five minutes for a repair, and the page suggests to follow the
	// public index.
	machine := p.AddMachine("first")
	first := p.serve(machine, "env SIGNPOST_GRACE=10s SIGNPOST_FOLLOW=https://cid.contact "+p.start, machine)
	if want := "--join " + first.HostPort(netPoolPort) + " --token-file join-token"; !strings.Contains(first.Proc.Log(), want) {
		t.Errorf("the first machine has not printed %q:\n%s", want, first.Proc.Log())
	}
	began := time.Now()
	load := startCheckedLoad(p, outside, outside)
	harness.Eventually(t, "the first machine has content", func() error {
		if load.countIndexedSince(began) < firstPublishers {
			return errors.New("too few advertisements are indexed")
		}
		_, err := p.run(first, p.inspect, machine)
		return err
	})

	second := p.add("second", first)
	third := p.add("third", second)
	p.awaitRedundancy(third)
	if list, err := p.run(third, "signpost pool list", third.NetMachine); !strings.Contains(list, "3 indexers") {
		t.Errorf("pool list without flags: got %q and the error %v, want the local pool", list, err)
	}
	tokens := [][]byte{p.token(third)}

	var failures []time.Time
	replace := func(lost *harness.NetDaemon) {
		failures = append(failures, p.destroy(lost))
		harness.Eventually(t, "the operator removes "+lost.Name, func() error {
			_, err := p.run(third, p.remove, lost.NetMachine)
			return err
		})
		tokens = append(tokens, p.token(third))
	}
	replace(first)
	fourth := p.add("fourth", third)
	p.awaitRedundancy(fourth)
	replace(second)
	p.awaitRedundancy(fourth)

	// The pool still follows the index that only the first machine was told about.
	elsewhere.Publish(10)
	announceElsewhere()
	end := time.Now()
	harness.Eventually(t, "all advertisements are indexed", func() error { return load.checkIndexed(end) })
	harness.Eventually(t, "the followed content is found", func() error {
		ad := &checkedAd{LedgerAd: elsewhere.Ads[1], provider: elsewhere.ID}
		a, err := load.get(t.Context(), fourth, "/multihash/"+ad.Multihashes[0].B58String()+"?fallback=false")
		if err != nil || !ad.isOnlyResultIn(a.Body) {
			return fmt.Errorf("got status %d, the body %q and the error %v", a.Status, a.Body, err)
		}
		return nil
	})
	load.stop()

	results := load.resultsSince(began)
	failed := 0
	for _, r := range results {
		excused := slices.ContainsFunc(failures, func(at time.Time) bool {
			return r.sent.After(at.Add(-time.Second)) && r.sent.Before(at.Add(invisibleAfter))
		})
		if r.failure != "" {
			failed++
		}
		if r.wrong != "" || r.failure != "" && !excused {
			t.Errorf("lookup at %s: %s%s", clockTime(r.sent), r.wrong, r.failure)
		}
	}
	t.Logf("%d lookups, of which %d failed; machines were destroyed at %s and %s",
		len(results), failed, clockTime(failures[0]), clockTime(failures[1]))

	traffic.checkEncrypted(t)
	for _, d := range []*harness.NetDaemon{first, second, third, fourth} {
		if slices.ContainsFunc(tokens, func(token []byte) bool { return strings.Contains(d.Proc.Log(), string(bytes.TrimSpace(token))) }) {
			t.Errorf("the log of %s contains a join token", d.Name)
		}
	}
}

// capture counts the TCP payloads that cross the bridge of a network, by server port.
type capture struct {
	stop func()
	// bytes and readable are keyed by server port, and are valid only after stop. readable holds a sample of any plaintext that was
	// seen.
	bytes    map[uint16]int
	readable map[uint16]string
}

// plaintextMarks are strings that unencrypted traffic between members would contain.
var plaintextMarks = []string{"HTTP/1.1", "signpost", "12D3KooW"}

func startCapture(n *harness.TestNetwork) *capture {
	leave, err := (&harness.NetMachine{Namespace: n.Bridge}).Enter()
	if err != nil {
		n.T.Fatal(err)
	}
	const allProtocols = unix.ETH_P_ALL << 8 // in network byte order
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, allProtocols)
	leave()
	if err != nil {
		n.T.Fatal(err)
	}
	socket := os.NewFile(uintptr(fd), "capture")
	c := &capture{bytes: make(map[uint16]int), readable: make(map[uint16]string)}
	var reading sync.WaitGroup
	reading.Go(func() {
		buffer := make([]byte, 1<<16)
		for {
			size, err := socket.Read(buffer)
			if err != nil {
				return
			}
			c.add(buffer[:size])
		}
	})
	c.stop = func() {
		_ = socket.Close() // fails harmlessly if stop is called twice
		reading.Wait()
	}
	n.T.Cleanup(c.stop)
	return c
}

// add records a packet if it is a TCP segment over IPv4.
func (c *capture) add(packet []byte) {
	const minHeaders = 40
	if len(packet) < minHeaders || packet[0]>>4 != 4 || packet[9] != unix.IPPROTO_TCP {
		return
	}
	segment := packet[4*(packet[0]&15):]
	port := min(binary.BigEndian.Uint16(segment), binary.BigEndian.Uint16(segment[2:])) // the lower port is the server's
	payload := segment[4*(segment[12]>>4):]
	c.bytes[port] += len(payload)
	if slices.ContainsFunc(plaintextMarks, func(mark string) bool { return bytes.Contains(payload, []byte(mark)) }) {
		c.readable[port] = string(payload[:min(len(payload), 200)])
	}
}

// checkEncrypted checks that the pool port has carried traffic, but no plaintext. To prove that the capture can detect plaintext, it
// also checks that plaintext was seen on the public port.
func (c *capture) checkEncrypted(t *testing.T) {
	t.Helper()
	c.stop()
	if c.bytes[netPoolPort] < 1<<20 || c.readable[harness.NetFindPort] == "" {
		t.Fatalf("the capture is incomplete: it has these bytes by port: %v", c.bytes)
	}
	if text := c.readable[netPoolPort]; text != "" {
		t.Errorf("the pool port has carried plaintext: %q", text)
	}
}
