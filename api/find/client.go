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
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/features/answer"
)

// Limits on responses. A result is at most about 2 KiB without its addresses, and a provider record is typically a few
// hundred bytes.
const (
	maxFindBytes      = 64 << 20 // a batch response or an NDJSON stream, which is read one line at a time
	maxLineRead       = 1 << 20  // one line of a stream, excluding the newline
	maxResults        = 1 << 16  // the number of results in one response
	maxProvidersBytes = 256 << 20
	maxRecordBytes    = 16 << 20 // a JSON lookup response, one provider record, or stats
)

// Client is a [Finder] that queries a server over HTTP. It is safe for concurrent use.
//
// An error from the client matches:
//
//   - ErrUnavailable if the response is missing or incomplete, or has status 5xx or 429;
//   - ErrMalformed if the response violates the protocol;
//   - *api.StatusError if the status is unsuccessful;
//   - *DeniedError if the status is 410.
//
// The client treats a 404 as "not found" only after it has confirmed that the server implements the find API; see
// [Client.Identify].
type Client struct {
	base      *url.URL
	http      *http.Client
	noBatches atomic.Bool // the server does not support batches
	// identified is set once the server is confirmed to implement the find API.
	identified atomic.Bool
	line       *lineKeeper // nil if all lookups use HTTP
	// byHTTP selects the lookups that bypass the multiplexed connection. It may be nil.
	byHTTP func(context.Context) bool
}

var _ Finder = (*Client)(nil)

// NewClient returns a client for the server at baseURL, for example "http://127.0.0.1:3000". If hc is nil, the client
// has its own connection pool and uses no proxy; see [api.NewHTTPClient].
func NewClient(baseURL string, hc *http.Client) (*Client, error) {
	s, err := fetch.At(baseURL, hc, "")
	if err != nil {
		return nil, err
	}
	return &Client{base: s.Base, http: s.HTTP}, nil
}

// Close closes idle HTTP connections and the multiplexed connection. The client remains usable over HTTP.
func (c *Client) Close() error {
	if c.line != nil {
		c.line.close()
	}
	c.http.CloseIdleConnections()
	return nil
}

// LeaveLine sets a predicate that selects the lookups that use HTTP instead of the multiplexed connection, for example
// because they need headers. The predicate is called with the context of each lookup. Call LeaveLine before the first
// lookup.
//
// This is an implementation detail of Signpost.
func (c *Client) LeaveLine(when func(context.Context) bool) { c.byHTTP = when }

// String returns the base URL with any password redacted.
func (c *Client) String() string { return c.base.Redacted() }

// Find implements [Finder]. It requests NDJSON but also accepts JSON. It drops results that belong to another multihash
// or have no provider ID. If a line is malformed, Find yields the preceding results and then ErrMalformed.
func (c *Client) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[ProviderResult, error] {
	return func(yield func(ProviderResult, error) bool) {
		sent := 0
		_, err := c.find(ctx, c.sendOnLine(ctx, mh), mh, selection.Query{}, func(r ProviderResult) bool {
			sent++
			return sent <= maxResults && yield(r, nil)
		})
		if sent > maxResults {
			yield(ProviderResult{}, fmt.Errorf("find at %s: %w: more than %d results", c, ErrMalformed, maxResults))
		} else if err != nil && !errors.Is(err, errStopped) {
			yield(ProviderResult{}, err)
		}
	}
}

// clientSource is the selection.Selector and the selection.BatchSelector of a Client.
type clientSource struct{ *Client }

// Select implements selection.Selector. It sends the query to the server.
func (c clientSource) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(ProviderResult) bool,
) (selection.Omitted, error) {
	return toSelectResult(c.find(ctx, c.sendOnLine(ctx, mh), mh, q, yield))
}

// toSelectResult converts the return values of Client.find to the return values of clientSource.Select.
func toSelectResult(omitted selection.Omitted, err error) (selection.Omitted, error) {
	switch {
	case errors.Is(err, errStopped):
		return omitted, nil
	// The response exceeded the size limit, as it can if the server does not apply the query. The results that were
	// read are valid, so report a truncation instead of an error.
	case errors.Is(err, errTooLong):
		return selection.Truncated, nil
	}
	return omitted, err
}

// errTooLong reports that an NDJSON response exceeds maxFindBytes.
var errTooLong = fmt.Errorf("%w: over %d bytes", ErrMalformed, maxFindBytes)

// errStopped aborts the reading of a response when the consumer stops iterating.
var errStopped = errors.New("consumer stopped")

// find passes each result to the callback, until the callback returns false. inFlight is a lookup that was already
// started on the multiplexed connection, or nil to use HTTP.
func (c *Client) find(
	ctx context.Context, inFlight *lineLookup, mh multihash.Multihash, q selection.Query, emit func(ProviderResult) bool,
) (selection.Omitted, error) {
	if inFlight != nil {
		results, err := inFlight.finish(ctx)
		if err == nil {
			for _, r := range results {
				if !emit(r) {
					return selection.Nothing, errStopped
				}
			}
			return selection.Nothing, nil
		}
		if ctx.Err() != nil {
			return selection.Nothing, &requestError{kind: ErrUnavailable, err: context.Cause(ctx)}
		}
		// Retry over HTTP, which supports queries and large responses, and reports errors in detail.
	}
	req, err := c.newRequest(ctx, http.MethodGet, api.MediaNDJSON+", "+api.MediaJSON, nil, "multihash", mh.B58String())
	if err != nil {
		return selection.Nothing, err
	}
	addQuery(req, &q)
	resp, err := c.send(req)
	if err != nil {
		return selection.Nothing, err
	}
	defer resp.Body.Close()
	if q.LocalOnly && resp.StatusCode == http.StatusOK && sourceHeader(resp) != "" {
		// A proxy has ignored the query string. The server used its fallback, so it found nothing itself.
		return selection.Nothing, partialOf(resp)
	}
	if resp.StatusCode == http.StatusOK {
		err = c.readResults(resp, mh, emit)
	} else if err = statusError(resp); errors.Is(err, ErrNotFound) {
		err = c.confirmMiss(ctx)
	}
	switch {
	case resp.Header.Get(HeaderLeftOut) != "", resp.Trailer.Get(HeaderLeftOut) != "":
		return selection.Truncated, err
	case resp.Header.Get(headerFiltered) != "":
		return selection.Unwanted, err
	}
	return selection.Nothing, err
}

// addQuery adds the parameters of q to the request's URL, keeping any parameters that it already has.
func addQuery(req *http.Request, q *selection.Query) {
	req.URL.RawQuery = strings.Trim(req.URL.RawQuery+"&"+q.Encode(), "&")
}

// readResults calls emit for each result in a successful response, and returns the error that ends the lookup.
func (c *Client) readResults(resp *http.Response, mh multihash.Multihash, emit func(ProviderResult) bool) (err error) {
	source := sourceHeader(resp)
	take := func(r ProviderResult) error {
		r.Source = source
		if r.Provider != nil && !emit(r) {
			return errStopped
		}
		return nil
	}
	mediaType, _, _ := strings.Cut(strings.ToLower(resp.Header.Get("Content-Type")), ";")
	switch strings.TrimSpace(mediaType) {
	case api.MediaJSON:
		err = readResponse(resp.Body, mh, take)
	case api.MediaNDJSON, "": // without a Content-Type, assume the preferred format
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

// sourceHeader returns the URL of the fallback index that supplied results of the response, or "".
func sourceHeader(resp *http.Response) string {
	const maxLength = 256
	return api.PlainText(resp.Header.Get(answer.HeaderSource), maxLength)
}

// readLines decodes an NDJSON response and passes each result to the callback.
func readLines(body io.Reader, take func(ProviderResult) error) error {
	limited := &io.LimitedReader{R: body, N: maxFindBytes}
	lines := bufio.NewScanner(limited)
	lines.Buffer(make([]byte, 0, 4<<10), maxLineRead+1)
	providers := make(map[string]*peer.AddrInfo)
	for lines.Scan() {
		line := bytes.TrimSpace(lines.Bytes())
		if len(line) == 0 {
			continue
		}
		var r ProviderResult
		if err := r.decode(line, providers); err != nil {
			if limited.N == 0 {
				return errTooLong
			}
			return preferReadError(lines.Err(), fmt.Errorf("%w: %w", ErrMalformed, err))
		}
		if err := take(r); err != nil {
			return err
		}
	}
	if limited.N == 0 {
		return errTooLong
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("%w: %w", ErrMalformed, lines.Err())
	}
	return preferReadError(lines.Err(), nil)
}

// preferReadError returns readErr wrapped in ErrUnavailable. If readErr is nil, it returns decodeErr, which may also be
// nil. A read error takes precedence because it is the likely cause of any decoding error.
func preferReadError(readErr, decodeErr error) error {
	if readErr != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, readErr)
	}
	return decodeErr
}

// Providers returns all providers that the server knows.
func (c *Client) Providers(ctx context.Context) ([]ProviderInfo, error) {
	var infos []ProviderInfo
	err := c.getJSON(ctx, maxProvidersBytes, &infos, "providers")
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrMalformed) {
		return nil, fmt.Errorf("providers of %s: %w", c, err)
	}
	return infos, err
}

// Provider returns the server's record of a provider, or ErrNotFound if there is none.
func (c *Client) Provider(ctx context.Context, id peer.ID) (*ProviderInfo, error) {
	var info ProviderInfo
	err := c.getJSON(ctx, maxRecordBytes, &info, "providers", id.String())
	if errors.Is(err, ErrNotFound) {
		err = cmp.Or(c.confirmMiss(ctx), err)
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

// getJSON sends a GET request and decodes the response into v. If the response is successful but partial, getJSON sets
// v and also returns a *PartialError.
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

// readJSON reads a body of at most limit bytes and decodes it into v.
func readJSON(body io.Reader, limit int64, v any) error {
	b, err := api.ReadBody(body, limit)
	if errors.Is(err, api.ErrTooLarge) {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if err != nil {
		return preferReadError(err, nil)
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return nil
}

// get sends a GET request. If it returns a response, the status is 200 and the caller must close the body. The error
// for a 404 matches ErrNotFound.
func (c *Client) get(ctx context.Context, accept string, path ...string) (*http.Response, error) {
	req, err := c.newRequest(ctx, http.MethodGet, accept, nil, path...)
	if err != nil {
		return nil, err
	}
	resp, err := c.send(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	return nil, statusError(resp)
}

// newRequest returns a request for a path below the base URL. A non-nil body is sent as JSON.
func (c *Client) newRequest(ctx context.Context, method, accept string, body []byte, path ...string) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.base.JoinPath(path...).String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.Header.Set("Content-Type", api.MediaJSON)
	}
	req.Header.Set("Accept", accept)
	req.Header.Set("User-Agent", protocol.UserAgent)
	req.Header.Set(protocol.Header, protocol.Number)
	req.Header.Set(HeaderPosition, "1")
	return req, nil
}

// send sends a request. If it returns a response, the caller must close the body.
func (c *Client) send(req *http.Request) (*http.Response, error) {
	resp, err := c.http.Do(req)
	if err != nil {
		if req.Context().Err() == nil {
			c.identified.Store(false)
		}
		return nil, &requestError{kind: ErrUnavailable, err: err}
	}
	return resp, nil
}

// statusError returns the error for a response whose status is not 200.
func statusError(resp *http.Response) error {
	status := api.ReadStatusError(resp)
	// Drain a short body so that the connection can be reused.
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

// partialOf returns the *PartialError that the header or trailer of resp reports, or nil. The body must have been read
// to the end.
func partialOf(resp *http.Response) error {
	names := namesOf(resp.Header.Get(HeaderPartial))
	names = append(names, namesOf(resp.Trailer.Get(HeaderPartial))...)
	if len(names) == 0 {
		return nil
	}
	return &PartialError{Missing: names}
}

// requestError wraps an error and keeps its message, but also matches a sentinel error such as ErrUnavailable.
type requestError struct{ kind, err error }

func (e *requestError) Error() string   { return e.err.Error() }
func (e *requestError) Unwrap() []error { return []error{e.kind, e.err} }

// ErrNoLookups is returned for a server that does not implement the find API, such as an indexer's admin listener or an
// unrelated service. A 404 from such a server does not mean "not found".
var ErrNoLookups = errors.New(
	"that server does not serve lookups: give the URL of an indexer's or frontend's find API, without /cid or /routing/v1")

// identifyTimeout is the timeout of the probe that Identify sends.
const identifyTimeout = 2 * time.Second

// Identify probes a server with an invalid key and an unsupported Accept type. Signpost and indexstar respond with 400,
// and storetheindex responds with a 406 that lists its media types. Other servers do not know the path. Sending the
// unsupported Accept type keeps storetheindex from logging the invalid key as an error.
const (
	notAMultihash = "0"
	notAForm      = "text/plain"
)

// Identify checks that the server implements the find API. It returns nil if so, ErrNoLookups if not, and another error
// if the check is inconclusive. Success is cached until the server becomes unreachable, because a different server may
// then take over the address.
func (c *Client) Identify(ctx context.Context) error {
	if c.identified.Load() {
		return nil
	}
	if !fetch.IsPatient(ctx) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, identifyTimeout)
		defer cancel()
	}
	resp, err := c.get(ctx, notAForm, "multihash", notAMultihash)
	if err == nil {
		return errors.Join(fmt.Errorf("%s: %w", c, ErrNoLookups), resp.Body.Close())
	}
	switch status := fetch.StatusOf(err); {
	case status == http.StatusBadRequest, status == http.StatusNotAcceptable && strings.Contains(err.Error(), api.MediaNDJSON):
		c.identified.Store(true)
		return nil
	case status == 0 || status >= 500 || status == http.StatusTooManyRequests:
		return err
	}
	return fmt.Errorf("%s: %w", c, ErrNoLookups)
}

// confirmMiss interprets a 404 response to a lookup. It returns nil if the server implements the find API, in which
// case the 404 is a real miss. Otherwise it returns an error that matches ErrUnavailable.
func (c *Client) confirmMiss(ctx context.Context) error {
	if err := c.Identify(ctx); err != nil {
		return &requestError{kind: ErrUnavailable, err: err}
	}
	return nil
}

// readResponse decodes a JSON response and passes each result for the multihash mh to the callback.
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
