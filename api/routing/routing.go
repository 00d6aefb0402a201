// Package routing implements the subset of the Delegated Routing V1 HTTP API that an index can serve: the providers
// of a CID, and the addresses of a provider.
//
//	GET /routing/v1/providers/{cid}
//	GET /routing/v1/peers/{peer ID}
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
// A JSON response is grouped as shown, and has at most 100 records. An NDJSON response streams a record for each
// result as it arrives, and skips duplicates.
//
// Where indexstar, the reference frontend, differs from the specification
// (https://specs.ipfs.tech/routing/http-routing-v1/ with IPIP-484 and IPIP-513), this package follows the
// specification. If nothing is found, the response is 200 with an empty list. If nothing is found and a backend did
// not respond, it is 503.
package routing

import (
	"cmp"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/answer"
	"github.com/signpost-index/signpost/internal/metrics"
	"github.com/signpost-index/signpost/internal/userinput"
)

const (
	providersPath  = "/routing/v1/providers"
	peersPath      = "/routing/v1/peers"
	maxRequestBody = 8 << 10
	maxCIDText     = 2048 // limited because base58 decoding takes quadratic time
)

const served = "not served here: this is a content index and answers " + providersPath + "/{cid} and " + peersPath + "/{peer ID}"

// maxRecords is the maximum number of records in a JSON response. The value comes from the specification and from
// indexstar's DELEGATED_ROUTING_MAX_JSON_ENTRIES.
const maxRecords = 100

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
	finder find.Finder
	cache  *api.CachePolicy
	log    *slog.Logger
	answer *prometheus.CounterVec `metric:"signpost_routing_answers_total" labels:"outcome" help:"Answers to delegated routing requests, by outcome: found, partial, empty, denied, undecided (503) or failed."`
	took   prometheus.Histogram   `metric:"signpost_routing_request_seconds" buckets:"0.0005 2.5 12" help:"Seconds to answer a delegated routing request for providers in full."`
}

// NewHandler returns a handler that serves the delegated routing API from f. It responds with 404 to paths outside
// /routing/v1/.
func NewHandler(f find.Finder, cfg Config) http.Handler {
	h := &handler{finder: f, cache: cfg.CachePolicy, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))}
	metrics.Fill(cfg.Registerer, h)
	mux := http.NewServeMux()
	mux.HandleFunc(providersPath, h.serveNoCID)
	mux.HandleFunc(providersPath+"/{$}", h.serveNoCID)
	mux.HandleFunc(providersPath+"/{cid}", h.serveProviders)
	mux.HandleFunc(providersPath+"/{cid...}", h.serveProviders) // accepts a pasted path or URL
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
	return http.MaxBytesHandler(mux, maxRequestBody)
}

// cors sets the headers that allow cross-origin requests from browsers.
func cors(w http.ResponseWriter) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	w.Header().Set("Access-Control-Allow-Methods", "GET, OPTIONS")
}

// method sets the common response headers and reports whether the caller should handle the request. It responds to
// methods other than GET itself. PUT gets 501: it comes from clients that try to provide content, which the current
// specification does not support.
func method(w http.ResponseWriter, r *http.Request) bool {
	cors(w)
	w.Header().Set("Vary", "Accept")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	switch r.Method {
	case http.MethodOptions:
		w.WriteHeader(http.StatusOK)
		return false
	case http.MethodPut:
		api.Error(w, http.StatusNotImplemented, "providing over HTTP is not supported: publish advertisements and announce them to the indexer")
		return false
	}
	return api.Method(w, r, http.MethodGet, http.MethodOptions)
}

// serveNoCID rejects a providers request without a CID.
func (h *handler) serveNoCID(w http.ResponseWriter, r *http.Request) {
	if method(w, r) {
		api.Error(w, http.StatusBadRequest, "missing CID: want "+providersPath+"/{cid}")
	}
}

// serveProviders handles GET /routing/v1/providers/{cid}.
func (h *handler) serveProviders(w http.ResponseWriter, r *http.Request) {
	defer prometheus.NewTimer(h.took).ObserveDuration()
	if !method(w, r) {
		return
	}
	mh, err := parseCID(r.PathValue("cid"))
	if err != nil {
		api.Error(w, http.StatusBadRequest, "invalid CID: "+err.Error())
		return
	}
	filter, ndjson, ok := wanted(w, r)
	if !ok {
		return
	}
	if ndjson && r.ProtoAtLeast(1, 1) {
		h.stream(w, r, mh, filter)
	} else { // HTTP/1.0 has no trailers, which a stream may need
		h.list(w, r, mh, filter, ndjson)
	}
}

// wanted parses the request's filter and Accept header. If either is invalid, it responds with 400 and ok is false.
func wanted(w http.ResponseWriter, r *http.Request) (f filter, ndjson, ok bool) {
	_, ndjson, err := api.ParseAccept(r)
	if err != nil {
		api.Error(w, http.StatusBadRequest, "invalid Accept header")
		return f, false, false
	}
	if f, err = parseFilter(r.URL.Query()); err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
		return f, false, false
	}
	return f, ndjson, true
}

// parseCID returns the multihash of a CID. It also accepts the pasted forms that find.ParseCID accepts.
func parseCID(s string) (multihash.Multihash, error) {
	if len(s) > maxCIDText {
		return nil, errors.New("too long")
	}
	c, err := cid.Decode(s)
	if err != nil {
		c, _, err = find.ParseCID(s)
	}
	if err != nil {
		return nil, err
	}
	return c.Hash(), nil
}

// list collects all results before it responds.
func (h *handler) list(w http.ResponseWriter, r *http.Request, mh multihash.Multihash, filter filter, ndjson bool) {
	var partial *find.PartialError
	results, full, err := answer.Gather(h.finder.Find(r.Context(), mh), new(find.Budget).Take)
	if err != nil && !errors.As(err, &partial) {
		h.fail(w, r, err)
		return
	}
	if full {
		w.Header().Set(find.HeaderLeftOut, find.LeftUncounted)
	}
	h.send(w, r, "Providers", filter.all(merge(results)), partial, ndjson)
}

// send writes a complete list of records, either as NDJSON or as a JSON object with the single field name.
func (h *handler) send(w http.ResponseWriter, r *http.Request, name string, records []record, partial *find.PartialError, ndjson bool) {
	header, outcome := w.Header(), "found"
	switch {
	case partial != nil && len(records) == 0:
		h.fail(w, r, partial)
		return
	case partial != nil:
		outcome = "partial"
		answer.MarkPartial(header, partial.Header())
	case len(records) == 0:
		outcome = "empty"
		header.Set("Cache-Control", h.cache.Miss())
	case ndjson:
		header.Set("Cache-Control", "no-store")
	default:
		header.Set("Cache-Control", h.cache.HitOrStale())
		header.Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	}
	h.note(r, outcome, nil)
	if ndjson {
		s := h.newStream(w, r)
		s.Begin(header.Get("Cache-Control"), false)
		for _, rec := range records {
			s.send(&rec)
		}
		return
	}
	if left := len(records) - maxRecords; left > 0 {
		records = records[:maxRecords]
		if header.Get(find.HeaderLeftOut) == "" {
			header.Set(find.HeaderLeftOut, strconv.Itoa(left))
		}
	}
	if header.Get(find.HeaderLeftOut) != "" {
		header.Add("Access-Control-Expose-Headers", find.HeaderLeftOut)
	}
	body := map[string][]record{name: records}
	if len(records) < answer.Many {
		api.JSON(w, http.StatusOK, body)
		return
	}
	answer.Compressed(w, r, func(w http.ResponseWriter, _ *http.Request) { api.JSON(w, http.StatusOK, body) })
}

// fail writes the error response for a lookup that produced no usable results.
func (h *handler) fail(w http.ResponseWriter, r *http.Request, err error) {
	h.note(r, answer.Refuse(w, err), err)
}

// note counts the outcome of a request. It logs failures, unless the client canceled the request.
func (h *handler) note(r *http.Request, outcome string, err error) {
	h.answer.WithLabelValues(outcome).Inc()
	if outcome == "failed" && r.Context().Err() == nil {
		h.log.Error("find for delegated routing failed", "path", r.URL.Path, "err", err)
	}
}

// stream writes one NDJSON line per record as the results arrive. It delays the response header until there is a
// first record or the lookup has ended.
func (h *handler) stream(w http.ResponseWriter, r *http.Request, mh multihash.Multihash, filter filter) {
	s := h.newStream(w, r)
	var end error
	newest := make(find.Newest)
	for result, err := range h.finder.Find(r.Context(), mh) {
		if end = err; err != nil {
			break
		}
		if newest.Outdated(&result) {
			continue
		}
		for _, rec := range filter.all(merge([]find.ProviderResult{result})) {
			// Later results may be missing because of an error, so the response must not be cached.
			s.Begin("no-store", true)
			if !s.send(&rec) {
				return // the client has disconnected
			}
		}
	}
	switch {
	case end != nil:
		s.End(end)
	case s.Begun:
		h.note(r, "found", nil)
	default:
		h.note(r, "empty", nil)
		s.Begin(h.cache.Miss(), true)
	}
}

// stream writes the records of one NDJSON response.
type stream struct {
	*answer.Lines
	seen map[string]struct{} // keys of the records already sent
}

func (h *handler) newStream(w http.ResponseWriter, r *http.Request) *stream {
	note := func(outcome string, err error) { h.note(r, outcome, err) }
	return &stream{answer.NewLines(w, note), make(map[string]struct{})}
}

// send writes rec unless it is a duplicate. It returns false if the client has disconnected.
func (s *stream) send(rec *record) bool {
	key := rec.key()
	if _, dup := s.seen[key]; dup {
		return true
	}
	s.seen[key] = struct{}{}
	line, err := json.Marshal(rec)
	if err != nil {
		return true // unreachable: a record contains only strings
	}
	return s.Send(append(line, '\n'))
}

// servePeer handles GET /routing/v1/peers/{peer ID}. The response has one record with the provider's addresses, or
// none if the index does not know the provider. The ID may be in base58 or a CID.
func (h *handler) servePeer(w http.ResponseWriter, r *http.Request) {
	if !method(w, r) {
		return
	}
	id, err := userinput.PeerID(r.PathValue("peer"))
	if err != nil {
		api.Error(w, http.StatusUnprocessableEntity, "invalid peer ID: want base58 (12D3Koo..., Qm...) or a CID of a libp2p key")
		return
	}
	filter, ndjson, ok := wanted(w, r)
	if !ok {
		return
	}
	info, err := h.finder.Provider(r.Context(), id)
	var partial *find.PartialError
	switch {
	case err == nil, errors.Is(err, find.ErrNotFound), errors.As(err, &partial):
	default:
		h.fail(w, r, err)
		return
	}
	records := []record{}
	if info != nil {
		records = filter.all(append(records, record{id: info.AddrInfo.ID, addrs: info.AddrInfo.Addrs}))
	}
	h.send(w, r, "Peers", records, partial, ndjson)
}
