package ingest

import (
	"context"
	"log/slog"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/features/mirror"
	"github.com/signpost-index/signpost/store"
)

// DefaultMemoryBytes is the default of Config.MemoryBytes, 512 MiB.
const DefaultMemoryBytes = 512 << 20

// Publisher gives access to one publisher's chain. It is either an HTTP client (*ipnihttp.Publisher) or an in-memory
// chain (FromSource).
type Publisher interface {
	// ID returns the peer that must have signed the head.
	ID() peer.ID
	// Head returns the verified signed head, or ipnihttp.ErrNoHead if the chain is empty.
	Head(ctx context.Context) (*schema.SignedHead, error)
	// Fetch returns a block, or ipnihttp.ErrNotFound if the publisher does not have it. The block's size is bounded,
	// but it has not been checked against the CID. Its memory is charged to budget until it is released.
	Fetch(ctx context.Context, c cid.Cid, hint ipnihttp.Hint, budget *ipnihttp.Budget) (ipnihttp.Block, error)
	// Addr returns the address that responded last, or nil if there is none.
	Addr() multiaddr.Multiaddr
}

// Config configures an Ingester. Store and Dial are required.
type Config struct {
	Store *store.Store
	// Dial returns a Publisher for the given addresses. It does no I/O.
	Dial func(peer.AddrInfo) (Publisher, error)
	// Allow returns an error if this indexer must not ingest from a publisher. Notify and Sync return that error. If
	// Allow is nil, all publishers are allowed.
	Allow func(publisher peer.ID) error
	// Closed reports whether only a publisher's removals and updates are to be applied. It may be nil.
	Closed func(publisher peer.ID) bool
	// MayPublish reports whether the peer id may publish for the provider. It is called for the publisher of a chain
	// and, unless MaySign is set, for the signer of each ad.
	//
	// If MayPublish is nil, only the provider itself may publish. This keeps another publisher from replaying a
	// provider's signed ad, possibly with a different context ID, which the signature does not cover.
	MayPublish func(id, provider peer.ID) bool
	// MaySign reports whether the peer id may sign the provider's ads. It defaults to MayPublish.
	MaySign func(id, provider peer.ID) bool
	// Failed is called for each announce whose sync failed, with the arguments that Notify received. A caller that
	// drops duplicate announces can then accept the same announce again. Failed must not block or call the Ingester. It
	// may be nil.
	Failed func(info peer.AddrInfo, head cid.Cid)
	// Mirror, if not nil, receives every applied ad and its entries as a CAR file. MirrorFrom, if not nil, is checked
	// for blocks before the publisher. They may be the same mirror, and the caller owns both.
	Mirror, MirrorFrom *mirror.Mirror
	// MemoryBytes limits the total memory of running syncs. 0 means DefaultMemoryBytes.
	MemoryBytes int64
	// Processors is the number of CPUs that the process may use, which bounds how many blocks are
	// processed concurrently. 0 means runtime.GOMAXPROCS, which respects container CPU limits.
	Processors int
	// RetryMin and RetryMax bound the backoff after a failed sync. The defaults are 500 ms and 5 min.
	RetryMin, RetryMax time.Duration
	// AdRetryMin and AdRetryMax bound the backoff for a single failed ad, or for a gap in a chain. They apply when the
	// publisher still serves other blocks. The defaults are 1 min and 1 h.
	AdRetryMin, AdRetryMax time.Duration
	// GiveUpAfter is how long missing entries are retried before their ad is rejected. An ad is rejected only while
	// the publisher serves other blocks. The default is 6 h.
	GiveUpAfter time.Duration
	// Peers is nil unless the indexer shares its logs with the other members of a pool.
	Peers Peers
	// Allowance is the quota of each publisher.
	Allowance Allowance
	// Reached is called after each attempt to fetch a publisher's head. err is nil if the head was fetched and
	// verified. Reached must not block or call the Ingester. It may be nil.
	Reached func(publisher peer.ID, err error)
	// IsFailing reports whether the last such attempt has failed, even if that was before a restart. The same rules apply.
	IsFailing  func(publisher peer.ID) bool
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// Tracers provides the tracer for spans of sessions, head requests and ads. If it is nil, tracing is off.
	Tracers trace.TracerProvider
}
