package fallback

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// A 404 does not show that the other index lacks a key. The URL may be that of an unrelated server, and indexstar responds with 404 to a
// request for NDJSON while its backend is down. It reports the outage only to a request for JSON, which lookups cannot use, because it
// waits for the slowest backend. A miss therefore counts only if a recent request for JSON, with a random key, has succeeded, and
// the index still finds keys that it has found before (canary.go).
//
// A probe also sends the same kind of request as a lookup. If that fails slowly, and no other probe or canary has had a response since it
// began, the index is unresponsive. Probes overlap, so that one that hangs does not hide a recovery.
//
// The responses to clients' lookups prove nothing, because a CDN may have them in its cache. Each URL of a probe or a canary is new.

const (
	// Probes follow each other after probeInterval while there are misses or failures, and otherwise after idleProbeInterval.
	probeInterval     = 2 * time.Second
	idleProbeInterval = time.Minute
	// probeAfter is how long a request runs before a probe starts beside it, so that a distant miss does not take twice as long.
	probeAfter = 100 * time.Millisecond
	// verdictLifetime is how long the outcome of a probe applies to misses.
	verdictLifetime = 5 * time.Second
	// slowFailure is the time after which a failed lookup counts as a stall. Lookups lose little by waiting for a quicker failure.
	slowFailure = time.Second
)

// verdict is the outcome of a probe. It is immutable.
type verdict struct {
	err      error
	stalled  bool   // the probe's lookup has failed slowly
	answers  uint64 // the value of prober.answers when the probe began
	started  time.Time
	at       time.Time     // when the probe ended; zero before the first probe
	replaced chan struct{} // closed when there is a newer verdict
}

// prober checks regularly that the other index works. It is safe for concurrent use.
type prober struct {
	base       *url.URL
	http       *http.Client
	identifier *find.Client
	wake       chan struct{}
	last       atomic.Pointer[verdict]
	answers    atomic.Uint64 // counts the responses to the lookups of probes and canaries
	canaries   canaries
	failedAt   atomic.Pointer[time.Time] // when a probe last saw a failure; nil if none has
	// client is for lookups. It has the URL to which base redirects, which saves a round trip, and returns errNotFound for a 404.
	client atomic.Pointer[find.Client]
	// uncached is like client, but no cache can answer its lookups.
	uncached atomic.Pointer[find.Client]
}

func newProber(base *url.URL, hc *http.Client) (_ *prober, err error) {
	p := &prober{base: base, http: hc, wake: make(chan struct{}, 1)}
	p.last.Store(&verdict{replaced: make(chan struct{})})
	if p.identifier, err = find.NewClient(base.String(), hc); err != nil {
		return nil, err
	}
	return p, p.setClient(base)
}

func (p *prober) setClient(base *url.URL) error {
	plain, unique := *p.http, *p.http
	plain.Transport = notFoundAsError{p.http.Transport}
	unique.Transport = uniquePaths{plain.Transport}
	client, err := find.NewClient(base.String(), &plain)
	if err != nil {
		return err
	}
	uncached, err := find.NewClient(base.String(), &unique)
	if err != nil {
		return err
	}
	p.client.Store(client)
	p.uncached.Store(uncached)
	return nil
}

// run sends probes until ctx ends.
func (p *prober) run(ctx context.Context) {
	go func() {
		if p.identifier.Identify(ctx) != nil { // report a wrong URL before any lookup needs it
			p.refresh()
		}
	}()
	for ctx.Err() == nil {
		if p.failure() == nil {
			wait.Or(ctx, idleProbeInterval, p.wake)
		}
		go func() {
			v := p.probe(ctx)
			if v.err != nil && p.last.Load().err == nil && time.Since(v.started) < maxWait {
				v = p.probe(ctx) // an isolated error must not affect all keys
			}
			p.publish(v)
		}()
		wait.For(ctx, probeInterval)
	}
}

// publish makes v the current verdict, unless a later probe has overtaken it.
func (p *prober) publish(v *verdict) {
	if v.err != nil || p.failure() != nil {
		p.failedAt.Store(&v.at)
	}
	for old := p.last.Load(); !old.started.After(v.started); old = p.last.Load() {
		if p.last.CompareAndSwap(old, v) {
			close(old.replaced)
			break
		}
	}
	if p.failure() != nil {
		p.refresh()
	}
}

// refresh requests a probe.
func (p *prober) refresh() { wait.Wake(p.wake) }

// failure returns the reason why misses cannot be trusted, or nil.
func (p *prober) failure() error { return cmp.Or(p.last.Load().err, p.canaries.failure()) }

// isUnresponsive reports whether a lookup would wait in vain.
func (p *prober) isUnresponsive() bool {
	last := p.last.Load()
	return last.stalled && last.answers == p.answers.Load()
}

// noteOutcome records the end of a lookup that no cache could answer, and reports whether the other index has answered it.
func (p *prober) noteOutcome(err error) (answered bool) {
	_, partial := errors.AsType[*find.PartialError](err)
	answered = err == nil || errors.Is(err, errNotFound) || isDenial(err) || partial
	if answered {
		p.answers.Add(1)
	}
	return answered
}

// confirmMiss returns nil if the response to a request that began at the given time can be trusted, although it has no results. miss is
// the error of that request.
func (p *prober) confirmMiss(ctx context.Context, requested time.Time, miss error) error {
	if cached, ok := errors.AsType[cachedMiss](miss); ok {
		// The failure may have lasted until the next probe.
		if failedAt := p.failedAt.Load(); failedAt != nil && cached.storedAt.Before(failedAt.Add(probeInterval)) {
			return cmp.Or(p.failure(), error(cached))
		}
	}
	last := p.last.Load()
	p.refresh()
	if last.err != nil || requested.Sub(last.at) < verdictLifetime {
		return p.failure()
	}
	select {
	case <-last.replaced:
		return p.failure()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *prober) probe(ctx context.Context) *verdict {
	v := &verdict{started: time.Now(), answers: p.answers.Load(), replaced: make(chan struct{})}
	checked := make(chan struct{})
	go func() {
		defer close(checked)
		p.canaries.check(func(key string) finding { return p.lookUpCanary(ctx, key) })
	}()

	limited, cancel := context.WithTimeoutCause(ctx, maxWait, errSlow)
	defer cancel()
	mh, _ := multihash.Sum([]byte(rand.Text()), multihash.SHA2_256, -1) // SHA-256 is always available
	var identifyErr, jsonErr, stallErr error
	var requests sync.WaitGroup
	requests.Go(func() { identifyErr = p.identifier.Identify(fetch.Patient(limited)) })
	requests.Go(func() { jsonErr = p.lookUpAsJSON(limited, mh) })
	_, err := lookUp(limited, p.client.Load(), mh)
	if !p.noteOutcome(err) && time.Since(v.started) >= slowFailure {
		v.stalled, stallErr = true, err
	}
	requests.Wait()
	v.err = abridge(cmp.Or(jsonErr, stallErr, identifyErr))

	// Lost canaries take two rounds of requests that are as fast as any miss. Hits may be much slower, and must not delay the verdict.
	if v.err == nil {
		wait.Or(ctx, time.Since(v.started)+briefWait, checked)
	}
	v.at = time.Now()
	return v
}

// lookUp sends the same kind of request as a lookup, and reports whether the response has a result. The seed bypasses the cache of
// a Signpost frontend.
func lookUp(ctx context.Context, client *find.Client, mh multihash.Multihash) (hit bool, err error) {
	q := selection.Query{LocalOnly: true, Seed: mathrand.Uint64() | 1}
	_, err = find.SourceOf(client).Select(ctx, mh, q, func(find.ProviderResult) bool {
		hit = true
		return false
	})
	return hit, err
}

func (p *prober) lookUpCanary(ctx context.Context, key string) finding {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	hit, err := lookUp(ctx, p.uncached.Load(), multihash.Multihash(key))
	p.noteOutcome(err)
	switch {
	case hit:
		return found
	case err == nil || errors.Is(err, errNotFound) || isDenial(err):
		return missing
	}
	return inconclusive
}

// lookUpAsJSON returns an error unless the other index can answer a request for JSON. It also updates the URL for lookups.
func (p *prober) lookUpAsJSON(ctx context.Context, mh multihash.Multihash) error {
	path := "/multihash/" + mh.B58String()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.base.String()+path+"?"+localOnly, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", api.MediaJSON)
	req.Header.Set("User-Agent", "signpost")
	resp, err := p.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	// A Signpost with an unavailable indexer marks each affected response as partial.
	if resp.StatusCode != http.StatusNotFound && resp.StatusCode != http.StatusOK && resp.Header.Get(find.HeaderPartial) == "" {
		return fmt.Errorf("it responds to lookups with status %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	if resp.StatusCode == http.StatusNotFound {
		drain(resp.Body)
	}
	final := resp.Request.URL
	if prefix, ok := strings.CutSuffix(final.Path, path); ok {
		moved := &url.URL{Scheme: final.Scheme, Host: final.Host, Path: prefix}
		if final.Scheme == "https" || p.base.Scheme == "http" {
			moved.User = p.base.User
		}
		return p.setClient(moved)
	}
	return nil
}

var errNotFound = errors.New("status 404")

// cachedMiss is a 404 from a cache. It matches errNotFound.
type cachedMiss struct{ storedAt time.Time }

func (cachedMiss) Error() string { return "a cache still has a 404 from a time when it was failing" }
func (cachedMiss) Unwrap() error { return errNotFound }

// notFoundAsError returns errNotFound instead of a 404, which find.Client would otherwise confirm with further requests.
type notFoundAsError struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t notFoundAsError) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err != nil || resp.StatusCode != http.StatusNotFound {
		return resp, err
	}
	defer resp.Body.Close()
	drain(resp.Body)
	if age, err := strconv.ParseUint(resp.Header.Get("Age"), 10, 31); err == nil {
		return nil, cachedMiss{time.Now().Add(-time.Duration(age+1) * time.Second)} // Age is rounded down
	}
	return nil, errNotFound
}

// drain reads a short body, so that its connection can be reused.
func drain(body io.Reader) { _, _ = io.CopyN(io.Discard, body, 4<<10) }
