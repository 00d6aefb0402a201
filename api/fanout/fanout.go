// Package fanout implements the core of the frontend: a [find.Finder] that queries many other Finders, its backends. It
// concurrently queries all backends that may have a multihash, and yields results as they arrive. An answer is complete
// if every backend responded.
//
//	           ┌─► backend a ─┐
//	Find(mh) ──┼─► backend b ─┼─► streamed results ─► *find.PartialError
//	           └─► backend c ─┘                       if a backend did not respond
//
// This package is supported, but not recommended for new use. See [github.com/signpost-index/signpost] for the
// recommended packages.
//
// It guarantees the following:
//
//   - A backend that is slow, is down or panics delays an answer by at most Config.Timeout, and only its own results
//     are missing. The answer then ends with a *find.PartialError that names the backend. A lookup never reports "not
//     found" if a backend that may have the multihash did not respond.
//   - A backend that fails repeatedly trips a circuit breaker. It is then retried once per second, and other lookups do
//     not wait for it.
//   - A backend whose filter excludes the key is not queried, and is treated as having responded (Config.Filters). As a
//     spot check, one in a thousand lookups that found nothing also queries such backends (Doubted).
//   - An answer is complete without a frozen or replicated backend if the backends that responded have all of its
//     content (SetHoldings).
//   - In a replicated pool, a lookup queries only backends that together have all confirmed content, preferably in Config.Zone.
//     It queries the others if one of those fails or is slow.
//   - A replicated backend that cannot apply changes, or has lagged for 30 seconds, is not queried while the others have its content.
//   - A key on the denylist of one backend is denied even if other backends have results (find.DeniedError). A denial
//     is a valid response, not a failure.
//   - The set of results does not depend on the order in which backends respond, on how results are distributed among
//     them, or on duplicates. Results are yielded in order of arrival, without exact duplicates; [find.Merge] converts
//     them to the canonical list.
//   - A caller that stops iterating early cancels the requests in flight. A backend that ignores the cancellation of
//     its context blocks only its own goroutine.
package fanout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/sony/gobreaker/v2"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/direct"
	"github.com/signpost-index/signpost/internal/cluster/process"
	"github.com/signpost-index/signpost/internal/redact"
	"github.com/signpost-index/signpost/internal/wait"
)

// DefaultTimeout is the default for Config.Timeout. It matches SERVER_RESULT_MAX_WAIT of the reference implementation.
const DefaultTimeout = 5 * time.Second

// noBackends is a pseudo backend name that is listed in PartialError.Missing when there are no backends to query.
const noBackends = "(no backends)"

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
	// a backend reports a change in the chain ranges that it stores (see SetHoldings).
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

// Finder sends lookups to its backends and merges their results. It is safe for concurrent use.
type Finder struct {
	links       atomic.Pointer[links]
	pace        latencyEstimate
	coverage    atomic.Pointer[coverage]
	timeout     time.Duration
	zone        string
	filters     Filters
	answers     atomic.Pointer[answerCache]
	spotChecks  spotCheckLimits
	metrics     *finderMetrics
	log         *slog.Logger
	updateMu    sync.Mutex // serializes updates of links, coverage and answers
	lastReports []Holdings // the last reports passed to SetHoldings; guarded by f.updateMu

	staleAtLastCheck []string // the stale backends in the last call of askBranches; used only by FollowHoldings

	recovered chan struct{} // signals FollowHoldings that a circuit breaker has closed, or that a backend has restarted
	roundDone chan struct{} // signals AwaitHoldings that a polling round has ended
}

var _ find.Finder = (*Finder)(nil)

// New returns a Finder over cfg.Backends.
func New(cfg Config) *Finder {
	f := &Finder{
		timeout:    cmp.Or(cfg.Timeout, DefaultTimeout),
		zone:       cfg.Zone,
		filters:    cfg.Filters,
		spotChecks: newSpotCheckLimits(),
		metrics:    newFinderMetrics(cfg.Registerer),
		log:        cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)),

		recovered: make(chan struct{}, 1),
		roundDone: make(chan struct{}, 1),
	}
	f.links.Store(new(links))
	f.answers.Store(newAnswerCache(cfg.CacheFor))
	f.SetBackends(cfg.Backends)
	return f
}

// SetCacheFor replaces Config.CacheFor, and clears the cache.
func (f *Finder) SetCacheFor(d time.Duration) {
	f.updateMu.Lock()
	defer f.updateMu.Unlock()
	f.answers.Store(newAnswerCache(d))
}

// clearCache clears the cache. The caller must hold f.updateMu.
func (f *Finder) clearCache() { f.answers.Store(newAnswerCache(f.answers.Load().keepFor)) }

// SetBackends is SetMembers for a pool that consists only of the given backends.
func (f *Finder) SetBackends(backends []Backend) { f.SetMembers(Members{Backends: backends}) }

// SetMembers replaces the members. Lookups in flight continue with the members that they started with.
func (f *Finder) SetMembers(members Members) {
	f.updateMu.Lock()
	defer f.updateMu.Unlock()
	before := f.links.Load().all
	after := &links{by: make(map[Filter]*link)}
	_, looks := f.filters.(Looker)
	working := slices.ContainsFunc(before, func(l *link) bool { return l.lastResponse.Load() != nil })
	for _, b := range members.Backends {
		l := newLink(b, f.onBreakerChange)
		if working || slices.Contains(members.Joining, b.Name) {
			l.addedAt = time.Now()
		}
		if at, ok := b.Teller.(interface{ FromDNS() bool }); ok {
			l.joined = len(before) > 0 && at.FromDNS()
		}
		if at, ok := b.Teller.(interface{ Process() *process.Server }); ok && at.Process() != nil {
			l.process = at.Process()
			l.process.Notify(f.recovered)
		}
		if at, ok := b.Teller.(interface{ LocalReader() *direct.Reader }); ok {
			l.reader = at.LocalReader()
		}
		if f.filters != nil {
			l.filter = f.filters.Of(b.Name)
		}
		if i := slices.IndexFunc(before, func(l *link) bool { return l.Name == b.Name }); i >= 0 {
			l.state = before[i].state
		}
		after.all = append(after.all, l)
		if l.filter == nil {
			after.plain = append(after.plain, l)
		} else if looks {
			after.by[l.filter] = l
		}
	}
	absent := members.absentLinks()
	after.all = append(after.all, absent...)
	after.plain = append(after.plain, absent...)
	f.updateCoverage(after)
	f.links.Store(after)
	f.clearCache()
	for _, old := range before {
		if !slices.ContainsFunc(after.all, func(l *link) bool { return l.Name == old.Name }) {
			f.metrics.forget(old.Name)
		}
	}
	for _, l := range absent {
		f.metrics.open.WithLabelValues(l.Name).Set(1) // dashboards show it among the backends that do not answer
	}
	f.metrics.backends.Set(float64(len(after.all)))
}

// Ready reports whether any backend has responded within the last 10 s. If none has, the returned string names the
// unresponsive backends. FollowHoldings polls the backends, so readiness does not depend on lookups.
//
// One responsive backend is enough. Reporting "not ready" would only send clients to other frontends, which would not
// reach more backends.
func (f *Finder) Ready() (ready bool, why string) {
	silent, all := f.silent(true)
	switch {
	case all == 0:
		return false, "there are no indexers to ask"
	case len(silent) < all:
		return true, ""
	}
	return false, "no answer from " + redact.Indexers(silent)
}

// Silent returns the names of the backends that have not responded within the last 10 s, and the total number of
// backends. If a server does not implement the find API, an explanation follows its name. A backend that has just been
// added is omitted, because it may not have been polled yet.
func (f *Finder) Silent() (silent []string, all int) { return f.silent(false) }

func (f *Finder) silent(withJoining bool) (silent []string, all int) {
	links, c := f.links.Load().all, f.coverage.Load()
	for _, l := range links {
		if !l.isUp() && !c.moved[l.Name] && (withJoining || !l.isJoining()) {
			silent = append(silent, l.unresponsiveLabel())
		}
	}
	return silent, len(links)
}

// observe records one request to a backend in the metrics. It ignores a request that was cancelled because the client
// disconnected, which says nothing about the backend. It records no latency for a request that the circuit breaker
// skipped.
func (f *Finder) observe(backend string, elapsed time.Duration, err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	if errors.Is(err, errOpen) {
		f.metrics.skipped.WithLabelValues(backend).Inc()
		return
	}
	f.metrics.seconds.WithLabelValues(backend).Observe(elapsed.Seconds())
	if err != nil && deniedBy(err) == nil { // a denial is not a failure
		f.metrics.failures.WithLabelValues(backend).Inc()
	}
}

// onBreakerChange records a state change of a backend's circuit breaker in the metrics and the log. When the breaker
// closes, it also wakes FollowHoldings.
func (f *Finder) onBreakerChange(backend string, from, to gobreaker.State, failure error) {
	open := 0.0
	if to == gobreaker.StateOpen {
		open = 1
	}
	f.metrics.open.WithLabelValues(backend).Set(open)
	switch gobreaker.StateClosed {
	case from:
		f.log.Warn("backend is not responding", "backend", backend, "err", failure)
	case to:
		f.log.Info("backend is responding again", "backend", backend)
		wait.Wake(f.recovered)
	}
}

// Providers returns the providers of all backends, sorted by peer ID, with one merged record each.
func (f *Finder) Providers(ctx context.Context) ([]find.ProviderInfo, error) {
	lists, missing := scatter(ctx, f, f.links.Load().all, f.timeout, func(ctx context.Context, l *link) ([]find.ProviderInfo, error) {
		infos, err := l.Finder.Providers(ctx)
		if l.isJoining() {
			infos = slices.Clone(infos)
			for i := range infos {
				infos[i] = withoutProgress(infos[i])
			}
		}
		return infos, err
	})
	return mergeProviders(slices.Concat(lists...)), f.incomplete(ctx, missing)
}

// partialError returns the final error of an answer, given the backends that did not respond. It returns nil if all
// backends responded. Otherwise it returns a *find.PartialError, or the cause of the cancellation if ctx was cancelled.
func partialError(ctx context.Context, missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return context.Cause(ctx)
	}
	slices.Sort(missing)
	return &find.PartialError{Missing: slices.Compact(missing)}
}

// missingOf returns the names of the backends that have an error in errs. For a backend that is itself a fan-out, it
// returns that backend's own missing backends, as "outer/inner".
func missingOf(backends []*link, errs []error) (names []string) {
	for i, err := range errs {
		if inner, ok := errors.AsType[*find.PartialError](err); ok && len(inner.Missing) > 0 {
			for _, name := range inner.Missing {
				names = append(names, backends[i].Name+"/"+name)
			}
		} else if err != nil {
			names = append(names, backends[i].Name)
		}
	}
	return names
}

// recoverPanic converts a backend's panic to an error in *err. It must be called directly by defer.
func recoverPanic(err *error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("%w: panic: %v", find.ErrUnavailable, v)
	}
}
