package api

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/network/fair"
)

const (
	// maxClients is the capacity of the client table, which uses about 20 MiB when full. The least recently seen client
	// is evicted first, and gets a full token bucket if it returns.
	maxClients = 1 << 16
	// A client's burst size is its rate multiplied by burstSeconds. The minimum burst size is leastBurst, which is
	// enough to load a web page.
	burstSeconds = 2
	leastBurst   = 10
	// bytesPerLookup is the number of response bytes for which the rate limit charges one additional lookup.
	bytesPerLookup = 32 << 10
)

// LimitConfig configures a per-client rate limit. The zero value means no limit.
type LimitConfig struct {
	// Rate is the number of lookups per second allowed for each IPv4 address and each IPv6 /64. The burst size is twice
	// the rate, but at least ten. A Rate of 0 means no limit.
	Rate float64
	// TrustedProxies lists the proxies whose X-Forwarded-For header is honored. The client is the last address in that
	// header that is not a trusted proxy. It identifies clients for queues and long polls too, even if Rate is 0.
	TrustedProxies []netip.Prefix
	// Registerer may be nil.
	Registerer prometheus.Registerer
}

// LimitClients is shorthand for NewLimit(cfg).Handler(h).
//
// This is an implementation detail of Signpost.
func LimitClients(h http.Handler, cfg LimitConfig) http.Handler {
	return NewLimit(cfg).Handler(h)
}

// Limit is a per-client rate limiter that can be reconfigured while in use. It keeps one token bucket per client, and
// each lookup consumes one token. It is safe for concurrent use.
//
// This is an implementation detail of Signpost.
type Limit struct {
	current atomic.Pointer[clientLimit] // nil if there is neither a limit nor a trusted proxy
	refused prometheus.Counter
}

// NewLimit returns a Limit and registers its metric with cfg.Registerer.
//
// This is an implementation detail of Signpost.
func NewLimit(cfg LimitConfig) *Limit {
	l := &Limit{refused: promauto.With(cfg.Registerer).NewCounter(prometheus.CounterOpts{
		Name: "signpost_client_refused_total",
		Help: "Requests answered with 429 because the client exceeded --client-rate. " +
			"Steady growth means that a client does not back off, or that a proxy is missing from --trusted-proxies.",
	})}
	l.Set(cfg)
	return l
}

// Set replaces the configuration and resets the token buckets of all clients. It ignores cfg.Registerer.
func (l *Limit) Set(cfg LimitConfig) {
	if cfg.Rate <= 0 && len(cfg.TrustedProxies) == 0 {
		l.current.Store(nil)
		return
	}
	burst := max(leastBurst, int(math.Ceil(burstSeconds*cfg.Rate)))
	buckets := memo.New(maxClients, func(netip.Addr) *rate.Limiter { return rate.NewLimiter(rate.Limit(cfg.Rate), burst) })
	l.current.Store(&clientLimit{cfg: cfg, buckets: buckets, refused: l.refused, burst: burst})
}

// Unlimited reports whether no limit is currently set.
func (l *Limit) Unlimited() bool {
	now := l.current.Load()
	return now == nil || now.cfg.Rate <= 0
}

// Handler wraps h and responds with 429 to clients that exceed the limit. Each request is charged as one lookup, and h
// can charge more with [Charge]. These requests are exempt:
//
//   - requests for /health;
//   - CORS preflights;
//   - requests for paths under /signpost/v1/, which either require a token or are meant for members of the pool.
func (l *Limit) Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if now := l.current.Load(); now != nil {
			now.serve(w, r, h)
		} else {
			h.ServeHTTP(w, r)
		}
	})
}

// clientLimit holds one configuration of a Limit and the token buckets created under it.
type clientLimit struct {
	cfg     LimitConfig
	burst   int
	buckets *memo.Memo[netip.Addr, *rate.Limiter]
	refused prometheus.Counter
}

// account links a request to its client's token bucket. It is stored in the request's context.
type account struct {
	limit  *clientLimit
	client netip.Addr
	bucket *rate.Limiter
}

type accountKey struct{}

func (l *clientLimit) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	client := l.client(r)
	ctx := r.Context()
	if len(l.cfg.TrustedProxies) > 0 {
		ctx = fair.WithClient(ctx, client)
	}
	if l.cfg.Rate <= 0 || r.Method == http.MethodOptions || r.URL.Path == "/health" || strings.HasPrefix(r.URL.Path, "/signpost/v1/") {
		next.ServeHTTP(w, r.WithContext(ctx))
		return
	}
	a := &account{limit: l, client: client, bucket: l.buckets.Of(client)}
	if a.take(w, 1, 0) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(ctx, accountKey{}, a)))
	}
}

// Charge applies the rate limit to a request that contains n lookups. It consumes n-1 tokens, because [Limit.Handler]
// has already consumed one. The total is capped at the burst size, so that every request can eventually succeed. If the
// client has exceeded its limit, Charge responds with 429 and returns false. If no limit is set, it returns true.
//
// This is an implementation detail of Signpost.
func Charge(w http.ResponseWriter, r *http.Request, n int) bool {
	a, limited := r.Context().Value(accountKey{}).(*account)
	return !limited || a.take(w, min(n, a.limit.burst)-1, 1)
}

// ChargeBytes consumes one token from the bucket of r's client for each full 32 KiB of a response. It never refuses the
// response, because the work has already been done. Instead the client's token balance may become negative, and its
// next requests are refused until the bucket has refilled enough.
//
// This is an implementation detail of Signpost.
func ChargeBytes(r *http.Request, size int) {
	a, limited := r.Context().Value(accountKey{}).(*account)
	if !limited {
		return
	}
	now := time.Now()
	for n := size / bytesPerLookup; n > 0; n -= a.limit.burst {
		a.bucket.ReserveN(now, min(n, a.limit.burst))
	}
}

// take consumes n tokens, or responds with 429 and returns false. The request may already have consumed some tokens. A
// retry will need those tokens too, so the Retry-After header includes the time to refill them.
func (a *account) take(w http.ResponseWriter, n, consumed int) bool {
	now := time.Now()
	if n <= 0 || a.bucket.AllowN(now, n) {
		return true
	}
	lacking := float64(n+consumed) - a.bucket.TokensAt(now)
	wait := max(1, int(math.Ceil(lacking/a.limit.cfg.Rate)))
	a.limit.refused.Inc()
	header := w.Header()
	header.Set("Access-Control-Allow-Origin", "*")
	header.Set("Access-Control-Expose-Headers", "Retry-After")
	header.Set("Cache-Control", "no-store")
	header.Set("Retry-After", strconv.Itoa(wait))
	Error(w, http.StatusTooManyRequests, fmt.Sprintf(
		"too many lookups from %s: the limit is %v per second, with bursts of %d; try again in %d s",
		a.client, a.limit.cfg.Rate, a.limit.burst, wait))
	return false
}

// client returns the address to which r is charged: an IPv4 address, or the first address of an IPv6 /64. All requests
// that arrive over a transport without IP addresses share the zero address.
func (l *clientLimit) client(r *http.Request) netip.Addr {
	from, _ := parseHop(r.RemoteAddr)
	if l.trusted(from) {
		from = l.forwardedClient(from, r.Header.Values("X-Forwarded-For"))
	}
	return fair.ClientAt(from)
}

// forwardedClient scans the X-Forwarded-For headers from right to left and returns the first address that is not a
// trusted proxy. That address is the client. Entries further left are ignored, because the client could have forged
// them. If an entry is not an address, forwardedClient returns the address of the proxy that added the entry.
func (l *clientLimit) forwardedClient(from netip.Addr, headers []string) netip.Addr {
	for hops := strings.Join(headers, ","); ; {
		at := strings.LastIndexByte(hops, ',')
		addr, ok := parseHop(strings.TrimSpace(hops[at+1:]))
		if !ok {
			return from
		}
		from = addr
		if at < 0 || !l.trusted(addr) {
			return from
		}
		hops = hops[:at]
	}
}

func (l *clientLimit) trusted(addr netip.Addr) bool {
	return slices.ContainsFunc(l.cfg.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// parseHop parses an IP address with an optional port and optional brackets.
func parseHop(text string) (netip.Addr, bool) {
	if ap, err := netip.ParseAddrPort(text); err == nil {
		return ap.Addr().Unmap().WithZone(""), true
	}
	addr, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"))
	return addr.Unmap().WithZone(""), err == nil
}
