// Package gossip sends and receives announces over libp2p gossipsub.
//
// A [Node] participates in one topic. [Node.Run] delivers incoming announces to a callback, [Node.Publish] sends an
// announce, and [Node.Republish] forwards one that arrived over HTTP.
package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	libp2pquic "github.com/libp2p/go-libp2p/p2p/transport/quic"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/libp2p/go-libp2p/p2p/transport/websocket"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/crypto/blake2b"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// DefaultTopic is the gossip topic of the public network. Topics have the form
// /indexer/ingest/<network>.
const DefaultTopic = "/indexer/ingest/mainnet"

// userAgent is the libp2p user agent that the node reports to its peers.
const userAgent = "signpost"

// ErrClosed is returned by the methods of a [Node] after [Node.Close].
var ErrClosed = errors.New("gossip is closed")

// directConnectTicks is the number of gossipsub heartbeats between attempts to reconnect to direct peers. The value
// matches the reference implementation.
const directConnectTicks = 30

const (
	// maxWaiting is the number of announces that are queued while the callback of Run is busy. Further announces are
	// dropped, which is safe because the next announce or poll discovers the same advertisements.
	maxWaiting = 128
	// peerCheck is the polling interval of WaitForPeer.
	peerCheck = 20 * time.Millisecond
	// keepAliveInterval is how long a TCP or WebSocket connection may be idle before the node pings the peer. Yamux
	// closes the connection if the ping is not answered within 10 seconds. Until a dead connection is closed, announces
	// sent on it are lost.
	keepAliveInterval = 3 * time.Second
)

// Config configures a [Node]. Only Key is required.
type Config struct {
	// Key is the node's identity. Its peer ID is the sender (From) of all messages that the node publishes.
	Key crypto.PrivKey
	// Listen holds the multiaddrs to listen on, for example /ip4/0.0.0.0/tcp/3003 or /ip4/0.0.0.0/udp/3003/quic-v1. If
	// it is empty, the node only makes outgoing connections.
	Listen []string
	// Topic is the gossip topic; empty means [DefaultTopic].
	Topic string
	// Peers are dialed at startup and redialed whenever they are disconnected, with a backoff that grows from five
	// seconds to a minute.
	Peers []peer.AddrInfo
	// Logger records when Peers connect and disconnect. Nil disables logging.
	Logger *slog.Logger
	// Registerer is where the node registers its metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Validate returns an error for the first invalid setting.
func (c *Config) Validate() error {
	if c.Key == nil {
		return errors.New("gossip: no key")
	}
	for _, addr := range c.Listen {
		if _, err := userinput.Multiaddr(addr); err != nil {
			return fmt.Errorf("gossip listen address %q: %w", addr, err)
		}
	}
	for _, p := range c.Peers {
		if err := p.ID.Validate(); err != nil {
			return fmt.Errorf("gossip peer %s: %w", p, err)
		}
		if len(p.Addrs) == 0 {
			return fmt.Errorf("gossip peer %s: no address", p.ID)
		}
	}
	return nil
}

// Node is a libp2p peer that participates in one gossip topic. It relays only messages that are well formed and
// identify a publisher. It is safe for concurrent use.
type Node struct {
	host    host.Host
	topic   *pubsub.Topic
	log     *slog.Logger
	metrics *gossipMetrics
	// registerer is the registerer to which the node added its metrics, or nil if the metrics are not registered.
	registerer prometheus.Registerer

	ctx     context.Context // canceled by Close; pubsub can only be stopped through its context
	cancel  context.CancelFunc
	dialers sync.WaitGroup
	closing func() error // implements Close; runs only once
}

// Open starts a libp2p host, joins the topic and dials the configured peers in the background. The host offers no NAT,
// relay or discovery service. The caller must call [Node.Close].
func Open(cfg Config) (*Node, error) {
	return open(cfg, redialEvery)
}

func open(cfg Config, redialEvery time.Duration) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Topic = cmp.Or(cfg.Topic, DefaultTopic)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	h, err := newHost(cfg)
	if err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	g := &Node{host: h, log: cfg.Logger}
	g.metrics = newGossipMetrics(g.Peers)
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.closing = sync.OnceValue(func() error {
		g.cancel()
		g.dialers.Wait()
		if g.registerer != nil {
			defer g.registerer.Unregister(g.metrics)
		}
		return g.host.Close()
	})
	if err := g.join(cfg.Topic); err != nil {
		return nil, errors.Join(fmt.Errorf("join gossip topic %s: %w", cfg.Topic, err), g.Close())
	}
	g.keepPeers(cfg.Peers, redialEvery)
	if cfg.Registerer != nil {
		if err := cfg.Registerer.Register(g.metrics); err != nil {
			return nil, errors.Join(fmt.Errorf("register gossip metrics: %w", err), g.Close())
		}
		g.registerer = cfg.Registerer
	}
	return g, nil
}

func newHost(cfg Config) (host.Host, error) {
	listen := libp2p.ListenAddrStrings(cfg.Listen...)
	reachability := libp2p.ForceReachabilityPublic()
	if len(cfg.Listen) == 0 {
		listen = libp2p.NoListenAddrs
		reachability = libp2p.ForceReachabilityPrivate()
	}
	mux := *yamux.DefaultTransport
	mux.KeepAliveInterval = keepAliveInterval
	return libp2p.New(
		libp2p.Identity(cfg.Key),
		listen,
		reachability, // set explicitly, so that no peer is asked to dial us back
		libp2p.Transport(tcp.NewTCPTransport),
		libp2p.Transport(libp2pquic.NewTransport),
		libp2p.Transport(websocket.New),
		libp2p.Muxer(yamux.ID, &mux),
		libp2p.UserAgent(userAgent),
		libp2p.DisableRelay(),
		libp2p.DisableIdentifyAddressDiscovery(),
		libp2p.DisableMetrics(), // libp2p would register them with the global registerer
		libp2p.Ping(false),
	)
}

func (g *Node) join(topic string) error {
	ps, err := pubsub.NewGossipSub(g.ctx, g.host,
		pubsub.WithMessageIdFn(messageID),
		pubsub.WithPeerExchange(true),
		pubsub.WithFloodPublish(true),
		pubsub.WithDirectConnectTicks(directConnectTicks),
		pubsub.WithMessageSignaturePolicy(pubsub.StrictSign),
		pubsub.WithMaxMessageSize(message.MaxMessageBytes),
	)
	if err != nil {
		return err
	}
	// Validate inline, because decoding a message is cheaper than starting a goroutine.
	if err := ps.RegisterTopicValidator(topic, g.validate, pubsub.WithValidatorInline(true)); err != nil {
		return err
	}
	g.topic, err = ps.Join(topic)
	return err
}

// messageID returns the BLAKE2b-256 hash of the message's data. The sender is not hashed, so pubsub deduplicates
// identical announces from different peers. All peers of the topic must use the same function.
func messageID(m *pb.Message) string {
	sum := blake2b.Sum256(m.GetData())
	return string(sum[:])
}

// validate is the topic validator, which pubsub calls before it relays a message. It rejects malformed messages. Unless
// this node republished the message itself, validate stores the decoded announce in ValidatorData, so that Run can
// deliver it without decoding it again.
func (g *Node) validate(_ context.Context, _ peer.ID, msg *pubsub.Message) pubsub.ValidationResult {
	var a message.Announce
	m, err := message.DecodeCBOR(msg.GetData())
	if err == nil {
		a, err = m.Gossiped(msg.GetFrom())
	}
	if err != nil {
		g.metrics.count(outcomeMalformed)
		return pubsub.ValidationReject
	}
	if m.OrigPeer != "" && msg.GetFrom() == g.host.ID() {
		g.metrics.count(outcomeOwn)
	} else {
		msg.ValidatorData = a
	}
	return pubsub.ValidationAccept
}

// Run subscribes to the topic and calls fn for each announce, one at a time. It returns nil when ctx is done, or
// [ErrClosed] when the node is closed.
//
// Announces that this node republished are not delivered. An error from fn means that it refused the announce, and is
// logged at debug level. While fn is busy, up to 128 announces are queued and further ones are dropped.
func (g *Node) Run(ctx context.Context, fn func(ctx context.Context, a message.Announce) error) error {
	waiting := make(chan message.Announce, maxWaiting)
	sub, err := g.topic.Subscribe(pubsub.WithMessageFilter(func(msg *pubsub.Message) bool {
		if a, ok := msg.ValidatorData.(message.Announce); ok {
			select {
			case waiting <- a:
			default:
				g.metrics.dropped.Inc()
			}
		}
		return false // bypass the subscription's own queue, which does not report dropped messages
	}))
	if g.ctx.Err() != nil {
		return ErrClosed
	}
	if err != nil {
		return fmt.Errorf("subscribe to gossip topic: %w", err)
	}
	defer sub.Cancel()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.ctx, cancel)()
	for {
		select {
		case a := <-waiting:
			if err := fn(ctx, a); err != nil {
				g.metrics.count(outcomeRefused)
				g.log.Debug("gossiped announce refused", "publisher", a.Publisher.ID, "head", a.Head, "err", err)
			} else {
				g.metrics.count(outcomeTaken)
			}
		case <-ctx.Done():
			if g.ctx.Err() != nil {
				return ErrClosed
			}
			return nil
		}
	}
}

// Publish sends m to the known peers of the topic. Right after Open there may be none; see [Node.WaitForPeer]. The
// addresses in m should have no /p2p component.
func (g *Node) Publish(ctx context.Context, m *message.Message) error {
	data, err := m.EncodeCBOR()
	if err != nil {
		return err
	}
	if err := g.topic.Publish(ctx, data); err != nil {
		if g.ctx.Err() != nil {
			err = ErrClosed
		}
		return fmt.Errorf("publish announce of %s: %w", m.Cid, err)
	}
	return nil
}

// Republish forwards an announce that arrived over HTTP to the topic. The message names the publisher in OrigPeer and
// has no ExtraData. Republish returns an error for an announce that arrived by gossip.
func (g *Node) Republish(ctx context.Context, a message.Announce) error {
	if !a.Direct {
		return fmt.Errorf("cannot republish the announce of %s, because it was received by gossip", a.Head)
	}
	return g.Publish(ctx, &message.Message{Cid: a.Head, Addrs: a.Publisher.Addrs, OrigPeer: a.Publisher.ID.String()})
}

// WaitForPeer blocks until the node is connected to a peer of the topic, so that a following Publish has at least one
// recipient.
func (g *Node) WaitForPeer(ctx context.Context) error {
	for g.Peers() == 0 {
		select {
		case <-time.After(peerCheck):
		case <-g.ctx.Done():
			return fmt.Errorf("wait for gossip peers: %w", ErrClosed)
		case <-ctx.Done():
			return fmt.Errorf("wait for gossip peers: %w", ctx.Err())
		}
	}
	return nil
}

// ID returns the node's peer ID.
func (g *Node) ID() peer.ID { return g.host.ID() }

// Host returns the node's libp2p host. Callers may serve other protocols on it. It is closed with the node.
func (g *Node) Host() host.Host { return g.host }

// Addrs returns the node's listen addresses, each ending in /p2p/<ID> so that another node can use it as a gossip peer.
// It returns nil if the node does not listen.
func (g *Node) Addrs() []multiaddr.Multiaddr {
	addrs := g.host.Addrs()
	if len(addrs) == 0 {
		return nil
	}
	full, _ := peer.AddrInfoToP2pAddrs(&peer.AddrInfo{ID: g.host.ID(), Addrs: addrs}) // fails only for an invalid ID
	return full
}

// Close leaves the topic, closes all connections and waits for the goroutines that Open started. It may be called more
// than once.
func (g *Node) Close() error { return g.closing() }
