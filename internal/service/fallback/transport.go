package fallback

import (
	"cmp"
	"net/http"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/httpheader"
)

const (
	// maxResponseBytes limits the decompressed body of a response.
	maxResponseBytes = 2 << 20
	// defaultPause follows a response with status 429 but no Retry-After header. maxPause limits what that header can ask for.
	defaultPause = time.Second
	maxPause     = time.Hour
)

// transport marks requests as forwarded, limits the size of responses, and records when the other index asks for a pause.
type transport struct {
	next http.RoundTripper

	mu       sync.Mutex
	resumeAt time.Time
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(loopHeader, loopToken)
	r.Header.Del(find.HeaderPosition) // positions are not needed, and the header would split the cache of a CDN
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	pause := httpheader.RetryAfter(resp.Header, maxPause)
	switch {
	case resp.StatusCode == http.StatusTooManyRequests:
		t.pauseFor(cmp.Or(pause, defaultPause))
	case resp.Header.Get(find.HeaderPartial) != "":
		// The lookup of this key was inconclusive, and the cache delays its retry. The index can still find other keys.
	case resp.StatusCode >= http.StatusInternalServerError:
		t.pauseFor(pause)
	}
	return resp, nil
}

func (t *transport) pauseFor(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at := time.Now().Add(d); at.After(t.resumeAt) {
		t.resumeAt = at
	}
}

// remainingPause returns the time until requests may be sent again. It is positive only during a pause.
func (t *transport) remainingPause() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Until(t.resumeAt)
}
