package answer

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// rotationPool is the minimum number of records that a lookup requests from the Finder, even if the client asked for
// fewer. The extra records are cached too. Responses from the cache shuffle equally ranked providers, so clients with a
// low limit do not all get the same providers.
const rotationPool = 64

// Server looks up multihashes in a Finder and builds the responses. R is find.ProviderResult. It is safe for concurrent
// use.
type Server[R any, P selection.Record[R]] struct {
	// Source is the Finder, as adapted by find.SourceOf.
	Source interface {
		selection.Selector[R]
		selection.Cacheable
	}
	// Merge combines the results of several indexers. It is nil on an indexer.
	Merge func([]R) []R
	// Origin returns the Source field of a result.
	Origin func(*R) string
	// Inconclusive is the error to return if the Finder truncated its answer and the query rejected all the records
	// that it did return. Matching records may still exist in that case.
	Inconclusive error
	// Note is called with the outcome of a stream that ends with an error.
	Note func(r *http.Request, outcome string, err error)

	cache cache[R]
}

// Format encodes results for one route and media type. Implementations must be comparable.
type Format[R any] interface {
	// Encode returns the response body for the results. It also returns the number of records in the body, and the
	// number of records that did not fit.
	Encode(mh multihash.Multihash, results []R, filter selection.Filter) (body []byte, sent, leftOut int)
	// NewEncoder returns a function that appends the next NDJSON line of a stream to b. The function appends nothing
	// for a result that it skips, and returns false if the stream is full.
	NewEncoder(filter selection.Filter) func(b []byte, r *R) (line []byte, fits bool)
}

// Request describes a lookup.
type Request[R any] struct {
	Multihash multihash.Multihash
	Query     selection.Query
	// QueryKey is Query.Encode(). It may be empty if Query is zero or has a Seed.
	QueryKey string
	Format   Format[R]
	// Stream allows the response to be streamed if an indexer is slow and the client can use a stream.
	Stream bool
	// OtherProtocols asks for Found.Others. It is for formats that merge the results of a provider into one record.
	OtherProtocols bool
}

// KeepsOrder reports whether an answer with n results keeps the Finder's order of providers instead of ranking them. An
// indexer keeps the order for small, complete answers. This matches the reference implementation, which lists a
// provider before its extended providers.
func (s *Server[R, P]) KeepsOrder(q *selection.Query, n int) bool {
	return s.Merge == nil && q.Limit == 0 && n <= smallResults
}

// SourceOf returns the value of HeaderSource for the results of one key. It is empty if any of them is local.
func (s *Server[R, P]) SourceOf(chosen []R) (source string) {
	for i := range chosen {
		if source = s.Origin(&chosen[i]); source == "" {
			break
		}
	}
	return source
}

// Collect looks up mh and returns the results that q selects. It neither shares work nor uses the cache.
func (s *Server[R, P]) Collect(ctx context.Context, mh multihash.Multihash, q selection.Query) Found[R] {
	c := &collector[R, P]{server: s, ctx: ctx, query: q, throttle: throttleFor(&q)}
	defer c.close()
	if q.Seed == 0 {
		c.query.Seed = NewSeed()
	}
	return c.run(mh)
}

// Lookup returns the answer to req. The caller must send the answer, unless its Streamed field is true. Concurrent
// requests for a large answer share one lookup, and later requests reuse the result for as long as the Finder allows.
func (s *Server[R, P]) Lookup(w http.ResponseWriter, r *http.Request, req Request[R]) *Answer {
	ctx := r.Context()
	c := &collector[R, P]{server: s, ctx: ctx, query: req.Query, throttle: throttleFor(&req.Query)}
	defer c.close()
	state := s.Source.CacheState()

	if req.Query.Seed != 0 {
		// Only frontends send a Seed, and a frontend caches the answer itself. Do not cache the answer here too,
		// because removed content would then stay visible for twice as long.
		c.query.Fresh = req.Query.Narrows()
	} else {
		k := key{mh: string(req.Multihash), query: req.QueryKey, format: req.Format}
		var shared *entry[R]
		shared, c.flight = s.cache.join(ctx, k, state)
		if shared != nil {
			return shared.nextAnswer(func(found Found[R]) *Answer {
				found.Results, _ = selection.Choose[R, P](found.Results, selection.Query{Seed: NewSeed()})
				return encode(req.Multihash, &req.Query, req.Format, found, c.throttle)
			})
		}
		defer c.flight.finish(nil)
		c.query.Seed = NewSeed()
		c.query.Limit = max(c.query.Max(), rotationPool)
		c.keepOrder = s.KeepsOrder(&req.Query, 0)
	}

	if req.Stream && canStream(r) {
		c.stream = &stream[R, P]{collector: c, w: w, r: r, format: req.Format, limit: req.Query.Max()}
		defer c.stream.stop()
		c.query.Stream = c.stream
	}
	started := time.Now()
	found := c.run(req.Multihash)
	if req.OtherProtocols {
		c.close() // the second lookup may need the semaphore slot
		found = s.withOtherProtocols(ctx, req.Multihash, req.Query.Filter, found)
	}
	a := encode(req.Multihash, &req.Query, req.Format, found, c.throttle)
	if c.large && ctx.Err() == nil && resultsUsable(found.Err) {
		c.flight.finish(newEntry(found, a, sizeOfAll[R, P](found.Results)+sizeOfAll[R, P](found.Others), state, started))
	}
	c.flight.finish(nil)
	c.close()
	if c.stream.stop() {
		return c.stream.finish(found)
	}
	return a
}

// canStream reports whether a client can use a streamed response, which reports its outcome in trailers. HTTP/1.0 has none, and browsers
// hide them. In a browser, Helia also reads no result before the response has ended, so a stream would only make it wait longer.
func canStream(r *http.Request) bool {
	return r.ProtoAtLeast(1, 1) && !httpheader.IsFromBrowser(r.Header)
}

// NewSeed returns a random value for selection.Query.Seed.
func NewSeed() uint64 { return rand.Uint64() | 1 }

// resultsUsable reports whether the results of a lookup that ended with err may be sent. That is true only if err is
// nil or a *find.PartialError. After any other error, the client would be unable to tell that the results are
// incomplete.
func resultsUsable(err error) bool {
	_, partial := errors.AsType[isPartial](err)
	return err == nil || partial
}

// miss is the answer for every multihash without records.
var miss = new(Answer)

// encode builds the answer for the outcome of a lookup.
func encode[R any](mh multihash.Multihash, q *selection.Query, format Format[R], found Found[R], l *throttle) *Answer {
	if !resultsUsable(found.Err) {
		return &Answer{Err: found.Err}
	}
	if len(found.Results) == 0 && found.Err == nil && found.Omitted == selection.Nothing {
		return miss
	}
	a := &Answer{Err: found.Err, Source: found.Source, Filtered: found.Omitted == selection.Unwanted, throttle: l}
	if len(found.Results) == 0 {
		return a
	}
	results := found.Results[:min(len(found.Results), q.Max())]
	var leftOut int
	a.Body, a.Count, leftOut = format.Encode(mh, append(slices.Clip(results), found.Others...), q.Filter)
	leftOut += len(found.Results) - len(results)
	switch {
	case found.Omitted == selection.Truncated:
		a.LeftOut = LeftUncounted
	case leftOut > 0:
		a.LeftOut = strconv.Itoa(leftOut)
	}
	return a
}

// EncodeLines implements Format.Encode for NDJSON, using the function that Format.NewEncoder returned. The body starts
// with the given capacity in bytes.
func EncodeLines[R any](results []R, capacity int, appendLine func([]byte, *R) ([]byte, bool)) (body []byte, sent, leftOut int) {
	body = make([]byte, 0, capacity)
	for i := range results {
		longer, fits := appendLine(body, &results[i])
		if !fits {
			return body, sent, len(results) - i
		}
		if len(longer) > len(body) {
			sent++
		}
		body = longer
	}
	return body, sent, 0
}
