package gossip

import (
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/testutil/droptest"
)

// TestRedialLostPeer checks that a node reconnects to a peer after losing the connection. It watches connections instead of libp2p's
// events, because libp2p emits no event if the peer reconnects before the loss is noticed.
func TestRedialLostPeer(t *testing.T) {
	receiver, sender, _ := pair(t)
	swarm := receiver.host.Network()
	lost := swarm.ConnsToPeer(sender.ID())
	if len(lost) == 0 {
		t.Fatal("the sender is not connected")
	}
	if err := swarm.ClosePeer(sender.ID()); err != nil {
		t.Fatal(err)
	}
	isNew := func(c network.Conn) bool { return !slices.Contains(lost, c) }
	for end := time.Now().Add(20 * time.Second); !slices.ContainsFunc(swarm.ConnsToPeer(sender.ID()), isNew); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the sender never connected again")
		}
	}
}

// gate is a TCP listener that closes every connection until the gate is opened. After that, it forwards connections.
type gate struct {
	net.Listener
	refused chan struct{} // receives a value for each rejected connection
	open    chan struct{}
	conns   sync.WaitGroup
}

func newGate(t *testing.T, target string) *gate {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := &gate{Listener: l, refused: make(chan struct{}, 1000), open: make(chan struct{})}
	g.conns.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			select {
			case <-g.open:
				g.conns.Go(func() { forward(c, target) })
			default:
				c.Close()
				g.refused <- struct{}{}
			}
		}
	})
	t.Cleanup(func() { l.Close(); g.conns.Wait() })
	return g
}

func forward(c net.Conn, target string) {
	defer c.Close()
	d, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer d.Close()
	var back sync.WaitGroup
	back.Go(func() { io.Copy(c, d); c.Close() })
	io.Copy(d, c)
	d.Close()
	back.Wait()
}

// lines is a log destination that sends each line to the channel.
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestRedialUntilPeerIsReachable(t *testing.T) {
	receiver := openTest(t, Config{Listen: []string{loopback}})
	received := runTest(t, receiver)
	target := receiver.host.Addrs()[0]
	port, err := target.ValueForProtocol(multiaddr.P_TCP)
	if err != nil {
		t.Fatal(err)
	}
	gate := newGate(t, "127.0.0.1:"+port)
	_, gatePort, err := net.SplitHostPort(gate.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	log := make(lines, 100)
	sender := openTest(t, Config{
		Peers:  []peer.AddrInfo{{ID: receiver.ID(), Addrs: mustAddrs(t, "/ip4/127.0.0.1/tcp/"+gatePort)}},
		Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	start := time.Now()
	for range 12 { // wait for 12 failed dials; the backoff between them starts at 1 ms
		<-gate.refused
	}
	if took := time.Since(start); took < 80*time.Millisecond {
		t.Errorf("a peer that is down was dialled 12 times in %v", took)
	}
	close(gate.open)
	waitForPeer(t, sender)
	if err := sender.Publish(t.Context(), &message.Message{Cid: testCID(t, 1)}); err != nil {
		t.Fatal(err)
	}
	receive(t, received)
	// The log has one line for all the failed dials, and one for the successful one.
	for _, want := range []string{"gossip peer is unreachable", "gossip peer connected"} {
		if line := <-log; !strings.Contains(line, want) {
			t.Errorf("logged %s instead of %q", line, want)
		}
	}
}

func TestRedialRestoresAnnouncesAfterDroppedConnection(t *testing.T) {
	if testing.Short() {
		t.Skip("waits 13 seconds for a ping to time out")
	}
	t.Parallel()
	receiver := openTest(t, Config{Listen: []string{loopback}})
	received := runTest(t, receiver)
	port, err := receiver.host.Addrs()[0].ValueForProtocol(multiaddr.P_TCP)
	if err != nil {
		t.Fatal(err)
	}
	proxy := droptest.NewProxy(t, "127.0.0.1:"+port)
	_, proxyPort, _ := net.SplitHostPort(proxy.Addr())
	sender := openTest(t, Config{Peers: []peer.AddrInfo{{ID: receiver.ID(), Addrs: mustAddrs(t, "/ip4/127.0.0.1/tcp/"+proxyPort)}}})
	waitForPeer(t, sender)

	proxy.Drop()
	dropped := time.Now()
	limit := time.After(35 * time.Second) // with libp2p's default keep-alive, detecting the dead connection would take 40 seconds
	for n := 0; ; n++ {
		if err := sender.Publish(t.Context(), &message.Message{Cid: testCID(t, n)}); err != nil {
			t.Fatal(err)
		}
		select {
		case <-received:
			t.Logf("an announce arrived after %v", time.Since(dropped))
			return
		case <-time.After(250 * time.Millisecond):
		case <-limit:
			t.Fatal("no announce arrived after the connection was dropped")
		}
	}
}
