package find

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/openapi"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/features/answer"
)

// maxRequestBody limits the body of requests other than batches. No handler reads such a body.
const maxRequestBody = 8 << 10

// Path prefixes of lookups. The key follows the prefix.
const (
	cidPath       = "/cid/"
	multihashPath = "/multihash/"
)

// HeaderPartial lists the backends whose results are missing from a response. In a stream, it is sent as a trailer.
const HeaderPartial = answer.HeaderPartial

// Config configures a handler. The zero value describes an indexer that is always healthy.
type Config struct {
	// Frontend makes the handler behave like indexstar, the frontend of the reference implementation. It then supports
	// CORS preflights, rejects unsupported Accept headers with 400, reports health as JSON, sets cache headers, and
	// merges results. Otherwise the handler behaves like an indexer.
	Frontend bool
	// Standalone marks an indexer that is a complete index. Like a frontend, it sets cache headers and compresses large
	// responses, and its search page links to the other pages. Its status codes and error texts stay those of an indexer.
	Standalone bool
	// CachePolicy sets how long HTTP caches may keep the responses of a frontend or a standalone indexer. If it is nil, the
	// default lifetimes apply.
	CachePolicy *api.CachePolicy
	// Health reports whether the node can serve lookups, and the reason if it cannot. If Health is nil, the node is
	// always ready.
	Health func() (ready bool, text string)
	// CascadeLabels are listed in a frontend's responses to OPTIONS requests.
	CascadeLabels []string
	// LineToken is the bearer token that frontends must send to open a multiplexed connection. It is keyset.Token of
	// the pool's index secret. If it is empty, no token is accepted.
	//
	// This is an implementation detail of Signpost.
	LineToken string
	// AllowAnonymousLines reports whether clients without LineToken may use multiplexed connections, which serve the
	// same results as HTTP. If it is nil, the token is required.
	//
	// Lookups on a multiplexed connection bypass HTTP middleware, so the function must return false while a rate limit
	// is in force. When it returns false, each open anonymous connection is closed at its next request.
	//
	// This is an implementation detail of Signpost.
	AllowAnonymousLines func() bool
	// Version is shown by /health and on the search page.
	Version string
	// Logger may be nil.
	Logger *slog.Logger
	// Registerer may be nil.
	Registerer prometheus.Registerer
}

// isComplete reports whether the handler answers for a whole index, so that clients may cache its responses.
func (c *Config) isComplete() bool { return c.Frontend || c.Standalone }

// handler serves the find API for one Finder. It holds no per-request state.
type handler struct {
	mux     http.Handler
	size    memo.Last[struct{}, *pageSize]
	list    providerList
	finder  Finder
	source  selection.Source[ProviderResult, Batch] // finder, adapted for lookups
	answers answer.Server[ProviderResult, *ProviderResult]
	cfg     Config
	log     *slog.Logger
	metrics *handlerMetrics

	// These semaphores limit the open multiplexed connections, with one element per connection. Clients with and
	// without the token have separate semaphores, so that anonymous clients cannot displace frontends that have the
	// token.
	lines, anonymousLines chan struct{}
}

// NewHandler returns a handler that serves the find API from f: /cid/, /multihash/, batch lookups, /providers, /stats,
// /health, the OpenAPI document and the search page. It responds with 404 to other paths.
func NewHandler(f Finder, cfg Config) http.Handler {
	h := &handler{
		finder:         f,
		source:         SourceOf(f),
		cfg:            cfg,
		size:           memo.Last[struct{}, *pageSize]{Age: statsLifetime},
		log:            cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)),
		metrics:        newHandlerMetrics(cfg.Registerer),
		lines:          make(chan struct{}, maxLines),
		anonymousLines: make(chan struct{}, maxAnonymousLines),
	}
	h.answers.Source = h.source
	h.answers.Inconclusive = &PartialError{Missing: []string{tooManyResults}}
	h.answers.Origin = func(r *ProviderResult) string { return r.Source }
	h.answers.Note = h.recordOutcome
	if cfg.Frontend {
		h.answers.Merge = Merge
	}
	mux := http.NewServeMux()
	route := func(pattern, endpoint string, serve http.HandlerFunc) {
		mux.Handle(pattern, http.MaxBytesHandler(h.metrics.measured(endpoint, serve), maxRequestBody))
	}
	batch := func(pattern, endpoint string, serve http.HandlerFunc) {
		mux.Handle(pattern, h.metrics.measured(endpoint, serve))
	}
	if cfg.LineToken != "" || cfg.AllowAnonymousLines != nil {
		mux.HandleFunc(linePath, h.serveLine)
	}
	batch("POST /multihash", "multihash-batch", h.serveMultihashBatch)
	batch("POST /cid", "cid-batch", h.serveCIDBatch)
	mux.HandleFunc("OPTIONS /multihash", preflightBatch)
	mux.HandleFunc("OPTIONS /cid", preflightBatch)
	route(cidPath, "cid", h.serveCID)
	route(multihashPath, "multihash", h.serveMultihash)
	route("/providers", "providers", h.serveProviders)
	route("/providers/", "provider", h.serveProvider)
	route("/stats", "stats", h.serveStats)
	route("/health", "health", h.serveHealth)
	route(openapi.Path, "openapi", openapi.Serve)
	route("/encrypted/", "encrypted", h.serveNoPrivacy)
	route("/metadata/", "metadata", h.serveNoPrivacy)
	route("/", "other", h.serveRest)
	h.mux = mux
	return h
}

// ServeHTTP dispatches lookups directly and passes other requests to the mux. Nearly all requests are lookups, and
// routing one through the mux would take as long as serving it.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Bypassing the mux also preserves a URL that was pasted into the path. The mux would redirect such a request to
	// remove the double slash.
	p := r.URL.Path
	if r.Method != http.MethodGet && r.Method != http.MethodHead || strings.Contains(p, "/.") {
		h.mux.ServeHTTP(w, r)
		return
	}
	switch {
	case strings.HasPrefix(p, cidPath):
		defer observe(h.metrics.cid, time.Now())
		h.serveCID(w, r)
	case strings.HasPrefix(p, multihashPath):
		defer observe(h.metrics.multihash, time.Now())
		h.serveMultihash(w, r)
	default:
		h.mux.ServeHTTP(w, r)
	}
}

// serveCID handles GET /cid/{cid}. Only the CID's multihash is used.
func (h *handler) serveCID(w http.ResponseWriter, r *http.Request) {
	if !h.findMethod(w, r) {
		return
	}
	mh, err := requestedCID(strings.TrimPrefix(r.URL.Path, cidPath))
	if err != nil {
		text := err.Error()
		if h.cfg.Frontend {
			text = "invalid cid: " + text // indexstar repeats this prefix
		}
		api.Error(w, http.StatusBadRequest, text)
		return
	}
	h.serveFind(w, r, mh)
}

// serveMultihash handles GET /multihash/{base58 or hex}.
func (h *handler) serveMultihash(w http.ResponseWriter, r *http.Request) {
	if !h.findMethod(w, r) {
		return
	}
	mh, err := parseRequestKey(strings.TrimPrefix(r.URL.Path, multihashPath), ParseMultihash)
	if err != nil {
		prefix := "find: "
		if h.cfg.Frontend {
			prefix = "invalid multihash: "
		}
		api.Error(w, http.StatusBadRequest, prefix+err.Error())
		return
	}
	h.serveFind(w, r, mh)
}

// anyOrigin is shared by all responses, so handlers must not modify it.
var anyOrigin = []string{"*"}

// findMethod returns true for GET and HEAD requests. For other methods, it writes the response and returns false.
func (h *handler) findMethod(w http.ResponseWriter, r *http.Request) bool {
	header := w.Header()
	header["Access-Control-Allow-Origin"] = anyOrigin
	if !h.cfg.Frontend {
		return api.Method(w, r, http.MethodGet)
	}
	if r.Method != http.MethodOptions {
		return api.Method(w, r, http.MethodGet, http.MethodOptions)
	}
	header.Set("Access-Control-Allow-Methods", "GET, OPTIONS")
	header.Set("Access-Control-Allow-Headers", "Content-Type, Accept")
	if len(h.cfg.CascadeLabels) > 0 {
		header.Set("X-IPNI-Allow-Cascade", strings.Join(h.cfg.CascadeLabels, ","))
	}
	w.WriteHeader(http.StatusAccepted)
	return false
}

// serveFind negotiates the response format and serves the lookup.
func (h *handler) serveFind(w http.ResponseWriter, r *http.Request, mh multihash.Multihash) {
	if h.cfg.isComplete() {
		w.Header()["Vary"] = varyMiss
	}
	json, ndjson, err := api.ParseAccept(r)
	switch {
	case err != nil && h.cfg.Frontend:
		api.Error(w, http.StatusBadRequest, "invalid Accept header")
	case err != nil:
		api.Error(w, http.StatusNotAcceptable, "invalid accept header: "+err.Error())
	case !json && !ndjson && h.cfg.Frontend:
		api.Error(w, http.StatusBadRequest, "unsupported media type")
	case !json && !ndjson:
		api.Error(w, http.StatusNotAcceptable, "accept: application/x-ndjson, application/json, */*")
	case h.cfg.Frontend && zeroLength(mh):
		api.Error(w, http.StatusBadRequest, "bad multihash: zero-length digest")
	default:
		h.answerFind(w, r, mh, ndjson)
	}
}

// serveProvider handles GET /providers/{peer ID}.
func (h *handler) serveProvider(w http.ResponseWriter, r *http.Request) {
	if !h.jsonGet(w, r) {
		return
	}
	id, err := userinput.PeerID(path.Base(r.URL.Path))
	if err != nil {
		api.Error(w, http.StatusBadRequest, "cannot decode provider id: "+err.Error())
		return
	}
	info, err := h.finder.Provider(r.Context(), id)
	if errors.Is(err, ErrNotFound) || (err == nil && info == nil) {
		api.Error(w, http.StatusNotFound, "provider not found")
		return
	}
	h.writeJSONResult(w, r, info, info != nil, err)
}

// serveStats handles GET /stats.
func (h *handler) serveStats(w http.ResponseWriter, r *http.Request) {
	if !h.jsonGet(w, r) {
		return
	}
	stats, err := h.finder.Stats(r.Context())
	h.writeJSONResult(w, r, stats, stats != Stats{}, err)
}

// writeJSONResult writes v as JSON, or an error response if err is not nil. As an exception, if err is a *PartialError
// and hasData is true, writeJSONResult writes v and marks the response as partial.
func (h *handler) writeJSONResult(w http.ResponseWriter, r *http.Request, v any, hasData bool, err error) {
	if h.checkResult(w, r, hasData, err) {
		api.JSON(w, http.StatusOK, v)
	}
}

// checkResult reports whether a result may be sent, and marks it if it is partial. Otherwise it writes an error response.
func (h *handler) checkResult(w http.ResponseWriter, r *http.Request, hasData bool, err error) bool {
	var partial *PartialError
	switch {
	case err == nil:
	case errors.As(err, &partial) && hasData:
		h.markPartial(w, partial)
	default:
		h.fail(w, r, err)
		return false
	}
	return true
}

// plainGet allows cross-origin access and checks that the method is GET or HEAD. It is used for paths other than
// lookups. If it returns false, it has written the response.
func (h *handler) plainGet(w http.ResponseWriter, r *http.Request) bool {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	return api.Method(w, r, http.MethodGet)
}

// jsonGet is like plainGet, for paths that return JSON. An indexer also rejects clients that do not accept JSON, while
// a frontend ignores the Accept header.
func (h *handler) jsonGet(w http.ResponseWriter, r *http.Request) bool {
	if !h.plainGet(w, r) {
		return false
	}
	json, _, err := api.ParseAccept(r)
	switch {
	case h.cfg.Frontend || json:
		return true
	case err != nil:
		api.Error(w, http.StatusNotAcceptable, "invalid accept header: "+err.Error())
	default:
		api.Error(w, http.StatusNotAcceptable, "accept: application/json, */*")
	}
	return false
}

// serveHealth handles GET /health. It responds with 200 if the node is ready and not draining, and with 503 otherwise.
func (h *handler) serveHealth(w http.ResponseWriter, r *http.Request) {
	if !h.plainGet(w, r) {
		return
	}
	ready, text := true, ""
	if api.Draining(r.Context()) {
		fetch.ShuttingDown.Set(w)
		ready, text = false, "shutting down"
	} else if h.cfg.Health != nil {
		ready, text = h.cfg.Health()
	}
	w.Header().Set("Cache-Control", "no-cache")
	status, word := http.StatusOK, "ready"
	if !ready {
		status, word = http.StatusServiceUnavailable, "not ready"
	}
	if h.cfg.Frontend {
		body := map[string]string{"status": word}
		if !ready {
			body["reason"] = text
		}
		api.JSON(w, status, body)
		return
	}
	switch {
	case !ready && text != "":
		word += ": " + text
	case ready && h.cfg.Version != "":
		word += " " + h.cfg.Version
	}
	api.Error(w, status, word)
}

// serveNoPrivacy tells clients that double-hashed lookups are not supported, so that they do not conclude that the
// content is unknown.
func (h *handler) serveNoPrivacy(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	api.Error(w, http.StatusNotFound, "reader privacy (double-hashed finds) is not served here: use /cid/ or /multihash/")
}

// serveRest serves the search page, and responds with 404 to all other paths.
func (h *handler) serveRest(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/" && r.URL.Path != "/index.html" {
		api.Error(w, http.StatusNotFound, "Not Found")
		return
	}
	if h.plainGet(w, r) {
		h.servePage(w, r)
	}
}

// fail writes the error response for a request that has no usable results.
func (h *handler) fail(w http.ResponseWriter, r *http.Request, err error) {
	h.recordOutcome(r, answer.Refuse(w, err, h.cfg.CachePolicy), err)
}

// recordOutcome counts the outcome of a request and logs failures of this node. A client disconnect is not a failure.
func (h *handler) recordOutcome(r *http.Request, outcome string, err error) {
	switch outcome {
	case "denied":
		h.metrics.denied.Inc()
	case "partial":
		h.metrics.partial.Inc()
	case "undecided":
		h.metrics.undecided.Inc()
	case "failed":
		if r.Context().Err() == nil && !errors.Is(err, context.Canceled) {
			h.metrics.failed.Inc()
			h.log.Error("find failed", "path", r.URL.Path, "err", err)
		}
	}
}

// markPartial counts a partial response, lists the missing backends in its header, and disables caching.
func (h *handler) markPartial(w http.ResponseWriter, partial *PartialError) {
	if answer.PartialOutcome(partial.Header()) == "partial" {
		h.metrics.partial.Inc()
	}
	answer.MarkPartial(w.Header(), partial.Header())
}

// namesOf parses a value produced by PartialError.Header.
func namesOf(header string) []string {
	var names []string
	for name := range strings.SplitSeq(header, ",") {
		name = strings.TrimSpace(name)
		if name != "" {
			names = append(names, name)
		}
	}
	return names
}
