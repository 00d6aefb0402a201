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
	"github.com/signpost-index/signpost/api/internal/answer"
	"github.com/signpost-index/signpost/api/openapi"
	"github.com/signpost-index/signpost/internal/memo"
	"github.com/signpost-index/signpost/internal/metrics"
	"github.com/signpost-index/signpost/internal/userinput"
)

// maxRequestBody bounds what comes with a request that is no batch; nothing
// here reads it.
const maxRequestBody = 8 << 10

// A key follows these.
const (
	cidPath       = "/cid/"
	multihashPath = "/multihash/"
)

// HeaderPartial is the header, or in a stream the trailer, that names the
// backends whose results an answer lacks.
const HeaderPartial = answer.HeaderPartial

// Config of a handler. The zero value is that of an indexer that is always healthy.
type Config struct {
	// Frontend makes the handler answer as the reference implementation's frontend,
	// indexstar, does: with CORS preflights, 400 for an Accept header that it cannot
	// serve, health as JSON, cache headers, and merged, sorted results. Otherwise it
	// answers as an indexer does, with results in the Finder's order.
	Frontend bool
	// Health says whether the node can answer, and if not, why. Nil is always.
	Health func() (ready bool, text string)
	// CascadeLabels are announced to OPTIONS requests of a frontend.
	CascadeLabels []string
	// LineToken is what frontends have to send to open a line: keyset.Token of the
	// pool's index secret. Empty: the handler accepts no lines.
	LineToken string
	// Version is shown by /health and on the search page.
	Version string
	// Logger may be nil.
	Logger *slog.Logger
	// Registerer may be nil.
	Registerer prometheus.Registerer
}

// handler serves one Finder. It holds no state of requests.
type handler struct {
	mux     http.Handler
	size    memo.Last[struct{}, *pageSize]
	finder  Finder
	cfg     Config
	log     *slog.Logger
	metrics *figures
	lines   chan struct{} // one element for each
}

// NewHandler serves the find API over f: /cid/, /multihash/, batches, /providers,
// /stats, /health and the search page. Everything else is 404.
func NewHandler(f Finder, cfg Config) http.Handler {
	h := &handler{finder: f, cfg: cfg, size: memo.Last[struct{}, *pageSize]{Age: sizeFor}, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), metrics: newFigures(cfg.Registerer), lines: make(chan struct{}, maxLines)}
	mux := http.NewServeMux()
	route := func(pattern, endpoint string, serve http.HandlerFunc) {
		mux.Handle(pattern, http.MaxBytesHandler(h.metrics.measured(endpoint, serve), maxRequestBody))
	}
	batch := func(pattern, endpoint string, serve http.HandlerFunc) {
		mux.Handle(pattern, h.metrics.measured(endpoint, serve))
	}
	if cfg.LineToken != "" {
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

// ServeHTTP serves what nearly all requests are by itself: the mux would give it to
// the same functions, and take as long as they do.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// It would also clean a URL that stands in the path.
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

// serveCID answers GET /cid/{cid}; only the multihash of the CID counts.
func (h *handler) serveCID(w http.ResponseWriter, r *http.Request) {
	if !h.findMethod(w, r) {
		return
	}
	mh, err := requestedCID(strings.TrimPrefix(r.URL.Path, cidPath))
	if err != nil {
		text := err.Error()
		if h.cfg.Frontend {
			text = "invalid cid: " + text // the reference frontend says it once more
		}
		api.Error(w, http.StatusBadRequest, text)
		return
	}
	h.serveFind(w, r, mh)
}

// serveMultihash answers GET /multihash/{base58 or hex}.
func (h *handler) serveMultihash(w http.ResponseWriter, r *http.Request) {
	if !h.findMethod(w, r) {
		return
	}
	mh, err := requested(strings.TrimPrefix(r.URL.Path, multihashPath), ParseMultihash)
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

// anyOrigin is shared by all answers, so no handler may add to it.
var anyOrigin = []string{"*"}

// findMethod lets GET and HEAD pass and answers everything else.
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

// serveFind chooses the form of the answer and gives it.
func (h *handler) serveFind(w http.ResponseWriter, r *http.Request, mh multihash.Multihash) {
	if h.cfg.Frontend {
		w.Header().Set("Vary", "Accept")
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
	case ndjson && r.ProtoAtLeast(1, 1):
		h.streamFind(w, r, mh)
	default: // HTTP/1.0 has no trailers, which a stream may need
		h.answerFind(w, r, mh, ndjson)
	}
}

// serveProviders answers GET /providers.
func (h *handler) serveProviders(w http.ResponseWriter, r *http.Request) {
	if !h.jsonGet(w, r) {
		return
	}
	infos, err := h.finder.Providers(r.Context())
	if infos == nil {
		infos = []ProviderInfo{}
	}
	h.answerKnown(w, r, infos, len(infos) > 0, err)
}

// serveProvider answers GET /providers/{peer ID}.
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
	h.answerKnown(w, r, info, info != nil, err)
}

// serveStats answers GET /stats.
func (h *handler) serveStats(w http.ResponseWriter, r *http.Request) {
	if !h.jsonGet(w, r) {
		return
	}
	stats, err := h.finder.Stats(r.Context())
	h.answerKnown(w, r, stats, stats != Stats{}, err)
}

// answerKnown writes v, which is of use even if err says that it is partial
// provided that it is some.
func (h *handler) answerKnown(w http.ResponseWriter, r *http.Request, v any, some bool, err error) {
	var partial *PartialError
	switch {
	case err == nil:
	case errors.As(err, &partial) && some:
		h.markPartial(w, partial)
	default:
		h.fail(w, r, err)
		return
	}
	api.JSON(w, http.StatusOK, v)
}

// plainGet lets GET pass on the paths that are not finds.
func (h *handler) plainGet(w http.ResponseWriter, r *http.Request) bool {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	return api.Method(w, r, http.MethodGet)
}

// jsonGet is plainGet for paths that answer JSON. An indexer refuses clients that want something
// else; a frontend does not ask.
func (h *handler) jsonGet(w http.ResponseWriter, r *http.Request) bool {
	if !h.plainGet(w, r) {
		return false
	}
	switch json, _, err := api.ParseAccept(r); {
	case h.cfg.Frontend || json:
		return true
	case err != nil:
		api.Error(w, http.StatusNotAcceptable, "invalid accept header: "+err.Error())
	default:
		api.Error(w, http.StatusNotAcceptable, "accept: application/json, */*")
	}
	return false
}

// serveHealth answers GET /health: 200 if this node can answer and is to be asked,
// else 503.
func (h *handler) serveHealth(w http.ResponseWriter, r *http.Request) {
	if !h.plainGet(w, r) {
		return
	}
	ready, text := true, ""
	if api.Draining(r.Context()) {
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

// serveNoPrivacy tells clients of double-hashed finds that this is not the
// place, rather than that the content is unknown.
func (h *handler) serveNoPrivacy(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	api.Error(w, http.StatusNotFound, "reader privacy (double-hashed finds) is not served here: use /cid/ or /multihash/")
}

// serveRest answers the search page, and 404 for everything else.
func (h *handler) serveRest(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/" && r.URL.Path != "/index.html" {
		api.Error(w, http.StatusNotFound, "Not Found")
		return
	}
	if h.plainGet(w, r) {
		h.servePage(w, r)
	}
}

// fail writes the answer for an err that leaves nothing to answer with.
func (h *handler) fail(w http.ResponseWriter, r *http.Request, err error) {
	h.note(r, answer.Refuse(w, err), err)
}

// note counts how an answer ended, and logs errors of this node. A client that left is none.
func (h *handler) note(r *http.Request, outcome string, err error) {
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

// markPartial says in the header what the answer lacks, and that it is not to
// be kept.
func (h *handler) markPartial(w http.ResponseWriter, partial *PartialError) {
	h.metrics.partial.Inc()
	answer.MarkPartial(w.Header(), partial.Header())
}

// namesOf is the reverse of PartialError.Header.
func namesOf(header string) []string {
	var names []string
	for name := range strings.SplitSeq(header, ",") {
		if name = strings.TrimSpace(name); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// figures count what a handler answers.
type figures struct {
	seconds   *prometheus.HistogramVec `metric:"signpost_find_request_seconds" labels:"endpoint" buckets:"0.0005 2.5 12" help:"Seconds to answer a lookup in full, by endpoint."`
	results   prometheus.Counter       `metric:"signpost_find_results_total" help:"Results sent in answers to lookups."`
	missed    prometheus.Counter       `metric:"signpost_find_missed_total" help:"Lookups answered 404: every indexer that may have the key said that it does not."`
	partial   prometheus.Counter       `metric:"signpost_find_partial_total" help:"Lookups answered in part, because an indexer that may hold more did not answer. signpost_fanout_backend_failures_total tells which."`
	undecided prometheus.Counter       `metric:"signpost_find_undecided_total" help:"Lookups answered 503: nothing was found, and an indexer that may have the key did not answer. signpost_fanout_backend_failures_total tells which."`
	failed    prometheus.Counter       `metric:"signpost_find_failed_total" help:"Lookups answered 500 or cut off because this daemon failed. Its log says why; on an indexer, signpost store check finds damage."`
	oversized prometheus.Counter       `metric:"signpost_find_oversized_total" help:"Results left out of an NDJSON answer because they are longer than a line may be (64 KiB)."`
	denied    prometheus.Counter       `metric:"signpost_find_denied_total" help:"Keys answered 410, or cut off in a stream, because a denylist forbids the answer: that of this daemon or of an indexer."`

	line, cid, multihash prometheus.Observer // of seconds
}

// newFigures registers with reg, which may be nil.
func newFigures(reg prometheus.Registerer) *figures {
	m := metrics.New[figures](reg)
	m.line, m.cid, m.multihash = m.seconds.WithLabelValues("line"), m.seconds.WithLabelValues("cid"), m.seconds.WithLabelValues("multihash")
	return m
}

// measured times h under the name of its endpoint.
func (m *figures) measured(endpoint string, h http.Handler) http.Handler {
	seconds := m.seconds.WithLabelValues(endpoint)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer observe(seconds, time.Now())
		h.ServeHTTP(w, r)
	})
}

func observe(seconds prometheus.Observer, since time.Time) {
	seconds.Observe(time.Since(since).Seconds())
}
