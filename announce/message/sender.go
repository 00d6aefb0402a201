package message

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/httpclients/redirect"
	"github.com/signpost-index/signpost/internal/network/httpheader"
	"github.com/signpost-index/signpost/internal/network/mount"
)

// sendTimeout limits a request if neither the context nor the HTTP client has a deadline. It matches the default of the
// reference implementation.
const sendTimeout = time.Minute

const (
	// maxAnswerBytes is the maximum number of bytes read from an error response.
	maxAnswerBytes = 1 << 10
	// maxProbeBytes bounds the result of a probe, which describes up to 16 addresses.
	maxProbeBytes = 256 << 10
)

// userAgent is the User-Agent header of announce requests.
const userAgent = "signpost"

// StatusError is returned when a receiver responds to an announce with an HTTP status other than 200 or 204.
type StatusError struct {
	URL  string // request URL, without user name and password
	Code int    // HTTP status
	Body string // start of the response body, with surrounding white space removed
	Kind string // value of the X-Signpost-Error header, if any
	// Vacant is true if the request has reached a machine of a pool, but no daemon on that machine.
	Vacant bool
}

func (e *StatusError) Error() string {
	text := fmt.Sprintf("announce to %s: status %d %s", e.URL, e.Code, http.StatusText(e.Code))
	if e.Body == "" {
		return text
	}
	return fmt.Sprintf("%s: %q", text, e.Body)
}

// Is maps the status code back to the receiver's error: 403 matches [ErrNotAllowed], 503 matches [ErrUnavailable], and
// 400 matches [ErrMalformed].
func (e *StatusError) Is(target error) bool {
	switch target {
	case ErrNotAllowed:
		return e.Code == http.StatusForbidden
	case ErrUnavailable:
		return e.Code == http.StatusServiceUnavailable
	case ErrMalformed:
		return e.Code == http.StatusBadRequest
	}
	return false
}

// Sender sends announces by HTTP. It is safe for concurrent use.
type Sender struct {
	hc *http.Client
}

// NewSender returns a Sender that uses hc, or [http.DefaultClient] if hc is nil. Each request is limited by the
// deadline of its context and by hc.Timeout. If neither is set, it times out after one minute.
func NewSender(hc *http.Client) *Sender {
	return &Sender{hc: cmp.Or(hc, http.DefaultClient)}
}

// Send sends an announce in CBOR to the indexer or assigner at baseURL, with a PUT request. If baseURL has no path,
// Send uses /announce. Otherwise it keeps the path, without trailing slashes. The query is preserved.
//
// Send appends /p2p/<publisher> to every address. If there are no addresses, it sends that component alone. Any
// response other than 200 or 204 results in a [StatusError].
func (s *Sender) Send(ctx context.Context, baseURL string, a Announce) error {
	_, err := s.send(ctx, baseURL, a, false, cborType, (*Message).EncodeCBOR)
	return err
}

// SendProbe is like [Sender.Send], but also asks the receiver to probe the publisher. It returns the probe result as
// JSON, or nil if the receiver accepted the announce but does not support probing.
//
// This is an implementation detail of Signpost. Use [Sender.Send].
func (s *Sender) SendProbe(ctx context.Context, baseURL string, a Announce) ([]byte, error) {
	return s.send(ctx, baseURL, a, true, cborType, (*Message).EncodeCBOR)
}

// SendJSON is like [Sender.Send], but sends a JSON body. Few receivers other than storetheindex and Signpost support
// JSON.
func (s *Sender) SendJSON(ctx context.Context, baseURL string, a Announce) error {
	_, err := s.send(ctx, baseURL, a, false, "application/json", (*Message).MarshalJSON)
	return err
}

const cborType = "application/octet-stream"

// send sends an announce and returns the response body if the status is 200.
func (s *Sender) send(
	ctx context.Context, baseURL string, a Announce, probe bool, contentType string, encode func(*Message) ([]byte, error),
) ([]byte, error) {
	m, err := directMessage(a)
	if err != nil {
		return nil, err
	}
	body, err := encode(m)
	if err != nil {
		return nil, err
	}
	u, err := announceURL(baseURL)
	if err != nil {
		return nil, err
	}
	if probe {
		query := u.Query()
		query.Set("probe", "true")
		u.RawQuery = query.Encode()
	}
	if _, bounded := ctx.Deadline(); !bounded && s.hc.Timeout == 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, sendTimeout)
		defer cancel()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, u.String(), bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("announce to %s: %w", u.Redacted(), err)
	}
	req.Header.Set("Content-Type", contentType)
	req.Header.Set("User-Agent", userAgent)
	resp, err := redirect.Do(s.hc, req)
	if err != nil {
		return nil, fmt.Errorf("announce: %w", err) // err already includes the method and URL
	}
	defer resp.Body.Close()
	if probe && resp.StatusCode == http.StatusOK {
		result, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxProbeBytes))
		if err != nil {
			return nil, fmt.Errorf("read the probe result of %s: %w", u.Redacted(), err)
		}
		return result, nil
	}
	// Read the body so that the connection can be reused. A long error text is truncated.
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	switch resp.StatusCode {
	case http.StatusOK:
		return text, nil
	case http.StatusNoContent:
		return nil, nil
	}
	u.User = nil
	return nil, &StatusError{
		URL:    u.String(),
		Code:   resp.StatusCode,
		Body:   strings.TrimSpace(string(text)),
		Kind:   resp.Header.Get(httpheader.ErrorKind),
		Vacant: resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get(mount.VacantHeader) != "",
	}
}

func announceURL(baseURL string) (*url.URL, error) {
	u, err := userinput.ParseURL(baseURL)
	if err != nil {
		return nil, fmt.Errorf("announce: %w", &url.Error{Op: "parse", URL: userinput.ShownURL(baseURL), Err: err})
	}
	if u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("announce: " + u.Redacted() + " is not an http or https URL")
	}
	u.Path, u.RawPath = strings.TrimRight(u.Path, "/"), strings.TrimRight(u.RawPath, "/")
	if u.Path == "" {
		u.Path = "/announce"
	}
	u.Fragment, u.RawFragment = "", ""
	return u, nil
}
