package indexer

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"go.opentelemetry.io/otel/trace"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/features/fallback"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/store"
)

// DefaultFreezePercent is the disk usage at which an indexer freezes, in percent.
const DefaultFreezePercent = 95

// Defaults for PollConfig. They match storetheindex.
const (
	DefaultPollInterval    = liveness.DefaultPollInterval    // 24 hours
	DefaultPollRetry       = liveness.DefaultPollRetry       // 5 hours
	DefaultDeactivateAfter = liveness.DefaultDeactivateAfter // 7 days
	DefaultRemoveAfter     = liveness.DefaultRemoveAfter     // 14 days
)

// PollConfig determines when the indexer polls, hides and removes an unresponsive publisher. Contact means a successful
// fetch of the publisher's signed head. The fields Interval, Retry, DeactivateAfter and RemoveAfter are durations. For
// each, zero selects the default and a negative value means never, except that a negative Retry means Interval.
//
//	last contact ── Interval ──► polled every Retry
//	                               ├── DeactivateAfter ──► inactive: hidden
//	                               └── RemoveAfter ──────► removed: its content is gone
type PollConfig = liveness.PollConfig

// Allowance is the ingest quota of each publisher. Its fields AdsAnHour and BytesAnHour limit the new ads and the fetched bytes per hour.
// Zero means no limit.
type Allowance = ingest.Allowance

// Config configures an indexer. DataDir and Key are required. An API whose listener is nil is not served.
type Config struct {
	DataDir             string
	Key                 crypto.PrivKey
	Find, Ingest, Admin net.Listener
	Metrics             net.Listener   // if nil, metrics are served only on the admin listener
	Mirror              net.Listener   // serves MirrorTo, or else MirrorFrom, to other indexers; may be nil
	Relay               net.Listener   // a storetheindex daemon keeps its index here; may be nil
	Gossip              *gossip.Config // nil disables gossip

	// RelayToken returns the password that clients of the Relay listener must send. If RelayToken is nil, only local
	// clients are served.
	RelayToken func() string
	// AssignedOnly makes the indexer a member of a pool. The indexer then accepts announces only from publishers that
	// an assigner has assigned to it, or whose content it already stores. Without AssignedOnly, the indexer is a complete
	// index, and its Find listener serves everything that a frontend does.
	AssignedOnly bool
	// Zone names the indexer's failure domain, such as a data centre or a rack. A pool keeps the replicas of a publisher in
	// different zones. An indexer without a zone is a failure domain of its own.
	Zone string
	// AllowPrivate allows connections to publishers at private and loopback addresses.
	AllowPrivate bool
	// ExplicitPrivateOnly limits AllowPrivate to publisher addresses that are a private IP address, or localhost over HTTP.
	// No other address can then lead to a private one through DNS, a redirect or libp2p.
	ExplicitPrivateOnly bool
	// AnyPublisher allows any signer to publish ads for any provider, apart from the policy's exceptions. It forces the
	// policy's Publish field to true.
	AnyPublisher bool
	// Follow lists the base URLs of other indexes to track. Whenever the provider list of such an index shows a new
	// head, the indexer syncs that publisher. Follow cannot be combined with AssignedOnly: in a pool, the assigner
	// tracks the other indexes instead.
	Follow []string
	// FollowOnly, if not empty, restricts Follow to these publishers, and to the publishers of these providers.
	FollowOnly []peer.ID
	// FollowInterval is the time between two reads of a followed index's provider list. Zero means one minute.
	FollowInterval time.Duration
	// Polling configures the polling and removal of publishers that have stopped announcing.
	Polling PollConfig
	// PublisherRate limits the download rate from each publisher, in bytes per second. Zero means no limit.
	PublisherRate int64
	// FetchTimeout is the maximum timeout for a request to a slow publisher; see ipnihttp.ClientConfig.MaxTimeout. Zero
	// means ipnihttp.DefaultMaxTimeout.
	FetchTimeout time.Duration
	// PublisherAllowance is the ingest quota of each publisher.
	PublisherAllowance Allowance
	// MirrorTo is the mirror to which applied ads are written as CAR files. MirrorFrom is the mirror that is checked
	// for a block before the block is fetched from its publisher. Each is a URL in a format that package mirror
	// accepts, or empty to disable the feature.
	MirrorTo, MirrorFrom string
	// MirrorPruneInterval is how often the indexer drops the entries of removed contexts from MirrorTo, and how long it keeps them at
	// least. Zero keeps them forever.
	MirrorPruneInterval time.Duration
	// FreezePercent is the disk usage, from 0 to 100, at which the indexer freezes. The limit applies to DiskQuotaBytes
	// and to every file system that the indexer writes to. Zero means DefaultFreezePercent, and a negative value
	// disables automatic freezing.
	FreezePercent float64
	// DiskQuotaBytes limits the size of DataDir, including caches and the space that compactions need. Zero means no limit.
	DiskQuotaBytes int64
	// DiskReserveBytes is the space that must stay free on the store's disk. With less free space, the store rejects
	// new content. The indexer freezes slightly earlier, when free space falls to 17/16 of the reserve, unless
	// FreezePercent is negative. Zero means the store's default, and a negative value means no reserve.
	DiskReserveBytes int64
	Processors       int   // see store.Config
	StoreMemory      int64 // bytes, 0 for the store's default
	IngestMemory     int64 // bytes, 0 for ingest.DefaultMemoryBytes
	// IndexSecret is the pool's secret key for the hashes in the index. The store is bound to this secret on first use,
	// and rejects any other secret.
	//
	// If IndexSecret is empty, the store uses the file "index-secret" in DataDir, as the signpost command does. The
	// indexer then neither shares its fingerprints with frontends nor copies content from other indexers. If that file
	// is missing too, a new store has no secret, so a malicious publisher can craft multihashes whose hashes collide in
	// the store.
	IndexSecret []byte
	// NoFilter stops the indexer from sending the fingerprints of its multihashes to frontends. Without fingerprints to
	// filter by, frontends query this indexer for every multihash.
	NoFilter bool
	// Denylist lists the lookups that the indexer refuses. If it is nil, nothing is denied. The caller is responsible
	// for reloading it from its file.
	Denylist *deny.List
	// CachePolicy sets how long CDNs and browsers may cache the lookup responses of an indexer without AssignedOnly. If it is
	// nil, the default lifetimes apply. The caller may change it while the indexer runs.
	CachePolicy *api.CachePolicy
	// Fallback is the base URL of another IPNI index, which is asked when a lookup has no result. It may be empty. It cannot be
	// combined with AssignedOnly.
	Fallback string
	// FallbackRate limits the requests per second to Fallback. It defaults to 500.
	FallbackRate int
	// FallbackMerge also sends the lookups that have results to Fallback, and adds its results.
	FallbackMerge bool
	// ClientLimit limits the lookups of each client. Its Registerer is ignored.
	ClientLimit api.LimitConfig
	// Draining signals an upcoming shutdown, and may be nil. If the caller closes it some time before canceling Run's
	// context, lookup clients are asked to close their connections.
	Draining <-chan struct{}
	// AwayFor is the time allowed for a restart. When Draining is closed, the indexer stops ingesting, so that frontends can answer
	// lookups without it if other indexers have all of its content. If the pool is not replicated, or another indexer is absent too, it
	// stays frozen for that time. Zero disables the feature.
	//
	// Left is called once the frontends have had time to learn of the restart. The caller may then cancel Run's
	// context. Left may be nil if AwayFor is zero.
	AwayFor time.Duration
	Left    func()
	// ScrubInterval is how often the indexer reads its whole store in the background, to find damage. It defaults to
	// DefaultScrubInterval. A negative value disables the scrub.
	ScrubInterval time.Duration
	// Access controls which requests the admin API accepts.
	Access  admin.Access
	Version string
	Logger  *slog.Logger
	// Tracers records spans for lookups and syncs. If it is nil, tracing is disabled.
	Tracers trace.TracerProvider
	// LogLevel is the variable that controls Logger's level. It is nil if the level cannot be changed at run time.
	LogLevel *slog.LevelVar
	// Roots returns the certificate authorities that are trusted in connections to publishers, and to indexers whose
	// providers are imported. If Roots is nil, the system's roots are used.
	Roots func() *x509.CertPool
	// Reload makes the process reload its settings. It is nil if that is not supported.
	Reload func() error

	// OpenOn sets these.
	host    host.Host
	hooks   hooks.Indexer
	storeFS vfs.FS

	// Parameters of components that users cannot set. Zero selects the default.
	coverageAge time.Duration
}

// DefaultScrubInterval is the default of Config.ScrubInterval.
const DefaultScrubInterval = 7 * 24 * time.Hour

// Validate returns an error for the first invalid setting.
func (c Config) Validate() error {
	switch {
	case c.DataDir == "":
		return errors.New("indexer: no data directory")
	case c.Key == nil:
		return errors.New("indexer: no key")
	case c.Mirror != nil && c.MirrorTo == "" && c.MirrorFrom == "":
		return errors.New("indexer: there is no mirror to serve")
	case c.AssignedOnly && len(c.Follow) > 0:
		return errors.New("indexer: a member of a pool cannot follow an index; its assigner can")
	case c.AssignedOnly && c.Fallback != "":
		return errors.New("indexer: a member of a pool cannot have a fallback; its frontends can")
	}
	if _, err := userinput.Zone(c.Zone); err != nil {
		return fmt.Errorf("indexer: %w", err)
	}
	if err := fallback.Validate(c.Fallback, c.FallbackRate); err != nil {
		return fmt.Errorf("indexer: fallback: %w", err)
	}
	if err := follow.Validate(c.Follow, c.FollowInterval); err != nil {
		return fmt.Errorf("indexer: follow: %w", err)
	}
	return nil
}

// OffHeapBytes returns how much of StoreMemory is allocated outside the Go heap.
func (c Config) OffHeapBytes() int64 { return store.OffHeapBytes(c.StoreMemory) }
