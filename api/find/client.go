package find

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/fetch"
)

// Limits of what a server may send us. A result is at most about 2 KiB without
// addresses, a provider record some hundred bytes.
const (
	maxFindBytes      = 64 << 20 // a batch, or a stream, of which only a line is in memory
	maxLineRead       = 1 << 20  // a line of a stream, newline not included
	maxResults        = 1 << 16  // results of a find
	maxProvidersBytes = 256 << 20
	maxRecordBytes    = 16 << 20 // a find as JSON, one provider, stats
)

// Client is a Finder that asks a server by HTTP. It is safe for concurrent use. Its
// errors match ErrUnavailable if the server did not answer in full, or answered 5xx or
// 429, and ErrMalformed if the answer breaks the protocol. An answer other than
// success is also an *api.StatusError, and a 410 a *DeniedError.
//
// A 404 means that nothing is known, once the server has shown that it answers lookups;
// see [Client.Identify].
type Client struct {
	base   *url.URL
	http   *http.Client
	single atomic.Bool // the server knows no batches
	// lookups says that the server has shown that it answers them.
	lookups atomic.Bool
	line    *lineKeeper // nil: finds go by HTTP only
	// byHTTP says which finds do so in spite of it; nil: none.
	byHTTP func(context.Context) bool
}

var _ Finder = (*Client)(nil)

// NewClient returns a client of the server at baseURL, for example
// "http://127.0.0.1:3000". With hc nil it gets a connection pool of its own, and uses no
// proxy; see [api.NewHTTPClient].
func NewClient(baseURL string, hc *http.Client) (*Client, error) {
	s, err := fetch.At(baseURL, hc, "")
	if err != nil {
		return nil, err
	}
	return &Client{base: s.Base, http: s.HTTP}, nil
}

// Close closes idle connections and the line. The client can still be used.
func (c *Client) Close() error {
	if c.line != nil {
		c.line.close()
	}
	c.http.CloseIdleConnections()
	return nil
}

// LeaveLine sends a find by HTTP instead of the line if when returns true, for example
// because it needs headers. Call it before the client is used.
func (c *Client) LeaveLine(when func(context.Context) bool) { c.byHTTP = when }

// String is the base URL, without a password.
func (c *Client) String() string { return c.base.Redacted() }

// Find asks for NDJSON and takes JSON as well. Results of another multihash,
// without a provider or without its ID are dropped. A malformed line ends the
// sequence with ErrMalformed after the results before it.
func (c *Client) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[ProviderResult, error] {
	return func(yield func(ProviderResult, error) bool) {
		if err := c.find(ctx, mh, func(r ProviderResult) bool { return yield(r, nil) }); err != nil && !errors.Is(err, errStopped) {
			yield(ProviderResult{}, err)
		}
	}
}

// errStopped ends the reading of an answer whose consumer has left.
var errStopped = errors.New("consumer stopped")

// find calls emit with each result until it returns false.
func (c *Client) find(ctx context.Context, mh multihash.Multihash, emit func(ProviderResult) bool) error {
	if c.line != nil && (c.byHTTP == nil || !c.byHTTP(ctx)) {
		if l := c.line.get(); l != nil {
			results, err := l.find(ctx, mh)
			if err == nil {
				for _, r := range results {
					if !emit(r) {
						return errStopped
					}
				}
				return nil
			}
			if ctx.Err() != nil {
				return &requestError{kind: ErrUnavailable, err: context.Cause(ctx)}
			}
			// Whatever it was, HTTP tells it better.
		}
	}
	resp, err := c.get(ctx, api.MediaNDJSON+", "+api.MediaJSON, "multihash", mh.B58String())
	if err != nil {
		if errors.Is(err, ErrNotFound) {
			return c.nothingKnown(ctx)
		}
		return err
	}
	defer resp.Body.Close()
	sent := 0
	take := func(r ProviderResult) error {
		if r.Provider == nil {
			return nil
		}
		if sent++; sent > maxResults {
			return fmt.Errorf("%w: more than %d results", ErrMalformed, maxResults)
		}
		if !emit(r) {
			return errStopped
		}
		return nil
	}
	switch mediaType, _, _ := strings.Cut(strings.ToLower(resp.Header.Get("Content-Type")), ";"); strings.TrimSpace(mediaType) {
	case api.MediaJSON:
		err = readResponse(resp.Body, mh, take)
	case api.MediaNDJSON, "": // without a type it is what was asked for
		err = readLines(resp.Body, take)
	default:
		err = fmt.Errorf("%w: %q is neither JSON nor NDJSON", ErrMalformed, mediaType)
	}
	if err != nil {
		return fmt.Errorf("find at %s: %w", c, err)
	}
	if denied := deniedBy(resp, ""); denied != nil {
		return denied
	}
	return partialOf(resp)
}

// readLines takes the results out of an NDJSON answer, one by one.
func readLines(body io.Reader, take func(ProviderResult) error) error {
	limited := &io.LimitedReader{R: body, N: maxFindBytes}
	lines := bufio.NewScanner(limited)
	lines.Buffer(make([]byte, 0, 4<<10), maxLineRead+1)
	for lines.Scan() {
		line := bytes.TrimSpace(lines.Bytes())
		if len(line) == 0 {
			continue
		}
		var r ProviderResult
		if err := r.UnmarshalJSON(line); err != nil {
			return cutOff(lines.Err(), fmt.Errorf("%w: %w", ErrMalformed, err))
		}
		if err := take(r); err != nil {
			return err
		}
	}
	if limited.N == 0 {
		return fmt.Errorf("%w: over %d bytes", ErrMalformed, maxFindBytes)
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("%w: %w", ErrMalformed, lines.Err())
	}
	return cutOff(lines.Err(), nil)
}

// cutOff prefers the error of a connection to what was made of its last bytes.
func cutOff(readErr, otherwise error) error {
	if readErr != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, readErr)
	}
	return otherwise
}

// Providers lists the providers the server knows.
func (c *Client) Providers(ctx context.Context) ([]ProviderInfo, error) {
	var infos []ProviderInfo
	err := c.getJSON(ctx, maxProvidersBytes, &infos, "providers")
	if errors.Is(err, ErrNotFound) {
		err = fmt.Errorf("providers of %s: %w", c, err)
	}
	return infos, err
}

// Provider returns what the server knows of a provider, ErrNotFound if it
// knows nothing.
func (c *Client) Provider(ctx context.Context, id peer.ID) (*ProviderInfo, error) {
	var info ProviderInfo
	err := c.getJSON(ctx, maxRecordBytes, &info, "providers", id.String())
	if errors.Is(err, ErrNotFound) {
		err = cmp.Or(c.nothingKnown(ctx), err)
	}
	if info.AddrInfo.ID == "" {
		return nil, err
	}
	return &info, err
}

// Stats returns the size of the server's index.
func (c *Client) Stats(ctx context.Context) (Stats, error) {
	var stats Stats
	err := c.getJSON(ctx, maxRecordBytes, &stats, "stats")
	return stats, err
}

// getJSON reads the answer of a GET into v. A *PartialError comes with v set.
func (c *Client) getJSON(ctx context.Context, limit int64, v any, path ...string) error {
	resp, err := c.get(ctx, api.MediaJSON, path...)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := readJSON(resp.Body, limit, v); err != nil {
		return fmt.Errorf("%s: %w", resp.Request.URL.Redacted(), err)
	}
	return partialOf(resp)
}

// readJSON reads a whole body, which is one JSON value.
func readJSON(body io.Reader, limit int64, v any) error {
	b, err := api.ReadBody(body, limit)
	if errors.Is(err, api.ErrTooLarge) {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if err != nil {
		return cutOff(err, nil)
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return nil
}

// get sends a request and returns an answer of status 200, whose body the
// caller closes. A 404 is an ErrNotFound.
func (c *Client) get(ctx context.Context, accept string, path ...string) (*http.Response, error) {
	resp, err := c.do(ctx, http.MethodGet, accept, nil, path...)
	if err != nil {
		if ctx.Err() == nil {
			c.lookups.Store(false)
		}
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	return nil, refusal(resp)
}

// do sends a request, with a body as JSON if it is not nil.
func (c *Client) do(ctx context.Context, method, accept string, body []byte, path ...string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.base.JoinPath(path...).String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.Header.Set("Content-Type", api.MediaJSON)
	}
	req.Header.Set("Accept", accept)
	req.Header.Set("User-Agent", "signpost")
	req.Header.Set(HeaderPosition, "1")
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, &requestError{kind: ErrUnavailable, err: err}
	}
	return resp, nil
}

// refusal is the error for an answer that is not a 200.
func refusal(resp *http.Response) error {
	status := api.ReadStatusError(resp)
	// The rest of a short body lets the connection be used again.
	_, _ = io.CopyN(io.Discard, resp.Body, 4<<10)
	switch {
	case status.Status == http.StatusNotFound:
		return &requestError{kind: ErrNotFound, err: status}
	case status.Status == http.StatusGone:
		return &requestError{kind: deniedBy(resp, status.Body), err: status}
	case status.Status < 500 && status.Status != http.StatusTooManyRequests:
		return status
	}
	if names := namesOf(resp.Header.Get(HeaderPartial)); len(names) > 0 {
		return &requestError{kind: &PartialError{Missing: names}, err: status}
	}
	return &requestError{kind: ErrUnavailable, err: status}
}

// partialOf is the *PartialError that an answer, read to its end, announced.
func partialOf(resp *http.Response) error {
	names := namesOf(resp.Header.Get(HeaderPartial))
	names = append(names, namesOf(resp.Trailer.Get(HeaderPartial))...)
	if len(names) == 0 {
		return nil
	}
	return &PartialError{Missing: names}
}

// requestError is err, and matches kind too.
type requestError struct{ kind, err error }

func (e *requestError) Error() string   { return e.err.Error() }
func (e *requestError) Unwrap() []error { return []error{e.kind, e.err} }

// ErrNoLookups is returned for a server that does not have the find API, such as the
// admin API of an indexer, or another program. Its 404 does not mean "not found".
var ErrNoLookups = errors.New("the server there answers no lookups: give the URL of an indexer's or frontend's find API, without /cid or /routing/v1")

// identifyWithin bounds the request that tells a lookup API from others.
const identifyWithin = 2 * time.Second

// notAMultihash is no key, and notAForm no type of an answer. A lookup API says so: ours and the
// reference's frontend with a 400, storetheindex with a 406 that names its types. It would log a bad key
// alone as an error. Other servers do not know the path.
const (
	notAMultihash = "0"
	notAForm      = "text/plain"
)

// Identify returns nil if the server answers lookups, ErrNoLookups if it does not, and
// another error if that cannot be told now. The server is asked once, and again after
// it could not be reached: another one may be there now.
func (c *Client) Identify(ctx context.Context) error {
	if c.lookups.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, identifyWithin)
	defer cancel()
	resp, err := c.get(ctx, notAForm, "multihash", notAMultihash)
	if err == nil {
		return errors.Join(fmt.Errorf("%s: %w", c, ErrNoLookups), resp.Body.Close())
	}
	switch status := fetch.StatusOf(err); {
	case status == http.StatusBadRequest, status == http.StatusNotAcceptable && strings.Contains(err.Error(), api.MediaNDJSON):
		c.lookups.Store(true)
		return nil
	case status == 0 || status >= 500 || status == http.StatusTooManyRequests:
		return err
	}
	return fmt.Errorf("%s: %w", c, ErrNoLookups)
}

// nothingKnown is what a 404 to a lookup means: nil, that the server knows nothing, if
// it is one that answers lookups.
func (c *Client) nothingKnown(ctx context.Context) error {
	if err := c.Identify(ctx); err != nil {
		return &requestError{kind: ErrUnavailable, err: err}
	}
	return nil
}

// readResponse takes the results of mh out of a JSON answer.
func readResponse(body io.Reader, mh multihash.Multihash, take func(ProviderResult) error) error {
	var all struct {
		MultihashResults []struct {
			Multihash       []byte
			ProviderResults []ProviderResult
		}
	}
	err := readJSON(body, maxRecordBytes, &all)
	for _, of := range all.MultihashResults {
		for n := 0; err == nil && n < len(of.ProviderResults) && bytes.Equal(of.Multihash, mh); n++ {
			err = take(of.ProviderResults[n])
		}
	}
	return err
}
