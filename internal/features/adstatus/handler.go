package adstatus

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Path is the path prefix of the API.
const Path = "/sync/status/"

const (
	adsPath = "/sync/status/ad"
	maxAds  = 128
	maxBody = 1 << 20
)

type handler struct {
	source  Source
	watcher *watcher
	log     *slog.Logger
}

// NewHandler returns a handler that serves s below Path, and also below ProbePath if s is a Prober. A request for the
// status of advertisements with a wait parameter, such as ?wait=30s, is a long poll: it returns as soon as every
// advertisement is either findable or permanently rejected. log may be nil.
func NewHandler(s Source, log *slog.Logger) http.Handler {
	h := handler{source: s, watcher: newWatcher(s), log: cmp.Or(log, slog.New(slog.DiscardHandler))}
	mux := http.NewServeMux()
	mux.HandleFunc(adsPath, h.ads)
	mux.HandleFunc("/sync/status/ad/{cid}", h.ad)
	mux.HandleFunc("/sync/status/{publisher}", h.publisher)
	if _, ok := s.(Prober); ok {
		mux.HandleFunc(ProbePath+"{publisher}", h.probe)
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
		api.Error(w, http.StatusNotFound, "Not Found")
	})
	return mux
}

// checkRequest sets the common response headers and checks the method and the Accept header. If it returns false, it
// has written the response.
func checkRequest(w http.ResponseWriter, r *http.Request, method string) bool {
	header := w.Header()
	header.Set("Access-Control-Allow-Origin", "*")
	header.Set("Cache-Control", "no-cache")
	if r.Method == http.MethodOptions {
		header.Set("Access-Control-Allow-Headers", "Content-Type")
	}
	if !api.Method(w, r, method) {
		return false
	}
	if json, _, err := api.ParseAccept(r); err != nil || !json {
		api.Error(w, http.StatusNotAcceptable, "accept: application/json, */*")
		return false
	}
	return true
}

func (h handler) ad(w http.ResponseWriter, r *http.Request) {
	if !checkRequest(w, r, http.MethodGet) {
		return
	}
	wait, ok := requestedWait(w, r)
	if !ok {
		return
	}
	c, err := ParseAd(r.PathValue("cid"))
	switch {
	case errors.Is(err, errBadCID):
		limit := strings.TrimPrefix(err.Error(), errBadCID.Error())
		api.Error(w, http.StatusBadRequest, "Cannot decode advertisement cid"+limit) // same text as storetheindex
		return
	case err != nil:
		api.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	if all, ok := h.awaitStatuses(w, r, []cid.Cid{c}, wait); ok {
		api.JSON(w, http.StatusOK, all[0])
	}
}

func (h handler) ads(w http.ResponseWriter, r *http.Request) {
	if !checkRequest(w, r, http.MethodPost) {
		return
	}
	wait, ok := requestedWait(w, r)
	if !ok {
		return
	}
	limit := int64(maxBody)
	if wait > 0 {
		limit = maxWaitingBody
	}
	var asked struct{ Ads []string }
	body := http.MaxBytesReader(w, r.Body, limit)
	err := json.NewDecoder(body).Decode(&asked)
	if err == nil {
		_, err = io.Copy(io.Discard, body) // the server detects a disconnect only after the end of the body
	}
	if err != nil || len(asked.Ads) == 0 || len(asked.Ads) > maxAds {
		api.Error(w, http.StatusBadRequest, `want {"Ads":["<cid>",...]} with 1 to 128 CIDs`)
		return
	}
	out := struct{ Statuses []Ad }{make([]Ad, len(asked.Ads))}
	var ads []cid.Cid
	var at []int
	for n, text := range asked.Ads {
		c, err := ParseAd(text)
		if err != nil {
			out.Statuses[n] = Ad{Ad: text, Error: err.Error()}
			continue
		}
		ads, at = append(ads, c), append(at, n)
	}
	if len(ads) > 0 {
		all, ok := h.awaitStatuses(w, r, ads, wait)
		if !ok {
			return
		}
		for i, n := range at {
			out.Statuses[n] = all[i]
		}
	}
	api.JSON(w, http.StatusOK, out)
}

func (h handler) publisher(w http.ResponseWriter, r *http.Request) {
	id, ok := parsePeerRequest(w, r, http.MethodGet, "publisher")
	if !ok {
		return
	}
	status, err := h.source.Publisher(r.Context(), id)
	switch {
	case !h.checkResult(w, err):
	case status == nil:
		w.WriteHeader(http.StatusNoContent)
	default:
		api.JSONBytes(w, http.StatusOK, status)
	}
}

// parsePeerRequest calls checkRequest and parses the peer ID in the path. If ok is false, it has written the response.
func parsePeerRequest(w http.ResponseWriter, r *http.Request, method, name string) (id peer.ID, ok bool) {
	if !checkRequest(w, r, method) {
		return "", false
	}
	id, err := userinput.PeerID(r.PathValue(name))
	if err != nil {
		api.Error(w, http.StatusBadRequest, userinput.Refusal("Cannot decode peer id", err))
	}
	return id, err == nil
}

// checkResult reports whether the caller may send its result. That is the case if err is nil or reports only a partial
// result. For any other error, checkResult writes an error response.
func (h handler) checkResult(w http.ResponseWriter, err error) bool {
	var partial *find.PartialError
	switch {
	case err == nil:
		return true
	case errors.As(err, &partial):
		w.Header().Set(find.HeaderPartial, partial.Header())
		return true
	}
	h.log.Error("advertisement status", "err", err)
	api.Error(w, http.StatusInternalServerError, "")
	return false
}

// ServeProvider handles GET /providers/{id}. The route must define the path value "id".
func (p *Pool) ServeProvider(w http.ResponseWriter, r *http.Request) {
	id, ok := parsePeerRequest(w, r, http.MethodGet, "id")
	if !ok {
		return
	}
	info, err := p.Provider(r.Context(), id)
	var partial *find.PartialError
	if errors.As(err, &partial) {
		w.Header().Set(find.HeaderPartial, partial.Header())
	}
	switch {
	case info != nil:
		api.JSONBytes(w, http.StatusOK, info)
	case partial != nil:
		api.Error(w, http.StatusServiceUnavailable, "no answer from "+partial.Header())
	default:
		api.Error(w, http.StatusNotFound, "provider not found")
	}
}
