package intake

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/network/hostlimit"
)

const (
	// probesASecond limits all probes together.
	probesASecond = 10
	// maxProbedAddrs is the number of addresses that ipnihttp.Client.Probe contacts.
	maxProbedAddrs = 16
)

var errProbedTooOften = fmt.Errorf("probes are limited to %d per minute for each address and publisher, and %d per second in total: "+
	"try again in a minute", hostlimit.PerMinute, probesASecond)

// probeLimits keeps probes from flooding an address. They do not use the tokens of the ingester's attempts, because the retries of a
// failing publisher would leave none for the probe that explains the failure. It is safe for concurrent use.
type probeLimits struct {
	mu    sync.Mutex // makes checking and taking the tokens atomic
	all   *rate.Limiter
	hosts *hostlimit.Limiter // also has a bucket for each publisher
}

func newProbeLimits() *probeLimits {
	return &probeLimits{
		all:   rate.NewLimiter(probesASecond, probesASecond),
		hosts: hostlimit.New(rate.Every(time.Minute / hostlimit.PerMinute)),
	}
}

// admit returns errProbedTooOften unless the publisher may be probed now.
func (l *probeLimits) admit(ctx context.Context, publisher peer.AddrInfo) error {
	buckets := l.hosts.Resolve(ctx, publisher.Addrs[:min(len(publisher.Addrs), maxProbedAddrs)])
	buckets = append(buckets, "publisher "+string(publisher.ID))
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.hosts.Delay(buckets, 1, now) > 0 || !l.all.AllowN(now, 1) {
		return errProbedTooOften
	}
	l.hosts.Take(buckets, now)
	return nil
}

// refund resets the limits of the addresses that have served the publisher's chain, so that a host can have any number of publishers.
func (l *probeLimits) refund(ctx context.Context, publisher peer.AddrInfo, verdict ipnihttp.Verdict) {
	working := slices.DeleteFunc(slices.Clone(publisher.Addrs), func(addr multiaddr.Multiaddr) bool {
		return !slices.ContainsFunc(verdict.Addresses, func(v ipnihttp.AddressVerdict) bool { return v.OK && v.Address == addr.String() })
	})
	l.hosts.Reset(l.hosts.Resolve(ctx, working))
}
