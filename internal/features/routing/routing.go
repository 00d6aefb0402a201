// Package routing implements the subset of the Delegated Routing V1 HTTP API that an index can serve: the providers
// of a CID, and the addresses of a provider.
//
//	GET /routing/v1/providers/{cid}
//	GET /routing/v1/peers/{peer ID}
//
// This is an implementation detail of Signpost. To serve lookups for a pool, use
// [github.com/signpost-index/signpost/api/frontend].
//
// It is a thin layer over a [find.Finder]. A Finder returns one result per provider and context ID, which this
// package groups into "peer" records:
//
//	find results                 records
//	P ctx-1 bitswap         ┐
//	P ctx-2 bitswap+gateway ├──► P bitswap, gateway
//	P ctx-3 (unreadable)    ┘
//	Q ctx-1 graphsync(x)    ──► Q graphsync(x)
//	Q ctx-2 graphsync(y)    ──► Q graphsync(y)    different parameters, separate record
//
// A JSON response is grouped as shown, and has at most 100 records. An NDJSON response has a record for each result,
// without duplicates, and at most 256. In both, the first records of all providers precede any provider's second
// record, and the providers that a client can most likely use come first.
//
// Where indexstar, the reference frontend, differs from the specification
// (https://specs.ipfs.tech/routing/http-routing-v1/ with IPIP-484 and IPIP-513), this package follows the
// specification. If nothing is found, the response is 200 with an empty list. If nothing is found and a backend did
// not respond, it is 503.
package routing

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/features/answer"
	"github.com/signpost-index/signpost/internal/network/fastpath"
)

const (
	providersPath  = "/routing/v1/providers"
	peersPath      = "/routing/v1/peers"
	maxRequestBody = 8 << 10
)

const served = "not served here: this is a content index and answers " + providersPath + "/{cid} and " + peersPath + "/{peer ID}"

// Config configures NewHandler.
type Config struct {
	// CachePolicy sets how long HTTP caches may keep responses. If it is nil, the default lifetimes apply.
	CachePolicy *api.CachePolicy
	// Logger may be nil.
	Logger *slog.Logger
	// Registerer may be nil.
	Registerer prometheus.Registerer
}

// handler serves the API from one Finder. It keeps no per-request state.
type handler struct {
	mux     http.Handler
	queries *memo.Memo[string, *query] // by query string
	finder  find.Finder
	lookups answer.Server[find.ProviderResult, *find.ProviderResult]
	cache   *api.CachePolicy
	log     *slog.Logger
	answer  *prometheus.CounterVec
	took    prometheus.Histogram
}

// NewHandler returns a handler that serves the delegated routing API from f. It responds with 404 to paths outside
// /routing/v1/.
func NewHandler(f find.Finder, cfg Config) http.Handler {
	h := &handler{finder: f, cache: cfg.CachePolicy, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))}
	h.queries = memo.New(cachedQueries, parseQuery)
	h.lookups.Source = find.SourceOf(f)
	h.lookups.Merge = find.Merge
	h.lookups.Inconclusive = find.ErrUnavailable
	h.lookups.Origin = func(r *find.ProviderResult) string { return r.Source }
	h.lookups.Note = h.recordOutcome
	h.initMetrics(cfg.Registerer)
	mux := http.NewServeMux()
	mux.HandleFunc(providersPath, h.serveNoCID)
	mux.HandleFunc(providersPath+"/{$}", h.serveNoCID)
	providers := func(w http.ResponseWriter, r *http.Request) { h.serveProviders(w, r, r.PathValue("cid")) }
	mux.HandleFunc(providersPath+"/{cid}", providers)
	mux.HandleFunc(providersPath+"/{cid...}", providers) // accepts a pasted path or URL
	mux.HandleFunc(peersPath+"/{peer}", h.servePeer)
	refuse := func(pattern string, status int) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
			cors(w)
			api.Error(w, status, served)
		})
	}
	refuse("/routing/v1/ipns/", http.StatusNotImplemented)
	refuse("/routing/v1/dht/", http.StatusNotImplemented)
	refuse("/routing/v1/encrypted/", http.StatusNotFound) // clients treat 404 as "no results"
	refuse("/routing/v1/", http.StatusBadRequest)
	refuse("/", http.StatusNotFound)
	h.mux = http.MaxBytesHandler(mux, maxRequestBody)
	return h
}

// initMetrics creates the metrics and registers them with reg, which may be nil.
func (h *handler) initMetrics(reg prometheus.Registerer) {
	factory := promauto.With(reg)
	h.answer = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "signpost_routing_answers_total",
		Help: "Responses to delegated routing requests, by outcome: found, partial, empty, denied, undecided (503), " +
			"fallback-partial, fallback-failed (503), incomplete (503), failed (500) or canceled (by the client).",
	}, []string{"outcome"})
	h.took = factory.NewHistogram(prometheus.HistogramOpts{
		Name:    "signpost_routing_request_seconds",
		Help:    "Seconds to send the complete response to a delegated routing request for providers.",
		Buckets: prometheus.ExponentialBuckets(0.0005, 2.5, 12),
	})
}

// ServeHTTP dispatches ordinary lookups directly, because nearly all requests are such lookups. It passes other
// requests to the mux.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, ok := strings.CutPrefix(r.URL.Path, providersPath+"/")
	if ok && key != "" && r.Method == http.MethodGet && r.URL.RawPath == "" && !strings.Contains(key, "/") && key[0] != '.' {
		h.serveProviders(w, r, key)
		return
	}
	h.mux.ServeHTTP(w, r)
}

// These header values are shared by all responses, so handlers must not modify them.
var (
	anyOrigin      = []string{"*"}
	allowedMethods = []string{"GET, OPTIONS"}
	varyAccept     = []string{"Accept"}
	noSniff        = []string{"nosniff"}
)

// cors sets the headers that allow cross-origin requests from browsers.
func cors(w http.ResponseWriter) {
	w.Header()["Access-Control-Allow-Origin"] = anyOrigin
	w.Header()["Access-Control-Allow-Methods"] = allowedMethods
}

// checkMethod sets the common response headers, and reports whether the caller should handle the request. It
// writes the response itself for HTTP methods other than GET and HEAD. PUT gets 501, because it comes from clients that
// try to provide content, which the current specification does not support.
func checkMethod(w http.ResponseWriter, r *http.Request) bool {
	cors(w)
	w.Header()["Vary"] = varyAccept
	w.Header()["X-Content-Type-Options"] = noSniff
	switch r.Method {
	case http.MethodOptions:
		w.WriteHeader(http.StatusOK)
		return false
	case http.MethodPut:
		api.Error(w, http.StatusNotImplemented,
			"providing over HTTP is not supported: publish advertisements and announce them to the indexer")
		return false
	}
	return api.Method(w, r, http.MethodGet, http.MethodOptions)
}

// serveNoCID rejects a providers request without a CID.
func (h *handler) serveNoCID(w http.ResponseWriter, r *http.Request) {
	if checkMethod(w, r) {
		api.Error(w, http.StatusBadRequest, "missing CID: want "+providersPath+"/{cid}")
	}
}

// serveProviders handles GET /routing/v1/providers/{cid}.
func (h *handler) serveProviders(w http.ResponseWriter, r *http.Request, key string) {
	start := time.Now()
	defer func() { h.took.Observe(time.Since(start).Seconds()) }()
	if !checkMethod(w, r) {
		return
	}
	mh, err := parseCID(key)
	if err != nil {
		api.Error(w, http.StatusBadRequest, "invalid CID: "+err.Error())
		return
	}
	q, ndjson, ok := h.parseRequest(w, r)
	if !ok {
		return
	}
	a := h.lookups.Lookup(w, r, answer.Request[find.ProviderResult]{
		Multihash: mh,
		Query:     q.Query,
		QueryKey:  q.key,
		Format:    format{ndjson},
		Stream:    ndjson,

		OtherProtocols: !ndjson,
	})
	switch {
	case a.Streamed && a.Err == nil:
		h.recordOutcome(r, "found", nil)
	case a.Streamed:
	case a.Body == nil && !ndjson:
		h.send(w, r, q, &answer.Answer{Body: []byte(`{"Providers":[]}`), Err: a.Err, Filtered: a.Filtered}, false)
	default:
		h.send(w, r, q, a, ndjson)
	}
}

// parseRequest parses the request's filter and Accept header. If either is invalid, it responds with 400 and ok is
// false.
func (h *handler) parseRequest(w http.ResponseWriter, r *http.Request) (q *query, ndjson, ok bool) {
	_, ndjson, err := api.ParseAccept(r)
	if err != nil {
		api.Error(w, http.StatusBadRequest, "invalid Accept header")
		return nil, false, false
	}
	if len(r.RequestURI) <= maxCachedTarget && len(r.URL.RawQuery) <= maxCachedTarget {
		q = h.queries.Of(r.URL.RawQuery)
	} else {
		q = parseQuery(r.URL.RawQuery)
	}
	if q.err != nil {
		api.Error(w, http.StatusBadRequest, q.err.Error())
		return nil, false, false
	}
	return q, ndjson, true
}

// parseCID returns the multihash of a CID. It also accepts the pasted forms that find.ParseCID accepts.
func parseCID(s string) (multihash.Multihash, error) {
	c, err := userinput.CID(s)
	if err != nil && !errors.Is(err, userinput.ErrTooLong) {
		c, _, err = find.ParseCID(s)
	}
	if err != nil {
		return nil, err
	}
	return c.Hash(), nil
}

// send writes an answer in one piece, with the cache headers for its outcome.
func (h *handler) send(w http.ResponseWriter, r *http.Request, q *query, a *answer.Answer, ndjson bool) {
	header, outcome := w.Header(), "found"
	partial, _ := errors.AsType[*find.PartialError](a.Err)
	switch {
	case a.Err != nil && a.Count == 0:
		h.fail(w, r, a.Err)
		return
	case partial != nil:
		outcome = answer.PartialOutcome(partial.Header())
		answer.MarkPartial(header, partial.Header())
	case a.Count == 0:
		outcome = "empty"
		header["Cache-Control"] = []string{h.cache.Miss()}
	default:
		header["Cache-Control"] = []string{h.cache.HitOrStale()}
		header["Last-Modified"] = []string{fastpath.Date()}
	}
	// A cache that ignores the query string would serve these answers to all clients. Other filtered answers stay cacheable, because
	// Kubo and Helia always send a filter.
	if q.LocalOnly || a.Count == 0 && a.Filtered {
		header["Cache-Control"] = []string{"no-store"}
	}
	h.recordOutcome(r, outcome, nil)
	if ndjson {
		a.Send(w, r, answer.NDJSON)
	} else {
		a.Send(w, r, answer.CompressedJSON)
	}
}

// fail writes the error response for a lookup that produced no usable results.
func (h *handler) fail(w http.ResponseWriter, r *http.Request, err error) {
	h.recordOutcome(r, answer.Refuse(w, err, h.cache), err)
}

// recordOutcome counts the outcome of a request. It logs failures. A client disconnect is not a failure.
func (h *handler) recordOutcome(r *http.Request, outcome string, err error) {
	if outcome == "failed" && (r.Context().Err() != nil || errors.Is(err, context.Canceled)) {
		outcome = "canceled"
	}
	h.answer.WithLabelValues(outcome).Inc()
	if outcome == "failed" {
		h.log.Error("find for delegated routing failed", "path", r.URL.Path, "err", err)
	}
}

// servePeer handles GET /routing/v1/peers/{peer ID}. The response has one record with the provider's addresses, or
// none if the index does not know the provider. The ID may be in base58 or a CID.
func (h *handler) servePeer(w http.ResponseWriter, r *http.Request) {
	if !checkMethod(w, r) {
		return
	}
	id, err := userinput.PeerID(r.PathValue("peer"))
	if err != nil {
		const want = "invalid peer ID: want base58 (12D3Koo..., Qm...) or a CID of a libp2p key"
		api.Error(w, http.StatusUnprocessableEntity, userinput.Refusal(want, err))
		return
	}
	q, ndjson, ok := h.parseRequest(w, r)
	if !ok {
		return
	}
	info, source, err := h.findPeer(r.Context(), id, q)
	a := &answer.Answer{Source: source}
	if partial, ok := errors.AsType[*find.PartialError](err); ok {
		a.Err = partial
	} else if err != nil && !errors.Is(err, find.ErrNotFound) {
		h.fail(w, r, err)
		return
	}
	var records []record
	if info != nil {
		records = filterRecords([]record{{id: info.ID, addrs: info.Addrs}}, q.Filter)
	}
	a.Count = len(records)
	if !ndjson {
		a.Body, _, _ = encodeList("Peers", records)
	} else if len(records) > 0 {
		a.Body = append(records[0].appendJSON(nil), '\n')
	}
	h.send(w, r, q, a, ndjson)
}

// findPeer returns the addresses of a provider, or nil. source is as in find.ProviderResult.
func (h *handler) findPeer(ctx context.Context, id peer.ID, q *query) (info *peer.AddrInfo, source string, err error) {
	if peers, ok := h.finder.(selection.PeerSelector); ok {
		return peers.SelectPeer(ctx, id, q.Query)
	}
	provider, err := h.finder.Provider(ctx, id)
	if provider == nil {
		return nil, "", err
	}
	return &provider.AddrInfo, "", err
}
