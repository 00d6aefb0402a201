package fanout

import (
	"cmp"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sony/gobreaker/v2"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/direct"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker"
	"github.com/signpost-index/signpost/internal/cluster/process"
)

// Finder sends lookups to its backends and merges their results. It is safe for concurrent use.
type Finder struct {
	meter
	links       atomic.Pointer[links]
	coverage    atomic.Pointer[tracker.Coverage]
	zone        string
	filters     Filters
	answers     atomic.Pointer[answerCache]
	spotChecks  spotChecker
	queue       *queue
	localQueue  *localQueue
	poller      *tracker.Poller
	log         *slog.Logger
	updateMu    sync.Mutex      // serializes updates of links, coverage and answers
	lastReports tracker.Reports // the last reports passed to SetHoldings; guarded by f.updateMu
}

var _ find.Finder = (*Finder)(nil)

// links is one set of backends. SetMembers replaces it as a whole.
type links struct {
	all     []*link
	members []*tracker.Member // the Member of each element of all
	plain   []*link           // backends without a filter
	by      map[Filter]*link  // backends with a filter, if the filters are a Looker

	// router has the coverage of exactly this set of backends. If a lookup used the coverage of a newer or older set, it would overlook a
	// backend that has just joined or left.
	router atomic.Pointer[router]
}

// polledPool implements tracker.Pool.
type polledPool struct{ *Finder }

func (p polledPool) Members() []*tracker.Member  { return p.links.Load().members }
func (p polledPool) Coverage() *tracker.Coverage { return p.coverage.Load() }

// New returns a Finder over cfg.Backends.
func New(cfg Config) *Finder {
	f := &Finder{
		meter:   meter{timeout: cmp.Or(cfg.Timeout, DefaultTimeout), metrics: newFinderMetrics(cfg.Registerer)},
		zone:    cfg.Zone,
		filters: cfg.Filters,
		log:     cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)),
	}
	running := lookupsPerThread * runtime.GOMAXPROCS(0)
	f.queue = newQueue(running, f.metrics)
	f.localQueue = newLocalQueue(running, f.metrics)
	f.hedges = rate.NewLimiter(rate.Limit(running), running) // enough for all lookups that a hung backend can hold up
	f.spotChecks = newSpotChecker(cfg.Filters, &f.meter)
	f.poller = tracker.NewPoller(polledPool{f})
	f.links.Store(new(links))
	f.coverage.Store(new(tracker.Coverage))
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
	working := slices.ContainsFunc(before, (*link).HasResponded)
	for _, b := range members.Backends {
		l := newLink(b, f.onBreakerChange)
		l.seconds = sync.OnceValue(func() prometheus.Observer { return f.metrics.seconds.WithLabelValues(b.Name) })
		if working || slices.Contains(members.Joining, b.Name) {
			l.AddedAt = time.Now()
		}
		if at, ok := b.Teller.(interface{ FromDNS() bool }); ok {
			l.Discovered = len(before) > 0 && at.FromDNS()
		}
		if at, ok := b.Teller.(interface{ Process() *process.Server }); ok && at.Process() != nil {
			l.Process = at.Process()
			f.poller.WatchRestarts(l.Process)
		}
		if at, ok := b.Teller.(interface{ LocalReader() *direct.Reader }); ok {
			l.reader = at.LocalReader()
		}
		if f.filters != nil {
			l.filter = f.filters.Of(b.Name)
		}
		if i := slices.IndexFunc(before, func(l *link) bool { return l.Name == b.Name }); i >= 0 {
			l.state, l.Liveness = before[i].state, before[i].Liveness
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
	for _, l := range after.all {
		after.members = append(after.members, &l.Member)
	}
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

// SetHoldings replaces the reports of which content each backend stores. From then on, an answer is complete without a
// frozen or replicated backend if the backends that answered have all of its content. Reports about backends that the
// Finder does not query are ignored.
func (f *Finder) SetHoldings(all []Holdings) {
	f.updateMu.Lock()
	defer f.updateMu.Unlock()
	f.lastReports = tracker.NewReports(all)
	f.updateCoverage(f.links.Load())
}

// updateCoverage recomputes which content the given backends store, from their last reports. The set is either the
// Finder's current set of backends, or the set that is about to replace it. The caller must hold f.updateMu.
func (f *Finder) updateCoverage(set *links) {
	before, now := f.coverage.Load(), time.Now()
	c := f.lastReports.Evaluate(set.members, before, now)
	if c.Differs(before) {
		f.clearCache()
	}
	rt := &router{Coverage: c, links: set.all, zone: f.zone}
	set.router.Store(rt)
	f.coverage.Store(c)

	// Finding the reserves can take a while, and lookups must not use the outdated coverage in the meantime.
	reserves := c.FindReserves(set.members, now)
	if len(reserves) > 0 {
		rt.reserves.Store(&reserves)
	}
	rt.evaluateLocal(set.members, now)
	if c.RulesDiffer() && !before.RulesDiffer() {
		f.log.Info("the indexers' policies, denylists or --allow-private settings differ, so lookups query all replicas")
	}
	f.metrics.spare.Set(float64(c.CountSpare(now)))
	inReserve := 0
	for _, r := range rt.preferredReserves(now) {
		inReserve = max(inReserve, len(r))
	}
	f.metrics.reserve.Set(float64(inReserve))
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
		f.poller.NoteRecovery()
	}
}
