package gossip

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Values of the "outcome" label of the message counter.
const (
	outcomeTaken     = "taken"     // the callback of Run accepted the announce
	outcomeRefused   = "refused"   // the callback of Run returned an error
	outcomeOwn       = "own"       // this node republished the announce itself
	outcomeMalformed = "malformed" // neither delivered nor relayed
)

// gossipMetrics holds the metrics of a node. The embedded Registry contains all of them, so they can be registered and
// unregistered as a single collector.
type gossipMetrics struct {
	*prometheus.Registry
	messages     *prometheus.CounterVec
	dropped      prometheus.Counter
	dialFailures prometheus.Counter
	losses       prometheus.Counter
}

// newGossipMetrics creates the metrics of a node. The peers function returns the current number of topic peers.
func newGossipMetrics(peers func() int) *gossipMetrics {
	reg := prometheus.NewRegistry()
	factory := promauto.With(reg)
	m := &gossipMetrics{
		Registry: reg,
		messages: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_announce_gossip_messages_total",
			Help: "Announces received by gossip, by outcome: taken (accepted), refused (by this daemon), own (sent by this " +
				"daemon) or malformed.",
		}, []string{"outcome"}),
		dropped: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_announce_gossip_dropped_messages_total",
			Help: "Announces received by gossip and dropped because this daemon was busy. If the count grows, " +
				"look for slow indexers or a slow disk.",
		}),
		dialFailures: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_announce_gossip_dial_failures_total",
			Help: "Failed attempts to connect to a --gossip-peer. If it grows, check that the peer is " +
				"running and that its port is reachable.",
		}),
		losses: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_announce_gossip_lost_connections_total",
			Help: "Lost connections to a --gossip-peer. The daemon reconnects automatically.",
		}),
	}
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "signpost_announce_gossip_peers",
		Help: "Connected peers that subscribe to the announce topic. At 0, no announces arrive by gossip: add a peer with --gossip-peer.",
	}, func() float64 { return float64(peers()) })
	for _, outcome := range []string{outcomeTaken, outcomeRefused, outcomeOwn, outcomeMalformed} {
		m.messages.WithLabelValues(outcome)
	}
	return m
}

func (m *gossipMetrics) count(outcome string) { m.messages.WithLabelValues(outcome).Inc() }

// Dropped returns the counter of announces that were dropped because the callback of Run was busy.
func (g *Node) Dropped() prometheus.Collector { return g.metrics.dropped }

// Peers returns the number of connected peers that participate in the topic.
func (g *Node) Peers() int { return len(g.topic.ListPeers()) }
