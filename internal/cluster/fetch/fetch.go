// Package fetch sends HTTP requests to other nodes and reads responses of limited size. It can query several nodes
// concurrently.
package fetch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/httpclients/redirect"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// Server is a client for one HTTP server. It is safe for concurrent use.
type Server struct {
	Base  *url.URL
	HTTP  *http.Client
	Token string // bearer token; not sent if empty
	// Refused converts an unsuccessful response to an error. If it is nil, api.ReadStatusError is used.
	Refused func(*http.Response) error
	// Silent is an optional sentinel error. If a request receives no complete response, the returned error wraps
	// Silent.
	Silent error
}

// At returns a Server for baseURL, which is parsed with api.ParseBaseURL. If hc is nil, the Server gets its own
// connection pool.
func At(baseURL string, hc *http.Client, token string) (*Server, error) {
	base, err := api.ParseBaseURL(baseURL)
	if err != nil {
		return nil, err
	}
	if hc == nil {
		hc = api.NewHTTPClient()
	}
	return &Server{Base: base, HTTP: hc, Token: token}, nil
}

// String returns the base URL with any password redacted.
func (s *Server) String() string { return s.Base.Redacted() }

// Text is a request body that is sent verbatim instead of as JSON.
type Text string

// Ask describes a request.
type Ask struct {
	Method string // defaults to GET
	Path   string // relative to the server's base URL
	Query  url.Values
	Header http.Header
	Body   any   // sent as JSON unless it is a Text; nil for no body
	Limit  int64 // maximum size of the response body in bytes
}

// Do sends a request, decodes the JSON response into answer, and returns the response header. If answer is a *[]byte,
// it receives the raw body instead. Nothing is decoded if answer is nil or the status is 204.
func (s *Server) Do(ctx context.Context, a Ask, answer any) (http.Header, error) {
	if lost.IsURL(s.Base.Host) { // the error of an http.Client would contain the URL
		return nil, s.silent(lost.ErrNoAddress)
	}
	u := s.Base.JoinPath(a.Path)
	u.RawQuery = a.Query.Encode()
	req, err := a.request(ctx, u.String())
	if err != nil {
		return nil, err
	}
	if s.Token != "" {
		req.Header.Set("Authorization", "Bearer "+s.Token)
	}
	resp, err := redirect.Do(s.HTTP, req)
	if err != nil {
		return nil, s.silent(err)
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK, http.StatusAccepted, http.StatusNoContent:
	default:
		if s.Refused != nil {
			return nil, withRefusal(s.Refused(resp), resp)
		}
		return nil, withRefusal(api.ReadStatusError(resp), resp)
	}
	b, err := api.ReadBody(resp.Body, a.Limit)
	if err != nil {
		return nil, s.silent(fmt.Errorf("%s: %w", u.Redacted(), err))
	}
	if raw, ok := answer.(*[]byte); ok {
		*raw = b
	} else if answer != nil && resp.StatusCode != http.StatusNoContent {
		if err := json.Unmarshal(b, answer); err != nil {
			return nil, fmt.Errorf("answer of %s: %w", u.Redacted(), err)
		}
	}
	return resp.Header, nil
}

func (a Ask) request(ctx context.Context, u string) (*http.Request, error) {
	var body io.Reader
	text, isText := a.Body.(Text)
	if isText {
		body = strings.NewReader(string(text))
	} else if a.Body != nil {
		b, err := json.Marshal(a.Body)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, a.Method, u, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", protocol.UserAgent)
	req.Header.Set(protocol.Header, protocol.Number)
	if body != nil && !isText {
		req.Header.Set("Content-Type", api.MediaJSON)
	}
	maps.Copy(req.Header, a.Header)
	return req, nil
}

func (s *Server) silent(err error) error {
	if s.Silent == nil {
		return err
	}
	return fmt.Errorf("%w: %w", s.Silent, err)
}

// All calls the given function for each element of list, with the given limit on concurrent calls. It returns the
// results and errors in the order of list.
func All[T, A any](list []T, concurrency int, ask func(T) (A, error)) ([]A, []error) {
	answers, errs := make([]A, len(list)), make([]error, len(list))
	var g errgroup.Group
	g.SetLimit(concurrency)
	for n, one := range list {
		g.Go(func() error {
			answers[n], errs[n] = ask(one)
			return nil
		})
	}
	_ = g.Wait() // no function returns an error
	return answers, errs
}

// StatusOf returns the HTTP status of the *api.StatusError in err's chain, or 0 if there is none.
func StatusOf(err error) int {
	var status *api.StatusError
	if !errors.As(err, &status) {
		return 0
	}
	return status.Status
}
