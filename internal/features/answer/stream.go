package answer

import (
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// streamAfter is how long a lookup that has results may wait for more before it starts to stream them.
const streamAfter = 100 * time.Millisecond

// stream sends results as NDJSON while the lookup waits for a slow indexer. Until the lookup ends it sends only one
// record per provider, to leave room for further providers that the slow indexer may return. While it waits for a fallback index, further
// local records may take a quarter of the limit. The methods watch and stop accept a nil receiver.
type stream[R any, P selection.Record[R]] struct {
	collector *collector[R, P]
	w         http.ResponseWriter
	r         *http.Request
	format    Format[R]
	limit     int
	timer     *time.Timer // guarded by collector.mu

	mu       sync.Mutex // serializes the timer's callback and the end of the lookup
	stopped  bool
	flushed  bool
	lastRead int // number of results that had arrived at the previous tick
	sentRead int // number of results that had arrived when the stream last sent any

	appendLine func([]byte, *R) ([]byte, bool) // nil until the header is written
	providers  map[peer.ID]bool                // the providers that have a record in early
	early      map[identity]bool               // the records that were sent before the lookup ended
	sent       int
	bytes      int
	full       bool
}

// identity is equal for two results that describe the same record.
type identity struct {
	provider          peer.ID
	context, metadata string
}

func identityOf(it selection.Item) identity {
	return identity{it.Provider.ID, string(it.ContextID), string(it.Metadata)}
}

// watch starts the timer that triggers streaming, unless it is already running. The caller must hold collector.mu.
func (s *stream[R, P]) watch() {
	if s != nil && s.timer == nil {
		s.timer = time.AfterFunc(streamAfter/2, s.tick)
	}
}

// tick is the timer's callback. If no result has arrived since the previous tick, it sends the results collected so
// far.
func (s *stream[R, P]) tick() { s.send(false) }

// Flush implements selection.Flusher. Identical requests stop waiting for this lookup, so that they can stream their results too.
func (s *stream[R, P]) Flush() {
	s.collector.flight.finish(nil)
	s.send(true)
}

// send sends the results collected so far. Unless immediately is true, it does so only if the Finder has paused.
func (s *stream[R, P]) send(immediately bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return
	}
	c := s.collector
	c.mu.Lock()
	if !immediately {
		s.timer.Reset(streamAfter / 2)
	}
	var results []R
	isFirstFlush := immediately && !s.flushed
	s.flushed = s.flushed || immediately
	if (isFirstFlush || (immediately || c.read == s.lastRead) && c.read != s.sentRead) && !c.busy {
		results = slices.Clone(c.results)
		s.sentRead = c.read
	}
	s.lastRead = c.read
	c.mu.Unlock()

	if c.server.Merge != nil {
		results = c.server.Merge(results)
	}
	results, _ = selection.Choose[R, P](results, c.query)
	if len(results) == 0 {
		return
	}
	s.begin(c.server.SourceOf(results))
	var lines []byte
	for i := range results {
		it := P(&results[i]).Item()
		hasRoom := isFirstFlush && !it.Remote && s.sent < s.limit/4
		if !s.providers[it.Provider.ID] || hasRoom && !s.early[identityOf(it)] {
			s.providers[it.Provider.ID] = true
			s.early[identityOf(it)] = true
			lines = s.add(lines, &results[i])
		}
	}
	// Extend the deadline, because a stream may outlast WriteTimeout. Errors are ignored: not every ResponseWriter
	// supports deadlines, and a failed write means that the client has disconnected.
	control := http.NewResponseController(s.w)
	_ = control.SetWriteDeadline(time.Now().Add(api.WriteTimeout))
	_, _ = s.w.Write(lines)
	_ = control.Flush()
	s.bytes += len(lines)
}

// begin writes the response header if it has not been written yet.
func (s *stream[R, P]) begin(source string) {
	if s.appendLine != nil {
		return
	}
	s.appendLine = s.format.NewEncoder(s.collector.query.Filter)
	s.providers = make(map[peer.ID]bool)
	s.early = make(map[identity]bool)
	header := s.w.Header()
	setNDJSON(header)
	markSource(header, source)
	header.Set("Cache-Control", "no-store")
	// Proxies drop trailers that were not declared.
	header.Set("Trailer", HeaderPartial+", "+HeaderDenied+", "+HeaderLeftOut)
	s.w.WriteHeader(http.StatusOK)
}

// add appends the line for r, unless the stream is full.
func (s *stream[R, P]) add(lines []byte, r *R) []byte {
	s.full = s.full || s.sent == s.limit
	if s.full {
		return lines
	}
	longer, fits := s.appendLine(lines, r)
	s.full = !fits
	if len(longer) > len(lines) {
		s.sent++
	}
	return longer
}

// stop stops the timer, and reports whether streaming has started, that is, whether the response header has been
// written.
func (s *stream[R, P]) stop() bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	if s.timer != nil {
		s.timer.Stop()
	}
	return s.appendLine != nil
}

// finish sends the remaining results and the trailers. If the lookup's error cannot be reported in a trailer, finish
// aborts the connection by panicking, so that the client cannot mistake the response for a complete one.
func (s *stream[R, P]) finish(found Found[R]) *Answer {
	note := s.collector.server.Note
	header := s.w.Header()
	if denied, ok := errors.AsType[isDenied](found.Err); ok {
		header.Set(http.TrailerPrefix+HeaderDenied, denied.Trailer())
		note(s.r, "denied", found.Err)
		return &Answer{Streamed: true, Count: s.sent, Err: found.Err}
	}
	if !resultsUsable(found.Err) {
		note(s.r, "failed", found.Err)
		panic(http.ErrAbortHandler)
	}

	var lines []byte
	for _, wantSent := range []bool{false, true} { // first send one record for each provider that has none yet
		seen := make(map[peer.ID]bool)
		for i := range found.Results {
			it := P(&found.Results[i]).Item()
			sent := s.providers[it.Provider.ID]
			later := sent || seen[it.Provider.ID]
			seen[it.Provider.ID] = true
			duplicate := sent && s.early[identityOf(it)]
			if later == wantSent && !duplicate {
				lines = s.add(lines, &found.Results[i])
			}
		}
	}
	api.ChargeBytes(s.r, s.bytes+len(lines))
	s.collector.throttle.write(s.w, s.r, lines, len(lines))

	if s.full || found.Omitted == selection.Truncated {
		header.Set(http.TrailerPrefix+HeaderLeftOut, LeftUncounted)
	}
	if partial, ok := errors.AsType[isPartial](found.Err); ok {
		header.Set(http.TrailerPrefix+HeaderPartial, partial.Header())
		note(s.r, PartialOutcome(partial.Header()), found.Err)
	}
	return &Answer{Streamed: true, Count: s.sent, Err: found.Err}
}
