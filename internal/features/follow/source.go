package follow

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

const (
	userAgent = "Signpost (IPNI index follower)"
	// listTimeout limits one request, including the download of a large list.
	listTimeout = 5 * time.Minute
	// feedTimeout limits the wait for the response headers of a long poll, which a proxy may drop silently.
	feedTimeout = feedWait + feedReadTimeout + 5*time.Second
	// A failing index is retried with exponential backoff. The delay starts at the polling interval and grows to
	// maxBackoffIntervals times that interval. For requests to a Signpost index's feed, the delay starts at feedRetry
	// and grows to the polling interval.
	maxBackoffIntervals = 15
	feedRetry           = time.Second
	// maxRetryAfter limits the delay that a followed index can request with a Retry-After header.
	maxRetryAfter = time.Hour
	// feedPause is the time between two long polls. The longer fullFeedPause applies after a response with the complete
	// provider list.
	feedPause     = 100 * time.Millisecond
	fullFeedPause = time.Second
	// feedRefusedIntervals is the number of polling intervals for which a feed is not used after it has refused a
	// request.
	feedRefusedIntervals = 10
	// maxFeedFailures is the number of consecutive feed failures after which the source alternates between the feed and
	// the provider list. The list may still work, because a proxy may break only long polls.
	maxFeedFailures = 3
	maxRedirects    = 5
)

// update is the result of one request to the followed index.
type update struct {
	hints    list // nil if nothing has changed
	complete bool // the update covers every publisher of the index
	invalid  int  // number of records that were skipped
	live     bool // the update came from a feed
	// refused is true if the request for the feed was refused or has failed. The state of the index is then unknown
	// until its provider list has been read.
	refused bool
	err     error
}

// source reads the provider list of one index, with one request at a time.
type source struct {
	base     *url.URL
	http     *http.Client
	interval time.Duration

	etag, lastModified string    // validators of the last valid response from /providers
	hasFeed            bool      // the index has advertised a feed
	cursor             string    // position in the feed
	feedAfter          time.Time // the feed is not used before this time
	failures           int       // consecutive failed requests that were reported to the tracker
	feedFailures       int       // consecutive failed requests for the feed
	listNext           bool      // the next request reads the provider list, because the feed keeps failing
}

func newSource(base *url.URL, interval time.Duration) *source {
	hc := httpclients.Outside()
	hc.Timeout = listTimeout
	hc.CheckRedirect = SameHostRedirects(base, "--follow")
	return &source{base: base, http: hc, interval: interval}
}

// SameHostRedirects returns a value for http.Client.CheckRedirect that permits only the host that the operator has named in a flag.
func SameHostRedirects(base *url.URL, flag string) func(*http.Request, []*http.Request) error {
	return func(r *http.Request, via []*http.Request) error {
		if r.URL.Hostname() != base.Hostname() || len(via) > maxRedirects {
			return fmt.Errorf("redirected to %s; if you trust that address, give it in %s instead", r.URL.Redacted(), flag)
		}
		return nil
	}
}

// run polls the index until ctx is canceled, and sends the result of each request to the channel. It makes no requests
// while isActive returns false.
func (s *source) run(ctx context.Context, isActive func() bool, updates chan<- update) {
	defer s.http.CloseIdleConnections()
	for pause := time.Duration(0); wait.For(ctx, pause); {
		if !isActive() {
			pause = surveyInterval
			continue
		}
		var u update
		u, pause = s.poll(ctx)
		if ctx.Err() != nil {
			return
		}
		select {
		case updates <- u:
		case <-ctx.Done():
		}
	}
}

// poll makes one request to the followed index. It returns the result and the delay before the next request.
func (s *source) poll(ctx context.Context) (u update, pause time.Duration) {
	if s.useFeed() && !s.listNext {
		return s.pollFeed(ctx)
	}
	return s.pollList(ctx)
}

// pollFeed makes one long poll. It reports no errors, because only the provider list shows whether the index or a proxy
// is at fault.
func (s *source) pollFeed(ctx context.Context) (u update, pause time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := time.Now()
	after := s.cursor
	query := feedQuery(after, rand.Text())
	timeout := time.AfterFunc(feedTimeout, cancel)
	resp, err := s.request(ctx, FeedPath, query)
	timeout.Stop()
	if err != nil {
		return s.feedFailed(start, 0)
	}
	defer resp.Body.Close()
	retryAfter := httpheader.RetryAfter(resp.Header, maxRetryAfter)
	if resp.StatusCode >= http.StatusInternalServerError {
		return s.feedFailed(start, retryAfter)
	}
	u.live = true
	echo := resp.Header.Get(queryHeader) // the followed index can run any release
	if echo != "" && echo != query || s.read(resp, &u) != nil {
		// A proxy does not forward the feed's path, query or headers. Fall back to the provider list for a while.
		s.feedAfter = time.Now().Add(feedRefusedIntervals * s.interval)
		return update{refused: true}, max(retryAfter, feedRetry)
	}
	if s.cursor == after && time.Since(start) < feedWait/2 {
		return s.feedFailed(start, 0) // the response came from a cache, or the server is stopping
	}
	s.failures = 0
	if after != "" { // a request without a cursor does not wait, so it does not show that long polls work
		s.feedFailures = 0
	}
	if u.complete {
		return u, fullFeedPause
	}
	return u, feedPause
}

// feedFailed records the failure of a long poll that began at start, and returns the results for poll.
func (s *source) feedFailed(start time.Time, retryAfter time.Duration) (u update, pause time.Duration) {
	s.feedFailures++
	s.listNext = s.feedFailures >= maxFeedFailures || time.Since(start) >= feedTimeout
	if s.listNext {
		return update{refused: true}, max(retryAfter, feedPause)
	}
	return update{refused: true}, max(retryAfter, s.feedBackoff())
}

func (s *source) feedBackoff() time.Duration {
	return wait.Backoff(s.feedFailures, feedRetry, max(s.interval, feedRetry))
}

// pollList reads the provider list once.
func (s *source) pollList(ctx context.Context) (u update, pause time.Duration) {
	fallback := s.listNext
	s.listNext = false
	var retryAfter time.Duration
	resp, err := s.request(ctx, providersPath, "")
	if err == nil {
		defer resp.Body.Close()
		retryAfter = httpheader.RetryAfter(resp.Header, maxRetryAfter)
		err = s.read(resp, &u)
	}
	if err != nil {
		s.failures++
		pause = wait.Backoff(s.failures, s.interval, maxBackoffIntervals*s.interval)
		if fallback {
			pause = s.feedBackoff()
		}
		return update{err: err}, max(pause, retryAfter)
	}
	recovered := s.failures > 0
	s.failures = 0
	switch {
	case !s.useFeed():
		return u, s.interval
	// Only the feed is failing, so back off before the next attempt. If the provider list was failing too, the whole
	// index was down, and the feed is retried without a backoff.
	case fallback && !recovered:
		return u, s.feedBackoff()
	}
	return u, feedPause
}

func (s *source) useFeed() bool { return s.hasFeed && !time.Now().Before(s.feedAfter) }

// request requests the feed or the provider list. The transport negotiates gzip compression.
func (s *source) request(ctx context.Context, path, query string) (*http.Response, error) {
	u := s.base.JoinPath(path)
	feed := path == FeedPath
	if feed {
		u.RawQuery = query
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", userAgent)
	req.Header.Set("Accept", api.MediaJSON)
	if !feed && s.etag != "" {
		req.Header.Set("If-None-Match", s.etag)
	}
	if !feed && s.lastModified != "" {
		req.Header.Set("If-Modified-Since", s.lastModified)
	}
	return s.http.Do(req)
}

// read decodes a response into u. If the response is valid, read also saves the cache validators or the feed cursor for
// the next request.
func (s *source) read(resp *http.Response, u *update) (err error) {
	if resp.StatusCode == http.StatusNotModified && !u.live {
		return nil
	}
	if resp.StatusCode == http.StatusNotFound {
		return fmt.Errorf("%w; give the URL at which the index serves lookups, usually on port 3000", api.ReadStatusError(resp))
	}
	if resp.StatusCode != http.StatusOK {
		return api.ReadStatusError(resp)
	}
	if u.hints, u.invalid, err = readList(resp.Body); err != nil {
		return err
	}
	if u.live {
		s.cursor = resp.Header.Get(cursorHeader)
		if s.cursor == "" {
			return errors.New("the response has no cursor")
		}
		u.complete = resp.Header.Get(completeHeader) == "true"
		return nil
	}
	s.cursor = "" // a cached list may be older than the cursor, so the feed must send everything again
	s.etag = resp.Header.Get("ETag")
	s.lastModified = resp.Header.Get("Last-Modified")
	s.hasFeed = resp.Header.Get(feedHeader) != ""
	u.complete = resp.Header.Get(find.HeaderPartial) == ""
	return nil
}
