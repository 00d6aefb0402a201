package ingest

import (
	"context"
	"math/rand/v2"
	"net"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/store"
)

// A publisher is unverified if it was announced but has never served a valid head. An attacker can announce any
// number of publishers with a victim's address, so all unverified publishers share these limits.
const (
	// maxUnverified limits the number of unverified publishers that have a worker. At the limit, a new publisher evicts
	// the publisher that has failed most often.
	maxUnverified = store.MaxAnnounced
	// triesASecond limits the sync attempts per second for all unverified publishers together. hostTriesAMinute limits
	// their attempts per minute at any one host.
	triesASecond     = 10
	hostTriesAMinute = 6
	// hostsLimited is the size of the LRU cache of per-host rate limiters. An evicted limiter starts again with all its
	// tokens, so it must not be evicted before it has refilled, which takes a minute. At triesASecond, filling the
	// cache takes longer than that.
	hostsLimited = 10_000
	// tryUnverifiedFor is how long the indexer retries an unverified publisher after its last announce.
	tryUnverifiedFor = 24 * time.Hour
	// maxRecheckDelay is the maximum time that a newly announced publisher waits before it checks the rate limits
	// again. Tokens can become available early, because a successful attempt by another publisher refunds its token.
	maxRecheckDelay = time.Second
	// announcedSpread keeps newly announced publishers from all checking the rate limits at the same moment. The
	// maximum random delay of a check is announcedSpread times the number of unverified publishers. The delay can be
	// short, because each successful attempt returns its token, which the next publisher can use immediately.
	announcedSpread = 2 * time.Millisecond
	// lookupTimeout limits the DNS lookups for a publisher's addresses.
	lookupTimeout = 5 * time.Second
)

// tryLimits rate-limits the sync attempts for unverified publishers. It is safe for concurrent use.
type tryLimits struct {
	all    *rate.Limiter
	hosts  *memo.Memo[string, *rate.Limiter]
	lookup func(ctx context.Context, host string) ([]string, error)
}

func newTryLimits(all, perHost rate.Limit) *tryLimits {
	hosts := memo.New(hostsLimited, func(string) *rate.Limiter { return rate.NewLimiter(perHost, hostTriesAMinute) })
	return &tryLimits{all: rate.NewLimiter(all, triesASecond), hosts: hosts, lookup: net.DefaultResolver.LookupHost}
}

// try admits an attempt if the global limiter and the limiter of each host all have the needed number of tokens. It
// then consumes one token from each limiter and returns 0. Otherwise it returns the minimum time to wait.
func (l *tryLimits) try(hosts map[string]bool, needed float64, now time.Time) time.Duration {
	wait := timeUntilTokens(l.all, needed, now)
	for host := range hosts {
		wait = max(wait, timeUntilTokens(l.hosts.Of(host), needed, now))
	}
	if wait > 0 {
		return wait
	}
	l.all.AllowN(now, 1)
	for host := range hosts {
		l.hosts.Of(host).AllowN(now, 1)
	}
	return 0
}

// recheckDelay returns how long a rate-limited worker sleeps before it checks the limits again.
//
// The delay is random and grows with the number of unverified publishers. Otherwise all workers would wake up for each
// new token, although only one worker can get it.
func recheckDelay(wait time.Duration, unverified int, announced bool) time.Duration {
	if announced {
		spread := min(time.Duration(unverified)*announcedSpread, maxRecheckDelay)
		return min(max(wait, rand.N(spread+1)), maxRecheckDelay)
	}
	return wait + rand.N(time.Duration(unverified)*time.Second/triesASecond+1)
}

// timeUntilTokens returns how long it takes for the limiter to have the given number of tokens. The result is zero or
// negative if the limiter already has them.
func timeUntilTokens(l *rate.Limiter, tokens float64, now time.Time) time.Duration {
	if l.Limit() == rate.Inf {
		return 0
	}
	return time.Duration((tokens - l.TokensAt(now)) / float64(l.Limit()) * float64(time.Second))
}

// refund is called when a publisher has served a valid head. It returns the attempt's token to the global rate limiter,
// and resets the limiter of the publisher's host. Only failed attempts count against the limits.
func (l *tryLimits) refund(ctx context.Context, addr multiaddr.Multiaddr) {
	l.all.AllowN(time.Now(), -1)
	for host := range l.hostsOf(ctx, []multiaddr.Multiaddr{addr}) {
		l.hosts.Remove(host)
	}
}

// hostsOf returns the IP addresses that addrs resolve to, plus any host names that do not resolve. These are the keys
// of the per-host rate limits. Limits per name would not work, because an attacker can point any number of names at one
// victim.
func (l *tryLimits) hostsOf(ctx context.Context, addrs []multiaddr.Multiaddr) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	hosts := make(map[string]bool)
	for _, a := range addrs {
		if a == nil {
			continue
		}
		multiaddr.ForEach(a, func(c multiaddr.Component) bool {
			switch c.Protocol().Code {
			case multiaddr.P_IP6ZONE:
				return true
			case multiaddr.P_DNS, multiaddr.P_DNS4, multiaddr.P_DNS6, multiaddr.P_DNSADDR:
				if ips, err := l.lookup(ctx, c.Value()); err == nil {
					for _, ip := range ips {
						hosts[ip] = true
					}
					return false
				}
			}
			hosts[c.Value()] = true
			return false
		})
	}
	return hosts
}

// markVerified marks a publisher as verified after it has served a valid head at addr. The rate limits for unverified
// publishers then no longer apply to it.
func (i *Ingester) markVerified(ctx context.Context, publisher peer.ID, addr multiaddr.Multiaddr) error {
	i.mu.Lock()
	_, unverified := i.unverified[publisher]
	delete(i.unverified, publisher)
	i.mu.Unlock()
	if !unverified {
		return nil
	}
	i.limits.refund(ctx, addr)
	return i.cfg.Store.SetError(publisher, "", time.Time{})
}

// noteError stores err as the publisher's last error. For an unverified publisher, it does so only if the publisher
// is assigned to this indexer.
func (i *Ingester) noteError(publisher peer.ID, err error) error {
	text := err.Error()
	if i.isUnverified(publisher) {
		if _, assigned := i.cfg.Store.Assignment(publisher); !assigned {
			return nil
		}
		text = "never fetched: " + text
	}
	return i.cfg.Store.SetError(publisher, text, time.Now())
}

// Unfetched summarizes the publishers that were announced but have never been fetched successfully.
type Unfetched struct {
	Publishers int
	Such       peer.ID // the publisher that has failed most often
	Failures   int     // number of failures of that publisher
}

// Unfetched returns a summary of the unverified publishers that have failed and are waiting for a retry.
func (i *Ingester) Unfetched() (u Unfetched) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for id, w := range i.unverified {
		if w.failures == 0 {
			continue
		}
		u.Publishers++
		if w.failures > u.Failures {
			u.Such, u.Failures = id, w.failures
		}
	}
	return u
}

// FirstAttemptPending reports whether a sync is queued or running for a publisher that has neither served a valid head nor
// failed to. Signpost's own components use it.
func (i *Ingester) FirstAttemptPending(publisher peer.ID) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	w := i.unverified[publisher]
	return w != nil && w.failures == 0
}

// isUnverified reports whether the publisher has never served a valid head. In that case, the store has no progress
// and no address for it.
func (i *Ingester) isUnverified(publisher peer.ID) bool {
	if len(i.cfg.Store.PublisherAddrs(publisher)) > 0 {
		return false
	}
	p := i.cfg.Store.ProgressSummary(publisher)
	return !p.Mark.Ad.Defined() && p.Pending == 0 && p.AppliedCount == 0
}

// roomFor reports whether a worker may be started for an unverified publisher. If necessary, it evicts another
// unverified publisher to make room.
func (i *Ingester) roomFor(publisher peer.ID) bool {
	i.mu.Lock()
	room := i.workers[publisher] != nil || len(i.unverified) < i.maxUnverified
	i.mu.Unlock()
	return room || i.dropUnverified()
}

// dropUnverified evicts the unverified publisher that has failed most often. It returns false if none has failed.
func (i *Ingester) dropUnverified() bool {
	i.mu.Lock()
	var worst *worker
	for _, w := range i.unverified {
		if w.failures > 0 && (worst == nil || w.failures > worst.failures) {
			worst = w
		}
	}
	if worst != nil {
		delete(i.unverified, worst.publisher)
	}
	i.mu.Unlock()
	if worst == nil {
		return false
	}
	worst.stop()
	i.forgetAnnounce(worst.publisher, cid.Undef)
	return true
}
