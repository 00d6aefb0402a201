package fallback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/network/fair"
)

const (
	// maxQueueTime is how long a request may wait for the rate limit.
	maxQueueTime = 400 * time.Millisecond
	// requestTimeout exceeds maxWait, so that a late response is in the cache when the client retries.
	requestTimeout = 15 * time.Second
	// trialRate is the number of requests per second to an unresponsive index. No lookup waits for them, but hits become canaries.
	trialRate = 2
	// The rate and requestTimeout limit the requests in progress. maxConcurrent applies only if the rate is very high.
	maxConcurrent = 1 << 14
	// burstSeconds is the size of a burst, in seconds of the rate limit. At DefaultRate, it admits a full batch.
	burstSeconds = 2
)

var (
	errRateLimited = errors.New("there are more lookups without a local result than --fallback-rate allows")
	errBusy        = fmt.Errorf("%d earlier requests are still waiting for a response", maxConcurrent)
)

// upstream is the client of the other index.
type upstream struct {
	target       Target
	name         string // the URL without credentials, which clients may see
	allowPrivate bool

	prober    *prober
	transport *transport
	loops     *loopDetector
	limiter   *rate.Limiter
	trials    *rate.Limiter
	turns     *fair.Queue   // admits one request at a time to wait for limiter
	reserved  float64       // the tokens of limiter that only misses may use
	running   atomic.Int64  // the requests in progress
	large     chan struct{} // a semaphore for large responses
	cache     *cache
	stats     *stats
	failures  failures

	// ctx is the parent of all requests. They do not use the context of a lookup, because other lookups share them.
	ctx   context.Context
	close func()
}

func newUpstream(target Target, hc *http.Client, cfg Config, counters *stats) (*upstream, error) {
	base, err := follow.ParseURL(target.URL)
	if err != nil {
		return nil, err
	}
	public := url.URL{Scheme: base.Scheme, Host: base.Host, Path: base.Path}
	burst := burstSeconds * min(cfg.Rate, maxConcurrent)
	loops := newLoopDetector()
	u := &upstream{
		target:       target,
		name:         public.String(),
		allowPrivate: cfg.AllowPrivate,
		transport:    &transport{next: hc.Transport, loopMark: loops.mark()},
		loops:        loops,
		trials:       rate.NewLimiter(trialRate, 1),
		turns:        fair.NewQueue(1, max(1, int(float64(cfg.Rate)*maxQueueTime.Seconds()))),
		reserved:     float64(burst),
		large:        make(chan struct{}, maxLargeReplies),
		cache:        newCache(),
		stats:        counters,
	}
	if target.Merge {
		burst *= 2
	}
	u.limiter = rate.NewLimiter(rate.Limit(cfg.Rate), burst)
	limited := *hc
	limited.Transport = u.transport
	// Any other redirect would reveal the lookup to a server that the operator has not named.
	limited.CheckRedirect = follow.SameHostRedirects(base, "--fallback")
	if u.prober, err = newProber(base, &limited); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	u.ctx = ctx
	u.close = func() {
		cancel()
		hc.CloseIdleConnections()
	}
	go u.prober.run(ctx)
	return u, nil
}

// get returns the reply for a key within maxWait. If the lookup is streamed, it calls early with results that arrive before that.
func (u *upstream) get(ctx context.Context, k key, d demand, early func([]find.ProviderResult)) reply {
	if ctx.Err() != nil {
		return reply{err: ctx.Err()}
	}
	var refusal error
	shared, isNew := u.cache.join(k, func() bool {
		refusal = u.admit(d)
		return refusal == nil
	})
	if shared == nil {
		u.stats.failures.Inc()
		return reply{err: refusal}
	}
	if isNew {
		client := fair.Client(ctx)
		go func() { u.cache.finish(k, u.request(client, k, d.isHit, shared.store)) }()
	}
	r := u.await(ctx, shared, d, early)
	if ctx.Err() != nil {
		return r // a caller that gives up says nothing about the other index
	}
	if !d.isHit && (r.err == nil || len(r.results) == 0) {
		u.failures.record(r.err)
	}
	if r.err != nil {
		u.stats.failures.Inc()
	}
	return r
}

// admit returns the reason why a lookup may not start a request, or nil.
func (u *upstream) admit(d demand) error {
	switch {
	case u.prober.isUnresponsive() && !u.trials.Allow():
		return errUnresponsive
	case d.isHit && !u.takeSpareToken():
		return errRateLimited
	}
	return nil
}

// takeSpareToken admits a request if that leaves a whole burst to the misses.
func (u *upstream) takeSpareToken() bool {
	return u.limiter.Tokens() >= u.reserved+1 && u.running.Load() < maxConcurrent/2 && u.limiter.Allow()
}

// request asks the other index for a key. It calls progress after each result.
func (u *upstream) request(client netip.Addr, k key, hasToken bool, progress func(reply)) reply {
	if !hasToken && !u.awaitToken(client) {
		return reply{err: errRateLimited}
	}
	defer u.running.Add(-1)
	if u.running.Add(1) > maxConcurrent {
		return reply{err: errBusy}
	}
	if err := u.transport.checkPause(); err != nil {
		return reply{err: err}
	}
	u.stats.requests.Inc()
	started := time.Now()
	defer time.AfterFunc(probeAfter, u.prober.refresh).Stop()
	ctx, cancel := context.WithTimeoutCause(u.ctx, requestTimeout, errSlow)
	defer cancel()

	b := replyBuilder{large: u.large}
	defer b.release()
	omitted, err := u.send(ctx, k, func(received find.ProviderResult) bool {
		if len(b.results) == 0 && !k.isPeer {
			u.prober.canaries.add(k.id, received.Provider.ID)
		}
		more := b.add(ctx, u.adopt(received))
		progress(b.reply)
		return more
	})
	if denied, ok := errors.AsType[*find.DeniedError](err); ok {
		const maxReason = 256
		reason := api.PlainText(fmt.Sprintf("the fallback index reports: %v", denied), maxReason)
		return reply{denied: &find.DeniedError{Kind: find.DenyMultihash, Reason: reason}, bytes: len(reason)}
	}
	r := b.reply
	r.omitted, r.err = max(r.omitted, omitted), cmp.Or(r.err, err)
	_, tooLong := errors.AsType[*http.MaxBytesError](r.err)
	switch {
	case len(r.results) > 0 && tooLong:
		r.omitted, r.err = selection.Truncated, nil
	case tooLong:
		r.err = api.ErrTooLarge
	case len(r.results) == 0 && (r.err == nil || errors.Is(r.err, errNotFound)):
		r.err = u.prober.confirmMiss(ctx, started, r.err)
	}
	if r.err != nil {
		u.prober.refresh()
	}
	r.err = abridge(r.err)
	return r
}

// abridge returns a short form of the error of a request, so that the cache does not retain the text of a response.
func abridge(err error) error {
	const maxText = 400
	if err == nil {
		return nil
	}
	if _, inconclusive := errors.AsType[*find.PartialError](err); inconclusive {
		return &find.PartialError{Missing: []string{"one of its indexers"}}
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // the URL has the key, which health must not show
	}
	return errors.New(strings.Clone(api.PlainText(err.Error(), maxText)))
}

// awaitToken reports whether the rate limit admits a request within maxQueueTime. Clients take turns for the tokens.
func (u *upstream) awaitToken(client netip.Addr) bool {
	if u.limiter.Allow() {
		return true
	}
	ctx, cancel := context.WithTimeout(fair.WithClient(u.ctx, client), maxQueueTime)
	defer cancel()
	if u.turns.Enter(ctx) != nil {
		return false
	}
	defer u.turns.Leave()
	return u.limiter.Wait(ctx) == nil
}

// send sends one request. It passes on none of the client's filters, so that the reply serves every lookup of the key.
func (u *upstream) send(ctx context.Context, k key, yield func(find.ProviderResult) bool) (selection.Omitted, error) {
	client := u.prober.client.Load()
	if !k.isPeer {
		return find.SourceOf(client).Select(ctx, multihash.Multihash(k.id), selection.Query{LocalOnly: true}, yield)
	}
	info, err := client.Provider(ctx, peer.ID(k.id))
	if info != nil && info.AddrInfo.ID == peer.ID(k.id) {
		yield(find.ProviderResult{Provider: &info.AddrInfo})
	}
	return selection.Nothing, err
}

// adopt returns a received result as clients may see it. The result has no position, so it can never supersede a local one.
func (u *upstream) adopt(r find.ProviderResult) find.ProviderResult {
	addrs := selection.Dialable(slices.Clone(r.Provider.Addrs), u.allowPrivate)
	return find.ProviderResult{
		ContextID: r.ContextID,
		Metadata:  r.Metadata,
		Provider:  &peer.AddrInfo{ID: r.Provider.ID, Addrs: addrs},
		Source:    selection.FallbackBackend,
	}
}
