package find

import (
	"errors"
	"net/http"
	"sync/atomic"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/internal/answer"
)

// maxLine is the maximum length of an NDJSON line, including the newline. Both indexstar and Lassie read with a 64 KiB
// scanner, and lose the rest of the stream after a longer line.
const maxLine = 64 << 10

// answerFind collects all results before it responds, in JSON or NDJSON. If the results exceed the size limit, it
// truncates them and sets HeaderLeftOut.
func (h *handler) answerFind(w http.ResponseWriter, r *http.Request, mh multihash.Multihash, ndjson bool) {
	var partial *PartialError
	results, full, err := answer.Gather(h.finder.Find(r.Context(), mh), new(Budget).Take)
	// After any error other than a PartialError, discard the results, because the client could not tell that they are
	// incomplete.
	if err != nil && (!errors.As(err, &partial) || len(results) == 0) {
		h.fail(w, r, err)
		return
	}
	if len(results) == 0 {
		h.missed(w)
		return
	}
	if h.cfg.Frontend {
		results = Merge(results)
	}
	switch {
	case partial != nil:
		h.markPartial(w, partial)
	case full:
		w.Header().Set(HeaderLeftOut, LeftUncounted)
		w.Header().Set("Access-Control-Expose-Headers", HeaderLeftOut)
		w.Header().Set("Cache-Control", "no-store")
	case h.cfg.Frontend:
		w.Header().Set("Cache-Control", h.cfg.CachePolicy.Hit())
	}
	h.metrics.results.Add(float64(len(results)))
	if !ndjson {
		sent := onWire(results, wantsPosition(r))
		if !h.cfg.Frontend || len(sent) < answer.Many {
			sendJSON(w, mh, sent)
			return
		}
		answer.Compressed(w, r, func(w http.ResponseWriter, _ *http.Request) { sendJSON(w, mh, sent) })
		return
	}
	s := h.newStream(w, r)
	s.begin(false)
	for i := range results {
		if !s.send(&results[i]) {
			return // the client has disconnected
		}
	}
}

// pieceBytes is the approximate size of each write of a JSON response. Encoding a large response in one buffer would
// double the memory that its results use.
const pieceBytes = 256 << 10

// sendJSON writes results as a JSON response.
func sendJSON(w http.ResponseWriter, mh multihash.Multihash, results []ProviderResult) {
	api.JSONBytes(w, http.StatusOK, nil)
	b := appendBase64(append(answer.Buffer(w), `{"MultihashResults":[{"Multihash":`...), mh)
	b = append(b, `,"ProviderResults":[`...)
	for i := range results {
		if i > 0 {
			b = append(b, ',')
		}
		if b = appendResult(b, &results[i]); len(b) < pieceBytes {
			continue
		}
		if _, err := w.Write(b); err != nil {
			return // the client has disconnected
		}
		b = b[:0]
	}
	_, _ = w.Write(append(b, "]}]}"...))
}

// missed responds with 404, which means that every node that could have the key reported a miss.
func (h *handler) missed(w http.ResponseWriter) {
	h.metrics.missed.Inc()
	if h.cfg.Frontend {
		w.Header().Set("Cache-Control", h.cfg.CachePolicy.Miss())
	}
	api.Error(w, http.StatusNotFound, "no results for query")
}

// streamFind streams results as NDJSON as they arrive. It delays the status line until the first result arrives or the
// lookup ends.
func (h *handler) streamFind(w http.ResponseWriter, r *http.Request, mh multihash.Multihash) {
	s := h.newStream(w, r)
	var end error
	for result, err := range h.finder.Find(r.Context(), mh) {
		if end = err; err != nil {
			break
		}
		s.begin(h.cfg.Frontend)
		if !s.send(&result) {
			return // the client has disconnected
		}
	}
	if !s.Begun && end == nil {
		h.missed(w)
		return
	}
	h.metrics.results.Add(float64(s.sent))
	s.End(end)
}

// stream writes the results of one NDJSON response.
type stream struct {
	*answer.Lines
	h    *handler
	line []byte
	sent int
	seen map[string]struct{} // identities of the results already sent; nil on an indexer

	newest    Newest // detects outdated results; nil on an indexer
	positions bool   // the client requested positions
}

func (h *handler) newStream(w http.ResponseWriter, r *http.Request) *stream {
	note := func(outcome string, err error) { h.note(r, outcome, err) }
	s := &stream{Lines: answer.NewLines(w, note), h: h, positions: wantsPosition(r)}
	if h.cfg.Frontend {
		s.seen, s.newest = make(map[string]struct{}), make(Newest)
	}
	return s
}

func (s *stream) begin(trailers bool) {
	// Do not overwrite the "Connection: close" that a draining server sets.
	if header := s.Header(); !s.Begun && !s.h.cfg.Frontend && header.Get("Connection") == "" {
		header.Set("Connection", "Keep-Alive")
	}
	s.Begin("no-store", trailers)
}

// send writes one result. A frontend skips the result if it has already sent the same record or a newer version of it.
// send returns false if the client has disconnected.
func (s *stream) send(r *ProviderResult) bool {
	if s.seen != nil {
		if s.newest.Outdated(r) {
			return true
		}
		id := identity(r)
		if _, dup := s.seen[id]; dup {
			return true
		}
		s.seen[id] = struct{}{}
	}
	sent := *r
	if !s.positions {
		sent.Position = Position{}
	}
	line, fits := appendLine(s.line[:0], &sent, maxLine)
	s.line = line[:0]
	if !fits {
		s.h.metrics.oversized.Inc()
		s.h.log.Warn("result too long for a line of NDJSON left out", "provider", r.Provider.ID,
			"bytes", len(r.ContextID)+len(r.Metadata))
		return true
	}
	s.sent++
	return s.Send(line)
}

// maxAnswerBytes limits the estimated size of a buffered response. It allows 2 KiB for each of the 16,384 records that
// a store returns at most. Without a limit, a publisher could force every indexer to build a response of several
// gigabytes, by listing one multihash under thousands of context IDs with thousands of extended providers. Streamed
// responses are not limited, because they are not buffered.
const maxAnswerBytes = 32 << 20

// HeaderLeftOut is set on a non-streamed response that was truncated. Its value is the number of omitted items, or
// LeftUncounted.
const HeaderLeftOut = "X-Signpost-Left-Out"

// LeftUncounted is the value of HeaderLeftOut if the number of omitted items is unknown.
const LeftUncounted = "uncounted"

// Budget limits the total size of the results in a non-streamed response. The zero value is an unused budget. It is
// safe for concurrent use.
type Budget struct{ used atomic.Int64 }

// Take charges r to the budget and reports whether it fits. Once Take has returned false, all later calls return false.
func (b *Budget) Take(r *ProviderResult) bool {
	return b.used.Add(int64(sizeOf(r))) <= maxAnswerBytes
}

// sizeOf estimates the size of r as JSON. The estimate is at least the size of r in memory.
func sizeOf(r *ProviderResult) int {
	size := 128 + 4*(len(r.ContextID)+len(r.Metadata))/3
	if r.Provider != nil {
		for _, addr := range r.Provider.Addrs {
			size += 16 + 3*len(addr.Bytes())
		}
	}
	return size
}
