// Package fetch asks other nodes over HTTP, and reads answers of limited size.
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
)

// Server is a server, and how it is asked. It is safe for concurrent use.
type Server struct {
	Base  *url.URL
	HTTP  *http.Client
	Token string // sent if it is not empty
	// Refused makes the error of an answer that is no success; nil: api.ReadStatusError.
	Refused func(*http.Response) error
	// Silent is an error that all others match after which no whole answer came; it may be nil.
	Silent error
}

// At is the server at a URL as people write it. With hc nil it gets a connection pool of its own.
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

// String is the base URL, without a password.
func (s *Server) String() string { return s.Base.Redacted() }

// Text is a request's body that is sent as it is.
type Text string

// Ask is a request.
type Ask struct {
	Method string // "": GET
	Path   string // below the server's base URL
	Query  url.Values
	Header http.Header
	Body   any   // nil: there is none; all but a Text is sent as JSON
	Limit  int64 // bytes of the answer
}

// Do sends a request and reads the answer, which is JSON, into *answer. Into a *[]byte it reads
// whatever came. A nil answer is not wanted, and a status of 204 leaves it as it was.
func (s *Server) Do(ctx context.Context, a Ask, answer any) (http.Header, error) {
	u := s.Base.JoinPath(a.Path)
	u.RawQuery = a.Query.Encode()
	req, err := a.request(ctx, u.String())
	if err != nil {
		return nil, err
	}
	if s.Token != "" {
		req.Header.Set("Authorization", "Bearer "+s.Token)
	}
	resp, err := s.HTTP.Do(req)
	if err != nil {
		return nil, s.silent(err)
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK, http.StatusAccepted, http.StatusNoContent:
	default:
		if s.Refused != nil {
			return nil, s.Refused(resp)
		}
		return nil, api.ReadStatusError(resp)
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
	req.Header.Set("User-Agent", "signpost")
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

// All calls ask for each element of a list, for so many at once. It returns the answers and the errors in
// the order of the list.
func All[T, A any](list []T, atOnce int, ask func(T) (A, error)) ([]A, []error) {
	answers, errs := make([]A, len(list)), make([]error, len(list))
	var g errgroup.Group
	g.SetLimit(atOnce)
	for n, one := range list {
		g.Go(func() error {
			answers[n], errs[n] = ask(one)
			return nil
		})
	}
	_ = g.Wait() // no function returns an error
	return answers, errs
}

// StatusOf is the status of the answer that an error is about; 0: there was none.
func StatusOf(err error) int {
	var status *api.StatusError
	if !errors.As(err, &status) {
		return 0
	}
	return status.Status
}
