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
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/store/objects"
)

// server is a mirror that another indexer offers over HTTP: one of ours with a [Handler],
// or the reference's server for it.
type server struct {
	base   *url.URL // its path ends in a slash
	client *http.Client
	stall  time.Duration
}

// isHTTP tells whether a mirror's URL names a server. A host with its port needs no scheme,
// as elsewhere.
var isHTTP = regexp.MustCompile(`(?i)^(https?://|[^/]+:[0-9]+(/|$))`).MatchString

func openServer(ctx context.Context, cfg Config) (*server, error) {
	base, err := api.ParseBaseURL(cfg.URL)
	switch {
	case err != nil:
		return nil, err
	case cfg.SpoolDir != "":
		return nil, errors.New("a mirror on an HTTP server can only be read; write to a directory or to s3://BUCKET/PREFIX")
	}
	if strings.Trim(base.Path, "/") == "" {
		base.Path = Path
	}
	s := &server{base: base.JoinPath("/"), client: api.NewHTTPClient(), stall: cfg.StallTimeout}
	s.client.Timeout = 0 // large files take longer; see objects.Paced
	temporary, err := s.check(ctx)
	if temporary {
		cfg.Logger.Warn("the mirror does not answer; publishers are asked until it does", "url", s.base.Redacted(), "err", err)
		return s, nil
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *server) Close() { s.client.CloseIdleConnections() }

// check asks for the list of a file that no mirror has, which a mirror answers with an
// empty list. A server that is down or busy may be a mirror later: that is temporary, so
// that indexers which read each other's mirrors can start at once.
func (s *server) check(ctx context.Context) (temporary bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, min(s.stall, checkWithin))
	defer cancel()
	u := *s.base
	u.RawQuery = "list=true&path=none" + carSuffix
	resp, err := s.ask(ctx, &u, 0)
	if status := fetch.StatusOf(err); err != nil && (status == 0 || status >= http.StatusInternalServerError || status == http.StatusTooManyRequests) {
		return true, err
	}
	if err == nil {
		defer resp.Body.Close()
		if kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); kind != api.MediaNDJSON {
			err = fmt.Errorf("%s: the answer is %q, not a list of files", u.Redacted(), api.PlainText(kind, maxKind))
		}
	}
	if err != nil {
		return false, fmt.Errorf("%w; no CAR mirror is there: its URL looks like http://HOST:3005%s", err, Path)
	}
	return false, nil
}

const (
	// checkWithin is short, as an indexer that starts listens before it answers.
	checkWithin = 5 * time.Second
	// maxKind bounds what is shown of a media type.
	maxKind = 60
)

func (s *server) Move(context.Context, string, string) error { return ErrReadOnly }

func (s *server) Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error) {
	// With a limit, as the reference knows no ranges.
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
		// Read to its end, the connection can serve the next request.
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		return io.NopCloser(bytes.NewReader(b)), err
	})
}

// ask returns an answer that has the file, or with limitBytes > 0 at least its beginning.
func (s *server) ask(ctx context.Context, u *url.URL, limitBytes int64) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	// The file as it is: a .car.gz must not be unzipped on the way.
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
