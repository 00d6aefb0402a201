package fallback

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/selection"
	"github.com/signpost-index/signpost/internal/text"
)

const (
	// maxWait is how long a lookup or a batch waits for the other index.
	maxWait = 1500 * time.Millisecond
	// maxQueueTime is how long a request may wait to be sent. It is well below maxWait, so that an overload does not fail every lookup.
	maxQueueTime = maxWait / 2
	// requestTimeout exceeds maxWait, so that a late response is in the cache when the client retries.
	requestTimeout = 5 * time.Second
	// maxConcurrent limits the requests in progress.
	maxConcurrent = 64
	// burstSeconds is the size of a burst, in seconds of the rate limit. At DefaultRate, it admits a full batch.
	burstSeconds = 2
	// maxReplyBytes limits the estimated size in memory of the results for one key.
	maxReplyBytes = 2 << 20
)

var (
	errSlow        = fmt.Errorf("no response within %v", maxWait)
	errRateLimited = errors.New("there are more lookups without a local result than --fallback-rate allows")
	errBusy        = fmt.Errorf("%d earlier requests are still waiting for a response", maxConcurrent)
)

// upstream is the client of the other index.
type upstream struct {
	baseURL      string
	name         string // the URL without credentials, which clients may see
	allowPrivate bool

	client    *find.Client
	transport *transport
	limiter   *rate.Limiter
	slots     chan struct{} // a semaphore for requests
	cache     *cache
	stats     *stats
	failures  failures

	// ctx is the parent of all requests. They do not use the context of a lookup, because other lookups share them.
	ctx   context.Context
	close func()
}

func newUpstream(baseURL string, hc *http.Client, cfg Config, counters *stats) (*upstream, error) {
	base, err := api.ParseBaseURL(baseURL)
	if err != nil {
		return nil, err
	}
	public := url.URL{Scheme: base.Scheme, Host: base.Host, Path: strings.TrimRight(base.Path, "/")}
	u := &upstream{
		baseURL:      baseURL,
		name:         public.String(),
		allowPrivate: cfg.AllowPrivate,
		transport:    &transport{next: hc.Transport},
		limiter:      rate.NewLimiter(rate.Limit(cfg.Rate), max(burstSeconds*cfg.Rate, cfg.Rate)), // the product may overflow
		slots:        make(chan struct{}, maxConcurrent),
		cache:        newCache(),
		stats:        counters,
	}
	limited := *hc
	limited.Transport = u.transport
	// A redirect would reveal the lookup to a server that the operator has not named.
	limited.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	if u.client, err = find.NewClient(baseURL, &limited); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	u.ctx = ctx
	u.close = func() {
		cancel()
		hc.CloseIdleConnections()
	}
	return u, nil
}

// get returns the reply for a key within maxWait.
func (u *upstream) get(ctx context.Context, k key) reply {
	if ctx.Err() != nil {
		return reply{err: ctx.Err()}
	}
	shared, isNew := u.cache.join(k)
	if isNew {
		go func() { u.cache.finish(k, u.request(k, shared.store)) }()
	}
	r := shared.wait(ctx)
	if !errors.Is(ctx.Err(), context.Canceled) { // a client that disconnects says nothing about the other index
		u.failures.record(r.err)
		if r.err != nil {
			u.stats.failures.Inc()
		}
	}
	return r
}

// request asks the other index for a key. It calls progress after each result.
func (u *upstream) request(k key, progress func(reply)) (r reply) {
	release, err := u.admit()
	if err != nil {
		return reply{err: err}
	}
	defer release()
	u.stats.requests.Inc()
	ctx, cancel := context.WithTimeoutCause(u.ctx, requestTimeout, errSlow)
	defer cancel()

	full := false
	r.omitted, r.err = u.send(ctx, k, func(received find.ProviderResult) bool {
		size := sizeOf(&received)
		full = r.bytes+size > maxReplyBytes
		if !full {
			r.results = append(r.results, u.adopt(received))
			r.bytes += size
			progress(r)
		}
		return !full
	})
	if denied, ok := errors.AsType[*find.DeniedError](r.err); ok {
		const maxReason = 256
		reason := api.PlainText(fmt.Sprintf("the fallback index %s reports: %v", u.name, denied), maxReason)
		return reply{denied: &find.DeniedError{Kind: find.DenyMultihash, Reason: reason}, bytes: len(reason)}
	}
	_, tooLong := errors.AsType[*http.MaxBytesError](r.err)
	switch {
	case len(r.results) > 0 && (full || tooLong):
		r.omitted, r.err = selection.Truncated, nil
	case full || tooLong:
		r.err = api.ErrTooLarge
	case len(r.results) == 0 && r.err == nil:
		r.err = u.client.Identify(ctx) // an empty response from an unrelated server is not a miss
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
	return errors.New(strings.Clone(api.PlainText(err.Error(), maxText)))
}

// admit waits until the limits allow a request. The caller must call release when the request has ended.
func (u *upstream) admit() (release func(), err error) {
	ctx, cancel := context.WithTimeout(u.ctx, maxQueueTime)
	defer cancel()
	if u.limiter.Wait(ctx) != nil {
		return nil, errRateLimited
	}
	select {
	case u.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, errBusy
	}
	release = func() { <-u.slots }
	if pause := u.transport.remainingPause(); pause > 0 {
		release()
		return nil, fmt.Errorf("it has asked for a pause, which lasts another %s", text.Seconds(pause.Seconds()))
	}
	return release, nil
}

// send sends one request. It passes on none of the client's filters, so that the reply serves every lookup of the key.
func (u *upstream) send(ctx context.Context, k key, yield func(find.ProviderResult) bool) (selection.Omitted, error) {
	if !k.isPeer {
		return u.client.Select(ctx, multihash.Multihash(k.id), selection.Query{LocalOnly: true}, yield)
	}
	info, err := u.client.Provider(ctx, peer.ID(k.id))
	if info != nil && info.AddrInfo.ID == peer.ID(k.id) {
		yield(find.ProviderResult{Provider: &info.AddrInfo})
	}
	if errors.Is(err, find.ErrNotFound) {
		err = nil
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
		Source:    u.name,
	}
}
