package fallback

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

const (
	// maxResponseBytes limits the decompressed body of a response.
	maxResponseBytes = 32 << 20
	// defaultPause follows a response with status 429 but no Retry-After header. maxPause limits what that header can ask for.
	defaultPause = time.Second
	maxPause     = time.Hour
	// A CDN adds Retry-After to each of its errors. It applies to all keys only after persistentErrors different URLs have failed, over
	// at least persistentFor and without a success in between.
	persistentErrors = 5
	persistentFor    = 2 * time.Second
)

// transport marks requests as forwarded, limits the size of responses, and records when the other index asks for a pause.
type transport struct {
	next     http.RoundTripper
	loopMark string // the value of loopHeader

	mu       sync.Mutex
	resumeAt time.Time
	// failedPaths has the first few paths that have failed since the last success, and failingSince the time of the first.
	failedPaths  []string
	failingSince time.Time
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := t.checkPause(); err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Header.Set(loopHeader, t.loopMark)
	r.Header.Del(find.HeaderPosition) // positions are not needed, and the header would split the cache of a CDN
	r.Header.Del(protocol.Header)     // an upstream is not a member of the pool
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	pause := httpheader.RetryAfter(resp.Header, maxPause)
	// If the lookup of this key was inconclusive, the cache delays its retry. The index can still find other keys.
	failed := resp.StatusCode >= http.StatusInternalServerError && resp.Header.Get(find.HeaderPartial) == ""

	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case resp.StatusCode == http.StatusTooManyRequests:
		t.pauseFor(cmp.Or(pause, defaultPause))
	case !failed:
		t.failedPaths = nil
	case t.noteFailure(r.URL.Path):
		t.pauseFor(pause)
	}
	return resp, nil
}

// noteFailure records a server error, and reports whether the errors are persistent. The caller must hold t.mu.
func (t *transport) noteFailure(path string) (persistent bool) {
	if len(t.failedPaths) == 0 {
		t.failingSince = time.Now()
	}
	if len(t.failedPaths) < persistentErrors && !slices.Contains(t.failedPaths, path) {
		t.failedPaths = append(t.failedPaths, path)
	}
	return len(t.failedPaths) == persistentErrors && time.Since(t.failingSince) >= persistentFor
}

// pauseFor extends the pause. The caller must hold t.mu.
func (t *transport) pauseFor(d time.Duration) {
	if at := time.Now().Add(d); at.After(t.resumeAt) {
		t.resumeAt = at
	}
}

// checkPause returns an error while no requests may be sent.
func (t *transport) checkPause() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if pause := time.Until(t.resumeAt); pause > 0 {
		return fmt.Errorf("it has asked for a pause, which lasts another %s", text.Seconds(pause.Seconds()))
	}
	return nil
}
