package fallback

import (
	"crypto/rand"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/content/selection"
)

// A forwarded lookup asks for local results only, so it is not forwarded again. It says so twice, because a CDN may drop either the
// query string or unknown headers: with selection.Query.LocalOnly, and in the header that RFC 8586 requires CDNs to preserve.
//
// If a proxy drops both, the lookup returns to an index that already has a request for its key. It joins that request, and times out.
const (
	loopHeader = "Cdn-Loop"
	loopToken  = "signpost-fallback"
)

// localOnly is the query string of a forwarded lookup.
var localOnly = (&selection.Query{LocalOnly: true}).Encode()

func isForwarded(r *http.Request) bool { return hasLoopMark(r, loopToken) }

func hasLoopMark(r *http.Request, mark string) bool {
	return slices.ContainsFunc(r.Header[loopHeader], func(value string) bool { return strings.Contains(value, mark) })
}

// restrictToLocal restores the query string of a forwarded lookup that has lost it.
func restrictToLocal(w http.ResponseWriter, r *http.Request) (http.ResponseWriter, *http.Request) {
	if r.URL.RawQuery == localOnly {
		return w, r
	}
	r = r.Clone(r.Context())
	r.URL.RawQuery = localOnly
	return &uncacheable{ResponseWriter: w}, r
}

// loopMemory spans several idle probes, because a load balancer sends only some of them back to their sender.
const loopMemory = 5 * idleProbeInterval

var errOwnIndex = errors.New("it leads back to this index, so it cannot find anything more; " +
	"give --fallback the URL of another index, or none")

// loopDetector notices that the requests to the other index arrive at the process that has sent them, under whatever name and through
// whatever proxy. It does not compare secrets or pool IDs, because a restored copy of an index may rightly fall back to the original.
type loopDetector struct {
	id       string // random
	lastSeen atomic.Pointer[time.Time]
}

func newLoopDetector() *loopDetector { return &loopDetector{id: rand.Text()} }

// mark returns the value of loopHeader.
func (d *loopDetector) mark() string { return loopToken + "; id=" + d.id }

func (d *loopDetector) inspect(r *http.Request) {
	if hasLoopMark(r, d.id) {
		d.lastSeen.Store(new(time.Now()))
	}
}

// failure returns an error if a request has recently come back.
func (d *loopDetector) failure(now time.Time) error {
	if seen := d.lastSeen.Load(); seen != nil && now.Sub(*seen) < loopMemory {
		return errOwnIndex
	}
	return nil
}

// uncacheable is a response that differs from the one that other clients get for its URL. Vary would not be enough, because some CDNs
// ignore it.
type uncacheable struct {
	http.ResponseWriter
	hasHeader bool
}

func (w *uncacheable) WriteHeader(status int) {
	w.hasHeader = true
	w.Header().Set("Cache-Control", "no-store")
	w.ResponseWriter.WriteHeader(status)
}

func (w *uncacheable) Write(b []byte) (int, error) {
	if !w.hasHeader {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap supports http.ResponseController.
func (w *uncacheable) Unwrap() http.ResponseWriter { return w.ResponseWriter }
