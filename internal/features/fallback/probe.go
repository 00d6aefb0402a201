package fallback

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// A 404 does not show that the other index lacks a key. The URL may be that of an unrelated server, and indexstar responds with 404 to a
// request for NDJSON while its backend is down. It reports the outage only to a request for JSON, which lookups cannot use, because it
// waits for the slowest backend. A miss therefore counts only if a recent request for JSON, with a random key, has succeeded.

const (
	// Probes follow each other after probeInterval while there are misses or failures, and otherwise after idleProbeInterval.
	probeInterval     = 2 * time.Second
	idleProbeInterval = time.Minute
	// probeAfter is how long a request runs before a probe starts beside it, so that a distant miss does not take twice as long.
	probeAfter = 100 * time.Millisecond
	// verdictLifetime is how long the outcome of a probe applies to misses.
	verdictLifetime = 5 * time.Second
)

// verdict is the outcome of a probe. It is immutable.
type verdict struct {
	err      error
	at       time.Time     // zero before the first probe
	replaced chan struct{} // closed when there is a newer verdict
}

// prober checks regularly that the other index works. It is safe for concurrent use.
type prober struct {
	base       *url.URL
	http       *http.Client
	identifier *find.Client
	wake       chan struct{}
	last       atomic.Pointer[verdict]
	// client is for lookups. It has the URL to which base redirects, which saves a round trip, and returns errNotFound for a 404.
	client atomic.Pointer[find.Client]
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
	hc := *p.http
	hc.Transport = notFoundAsError{hc.Transport}
	client, err := find.NewClient(base.String(), &hc)
	if err == nil {
		p.client.Store(client)
	}
	return err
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
		err := p.probe(ctx)
		if err != nil && p.failure() == nil {
			err = p.probe(ctx) // an isolated error must not affect all keys
		}
		close(p.last.Swap(&verdict{err: abridge(err), at: time.Now(), replaced: make(chan struct{})}).replaced)
		wait.For(ctx, probeInterval)
	}
}

// refresh requests a probe.
func (p *prober) refresh() { wait.Wake(p.wake) }

// failure returns the error of the last probe.
func (p *prober) failure() error { return p.last.Load().err }

// confirmMiss returns nil if a response without results can be trusted.
func (p *prober) confirmMiss(ctx context.Context) error {
	last := p.last.Load()
	p.refresh()
	if last.err != nil || time.Since(last.at) < verdictLifetime {
		return last.err
	}
	select {
	case <-last.replaced:
		return p.failure()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *prober) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, requestTimeout, errSlow)
	defer cancel()
	identified := make(chan error, 1)
	go func() { identified <- p.identifier.Identify(ctx) }()
	err := p.lookUpRandomKey(ctx)
	return cmp.Or(err, <-identified)
}

func (p *prober) lookUpRandomKey(ctx context.Context) error {
	mh, _ := multihash.Sum([]byte(rand.Text()), multihash.SHA2_256, -1) // SHA-256 is always available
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
	return nil, errNotFound
}

// drain reads a short body, so that its connection can be reused.
func drain(body io.Reader) { _, _ = io.CopyN(io.Discard, body, 4<<10) }
