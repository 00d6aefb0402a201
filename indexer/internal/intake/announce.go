// Package intake handles what publishers and providers send to an indexer: announces, requests to probe a publisher,
// and registrations.
package intake

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// Config holds the settings and components that a Receiver uses.
type Config struct {
	Store      *store.Store
	Policy     *policy.Keeper
	Liveness   *liveness.Tracker
	Ingester   *ingest.Ingester
	Client     *ipnihttp.Client
	Heard      func(message.Announce) // called for each received announce, before the policy is checked; may be nil
	Log        *slog.Logger
	Registerer prometheus.Registerer
}

// Receiver handles the requests of publishers and providers. It is safe for concurrent use.
type Receiver struct {
	cfg       Config
	announces *prometheus.CounterVec // counts announces by transport and result
	probes    chan struct{}          // semaphore for running probes

	probeLimits *probeLimits
}

// New returns a new Receiver.
func New(cfg Config) *Receiver {
	return &Receiver{
		cfg: cfg, announces: newAnnounceMetrics(cfg.Registerer), probes: make(chan struct{}, maxProbes), probeLimits: newProbeLimits(),
	}
}

// ReceiveAnnounce handles an announce from HTTP or gossip. If the advertisement is already pending, the indexer retries
// it immediately.
//
// An HTTP announce is durable when ReceiveAnnounce returns nil.
func (in *Receiver) ReceiveAnnounce(ctx context.Context, a message.Announce) error {
	if in.cfg.Heard != nil {
		in.cfg.Heard(a)
	}
	result, err := in.TakeAnnounce(ctx, a)
	way := "gossip"
	if a.Direct {
		way = "direct"
	}
	switch {
	case errors.Is(err, message.ErrUnavailable):
		result = "unavailable"
	case err != nil:
		result = "refused"
	}
	in.announces.WithLabelValues(way, result).Inc()
	return err
}

// TakeAnnounce implements ReceiveAnnounce. If there is no error, result is the value of the metric's result label.
func (in *Receiver) TakeAnnounce(ctx context.Context, a message.Announce) (result string, err error) {
	if err := in.cfg.Policy.Admit(a.Publisher.ID); err != nil {
		return "", err
	}
	if in.cfg.Liveness.IsReachable(a.Publisher.ID) && in.usesAddrs(a.Publisher) && in.needsNoSync(a.Publisher.ID, a.Head) {
		return "repeated", nil
	}
	in.cfg.Liveness.Announced(a.Publisher)
	if a.Direct {
		err = in.cfg.Ingester.Announce(ctx, a.Publisher, a.Head)
	} else {
		err = in.cfg.Ingester.Notify(a.Publisher, a.Head)
	}
	if errors.Is(err, ingest.ErrBusy) || errors.Is(err, ingest.ErrClosed) || errors.Is(err, store.ErrFailed) {
		return "", errors.Join(message.ErrUnavailable, err)
	}
	if err == nil {
		in.cfg.Log.Debug("announce accepted", "publisher", a.Publisher.ID, "head", a.Head, "direct", a.Direct)
	}
	return "taken", err
}

// usesAddrs reports whether the indexer has stored all announced addresses, and fetches from one of them.
func (in *Receiver) usesAddrs(announced peer.AddrInfo) bool {
	if len(announced.Addrs) == 0 {
		return true
	}
	stored := httpath.Parse(in.cfg.Store.PublisherAddrs(announced.ID))
	isNew := func(addr multiaddr.Multiaddr) bool { return !multiaddr.Contains(stored, addr) }
	return !slices.ContainsFunc(announced.Addrs, isNew) && multiaddr.Contains(announced.Addrs, stored[0])
}

// needsNoSync reports whether an announce requires no work. That is the case if the announced head has already been
// processed in this publisher's chain, no other ad is pending, and the last sync has succeeded.
func (in *Receiver) needsNoSync(publisher peer.ID, head cid.Cid) bool {
	// Most heads are new. Unlike AdState, InChain caches that result for the sync that follows.
	if known, err := in.cfg.Store.InChain(publisher, head); err != nil || !known {
		return false
	}
	st, ok, err := in.cfg.Store.AdState(head)
	if err != nil || !ok || st.Publisher != publisher || st.Verdict == store.Pending {
		return false
	}
	if p := in.cfg.Store.ProgressSummary(publisher); p.Pending > 0 || len(p.Scans) > 0 {
		return false
	}
	if failure, _ := in.cfg.Store.PublisherError(publisher); failure != "" {
		return false // the announce may supersede a wrong one that is still being retried
	}
	_, requested, err := in.cfg.Store.Revisit(publisher)
	return err == nil && !requested
}
