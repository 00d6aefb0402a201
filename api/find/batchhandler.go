package find

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/features/answer"
	"github.com/signpost-index/signpost/internal/network/redact"
)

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
		mh, err := userinput.MultihashFromBytes(q.Multihashes[n])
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
		if err := userinput.CheckLength(len(q.Cids[n]), maxBatchKey, "characters"); err != nil {
			return nil, q.Cids[n], err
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
		api.Error(w, http.StatusBadRequest, "cannot read the request body: "+redact.ReadError(err))
	default:
		if err = json.Unmarshal(body, q); err != nil {
			api.Error(w, http.StatusBadRequest,
				`want {"Multihashes":["<base64>",...]} at /multihash, {"Cids":["<text>",...]} at /cid: `+err.Error())
		}
	}
	return err == nil
}

// answerBatch looks up n keys and writes the response. The call key(i) returns the multihash of the i-th key, and that
// key's text as it appears in the request.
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
	var source string
	var fromFallback []multihash.Multihash
	for n, r := range b.Results {
		if from := h.answers.SourceOf(r.ProviderResults); from != "" {
			source = from
			fromFallback = append(fromFallback, r.Multihash)
		}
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
	body = appendField(body, "Fallback", textsOf(fromFallback, texts))
	a := answer.Answer{Body: append(body, '}'), Source: source}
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
