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

	"github.com/signpost-index/signpost/internal/userinput"
)

// sendTimeout bounds one send if the caller's context does not. It is the default
// of the reference implementation.
const sendTimeout = time.Minute

const (
	// maxAnswerBytes is how much of an error response is read.
	maxAnswerBytes = 1 << 10
	// maxProbeBytes bounds the result of a probe, which describes up to 16 addresses.
	maxProbeBytes = 256 << 10
)

// userAgent names this program to receivers.
const userAgent = "signpost"

// StatusError is the answer of a receiver that did not take an announce.
type StatusError struct {
	URL  string // where the announce went, without user and password
	Code int    // HTTP status
	Body string // beginning of the answer's text, trimmed
}

func (e *StatusError) Error() string {
	text := fmt.Sprintf("announce to %s: status %d %s", e.URL, e.Code, http.StatusText(e.Code))
	if e.Body == "" {
		return text
	}
	return fmt.Sprintf("%s: %q", text, e.Body)
}

// Is makes errors.Is work as on the receiving side: 403 is [ErrNotAllowed], 503
// is [ErrUnavailable], 400 is [ErrMalformed].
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

// NewSender returns a sender that uses hc, or if that is nil
// [http.DefaultClient]. The caller's context and hc's own timeout bound a send;
// without either it ends after a minute.
func NewSender(hc *http.Client) *Sender {
	return &Sender{hc: cmp.Or(hc, http.DefaultClient)}
}

// Send announces a, in CBOR, to the indexer or assigner at baseURL with PUT
// /announce. Any path baseURL has is replaced by that one, as the reference's
// client does; its query stays. /p2p/<publisher> is added to every address; with
// no address it stands alone. An answer of 200 or 204 is success, any other a
// [StatusError].
func (s *Sender) Send(ctx context.Context, baseURL string, a Announce) error {
	_, err := s.send(ctx, baseURL, a, false, cborType, (*Message).EncodeCBOR)
	return err
}

// SendProbe is [Sender.Send] that asks the receiver to probe the publisher, and
// returns its verdict, JSON; nil if it took the announce and does not probe.
func (s *Sender) SendProbe(ctx context.Context, baseURL string, a Announce) ([]byte, error) {
	return s.send(ctx, baseURL, a, true, cborType, (*Message).EncodeCBOR)
}

// SendJSON is [Sender.Send] with a JSON body, which few receivers besides
// storetheindex and this one understand.
func (s *Sender) SendJSON(ctx context.Context, baseURL string, a Announce) error {
	_, err := s.send(ctx, baseURL, a, false, "application/json", (*Message).MarshalJSON)
	return err
}

const cborType = "application/octet-stream"

// send returns the body of an answer of 200.
func (s *Sender) send(ctx context.Context, baseURL string, a Announce, probe bool, contentType string, encode func(*Message) ([]byte, error)) ([]byte, error) {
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
	resp, err := s.hc.Do(req)
	if err != nil {
		return nil, fmt.Errorf("announce: %w", err) // names method and URL itself
	}
	defer resp.Body.Close()
	if probe && resp.StatusCode == http.StatusOK {
		result, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxProbeBytes))
		if err != nil {
			return nil, fmt.Errorf("read the probe result of %s: %w", u.Redacted(), err)
		}
		return result, nil
	}
	// Reading the body lets the connection be reused. An error text may be truncated.
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	switch resp.StatusCode {
	case http.StatusOK:
		return text, nil
	case http.StatusNoContent:
		return nil, nil
	}
	u.User = nil
	return nil, &StatusError{URL: u.String(), Code: resp.StatusCode, Body: strings.TrimSpace(string(text))}
}

func announceURL(baseURL string) (*url.URL, error) {
	u, err := url.Parse(userinput.URL(baseURL))
	if err != nil {
		return nil, fmt.Errorf("announce: %w", err)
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
