package api

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/signpost-index/signpost/internal/clients"
	"github.com/signpost-index/signpost/internal/deadconn"
	"github.com/signpost-index/signpost/internal/userinput"
)

// Limits of the clients made by [NewHTTPClient].
const (
	dialTimeout    = 10 * time.Second
	headerTimeout  = 30 * time.Second // the reference's server gives up after as long
	requestTimeout = time.Minute      // the whole exchange, if the context sets no earlier end
	idlePerHost    = 256              // a frontend asks few hosts, each very often
)

// ErrTooLarge is returned by [ReadBody] for a body over its limit.
var ErrTooLarge = errors.New("answer too large")

// NewHTTPClient returns an HTTP/1.1 client for the members of a pool. It has its own connection pool, sized for many requests to
// few hosts, which CloseIdleConnections releases. After a request has timed out, the client does not reuse the connections to
// that host that were idle, because they may have been dropped silently.
//
// The client trusts the certificate authorities that UseTLS names, whenever that is called. It ignores the proxy settings of the
// environment, because a proxy may be unable to reach the pool.
func NewHTTPClient() *http.Client { return clientWith(newTransport(nil)) }

func init() {
	clients.Member = func() *http.Client {
		t := newTransport(nil)
		t.DialContext = deadconn.Probe(t.DialContext)
		t.DialTLSContext = deadconn.Probe(t.DialTLSContext)
		return clientWith(t)
	}
	clients.Outside = func() *http.Client { return clientWith(newTransport(http.ProxyFromEnvironment)) }
	clients.Roots = func() *x509.CertPool { return clientTLS.Load().Roots() }
}

func clientWith(t *http.Transport) *http.Client {
	return &http.Client{Timeout: requestTimeout, Transport: plainHost{t, deadconn.NewGuard(t)}}
}

func newTransport(proxy func(*http.Request) (*url.URL, error)) *http.Transport {
	dialer := &net.Dialer{Timeout: dialTimeout, KeepAlive: 30 * time.Second}
	return &http.Transport{
		Proxy:                 proxy,
		DialContext:           dialer.DialContext,
		DialTLSContext:        dialTLS(dialer),
		TLSClientConfig:       clientTLS.Load().client(), // through a proxy
		MaxIdleConns:          4 * idlePerHost,
		MaxIdleConnsPerHost:   idlePerHost,
		IdleConnTimeout:       90 * time.Second,
		TLSHandshakeTimeout:   dialTimeout,
		ResponseHeaderTimeout: headerTimeout,
	}
}

// plainHost sends the name of a host without the dot that makes it absolute: many servers and
// proxies do not know their hosts with the dot. It does not ask DNS for names in .invalid (RFC
// 6761), which the assigner gives to lost indexers.
type plainHost struct {
	*http.Transport
	guard *deadconn.Guard // sends requests through Transport
}

func (p plainHost) RoundTrip(r *http.Request) (*http.Response, error) {
	name := r.URL.Hostname()
	if strings.HasSuffix(name, ".invalid.") {
		if r.Body != nil {
			_ = r.Body.Close() // as a RoundTripper has to
		}
		return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
	}
	if strings.HasSuffix(name, ".") && (r.Host == "" || r.Host == r.URL.Host) {
		r = r.WithContext(r.Context()) // a copy: a RoundTripper changes no request
		r.Host = strings.TrimSuffix(name, ".")
		if port := r.URL.Port(); port != "" {
			r.Host += ":" + port
		}
	}
	return p.guard.RoundTrip(r)
}

// ParseBaseURL checks the address of a server as a user writes it: an http or
// https URL with a host, perhaps with a path under which the server lives, and
// without query or fragment. Without a scheme it is http.
func ParseBaseURL(s string) (*url.URL, error) {
	u, err := url.Parse(userinput.URL(s))
	if err != nil {
		return nil, fmt.Errorf("base URL %q: %w", s, errors.Unwrap(err))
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

// ReadBody reads a body that may hold at most limit bytes; a longer one is
// ErrTooLarge.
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

// maxStatusBody is how much a StatusError keeps of an answer's body: enough for a sentence, too
// little to fill a log.
const maxStatusBody = 1 << 10

// StatusError is what our clients return for an answer whose status is not a
// success: the request's URL, the status, and the start of the body as text
// without control characters.
type StatusError struct {
	URL    string
	Status int
	Body   string
}

// Error says URL, status and body in one line.
func (e *StatusError) Error() string {
	text := fmt.Sprintf("%s: %d %s", e.URL, e.Status, http.StatusText(e.Status))
	if e.Body != "" {
		text += ": " + e.Body
	}
	return text
}

// ReadStatusError makes the error for resp. It reads up to 1 KiB of the body, which the caller has
// to close.
func ReadStatusError(resp *http.Response) *StatusError {
	e := &StatusError{Status: resp.StatusCode}
	if resp.Request != nil {
		e.URL = resp.Request.URL.Redacted()
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxStatusBody))
	e.Body = PlainText(string(body), 0)
	return e
}

// PlainText returns a text that others wrote in a form that is safe on a terminal and in a log: one
// line, with a space for each character that does not print, such as control characters. If the
// text has more than limit characters, an ellipsis ends it there; 0 is no limit.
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
