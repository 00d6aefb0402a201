package adstatus

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api"
)

const (
	// maxWait caps the duration of a long poll. It is below the 60 s after which nginx and many load balancers give up.
	maxWait = 55 * time.Second
	// maxWaitingBody limits the request body of a long poll. It is lower than maxBody because a long poll keeps the
	// request in memory while it waits. It is twice the size of maxAds CIDs of the maximum length.
	maxWaitingBody = 2 * maxAds * maxCIDText
)

// requestedWait returns the duration of the request's wait parameter, or 0 if it has none. If the parameter is invalid,
// requestedWait responds with 400 and ok is false.
func requestedWait(w http.ResponseWriter, r *http.Request) (d time.Duration, ok bool) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	values := slices.Compact(query["wait"]) // a proxy that rewrites the URL may append the query twice
	switch {
	case len(values) == 1:
		d, err = parseWait(values[0])
	case len(values) > 1:
		err = errors.New("the parameter is given more than once")
	case err == nil || !strings.Contains(r.URL.RawQuery, "wait"):
		return 0, true
	}
	w.Header().Set("Cache-Control", "no-store")
	if err != nil {
		api.Error(w, http.StatusBadRequest, "invalid wait parameter: "+err.Error())
	}
	return d, err == nil
}

// parseWait parses a number of seconds, or a duration with units such as "30s", and caps it at maxWait.
func parseWait(text string) (time.Duration, error) {
	spelled := strings.ToLower(strings.TrimSpace(text))
	if strings.Trim(spelled, "-.0123456789") == "" {
		spelled += "s"
	}
	d, err := time.ParseDuration(spelled)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%q is not a duration: give seconds, or a number and ms, s or m, as in wait=30s", api.PlainText(text, 40))
	case d < 0:
		return 0, fmt.Errorf("%s is negative", d)
	}
	return min(d, maxWait), nil
}

// awaitStatuses returns the status of each advertisement. If d is positive, it first waits until every advertisement is
// indexed or permanently rejected, until d has passed, or until the server stops. If ok is false, the response has been
// written.
func (h handler) awaitStatuses(w http.ResponseWriter, r *http.Request, ads []cid.Cid, d time.Duration) (statuses []Ad, ok bool) {
	var last *reading
	if d > 0 {
		waiter := h.watcher.add(r.Context(), ads)
		if waiter == nil {
			w.Header().Set("Retry-After", "5")
			api.Error(w, http.StatusTooManyRequests, "too many requests are waiting: try again later, or ask without the wait parameter")
			return nil, false
		}
		// If the write deadline cannot be extended, shorten the wait so that the response is written before the
		// server's default deadline.
		if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(d + api.WriteTimeout)); err != nil {
			d = min(d, api.WriteTimeout-2*queryTimeout)
		}
		last = waiter.await(r, d)
		h.watcher.remove(waiter)
		// A proxy that has closed only its side of the connection still reads the response, which must not be an empty 200.
		if r.Context().Err() != nil && last == nil {
			api.Error(w, http.StatusServiceUnavailable, "the request was canceled")
			return nil, false
		}
	}
	if last == nil { // not a long poll, or it ended before the watcher's first poll
		last = new(reading)
		last.statuses, last.err = h.source.Ads(r.Context(), ads)
	}
	return last.statuses, h.checkResult(w, last.err)
}

// await waits for a poll result in which every advertisement is indexed or permanently rejected, or for a failed poll.
// It gives up after d, when another client needs its slot, or when the client disconnects or the server stops. It
// returns the last poll result, or nil if there was none.
func (w *waiter) await(r *http.Request, d time.Duration) (last *reading) {
	timeout := time.After(d)
	for {
		select {
		case next := <-w.readings:
			last = &next
			if !slices.ContainsFunc(last.statuses, awaitsOutcome) { // also true for a failed poll, which has no statuses
				return last
			}
		case <-timeout:
			return last
		case <-w.slot.Displaced():
			return last
		case <-api.Stopping(r.Context()):
			return last
		case <-r.Context().Done():
			return last
		}
	}
}

// awaitsOutcome reports whether an advertisement is neither findable nor permanently rejected. It also returns true for
// an advertisement that a frozen indexer has skipped, because another indexer will ingest that advertisement.
func awaitsOutcome(a Ad) bool { return !a.Indexed && a.State != Skipped }
