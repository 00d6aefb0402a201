// Package gossip sends and receives announces by libp2p gossip (gossipsub). A [Node]
// takes part in one topic: [Node.Run] hands over the announces of others,
// [Node.Publish] sends one, and [Node.Republish] passes on one that came by HTTP.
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
)

// DefaultTopic is the gossip topic of the public network. Topics have the form
// /indexer/ingest/<network>.
const DefaultTopic = "/indexer/ingest/mainnet"

// userAgent names this program to gossip peers.
const userAgent = "signpost"

// ErrClosed is returned by the methods of a [Node] after [Node.Close].
var ErrClosed = errors.New("gossip is closed")

// directConnectTicks is a parameter of the topic that the reference implementation's
// peers have too.
const directConnectTicks = 30

const (
	// maxWaiting is how many announces wait for a busy receiver. A dropped announce is made
	// up for by the next one, or by polling.
	maxWaiting = 128
	// peerCheck is how often WaitForPeer looks.
	peerCheck = 20 * time.Millisecond
	// keepAliveInterval is how long a TCP or WebSocket connection may be silent before the node pings the peer. Yamux closes the
	// connection if the ping is not answered within 10 seconds. Announces sent on a dropped connection are lost until then.
	keepAliveInterval = 3 * time.Second
)

// Config of a [Node]. Key is required.
type Config struct {
	// Key is the node's identity. Its peer ID is the From of all messages that the
	// node publishes.
	Key crypto.PrivKey
	// Listen holds the multiaddrs to listen on, for example
	// /ip4/0.0.0.0/tcp/3003 or /ip4/0.0.0.0/udp/3003/quic-v1. Empty: dial only.
	Listen []string
	// Topic is the gossip topic; empty means [DefaultTopic].
	Topic string
	// Peers are dialled at start, and again while they are not connected, with pauses that grow
	// from five seconds to a minute.
	Peers []peer.AddrInfo
	// Logger gets the connects and losses of Peers; nil logs nothing.
	Logger *slog.Logger
	// Registerer gets the metrics; nil registers none.
	Registerer prometheus.Registerer
}

// Validate reports the first setting that cannot work.
func (c *Config) Validate() error {
	if c.Key == nil {
		return errors.New("gossip: no key")
	}
	for _, addr := range c.Listen {
		if _, err := multiaddr.NewMultiaddr(addr); err != nil {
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

// Node is a peer that takes part in one topic. It relays only messages that decode and
// name a publisher. It is safe for concurrent use.
type Node struct {
	host    host.Host
	topic   *pubsub.Topic
	log     *slog.Logger
	metrics *gossipMetrics
	// registerer has the metrics; nil: none has.
	registerer prometheus.Registerer

	ctx     context.Context // ends with Close; bounds pubsub, which takes no other stop
	cancel  context.CancelFunc
	dialers sync.WaitGroup
	closing func() error // of Close, once
}

// Open starts a libp2p host, joins the topic and begins to dial the
// configured peers; it does not wait for them. The host offers no NAT, relay or
// discovery service. Close it with [Node.Close].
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
		reachability, // known from the configuration: no peer is asked to dial us back
		libp2p.Transport(tcp.NewTCPTransport),
		libp2p.Transport(libp2pquic.NewTransport),
		libp2p.Transport(websocket.New),
		libp2p.Muxer(yamux.ID, &mux),
		libp2p.UserAgent(userAgent),
		libp2p.DisableRelay(),
		libp2p.DisableIdentifyAddressDiscovery(),
		libp2p.DisableMetrics(), // they would go to the process-wide registerer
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
	// Inline: decoding is cheaper than a goroutine.
	if err := ps.RegisterTopicValidator(topic, g.validate, pubsub.WithValidatorInline(true)); err != nil {
		return err
	}
	g.topic, err = ps.Join(topic)
	return err
}

// messageID makes equal announces one message, whichever peer relays them: BLAKE2b-256
// over the data alone. All peers of the topic must agree on it.
func messageID(m *pb.Message) string {
	sum := blake2b.Sum256(m.GetData())
	return string(sum[:])
}

// validate decodes a message once, before it is relayed. What Run delivers becomes its
// ValidatorData.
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

// Run subscribes to the topic and calls fn with every announce, one at a time,
// until ctx ends (then it returns nil) or the node is closed ([ErrClosed]).
// fn does not get what this node has re-published. An error of fn means that it
// refused the announce; it is logged at debug level. While fn is busy, up to 128
// announces wait, and further ones are dropped.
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
		return false // the subscription's own queue does not tell what it drops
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

// Publish sends m to the known peers of the topic. There may be none yet: see
// [Node.WaitForPeer]. The addresses of m should have no /p2p part.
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

// Republish passes a direct announce on to the topic, naming its publisher as
// OrigPeer and without ExtraData. It refuses an announce that came by gossip.
func (g *Node) Republish(ctx context.Context, a message.Announce) error {
	if !a.Direct {
		return fmt.Errorf("republish announce of %s: it came by gossip", a.Head)
	}
	return g.Publish(ctx, &message.Message{Cid: a.Head, Addrs: a.Publisher.Addrs, OrigPeer: a.Publisher.ID.String()})
}

// WaitForPeer waits until the node can send to a peer of the topic, so that a
// publication reaches at least that one.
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

// ID is this node's peer ID.
func (g *Node) ID() peer.ID { return g.host.ID() }

// Host is the libp2p host of the node. Callers may serve other protocols on it. It is
// closed with the node.
func (g *Node) Host() host.Host { return g.host }

// Addrs returns the addresses this node listens on, each with /p2p/<ID>, ready
// to be another node's gossip peer. Empty if it does not listen.
func (g *Node) Addrs() []multiaddr.Multiaddr {
	addrs := g.host.Addrs()
	if len(addrs) == 0 {
		return nil
	}
	full, _ := peer.AddrInfoToP2pAddrs(&peer.AddrInfo{ID: g.host.ID(), Addrs: addrs}) // fails only for an ID that is not one
	return full
}

// Close leaves the topic, closes all connections and waits for what Open
// started. It is safe to call twice.
func (g *Node) Close() error { return g.closing() }
