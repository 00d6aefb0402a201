// Package fanout is the heart of the frontend: a [find.Finder] that asks many others,
// its backends. It asks all backends at once that may have a multihash, and passes on
// results as they arrive. An answer is complete if every backend answered.
//
//	           ┌─► backend a ─┐
//	Find(mh) ──┼─► backend b ─┼─► results as they come ─► *find.PartialError
//	           └─► backend c ─┘                           if one gave no answer
//
// What it promises:
//
//   - A backend that is slow, down, or panics costs an answer at most Config.Timeout
//     and its own results. The *find.PartialError that ends the answer names it. No
//     answer says "not found" while a backend that may have the multihash did not
//     answer. A backend that fails again and again is asked once a second, and
//     answers do not wait for it meanwhile.
//   - A backend whose filter says that it lacks the key is not asked, and counts as
//     one that has answered (Config.Filters). One in a thousand answers that found
//     nothing is doubted: the Finder then asks such backends too (Doubted).
//   - An answer is complete without a frozen or replicated backend if the backends that
//     answered have all of its content (SetHoldings).
//   - What the denylist of one backend denies is denied, even if others have results
//     (find.DeniedError). A denial counts as an answer.
//   - The answer as a set does not depend on the order in which backends
//     answer, on how results are spread over them, or on repetition. As a
//     sequence it is in the order of arrival, without exact repetitions;
//     [find.Merge] makes the one canonical list of it.
//   - A caller that leaves a sequence early cancels the requests under way. A
//     backend that does not return when its context ends keeps its own goroutine,
//     and nothing else.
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
	"github.com/signpost-index/signpost/internal/metrics"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/wait"
)

// DefaultTimeout is the longest time an answer waits for its backends. It is the
// SERVER_RESULT_MAX_WAIT of the reference implementation.
const DefaultTimeout = 5 * time.Second

// noBackends is what is missing when there is no one to ask.
const noBackends = "(no backends)"

// Backend is one Finder to ask. Name appears in errors, headers and metrics. Teller
// reports the backend's holdings, and may be nil.
type Backend struct {
	Name   string
	Finder find.Finder
	Teller Teller
}

// Config is what a Finder is made of.
type Config struct {
	Backends []Backend
	// Timeout is the longest time that each backend has for its whole answer, without
	// the time that the consumer takes. For the first result, and for each further
	// one, a Find waits 32 times the median of all backends, and at least 200 ms;
	// before any backend has answered, a second. Zero is DefaultTimeout.
	Timeout time.Duration
	// CacheFor is how long a complete answer with results may be repeated; 0 is never.
	// Answers are forgotten when the holdings of a backend change (SetHoldings).
	CacheFor time.Duration
	// Filters tell which keys a backend lacks, by the backend's name. Nil: all
	// backends are always asked.
	Filters Filters
	// Logger may be nil.
	Logger *slog.Logger
	// Registerer may be nil.
	Registerer prometheus.Registerer
}

// Filters tell which backends have nothing of a multihash, and need not be asked.
type Filters interface {
	// Key is made of a multihash once for all backends.
	Key(mh multihash.Multihash) uint64
	// Of is the filter of a backend, nil if there is none.
	Of(backend string) Filter
}

// Filter is what is known of one backend.
type Filter interface {
	// Lacks is true only if the backend would now answer, and find nothing that it
	// has reported as indexed.
	Lacks(key uint64) bool
}

// Doubted is a Filter that wants to know when it was wrong.
type Doubted interface {
	Filter
	// Found is called when the backend has something of a key that Lacks said it lacks. It may
	// have got that a moment ago.
	Found(key uint64)
}

// Looker is Filters that look a key up once for all backends. Each Filter has to be comparable.
type Looker interface {
	// Look returns the filters of all backends that may have the key. If ok is false, each
	// filter has to be asked.
	Look(key uint64) (may []Filter, ok bool)
}

// Finder asks all backends. It is safe for concurrent use.
type Finder struct {
	links    atomic.Pointer[links]
	pace     pace
	coverage atomic.Pointer[coverage]
	timeout  time.Duration
	filters  Filters
	answers  atomic.Pointer[answers]
	doubts   doubts
	metrics  *counts
	log      *slog.Logger
	setting  sync.Mutex // of links, coverage and answers
	told     []Holdings // guarded by setting

	recovered chan struct{} // signals FollowHoldings that a circuit breaker has closed
}

var _ find.Finder = (*Finder)(nil)

// New returns a Finder over cfg.Backends.
func New(cfg Config) *Finder {
	f := &Finder{
		timeout: cmp.Or(cfg.Timeout, DefaultTimeout),
		filters: cfg.Filters,
		doubts:  newDoubts(),
		metrics: metrics.New[counts](cfg.Registerer),
		log:     cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)),

		recovered: make(chan struct{}, 1),
	}
	f.links.Store(new(links))
	f.answers.Store(newAnswers(cfg.CacheFor))
	f.SetBackends(cfg.Backends)
	return f
}

// SetCacheFor replaces Config.CacheFor, and forgets all answers.
func (f *Finder) SetCacheFor(d time.Duration) {
	f.setting.Lock()
	defer f.setting.Unlock()
	f.answers.Store(newAnswers(d))
}

// forget forgets all answers. The caller holds setting.
func (f *Finder) forget() { f.answers.Store(newAnswers(f.answers.Load().keepFor)) }

// SetBackends replaces the backends. Questions being answered go on with the
// ones they started with.
func (f *Finder) SetBackends(backends []Backend) {
	f.setting.Lock()
	defer f.setting.Unlock()
	before := f.links.Load().all
	after := &links{by: make(map[Filter]*link)}
	_, looks := f.filters.(Looker)
	for _, b := range backends {
		l := newLink(b, f.tripped)
		if at, ok := b.Teller.(interface{ FromDNS() bool }); ok {
			l.joined = len(before) > 0 && at.FromDNS()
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
	f.cover(after)
	f.links.Store(after)
	f.forget()
	for _, old := range before {
		if !slices.ContainsFunc(backends, func(b Backend) bool { return b.Name == old.Name }) {
			f.metrics.forget(old.Name)
		}
	}
	f.metrics.backends.Set(float64(len(backends)))
}

// Ready tells whether any backend answered something within the last 10 s, and if not,
// names the silent backends. FollowHoldings asks them. Other frontends would not reach more
// backends, so a frontend that reaches a few is ready.
func (f *Finder) Ready() (ready bool, why string) {
	silent, all := f.Silent()
	switch {
	case all == 0:
		return false, "there are no indexers to ask"
	case len(silent) < all:
		return true, ""
	}
	return false, "no answer from " + text.Some(silent, maxNamed, ", ")
}

// Silent names the backends that did not answer anything within the last 10 s, of
// all that are asked, and says of a name if what runs there is no lookup API.
func (f *Finder) Silent() (silent []string, all int) {
	links, c := f.links.Load().all, f.coverage.Load()
	for _, l := range links {
		if !l.isUp() && !c.moved[l.Name] {
			silent = append(silent, l.silentAs())
		}
	}
	return silent, len(links)
}

// maxNamed is how many silent backends are named.
const maxNamed = 10

// observe records one request to a backend. A request that was cancelled because the client left says nothing about
// the backend, and one that the circuit breaker skipped has no latency.
func (f *Finder) observe(backend string, elapsed time.Duration, err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	if errors.Is(err, errOpen) {
		f.metrics.skipped.WithLabelValues(backend).Inc()
		return
	}
	f.metrics.seconds.WithLabelValues(backend).Observe(elapsed.Seconds())
	if err != nil && deniedBy(err) == nil { // which is an answer
		f.metrics.failures.WithLabelValues(backend).Inc()
	}
}

// tripped notes that a backend which failed is asked only once a second, or is asked again.
func (f *Finder) tripped(backend string, from, to gobreaker.State, failure error) {
	open := 0.0
	if to == gobreaker.StateOpen {
		open = 1
	}
	f.metrics.open.WithLabelValues(backend).Set(open)
	switch gobreaker.StateClosed {
	case from:
		f.log.Warn("backend does not answer", "backend", backend, "err", failure)
	case to:
		f.log.Info("backend answers again", "backend", backend)
		wait.Wake(f.recovered)
	}
}

// Providers returns the providers of all backends, sorted by peer ID, with one merged record each.
func (f *Finder) Providers(ctx context.Context) ([]find.ProviderInfo, error) {
	lists, missing := scatter(ctx, f, f.links.Load().all, f.timeout, func(ctx context.Context, l *link) ([]find.ProviderInfo, error) {
		return l.Finder.Providers(ctx)
	})
	return mergeProviders(slices.Concat(lists...)), f.incomplete(ctx, missing)
}

// partial is the error that ends an answer with those missing.
func partial(ctx context.Context, missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return context.Cause(ctx)
	}
	slices.Sort(missing)
	return &find.PartialError{Missing: slices.Compact(missing)}
}

// missingOf names the backends that have an error in errs. For a backend that is a fan-out itself,
// it names those of its backends that it missed.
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

// recovered turns a panic of a backend into its error.
func recovered(err *error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("%w: panic: %v", find.ErrUnavailable, v)
	}
}
