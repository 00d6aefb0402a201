package filter

import (
	"cmp"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"strconv"
	"sync"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/keyset"
)

// HandlerConfig configures NewHandler.
type HandlerConfig struct {
	Token  string // the bearer token that clients must send; see keyset.Token
	Logger *slog.Logger
}

// NewHandler returns a handler that serves the fingerprints of src to frontends.
func NewHandler(src Source, cfg HandlerConfig) http.Handler { return newHandler(src, cfg, pageValues) }

func newHandler(src Source, cfg HandlerConfig, pageValues int) http.Handler {
	h := &handler{src: src, pageValues: pageValues, token: []byte("Bearer " + cfg.Token),
		log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))}
	mux := http.NewServeMux()
	mux.HandleFunc(openPath, h.guard(http.MethodPost, h.open))
	mux.HandleFunc(regionPath, h.guard(http.MethodGet, h.region))
	mux.HandleFunc(tailPath, h.guard(http.MethodGet, h.tail))
	return mux
}

type handler struct {
	src        Source
	pageValues int
	token      []byte
	log        *slog.Logger
	scanning   sync.Mutex // allows one region scan at a time, to leave capacity for lookups
}

func (h *handler) guard(method string, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if !api.Method(w, r, method) {
			return
		}
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), h.token) != 1 {
			api.Error(w, http.StatusUnauthorized, "filters require this pool's index secret: start the frontend with --index-secret FILE")
			return
		}
		next(w, r)
	}
}

func (h *handler) open(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	if src, ok := h.src.(resumer); ok && q.Get("epoch") != "" {
		if from, err := strconv.ParseUint(q.Get("from"), 10, 64); err == nil {
			if o, err := src.ResumeKeys(q.Get("epoch"), q.Get("follower"), from); err == nil {
				api.JSON(w, http.StatusOK, o)
				return
			}
		}
	}
	o, err := h.src.OpenKeys(r.Context(), q.Get("follower"))
	if err != nil {
		h.fail(w, "open keys", err)
		return
	}
	api.JSON(w, http.StatusOK, o)
}

func (h *handler) fail(w http.ResponseWriter, what string, err error) {
	if errors.Is(err, ErrGone) {
		api.Error(w, http.StatusGone, err.Error())
		return
	}
	h.log.Debug(what, "err", err)
	w.Header().Set("Retry-After", "1")
	api.Error(w, http.StatusServiceUnavailable, what+": "+err.Error())
}

func (h *handler) region(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	region, err := strconv.Atoi(q.Get("region"))
	values, err2 := strconv.ParseUint(q.Get("values"), 10, 64)
	space := keyset.Space(values)
	if err != nil || err2 != nil || region < 0 || region >= keyset.Regions || !space.Valid() {
		api.Error(w, http.StatusBadRequest, "want region=0…255 and values=N, a multiple of 256 up to 2^56")
		return
	}
	from, most := uint64(0), math.MaxInt
	if q.Has("from") {
		if from, err = strconv.ParseUint(q.Get("from"), 10, 64); err != nil || from >= space.Width() {
			api.Error(w, http.StatusBadRequest, "want from=V, less than values/256")
			return
		}
		most = h.pageValues
	}
	h.scanning.Lock()
	p, next, err := readPage(h.src, space, region, from, most)
	h.scanning.Unlock()
	if err != nil {
		h.fail(w, "scan keys", err)
		return
	}
	if next > 0 {
		w.Header().Set(headerNext, strconv.FormatUint(next, 10))
	}
	body := p.Append(nil)
	w.Header().Set("Content-Type", mediaKeys)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // fails only if the client has disconnected
}

func (h *handler) tail(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	from, err := strconv.ParseUint(q.Get("from"), 10, 64)
	if err != nil {
		api.Error(w, http.StatusBadRequest, "want from=N")
		return
	}
	wanted, err := parseRegions(q.Get("regions"))
	if err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	keys, lease, err := h.src.FollowKeys(r.Context(), q.Get("epoch"), q.Get("follower"), from)
	if err != nil {
		h.fail(w, "follow keys", err)
		return
	}
	body := make([]byte, 0, 8*len(keys))
	for _, k := range keys {
		if wanted.has(k) {
			body = binary.LittleEndian.AppendUint64(body, k)
		}
	}
	w.Header().Set("Content-Type", mediaKeys)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.Header().Set(headerLease, strconv.FormatInt(lease.Milliseconds(), 10))
	w.Header().Set(headerNext, strconv.FormatUint(from+uint64(len(keys)), 10))
	_, _ = w.Write(body) // fails only if the client has disconnected
}
