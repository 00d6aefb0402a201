package api

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// ErrTooLarge is returned by [ReadBody] if a body exceeds the limit.
var ErrTooLarge = errors.New("answer too large")

// NewHTTPClient returns an HTTP/1.1 client for requests to the members of a pool. The client has its own connection
// pool, which is sized for many requests to few hosts and is released by CloseIdleConnections. After a request times
// out, the client does not reuse the idle connections to that host, because they may have been dropped silently.
//
// The client trusts the certificate authorities set by [UseTLS], even if UseTLS is called later. It ignores the proxy
// settings in the environment, because a proxy may be unable to reach the pool.
func NewHTTPClient() *http.Client { return httpclients.Direct() }

// ParseBaseURL parses a server address supplied by a user. It must be an http or https URL with a host, an optional
// path prefix, and no query or fragment. The scheme defaults to http.
//
// This is an implementation detail of Signpost.
func ParseBaseURL(s string) (*url.URL, error) {
	u, err := userinput.ParseURL(s)
	s = userinput.ShownURL(s)
	if err != nil {
		return nil, fmt.Errorf("base URL %q: %w", s, err)
	}
	switch {
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, fmt.Errorf("base URL %q: want http:// or https://", s)
	case u.Host == "":
		return nil, fmt.Errorf("base URL %q: no host", s)
	case u.RawQuery != "" || u.Fragment != "":
		return nil, fmt.Errorf("base URL %q: query and fragment are not allowed", s)
	}
	return u, nil
}

// ReadBody reads all of r. It returns an error that matches ErrTooLarge if there are more than limit bytes.
//
// This is an implementation detail of Signpost.
func ReadBody(r io.Reader, limit int64) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(body)) > limit {
		return nil, fmt.Errorf("%w: over %d bytes", ErrTooLarge, limit)
	}
	return body, nil
}

// maxStatusBody is the number of body bytes that a StatusError retains. It is enough for a sentence, but too small to
// flood a log.
const maxStatusBody = 1 << 10

// StatusError is the error that Signpost's clients return for an unsuccessful HTTP status. It holds the request URL,
// the status, and the start of the response body with control characters removed.
type StatusError struct {
	URL    string
	Status int
	Body   string
	// Kind is the value of the X-Signpost-Error header, such as "not-found". It is empty if the server has sent none.
	Kind string
}

// Error returns the URL, status and body on one line.
func (e *StatusError) Error() string {
	text := fmt.Sprintf("%s: %d %s", e.URL, e.Status, http.StatusText(e.Status))
	if e.Body != "" {
		text += ": " + e.Body
	}
	return text
}

// ReadStatusError returns the StatusError for resp. It reads up to 1 KiB of the body. The caller must close the body.
//
// This is an implementation detail of Signpost.
func ReadStatusError(resp *http.Response) *StatusError {
	e := &StatusError{Status: resp.StatusCode, Kind: resp.Header.Get(httpheader.ErrorKind)}
	if resp.Request != nil {
		e.URL = resp.Request.URL.Redacted()
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxStatusBody))
	e.Body = PlainText(string(body), 0)
	return e
}

// PlainText sanitizes untrusted text for terminals and logs. It returns a single line in which every non-printing
// character is replaced by a space. Longer text is truncated to limit characters, the last of which is an ellipsis. A
// limit of 0 means no limit.
//
// This is an implementation detail of Signpost.
func PlainText(s string, limit int) string {
	s = strings.TrimSpace(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) || r == unicode.ReplacementChar {
			return ' '
		}
		return r
	}, s))
	if limit > 0 && utf8.RuneCountInString(s) > limit {
		s = string([]rune(s)[:limit-1]) + "…"
	}
	return s
}
