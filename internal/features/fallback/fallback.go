// Package fallback asks another IPNI index when the local index has no result for a lookup, and optionally also when it has some.
//
// It guarantees that:
//
//  1. Without Target.Merge, a local hit never waits for the other index, and is not revealed to it. A denied key never is.
//  2. Results of the other index pass the local policy, denylist and address filter, and are kept only in memory.
//  3. A lookup is a miss only if both indexes report a miss, and the other one is known to work (probe.go).
//  4. A lookup waits for a slow index about as long as a client would, and not at all for an unresponsive one (wait.go).
//  5. A lookup is forwarded at most once, so indexes that name each other do not loop (loop.go).
//  6. Requests contain only the key. Their rate, their duration and the size of their responses are bounded (upstream.go).
//  7. Without another index, a lookup is no miss while the local one is known to lack content (incomplete.go).
package fallback

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// DefaultRate is the default of Config.Rate.
const DefaultRate = 500

// Config describes the local index.
type Config struct {
	// Rate limits the requests per second to the other index. Zero means DefaultRate.
	Rate int
	// Allows reports whether the policy lets clients see a provider.
	Allows func(peer.ID) bool
	// Lacks reports whether the local index is known to lack content. It is called for misses, must not block, and may be nil.
	Lacks func() bool
	// AllowPrivate keeps private and loopback addresses in results.
	AllowPrivate bool
	Denylist     *deny.List // may be nil
	Logger       *slog.Logger
	Registerer   prometheus.Registerer // may be nil
}

// Target describes the other index. The zero value turns the fallback off.
type Target struct {
	URL string
	// Merge adds the results of the other index to local hits.
	Merge bool
}

// Fallback connects the local index to another one. It is off until SetTarget is called. It is safe for concurrent use.
type Fallback struct {
	cfg       Config
	newClient func() *http.Client
	upstream  atomic.Pointer[upstream] // nil while the fallback is off
	stats     *stats
	slots     *slots
}

// New returns a Fallback that is off.
func New(cfg Config) *Fallback {
	cfg.Rate = cmp.Or(cfg.Rate, DefaultRate)
	return &Fallback{
		cfg: cfg, newClient: httpclients.Outside, stats: newStats(cfg.Registerer), slots: newSlots(cfg.Rate),
	}
}

// Validate checks the values of Target.URL and Config.Rate.
func Validate(baseURL string, rate int) error {
	if rate < 0 {
		return errors.New("the rate is negative")
	}
	if baseURL == "" {
		return nil
	}
	_, err := follow.ParseURL(baseURL)
	return err
}

// SetTarget sets the other index, and does nothing if that is unchanged. An empty or invalid URL turns the fallback off. Calls must not
// overlap.
func (f *Fallback) SetTarget(target Target) error {
	if current := f.upstream.Load(); current != nil && current.target == target {
		return nil
	}
	if target.URL == "" {
		f.Close()
		return nil
	}
	next, err := newUpstream(target, f.newClient(), f.cfg, f.stats)
	f.replace(next)
	if err != nil {
		return fmt.Errorf("fallback: %w", err)
	}
	f.cfg.Logger.Info("lookups without a local result are sent to another index", "fallback", next.name, "merge", target.Merge)
	return nil
}

// Handler prepares the requests for a handler that uses Finder. f may be nil, because an index without a fallback also receives
// forwarded lookups.
func (f *Fallback) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var u *upstream
		if f != nil {
			u = f.upstream.Load()
		}
		switch {
		case isForwarded(r):
			if u != nil {
				u.loops.inspect(r)
			}
			w, r = restrictToLocal(w, r)
		case u != nil && httpheader.IsProxied(r.Header):
			var c *claim
			r, c = f.slots.withClaim(r)
			defer c.release()
		}
		next.ServeHTTP(w, r)
	})
}

// IsOn reports whether there is another index.
func (f *Fallback) IsOn() bool { return f.upstream.Load() != nil }

// Close turns the fallback off, and cancels its requests.
func (f *Fallback) Close() { f.replace(nil) }

func (f *Fallback) replace(next *upstream) {
	if old := f.upstream.Swap(next); old != nil {
		old.close()
	}
}
