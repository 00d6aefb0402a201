package find

import (
	"errors"
	"net/http"
	"sync/atomic"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/features/answer"
)

// maxLine is the maximum length of an NDJSON line, including the newline. Both indexstar and Lassie read with a 64 KiB
// scanner, and lose the rest of the stream after a longer line.
const maxLine = 64 << 10

// HeaderLeftOut is set on a response that was truncated. Its value is the number of omitted items, or LeftUncounted. In
// a stream, it is sent as a trailer.
const HeaderLeftOut = "X-Signpost-Left-Out"

// LeftUncounted is the value of HeaderLeftOut if the number of omitted items is unknown.
const LeftUncounted = "uncounted"

// headerFiltered tells a frontend that the query's filters excluded some records of the multihash. An excluded record
// may be a newer version of a record that another indexer returned.
const headerFiltered = "X-Signpost-Filtered"

// The Vary headers of responses with and without results. All responses share the slices, so they must not be modified.
var (
	varyHit  = []string{"Accept, " + HeaderPosition}
	varyMiss = []string{"Accept"}
)

// answerFind looks up mh and writes the response, in JSON or NDJSON.
func (h *handler) answerFind(w http.ResponseWriter, r *http.Request, mh multihash.Multihash, ndjson bool) {
	q, ok := h.parseQuery(w, r)
	if !ok {
		return
	}
	header := w.Header()
	encoding := h.jsonEncoding()
	if ndjson {
		encoding = answer.NDJSON
	}
	key := ""
	if r.URL.RawQuery != "" && q.Seed == 0 {
		key = q.Encode()
	}
	a := h.answers.Lookup(w, r, answer.Request[ProviderResult]{
		Multihash: mh,
		Query:     q,
		QueryKey:  key,
		Format:    format{h, ndjson, wantsPosition(r)},
		// Do not stream to frontends (whose queries have a seed), because they gain nothing from it.
		Stream: ndjson && q.Seed == 0,
	})
	h.metrics.results.Add(float64(a.Count))
	if a.Streamed {
		return
	}
	if a.Filtered && q.Seed != 0 {
		header.Set(headerFiltered, "1")
	}
	partial, _ := errors.AsType[*PartialError](a.Err)
	switch {
	case a.Count == 0 && a.Err != nil:
		h.fail(w, r, a.Err)
		return
	case a.Count == 0 && a.Body == nil:
		h.writeMiss(w, &q)
		return
	case partial != nil:
		h.markPartial(w, partial)
	case h.cfg.isComplete():
		header.Set("Cache-Control", cacheControl(h.cfg.CachePolicy.Hit(), &q))
		header["Vary"] = varyHit
	}
	// Do not overwrite the "Connection: close" that a draining server sets.
	if ndjson && !h.cfg.Frontend && header.Get("Connection") == "" {
		header.Set("Connection", "Keep-Alive")
	}
	a.Send(w, r, encoding)
}

// parseQuery reads the request's query parameters. If they are invalid, it responds with 400 and returns false.
func (h *handler) parseQuery(w http.ResponseWriter, r *http.Request) (selection.Query, bool) {
	if r.URL.RawQuery == "" {
		return selection.Query{}, true
	}
	q, err := selection.Parse(r.URL.Query())
	if err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
	}
	if h.cfg.Standalone && q.Seed != 0 {
		q.LocalOnly = true // a frontend gets only the indexer's own content, as on a multiplexed connection
	}
	return q, err == nil
}

// jsonEncoding returns the encoding of JSON bodies, which an indexer of a pool does not compress.
func (h *handler) jsonEncoding() answer.Encoding {
	if h.cfg.isComplete() {
		return answer.CompressedJSON
	}
	return answer.JSON
}

// writeMiss responds with 404, which means that every node that could have the key reported a miss.
func (h *handler) writeMiss(w http.ResponseWriter, q *selection.Query) {
	h.metrics.missed.Inc()
	if h.cfg.isComplete() {
		w.Header().Set("Cache-Control", cacheControl(h.cfg.CachePolicy.Miss(), q))
	}
	api.Error(w, http.StatusNotFound, "no results for query")
}

// cacheControl returns the usual Cache-Control value, unless the query asks for only a part of the answer. A cache that ignores the query
// string would serve that part to all clients.
func cacheControl(usual string, q *selection.Query) string {
	if q.LocalOnly || q.Narrows() {
		return "no-store"
	}
	return usual
}

// format implements answer.Format for /cid and /multihash.
type format struct {
	h         *handler
	ndjson    bool
	positions bool // the client requested each result's Position
}

func (f format) Encode(mh multihash.Multihash, results []ProviderResult, _ selection.Filter) (body []byte, sent, leftOut int) {
	if f.ndjson {
		body, sent, _ = answer.EncodeLines(results, bodyCapacity(results), f.appendLine)
		return body, sent, len(results) - sent
	}
	body = append(make([]byte, 0, bodyCapacity(results)), `{"MultihashResults":[`...)
	body = appendMultihashResult(body, mh, results, f.positions)
	return append(body, "]}"...), len(results), 0
}

// bodyCapacity estimates the size of a response body in bytes. Growing a body of many megabytes with append would
// allocate five times its size.
func bodyCapacity(results []ProviderResult) int {
	const envelopeBytes, typicalResultBytes, fewResults = 256, 256, 32
	if len(results) <= fewResults {
		return envelopeBytes + typicalResultBytes*len(results)
	}
	size := envelopeBytes
	for i := range results {
		size += answer.SizeOf(results[i].Item())
	}
	return size
}

func (f format) NewEncoder(selection.Filter) func([]byte, *ProviderResult) ([]byte, bool) {
	return f.appendLine
}

// appendLine appends the NDJSON line for r. It skips a result that is too long for a line.
func (f format) appendLine(b []byte, r *ProviderResult) ([]byte, bool) {
	sent := onWire(*r, f.positions)
	b, fits := appendLine(b, &sent, maxLine)
	if !fits {
		f.h.metrics.oversized.Inc()
		f.h.log.Warn("result omitted: it is too long for an NDJSON line", "provider", r.Provider.ID,
			"bytes", len(r.ContextID)+len(r.Metadata))
	}
	return b, true
}

// maxAnswerBytes limits the estimated size of a response.
const maxAnswerBytes = answer.MaxBytes

// Budget limits the total size of the results in a response. The zero value is an unused budget. It is safe for
// concurrent use.
//
// This is an implementation detail of Signpost.
type Budget struct{ used atomic.Int64 }

// Take charges r to the budget and reports whether it fits. Once Take has returned false, all later calls return false.
func (b *Budget) Take(r *ProviderResult) bool {
	return b.used.Add(int64(answer.SizeOf(r.Item()))) <= maxAnswerBytes
}
