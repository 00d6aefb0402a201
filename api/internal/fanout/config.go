package fanout

import (
	"log/slog"
	"time"

	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker"
)

// DefaultTimeout is the default for Config.Timeout. It matches SERVER_RESULT_MAX_WAIT of the reference implementation.
const DefaultTimeout = 5 * time.Second

// ConfirmedFor is how long a backend's report of its content (Holdings) is considered current. During that time, a
// backend that was frozen is assumed to stay frozen. Lookups also rely on the backend to serve the reported content
// when another backend with that content is down.
const ConfirmedFor = tracker.ConfirmedFor

// Holdings is one backend's report of which parts of which publishers' chains it stores.
type Holdings = tracker.Holdings

// Teller reports which parts of which chains a backend stores. An admin.Client for the backend's find URL implements it.
type Teller = tracker.Teller

// Backend is one Finder to query. Name appears in errors, headers and metrics. Teller reports which content the backend
// stores, and may be nil.
type Backend struct {
	Name   string
	Finder find.Finder
	Teller Teller
}

// Config configures a Finder.
type Config struct {
	Backends []Backend
	// Timeout limits the time that each backend has for its complete answer, excluding time spent in the consumer. Zero
	// means DefaultTimeout.
	//
	// Find also applies a shorter, adaptive timeout to the first result: 32 times the median latency of all backends,
	// and at least 200 ms. The minimum is one second instead for results after the first, while no backend has
	// responded, and for a backend of a replicated pool that the others cannot replace.
	Timeout time.Duration
	// CacheFor is how long a complete answer with results is cached. Zero disables the cache. The cache is cleared when
	// a backend reports a change of its roles (see SetHoldings).
	CacheFor time.Duration
	// Filters identifies the backends that do not have a key. If it is nil, every lookup queries all backends.
	Filters Filters
	// Zone is the zone whose backends lookups prefer (see admin.Coverage.Zone). It may be empty.
	Zone string
	// Logger may be nil.
	Logger *slog.Logger
	// Registerer may be nil.
	Registerer prometheus.Registerer
}

// Filters identifies the backends that have no results for a multihash, and therefore need not be queried.
type Filters interface {
	// Key returns the fingerprint of a multihash, which is the same for all backends.
	Key(mh multihash.Multihash) uint64
	// Of returns the filter of the named backend, or nil if it has none.
	Of(backend string) Filter
}

// Filter is an approximate set of the keys of one backend.
type Filter interface {
	// Lacks reports whether the backend can be skipped for key. It returns true only if the backend is responsive and
	// has no results for key among the content that it has reported as indexed.
	Lacks(key uint64) bool
}

// Doubted is a Filter that is notified when a spot check contradicts it.
type Doubted interface {
	Filter
	// Found is called when the backend returned results for a key that the filter had excluded. This need not be an
	// error in the filter, because the backend may have just ingested the key.
	Found(key uint64)
}

// Looker is an optional interface for a Filters implementation that can test a key against all backends in one
// operation. Each Filter that it returns must be comparable with ==.
type Looker interface {
	// Look returns the filters of all backends that may have the key. If ok is false, the caller must test each filter
	// separately.
	Look(key uint64) (may []Filter, ok bool)
}
