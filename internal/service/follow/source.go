package follow

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/httpclients"
	"github.com/signpost-index/signpost/internal/wait"
)

const (
	userAgent = "Signpost (IPNI index follower)"
	// listTimeout limits one request, including the download of a large list.
	listTimeout = 5 * time.Minute
	// A failing index is retried with a backoff that starts at the interval and ends at maxBackoffIntervals times the
	// interval. For a Signpost, the backoff starts at feedRetry and ends at the interval.
	maxBackoffIntervals = 15
	feedRetry           = time.Second
	// maxRetryAfter limits the delay that an index can request.
	maxRetryAfter = time.Hour
	// feedPause is the time between two long polls, and fullFeedPause replaces it after a complete list.
	feedPause     = 100 * time.Millisecond
	fullFeedPause = time.Second
	// feedRefusedIntervals is the number of intervals for which a feed that responds with an error is left alone.
	feedRefusedIntervals = 10
	maxRedirects         = 5
)

// update is the result of one request to the followed index.
type update struct {
	hints    list // nil if nothing has changed
	complete bool // hints has every publisher of the index
	invalid  int  // number of records that were skipped
	live     bool // the update came from a feed
	refused  bool // the feed was refused, so the state of the index is unknown until its provider list has been read
	err      error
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
	failures           int       // consecutive failed requests
}

func newSource(base *url.URL, interval time.Duration) *source {
	hc := httpclients.Outside()
	hc.Timeout = listTimeout
	hc.CheckRedirect = func(r *http.Request, via []*http.Request) error {
		if r.URL.Hostname() != base.Hostname() || len(via) > maxRedirects {
			return fmt.Errorf("redirected to %s; if you trust that address, follow it instead", r.URL.Redacted())
		}
		return nil
	}
	return &source{base: base, http: hc, interval: interval}
}

// run sends an update for each request until ctx is canceled. It makes no requests while active returns false.
func (s *source) run(ctx context.Context, active func() bool, updates chan<- update) {
	defer s.http.CloseIdleConnections()
	for pause := time.Duration(0); wait.For(ctx, pause); {
		if !active() {
			pause = surveyEvery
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

// poll makes one request, and returns its result and the time until the next one.
func (s *source) poll(ctx context.Context) (u update, pause time.Duration) {
	u.live = s.useFeed()
	var retryAfter time.Duration
	resp, err := s.request(ctx, u.live)
	if err == nil {
		defer resp.Body.Close()
		retryAfter = parseRetryAfter(resp.Header.Get("Retry-After"), time.Now())
		err = s.read(resp, &u)
		if err != nil && u.live && resp.StatusCode < http.StatusInternalServerError {
			// A proxy may not forward the feed's path. The provider list still works.
			s.feedAfter = time.Now().Add(feedRefusedIntervals * s.interval)
			return update{refused: true}, max(retryAfter, feedRetry)
		}
	}
	if err != nil {
		s.failures++
		pause = wait.Backoff(s.failures, s.interval, maxBackoffIntervals*s.interval)
		if u.live {
			pause = wait.Backoff(s.failures, feedRetry, max(s.interval, feedRetry))
		}
		return update{err: err}, max(pause, retryAfter)
	}
	s.failures = 0
	switch {
	case !s.useFeed():
		return u, s.interval
	case u.live && u.complete:
		return u, fullFeedPause
	}
	return u, feedPause
}

func (s *source) useFeed() bool { return s.hasFeed && !time.Now().Before(s.feedAfter) }

// request requests the feed or the provider list. The transport negotiates gzip compression.
func (s *source) request(ctx context.Context, feed bool) (*http.Response, error) {
	u := s.base.JoinPath(providersPath)
	if feed {
		u = s.base.JoinPath(FeedPath)
		u.RawQuery = url.Values{"after": {s.cursor}}.Encode()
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

// read decodes a response into u. It keeps the validators or the cursor only if the response is valid.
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
	s.etag = resp.Header.Get("ETag")
	s.lastModified = resp.Header.Get("Last-Modified")
	s.hasFeed = resp.Header.Get(feedHeader) != ""
	u.complete = resp.Header.Get(find.HeaderPartial) == ""
	return nil
}

// parseRetryAfter returns the delay in a Retry-After header, which is a number of seconds or a date. It returns 0 if the
// header is absent or invalid.
func parseRetryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	if at, err := http.ParseTime(header); err == nil {
		return min(max(at.Sub(now), 0), maxRetryAfter)
	}
	return 0
}
