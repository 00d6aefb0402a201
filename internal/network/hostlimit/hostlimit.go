// Package hostlimit limits how often a daemon contacts a host on behalf of an unauthenticated client, so that the client cannot use the
// daemon to flood a victim.
package hostlimit

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/memo"
)

const (
	// PerMinute is the usual limit for each host. It is also the size of a burst.
	PerMinute = 6
	// hostsLimited is the size of the LRU cache of rate limiters. An evicted limiter starts again with all its tokens, so it must not be
	// evicted before it has refilled, which takes a minute. Callers must contact fewer hosts than this in that time.
	hostsLimited = 10_000
	// lookupTimeout limits the DNS lookups of one call of Resolve.
	lookupTimeout = 5 * time.Second
)

// Limiter has a token bucket for each host. It is safe for concurrent use, but callers must serialize Delay and the Take that follows.
type Limiter struct {
	// Lookup resolves a name. Tests replace it.
	Lookup func(ctx context.Context, name string) ([]net.IPAddr, error)

	buckets *memo.Memo[string, *rate.Limiter]
}

// New returns a Limiter whose buckets refill at the given rate.
func New(perHost rate.Limit) *Limiter {
	return &Limiter{
		Lookup:  net.DefaultResolver.LookupIPAddr, // merges concurrent lookups of the same name
		buckets: memo.New(hostsLimited, func(string) *rate.Limiter { return rate.NewLimiter(perHost, PerMinute) }),
	}
}

// Resolve returns the sorted IP addresses that addrs resolve to, plus any host names that do not resolve. Limits per name would not work,
// because an attacker can point any number of names at one victim.
func (l *Limiter) Resolve(ctx context.Context, addrs []multiaddr.Multiaddr) []string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var hosts []string
	for _, addr := range addrs {
		hosts = append(hosts, l.resolve(ctx, addr)...)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

func (l *Limiter) resolve(ctx context.Context, addr multiaddr.Multiaddr) (hosts []string) {
	for _, c := range addr {
		switch c.Code() {
		case multiaddr.P_IP6ZONE:
			continue
		case multiaddr.P_DNS, multiaddr.P_DNS4, multiaddr.P_DNS6, multiaddr.P_DNSADDR:
			if ips, err := l.Lookup(ctx, c.Value()); err == nil {
				for _, ip := range ips {
					hosts = append(hosts, ip.IP.String())
				}
				return hosts
			}
		}
		return []string{c.Value()}
	}
	return nil
}

// Delay returns how long it takes until each of the hosts has the given number of tokens, or 0 if they have them now.
func (l *Limiter) Delay(hosts []string, tokens float64, now time.Time) (delay time.Duration) {
	for _, host := range hosts {
		if bucket, ok := l.buckets.Peek(host); ok {
			delay = max(delay, TimeUntil(bucket, tokens, now))
		}
	}
	return delay
}

// Take consumes one token of each host.
func (l *Limiter) Take(hosts []string, now time.Time) {
	for _, host := range hosts {
		l.buckets.Of(host).AllowN(now, 1)
	}
}

// Reset refills the buckets of the hosts.
func (l *Limiter) Reset(hosts []string) {
	for _, host := range hosts {
		l.buckets.Remove(host)
	}
}

// TimeUntil returns how long it takes for a rate limiter to have the given number of tokens. The result is zero or negative if it already
// has them.
func TimeUntil(l *rate.Limiter, tokens float64, now time.Time) time.Duration {
	if l.Limit() == rate.Inf {
		return 0
	}
	return time.Duration((tokens - l.TokensAt(now)) / float64(l.Limit()) * float64(time.Second))
}
