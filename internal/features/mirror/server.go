package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/network/objects"
)

// server is the read-only backend for a mirror that another indexer serves over HTTP, either with a [Handler] or with
// the reference implementation.
type server struct {
	base   *url.URL // its path ends in a slash
	client *http.Client
	stall  time.Duration
}

// isHTTP reports whether a mirror URL refers to an HTTP server. The scheme may be omitted if the URL has a host and a
// port, as in Signpost's other server addresses.
var isHTTP = regexp.MustCompile(`(?i)^(https?://|[^/]+:[0-9]+(/|$))`).MatchString

// serverURL returns the base URL of a mirror on an HTTP server.
func serverURL(cfg Config) (*url.URL, error) {
	base, err := api.ParseBaseURL(cfg.URL)
	switch {
	case err != nil:
		return nil, err
	case cfg.SpoolDir != "":
		return nil, errors.New("a mirror on an HTTP server is read-only; write to a directory or to s3://BUCKET/PREFIX")
	}
	if strings.Trim(base.Path, "/") == "" {
		base.Path = Path
	}
	return base, nil
}

func openServer(ctx context.Context, base *url.URL, cfg Config) (*server, error) {
	s := &server{base: base.JoinPath("/"), client: api.NewHTTPClient(), stall: cfg.StallTimeout}
	s.client.Timeout = 0 // objects.Paced enforces a timeout that scales with the file size
	temporary, err := s.check(ctx)
	if temporary {
		cfg.Logger.Warn("the mirror is not responding; fetching from publishers until it recovers", "url", s.base.Redacted(), "err", err)
		return s, nil
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *server) Close() { s.client.CloseIdleConnections() }

// check verifies that the server is a mirror, by requesting a listing for a nonexistent file. A mirror responds with an
// empty listing. If the server is down or busy, check reports the error as temporary, so that indexers that read each
// other's mirrors can start simultaneously.
func (s *server) check(ctx context.Context) (temporary bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, min(s.stall, checkWithin))
	defer cancel()
	u := *s.base
	u.RawQuery = "list=true&path=none" + carSuffix
	resp, err := s.ask(ctx, &u, 0)
	if status := fetch.StatusOf(err); err != nil &&
		(status == 0 || status >= http.StatusInternalServerError || status == http.StatusTooManyRequests) {
		return true, err
	}
	if err == nil {
		defer resp.Body.Close()
		if kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); kind != api.MediaNDJSON {
			err = fmt.Errorf("%s: the answer is %q, not a list of files", u.Redacted(), api.PlainText(kind, maxKind))
		}
	}
	if err != nil {
		return false, fmt.Errorf("%w; no CAR mirror found there: a mirror's URL looks like http://HOST:3005%s", err, Path)
	}
	return false, nil
}

const (
	// checkWithin is the timeout of server.check. It is short because the server may be an indexer that is still
	// starting up, and that accepts connections but does not respond yet.
	checkWithin = 5 * time.Second
	// maxKind is the maximum length of a media type in an error message.
	maxKind = 60
)

func (s *server) Move(context.Context, string, string) error { return ErrReadOnly }

func (s *server) Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error) {
	// Also apply the limit locally, because the reference implementation ignores Range headers.
	return objects.Paced(ctx, limitBytes, s.stall, s.stall, func(ctx context.Context) (io.ReadCloser, error) {
		resp, err := s.ask(ctx, s.base.JoinPath(name), limitBytes)
		switch status := fetch.StatusOf(err); {
		case status == http.StatusNotFound:
			return nil, ErrNotFound
		case status == http.StatusRequestedRangeNotSatisfiable:
			return nil, fmt.Errorf("%w: empty", ErrCorrupt)
		case err != nil:
			return nil, err
		case resp.ContentLength < 0 || resp.ContentLength > limitBytes:
			return resp.Body, nil
		}
		// Read the short body to the end, so that the connection can be reused.
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		return io.NopCloser(bytes.NewReader(b)), err
	})
}

// ask sends a GET request and returns the response if it is successful. If limitBytes is positive, it requests only
// that many bytes, although the server may send the entire file.
func (s *server) ask(ctx context.Context, u *url.URL, limitBytes int64) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	// Disable transparent decompression, so that a .car.gz file arrives unchanged.
	req.Header.Set("Accept-Encoding", "identity")
	if limitBytes > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=0-%d", limitBytes-1))
	}
	resp, err := s.client.Do(req)
	if err != nil || resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusPartialContent {
		return resp, err
	}
	defer resp.Body.Close()
	return nil, api.ReadStatusError(resp)
}
