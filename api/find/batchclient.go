package find

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// FindBatch looks up several keys in one request. If the server does not support batches, it looks them up
// individually.
func (c *Client) FindBatch(ctx context.Context, keys []multihash.Multihash) (Batch, error) {
	return clientSource{c}.SelectBatch(ctx, keys, selection.Query{})
}

// SelectBatch is like FindBatch, but sends a query that applies to each key.
func (c clientSource) SelectBatch(ctx context.Context, keys []multihash.Multihash, q selection.Query) (Batch, error) {
	if c.noBatches.Load() {
		return selectIndividually(ctx, c, keys, q)
	}
	resp, err := c.post(ctx, keys, q)
	var partial *PartialError
	switch {
	case err == nil:
	case errors.Is(err, ErrNotFound):
		return Batch{}, nil
	case errors.As(err, &partial): // nothing was found, and a backend did not respond
		return Batch{Unknown: keys, Missing: partial.Missing}, nil
	case errors.Is(err, errNoBatches):
		c.noBatches.Store(true)
		return selectIndividually(ctx, c, keys, q)
	default:
		return Batch{}, err
	}
	defer resp.Body.Close()
	var answer struct {
		MultihashResults []MultihashResult
		Unknown          [][]byte
		Truncated        [][]byte
		Fallback         []multihash.Multihash
		Denied           []deniedKey[[]byte]
	}
	if err := readJSON(resp.Body, maxFindBytes, &answer); err != nil {
		return Batch{}, fmt.Errorf("batch at %s: %w", c, err)
	}
	var all Batch
	total := 0
	source, fromFallback := sourceHeader(resp), keySet(answer.Fallback)
	for _, mr := range answer.MultihashResults {
		total += len(mr.ProviderResults)
		if total > maxResults {
			return Batch{}, fmt.Errorf("batch at %s: %w: more than %d results", c, ErrMalformed, maxResults)
		}
		mr.ProviderResults = slices.DeleteFunc(mr.ProviderResults, func(r ProviderResult) bool { return r.Provider == nil })
		if fromFallback[string(mr.Multihash)] {
			if q.LocalOnly {
				continue // a proxy has dropped the query string
			}
			for i := range mr.ProviderResults {
				mr.ProviderResults[i].Source = source
			}
		}
		all.Results = append(all.Results, mr)
	}
	for _, mh := range answer.Unknown {
		all.Unknown = append(all.Unknown, mh)
	}
	for _, mh := range answer.Truncated {
		all.Truncated = append(all.Truncated, mh)
	}
	for _, d := range answer.Denied {
		all.Denied = append(all.Denied,
			Denied{d.Key, &DeniedError{Kind: cmp.Or(d.Kind, DenyMultihash), Reason: api.PlainText(d.Reason, maxReason)}})
	}
	if errors.As(partialOf(resp), &partial) {
		all.Missing = partial.Missing
	}
	return all.orderedBy(keys), nil
}

// maxReason is the maximum length, in characters, of a denial reason that the client keeps from a batch response. It
// matches the limit for error bodies.
const maxReason = 1 << 10

// errNoBatches reports that the server does not support batches, so a 404 from that server does not mean "not found".
var errNoBatches = errors.New("the server does not support batch lookups")

// post sends a batch request. If it returns a response, the status is 200 and the caller must close the body.
func (c *Client) post(ctx context.Context, keys []multihash.Multihash, q selection.Query) (*http.Response, error) {
	body, err := json.Marshal(struct{ Multihashes []multihash.Multihash }{keys})
	if err != nil {
		return nil, err
	}
	req, err := c.newRequest(ctx, http.MethodPost, api.MediaJSON, body, "multihash")
	if err != nil {
		return nil, err
	}
	addQuery(req, &q)
	resp, err := c.send(req)
	if err != nil {
		return nil, err
	}
	ours := resp.Header.Get(headerBatch) != ""
	if ours && resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	if err := statusError(resp); ours || resp.StatusCode >= 500 || resp.StatusCode == http.StatusTooManyRequests {
		return nil, err
	}
	return nil, errNoBatches
}
