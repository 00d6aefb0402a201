package follow

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/network/fair"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// FeedPath is where indexers and frontends serve their Feed.
const FeedPath = "/signpost/v1/heads"

const (
	providersPath = "/providers"

	feedHeader     = "X-Signpost-Heads"    // in /providers responses: this server has a feed
	cursorHeader   = "X-Signpost-Cursor"   // the value of "after" for the next request
	completeHeader = "X-Signpost-Complete" // "true" if the response has all publishers
	queryHeader    = "X-Signpost-Query"    // the parameters that the server received; see feedQuery

	maxParameterBytes = 64

	// feedWait is how long a request waits for a change. The sum of feedWait and feedReadTimeout is below the 30 s that
	// clients and servers allow for a response.
	feedWait        = 15 * time.Second
	feedReadTimeout = 10 * time.Second
	// While requests are waiting, the feed reads the provider list at the interval feedRefresh. If a read is slow, the
	// interval grows to the read's duration multiplied by feedPauseFactor. This bounds the load that anonymous clients
	// can cause.
	feedRefresh     = 250 * time.Millisecond
	feedPauseFactor = 20
	// maxFeedRequests limits the concurrent requests. maxCursors is the number of recent list versions from which a
	// client can resume.
	maxFeedRequests = 256
	maxCursors      = 1024
)

// Feed serves a long-polling endpoint that reports the publishers whose heads have changed. It does no work while no
// request is waiting. It is safe for concurrent use.
//
// Clients resume with a cursor, which is a digest of the whole provider list instead of a sequence number. A cursor
// therefore stays valid after a restart and at other frontends of the pool, provided that the server has seen the same
// list.
type Feed struct {
	providers func(context.Context) ([]find.ProviderInfo, error)
	requests  *fair.Slots
	// body is the most recent response, which followers with the same cursor share.
	body memo.Last[feedResponse, []byte]

	// lock is a mutex that guards the fields below. It is a channel so that a request can stop waiting while another
	// request's read is slow.
	lock    chan struct{}
	current *feedState // nil before the first successful read
	err     error      // error of the last read
	expires time.Time
}

// feedState is one version of the provider list that a Feed serves. It is immutable.
type feedState struct {
	hints   list
	version int             // number of changes so far
	changed map[peer.ID]int // by publisher, the version in which its information last changed
	cursors []string        // cursors of the most recent versions, ending with this one
}

// NewFeed returns a Feed that calls the given function to read the provider list.
func NewFeed(providers func(context.Context) ([]find.ProviderInfo, error)) *Feed {
	f := &Feed{providers: providers, requests: fair.NewSlots(maxFeedRequests), lock: make(chan struct{}, 1)}
	f.body.Age = time.Minute
	return f
}

// Handler serves the feed at FeedPath and passes other requests to next. It adds a header to /providers responses that
// advertises the feed, so that clients need not probe servers that have no feed.
func (f *Feed) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case FeedPath:
			f.serve(w, r)
			return
		case providersPath:
			w.Header().Set(feedHeader, FeedPath)
			w.Header().Set("Cache-Control", "no-cache") // a CDN would otherwise apply its default lifetime
		}
		next.ServeHTTP(w, r)
	})
}

func (f *Feed) serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	w.Header().Set("Cache-Control", "no-store")
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	slot := f.requests.Acquire(r.Context(), 1)
	if slot == nil {
		api.Error(w, http.StatusTooManyRequests, "too many clients are waiting for changes: poll /providers instead")
		return
	}
	defer slot.Release()
	after := r.URL.Query().Get("after")
	state, err := f.await(r.Context(), after, slot.Displaced())
	if err != nil {
		api.Error(w, http.StatusServiceUnavailable, "the providers cannot be listed")
		return
	}
	seen := state.versionOf(after)
	complete := seen == 0
	w.Header().Set("Content-Type", api.MediaJSON)
	w.Header().Set("Vary", "Accept-Encoding")
	w.Header().Set(queryHeader, feedQuery(after, r.URL.Query().Get("nonce")))
	w.Header().Set(cursorHeader, state.cursor())
	w.Header().Set(completeHeader, strconv.FormatBool(complete))
	// Renew the write deadline after the wait. If that fails, the earlier deadline applies.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(api.WriteTimeout))
	response := feedResponse{state: state, seen: seen, compressed: complete && httpheader.AcceptsGzip(r)}
	if response.compressed {
		w.Header().Set("Content-Encoding", "gzip")
	}
	_, _ = w.Write(f.body.Get(response, func(time.Time) []byte { return response.encode() })) // fails only if the client has left
}

// feedResponse identifies the body of a response.
type feedResponse struct {
	state      *feedState
	seen       int // the version that the client has, or 0
	compressed bool
}

// encode returns the body. It ignores errors, because it writes to memory.
func (r feedResponse) encode() []byte {
	var body bytes.Buffer
	records := r.state.changesSince(r.seen)
	if !r.compressed {
		_ = json.NewEncoder(&body).Encode(records)
		return body.Bytes()
	}
	compressed, _ := gzip.NewWriterLevel(&body, gzip.BestSpeed) // fails only for an invalid level
	_ = json.NewEncoder(compressed).Encode(records)
	_ = compressed.Close()
	return body.Bytes()
}

// feedQuery returns the query of a request for the feed. The nonce makes each URL unique, so that a cache cannot answer
// it. The server echoes the query, which lets the client detect a proxy that drops it or leaves it out of a cache key.
func feedQuery(after, nonce string) string {
	return url.Values{
		"after": {after[:min(len(after), maxParameterBytes)]},
		"nonce": {nonce[:min(len(nonce), maxParameterBytes)]},
	}.Encode()
}

// await waits until the feed's cursor differs from the given cursor, and returns the current state. It returns the
// unchanged state after feedWait, when displaced is closed, or when the server is stopping.
func (f *Feed) await(ctx context.Context, after string, displaced <-chan struct{}) (*feedState, error) {
	timeout := time.After(feedWait)
	for {
		state, expires, err := f.state(ctx)
		if err != nil || state.cursor() != after {
			return state, err
		}
		select {
		case <-time.After(time.Until(expires)):
		case <-timeout:
			return state, nil
		case <-displaced:
			return state, nil
		case <-api.Stopping(ctx):
			return state, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// state returns the current state and the time at which it expires. It reads the providers if necessary.
func (f *Feed) state(ctx context.Context) (*feedState, time.Time, error) {
	select {
	case f.lock <- struct{}{}:
		defer func() { <-f.lock }()
	case <-ctx.Done():
		return nil, time.Time{}, ctx.Err()
	}
	start := time.Now()
	if start.Before(f.expires) {
		return f.current, f.expires, f.err
	}
	// Other requests share the result, so the read continues if this client leaves.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), feedReadTimeout)
	defer cancel()
	infos, err := f.providers(ctx)
	partial := errors.As(err, new(*find.PartialError)) && len(infos) > 0
	f.err = err
	if err == nil || partial {
		f.current = f.current.withList(listOf(infos), partial)
		f.err = nil
	}
	f.expires = start.Add(max(feedRefresh, min(feedPauseFactor*time.Since(start), feedWait)))
	return f.current, f.expires, f.err
}

func listOf(infos []find.ProviderInfo) list {
	l := make(list, len(infos))
	for _, p := range infos {
		if p.Publisher != nil {
			l.add(p.Publisher.ID, listing{
				provider: listedProvider{p.AddrInfo.ID, p.LastAdvertisement}, heads: p.Heads,
				addrs: text.All(p.Publisher.Addrs), providerAddrs: text.All(p.AddrInfo.Addrs),
				updated: p.LastAdvertisementTime, failing: p.Inactive || p.LastError != "",
			})
		}
	}
	return l
}

// withList returns the state that results from a new provider list. The receiver may be nil. If the list is partial,
// publishers that are missing from it keep their previous information.
func (s *feedState) withList(hints list, partial bool) *feedState {
	if s == nil {
		s = &feedState{}
	}
	cursors := s.cursors[max(0, len(s.cursors)-maxCursors+1):]
	for id, h := range s.hints {
		switch {
		case hints[id] != nil:
		case partial:
			hints[id] = h
		default:
			cursors = nil // a list of changes cannot show that a publisher is gone, so force a full response
		}
	}
	var digest uint64
	for _, h := range hints {
		digest += h.digest
	}
	cursor := strconv.FormatUint(digest, 36)
	if len(s.cursors) > 0 && cursor == s.cursor() {
		return s
	}
	next := &feedState{hints: hints, version: s.version + 1, changed: make(map[peer.ID]int, len(hints))}
	next.cursors = append(slices.Clone(cursors), cursor)
	for id, h := range hints {
		next.changed[id] = next.version
		if old := s.hints[id]; old != nil && old.digest == h.digest {
			next.changed[id] = s.changed[id]
		}
	}
	return next
}

func (s *feedState) cursor() string { return s.cursors[len(s.cursors)-1] }

// versionOf returns the version that has the given cursor, or 0 if the cursor is unknown.
func (s *feedState) versionOf(cursor string) (version int) {
	for n, c := range s.cursors {
		if c == cursor {
			version = s.version - (len(s.cursors) - 1 - n)
		}
	}
	return version
}

// changesSince returns the records of the publishers that have changed after the given version. For version 0, it
// returns all records.
func (s *feedState) changesSince(version int) []record {
	records := []record{}
	for id := range s.hints {
		if s.changed[id] > version {
			records = append(records, s.hints[id].records(id)...)
		}
	}
	return records
}
