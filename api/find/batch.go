package find

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/internal/answer"
	"github.com/signpost-index/signpost/internal/selection"
)

// MaxBatch is the maximum number of keys in a batch.
const MaxBatch = 1000

// batchAtOnce is the number of concurrent lookups when the keys of a batch are looked up individually.
const batchAtOnce = 16

// tooMuch is listed in Batch.Missing when a key's results exceed the size limit.
const tooMuch = "too-many-results"

// Batch is the result of looking up several keys.
type Batch struct {
	// Results holds the results of the keys that were found, in request order.
	Results []MultihashResult
	// Unknown lists, in request order, the keys whose lookup was inconclusive: there were no results, but a backend
	// that might have some did not respond. A key that is not in Results, Unknown or Denied was not found.
	Unknown []multihash.Multihash
	// Denied lists the keys that a denylist blocks, in request order. They appear in neither Results nor Unknown.
	Denied []Denied
	// Missing is the sorted list of backends that did not respond. If it is not empty, Results may be incomplete even
	// if Unknown is empty.
	Missing []string
	// Truncated lists, in request order, the keys that have more results than Results holds.
	Truncated []multihash.Multihash
}

// Denied is a key that a denylist blocks, with the reason.
type Denied struct {
	Multihash multihash.Multihash
	Err       *DeniedError
}

// Batcher is implemented by Finders that can look up several keys in one operation. The caller passes at most MaxBatch
// distinct keys. An error applies to all of them. The returned lists may be in any order, and a key may appear in more
// than one; the function [FindBatch] normalizes them.
type Batcher interface {
	FindBatch(ctx context.Context, keys []multihash.Multihash) (Batch, error)
}

// FindBatch looks up several keys in f, in one call if f is a [Batcher] and individually otherwise. keys may contain
// duplicates.
func FindBatch(ctx context.Context, f Finder, keys []multihash.Multihash) (Batch, error) {
	keys = unique(keys)
	b, ok := f.(Batcher)
	if !ok {
		return oneByOne(ctx, f, keys)
	}
	if !selection.IsSource(f) {
		ctx = selection.WithBatchQuery(ctx, selection.Query{}) // f may not pass on Batch.Truncated
	}
	answer, err := b.FindBatch(ctx, keys)
	return answer.inOrder(keys), err
}

func unique(keys []multihash.Multihash) []multihash.Multihash {
	seen := make(map[string]bool, len(keys))
	var once []multihash.Multihash
	for _, mh := range keys {
		if !seen[string(mh)] {
			seen[string(mh)] = true
			once = append(once, mh)
		}
	}
	return once
}

// oneByOne implements FindBatch with one lookup per key. Keys whose results do not fit in the shared size budget are
// reported as unknown, so that the client can look them up separately.
func oneByOne(ctx context.Context, f Finder, keys []multihash.Multihash) (Batch, error) {
	found, open, denied := make([][]ProviderResult, len(keys)), make([]bool, len(keys)), make([]*DeniedError, len(keys))
	missing := make([][]string, len(keys))
	truncated := make([]bool, len(keys))
	q := selection.BatchQuery(ctx)
	var budget Budget
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(batchAtOnce)
	for n, mh := range keys {
		g.Go(func() error {
			var results []ProviderResult
			full := false
			omitted, err := selection.From(ctx, f, mh, q, func(r ProviderResult) bool {
				results = append(results, r)
				full = !budget.Take(&r)
				return !full
			})
			truncated[n] = omitted == selection.Truncated
			var partial *PartialError
			switch {
			case full:
				results, open[n], missing[n] = nil, true, []string{tooMuch}
			case errors.As(err, &partial):
				open[n], missing[n] = true, partial.Missing
			case err != nil && !errors.As(err, &denied[n]):
				return err
			}
			found[n] = results
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return Batch{}, err
	}
	b := NewBatch(keys, found, open, denied, slices.Concat(missing...))
	for n, mh := range keys {
		if truncated[n] {
			b.Truncated = append(b.Truncated, mh)
		}
	}
	return b, nil
}

// inOrder returns b with at most one entry per key, in the order of keys. The keys must be distinct.
func (b Batch) inOrder(keys []multihash.Multihash) Batch {
	place := make(map[string]int, len(keys))
	for n, mh := range keys {
		place[string(mh)] = n
	}
	found, open, denied := make([][]ProviderResult, len(keys)), make([]bool, len(keys)), make([]*DeniedError, len(keys))
	for _, r := range b.Results {
		if n, asked := place[string(r.Multihash)]; asked {
			found[n] = append(found[n], r.ProviderResults...)
		}
	}
	for _, mh := range b.Unknown {
		if n, asked := place[string(mh)]; asked {
			open[n] = true
		}
	}
	for _, d := range b.Denied {
		if n, asked := place[string(d.Multihash)]; asked {
			denied[n] = d.Err
		}
	}
	ordered := NewBatch(keys, found, open, denied, b.Missing)
	if len(b.Truncated) > 0 {
		truncated := keySet(b.Truncated)
		ordered.Truncated = slices.DeleteFunc(slices.Clone(keys), func(mh multihash.Multihash) bool { return !truncated[string(mh)] })
	}
	return ordered
}

func keySet(keys []multihash.Multihash) map[string]bool {
	set := make(map[string]bool, len(keys))
	for _, mh := range keys {
		set[string(mh)] = true
	}
	return set
}

// NewBatch assembles a Batch from slices that are parallel to keys. found holds each key's results, open is true if a
// backend that may have more results did not respond, and denied holds the key's denial or nil. A denial of a provider
// or context, as opposed to the key itself, is reported only if the key has no results and is not open.
func NewBatch(keys []multihash.Multihash, found [][]ProviderResult, open []bool, denied []*DeniedError, missing []string) Batch {
	b := Batch{}
	for n, mh := range keys {
		switch d := denied[n]; {
		case d != nil && (d.Whole() || len(found[n]) == 0 && !open[n]):
			b.Denied = append(b.Denied, Denied{mh, d})
		case len(found[n]) > 0:
			b.Results = append(b.Results, MultihashResult{Multihash: mh, ProviderResults: found[n]})
		case open[n]:
			b.Unknown = append(b.Unknown, mh)
		}
	}
	slices.Sort(missing)
	b.Missing = slices.Compact(missing)
	return b
}

// maxBatchBody is the maximum size of a batch request. It allows MaxBatch keys of the maximum length.
const maxBatchBody = MaxBatch*(maxBatchKey+4) + 1<<10

// headerBatch is set on every response to a batch request. A 404 without it comes from a server that does not support
// batches.
const headerBatch = "X-Signpost-Batch"

// maxBatchKey is the maximum length of a key's text. It is enough for a 512-bit multihash in any common base.
const maxBatchKey = 256

// serveMultihashBatch handles POST /multihash {"Multihashes":[base64,...]}.
func (h *handler) serveMultihashBatch(w http.ResponseWriter, r *http.Request) {
	var q struct{ Multihashes [][]byte }
	if !h.readBatch(w, r, &q) {
		return
	}
	h.answerBatch(w, r, len(q.Multihashes), func(n int) (multihash.Multihash, string, error) {
		mh, err := multihash.Cast(q.Multihashes[n])
		return mh, base64.StdEncoding.EncodeToString(q.Multihashes[n]), err
	})
}

// serveCIDBatch handles POST /cid {"Cids":[text,...]}.
func (h *handler) serveCIDBatch(w http.ResponseWriter, r *http.Request) {
	var q struct{ Cids []string }
	if !h.readBatch(w, r, &q) {
		return
	}
	h.answerBatch(w, r, len(q.Cids), func(n int) (multihash.Multihash, string, error) {
		if len(q.Cids[n]) > maxBatchKey {
			return nil, q.Cids[n], errors.New("too long")
		}
		mh, err := requestedCID(q.Cids[n])
		return mh, q.Cids[n], err
	})
}

// preflightBatch handles the CORS preflight that browsers send before they POST JSON. Like the reference
// implementation, it redirects any other OPTIONS request to the same path with a trailing slash.
func preflightBatch(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Access-Control-Request-Method") != http.MethodPost {
		u := *r.URL
		u.Path += "/"
		http.Redirect(w, r, u.String(), http.StatusTemporaryRedirect)
		return
	}
	header := w.Header()
	header["Access-Control-Allow-Origin"] = anyOrigin
	header.Set("Access-Control-Allow-Methods", "POST, OPTIONS")
	header.Set("Access-Control-Allow-Headers", "Content-Type, Accept")
	header.Set("Access-Control-Max-Age", "86400")
	w.WriteHeader(http.StatusNoContent)
}

// readBatch decodes the request body into q. On failure, it writes an error response and returns false.
func (h *handler) readBatch(w http.ResponseWriter, r *http.Request, q any) bool {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set(headerBatch, "1")
	body, err := api.ReadBody(r.Body, maxBatchBody)
	switch {
	case errors.Is(err, api.ErrTooLarge):
		api.Error(w, http.StatusRequestEntityTooLarge, fmt.Sprintf(
			"the request exceeds %d bytes: send at most %d keys in one batch", maxBatchBody, MaxBatch))
	case err != nil:
		api.Error(w, http.StatusBadRequest, "cannot read the request body: "+err.Error())
	default:
		if err = json.Unmarshal(body, q); err != nil {
			api.Error(w, http.StatusBadRequest,
				`want {"Multihashes":["<base64>",...]} at /multihash, {"Cids":["<text>",...]} at /cid: `+err.Error())
		}
	}
	return err == nil
}

// answerBatch looks up n keys and writes the response. key(i) returns the multihash of key i and its text in the
// request.
func (h *handler) answerBatch(w http.ResponseWriter, r *http.Request, n int, key func(int) (multihash.Multihash, string, error)) {
	if n == 0 || n > MaxBatch {
		api.Error(w, http.StatusBadRequest, fmt.Sprintf("%d keys: want 1 to %d", n, MaxBatch))
		return
	}
	q, ok := h.parseQuery(w, r)
	if !ok || !api.Charge(w, r, n) {
		return
	}
	keys, texts := make([]multihash.Multihash, 0, n), make(map[string][]string, n)
	var invalid []string
	var why error // the error of the first invalid key
	for i := range n {
		mh, text, err := key(i)
		if err == nil && h.cfg.Frontend && zeroLength(mh) {
			err = errors.New("zero-length digest")
		}
		if err != nil {
			invalid, why = append(invalid, text), cmp.Or(why, fmt.Errorf("key %d: %w", i, err))
			continue
		}
		keys, texts[string(mh)] = append(keys, mh), append(texts[string(mh)], text)
	}
	if len(keys) == 0 {
		api.Error(w, http.StatusBadRequest, why.Error())
		return
	}
	b, err := h.selectBatch(r.Context(), keys, q)
	if err != nil {
		h.fail(w, r, err)
		return
	}
	h.metrics.denied.Add(float64(len(b.Denied)))
	switch {
	case len(b.Results)+len(b.Denied)+len(invalid) > 0:
		h.sendBatch(w, r, b, texts, invalid)
	case len(b.Unknown) > 0:
		h.fail(w, r, &PartialError{Missing: b.Missing})
	default:
		h.metrics.missed.Inc()
		api.Error(w, http.StatusNotFound, "no results for query")
	}
}

// textsOf returns keys as they were spelled in the request.
func textsOf(keys []multihash.Multihash, texts map[string][]string) (list []string) {
	for _, mh := range keys {
		list = append(list, texts[string(mh)]...)
	}
	return list
}

// deniedKey is the JSON form of a denied key in a batch response. Key is spelled as in the request: a CID, or a
// multihash in base64.
type deniedKey[K string | []byte] struct {
	Key    K
	Kind   DenyKind
	Reason string
}

func deniedKeys(denied []Denied, texts map[string][]string) (keys []deniedKey[string]) {
	for _, d := range denied {
		for _, text := range texts[string(d.Multihash)] {
			keys = append(keys, deniedKey[string]{text, d.Err.Kind, d.Err.Reason})
		}
	}
	return keys
}

func (h *handler) sendBatch(w http.ResponseWriter, req *http.Request, b Batch, texts map[string][]string, invalid []string) {
	if len(b.Missing) > 0 {
		h.markPartial(w, &PartialError{Missing: b.Missing})
	}
	body := append(make([]byte, 0, 4<<10), `{"MultihashResults":[`...)
	for n, r := range b.Results {
		if n > 0 {
			body = append(body, ',')
		}
		h.metrics.results.Add(float64(len(r.ProviderResults)))
		body = appendMultihashResult(body, r.Multihash, r.ProviderResults, wantsPosition(req))
	}
	body = append(body, ']')
	body = appendField(body, "Unknown", textsOf(b.Unknown, texts))
	body = appendField(body, "Invalid", invalid)
	body = appendField(body, "Denied", deniedKeys(b.Denied, texts))
	body = appendField(body, "Truncated", textsOf(b.Truncated, texts))
	a := answer.Answer{Body: append(body, '}')}
	if len(b.Truncated) > 0 {
		a.LeftOut = LeftUncounted
	}
	a.Send(w, req, h.jsonEncoding())
}

// appendField appends list as a JSON field, unless it is empty. The lists contain only strings, so marshaling cannot
// fail.
func appendField[T any](body []byte, name string, list []T) []byte {
	if len(list) == 0 {
		return body
	}
	value, _ := json.Marshal(list)
	return append(append(body, `,"`+name+`":`...), value...)
}

// FindBatch looks up several keys in one request. If the server does not support batches, it looks them up
// individually.
func (c *Client) FindBatch(ctx context.Context, keys []multihash.Multihash) (Batch, error) {
	if c.single.Load() {
		return oneByOne(ctx, c, keys)
	}
	resp, err := c.post(ctx, keys)
	var partial *PartialError
	switch {
	case err == nil:
	case errors.Is(err, ErrNotFound):
		return Batch{}, nil
	case errors.As(err, &partial): // nothing was found, and a backend did not respond
		return Batch{Unknown: keys, Missing: partial.Missing}, nil
	case errors.Is(err, errNoBatches):
		c.single.Store(true)
		return oneByOne(ctx, c, keys)
	default:
		return Batch{}, err
	}
	defer resp.Body.Close()
	var answer struct {
		MultihashResults []MultihashResult
		Unknown          [][]byte
		Truncated        [][]byte
		Denied           []deniedKey[[]byte]
	}
	if err := readJSON(resp.Body, maxFindBytes, &answer); err != nil {
		return Batch{}, fmt.Errorf("batch at %s: %w", c, err)
	}
	var all Batch
	total := 0
	for _, mr := range answer.MultihashResults {
		total += len(mr.ProviderResults)
		if total > maxResults {
			return Batch{}, fmt.Errorf("batch at %s: %w: more than %d results", c, ErrMalformed, maxResults)
		}
		mr.ProviderResults = slices.DeleteFunc(mr.ProviderResults, func(r ProviderResult) bool { return r.Provider == nil })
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
	return all.inOrder(keys), nil
}

// maxReason is the maximum number of characters kept of a denial reason in a batch response. It matches the limit for
// error bodies.
const maxReason = 1 << 10

// errNoBatches reports that the server does not support batches, so its 404 does not mean "not found".
var errNoBatches = errors.New("the server does not support batch lookups")

// post sends a batch request. If it returns a response, the status is 200 and the caller must close the body.
func (c *Client) post(ctx context.Context, keys []multihash.Multihash) (*http.Response, error) {
	body, err := json.Marshal(struct{ Multihashes []multihash.Multihash }{keys})
	if err != nil {
		return nil, err
	}
	req, err := c.newRequest(ctx, http.MethodPost, api.MediaJSON, body, "multihash")
	if err != nil {
		return nil, err
	}
	addQuery(req, new(selection.BatchQuery(ctx)))
	resp, err := c.send(req)
	if err != nil {
		return nil, err
	}
	ours := resp.Header.Get(headerBatch) != ""
	if ours && resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	if err := refusal(resp); ours || resp.StatusCode >= 500 || resp.StatusCode == http.StatusTooManyRequests {
		return nil, err
	}
	return nil, errNoBatches
}
