package filter

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/store/keyset"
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
	p, next, err := page(h.src, space, region, from, most)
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

const (
	openWithin   = time.Minute // long, because the indexer has to flush
	regionWithin = time.Minute
	tailWithin   = 2 * time.Second // a later response would carry an expired lease
	maxTailBytes = 4 << 20
	maxOpenBytes = 4 << 10
	maxPageBytes = 64 << 20 // four times the largest page; about 40 million fingerprints
)

// client fetches fingerprints from one indexer.
type client struct{ *fetch.Server }

// body sends a GET request and returns the body and header of the response. It converts status 410 to ErrGone.
func (c client) body(ctx context.Context, path string, query url.Values, limit int64) (b []byte, h http.Header, err error) {
	h, err = c.Do(ctx, fetch.Ask{Path: path, Query: query, Limit: limit}, &b)
	if fetch.StatusOf(err) == http.StatusGone {
		err = fmt.Errorf("%w: %w", ErrGone, err)
	}
	return b, h, err
}

// open subscribes a follower. If at is set, it asks the indexer to resume from there.
func (c client) open(ctx context.Context, follower string, at place) (o Opened, err error) {
	ctx, cancel := context.WithTimeout(ctx, openWithin)
	defer cancel()
	q := url.Values{"follower": {follower}}
	if at.Epoch != "" {
		q.Set("epoch", at.Epoch)
		q.Set("from", strconv.FormatUint(at.From, 10))
	}
	_, err = c.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: openPath, Query: q, Limit: maxOpenBytes}, &o)
	if err == nil && o.Epoch == "" {
		err = fmt.Errorf("open keys at %s: malformed response", c)
	}
	return o, err
}

// page fetches one page of a region, starting at offset from. next is the offset of the following page, or the
// region's width after the last page. An indexer that does not support paging sends the whole region.
func (c client) page(ctx context.Context, space keyset.Space, region int, from uint64) (p *keyset.Part, next uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, regionWithin)
	defer cancel()
	q := url.Values{"region": {strconv.Itoa(region)}, "values": {strconv.FormatUint(uint64(space), 10)},
		"from": {strconv.FormatUint(from, 10)}}
	b, h, err := c.body(ctx, regionPath, q, maxPageBytes)
	if err != nil {
		return nil, 0, err
	}
	next = space.Width()
	if text := h.Get(headerNext); text != "" {
		if next, err = strconv.ParseUint(text, 10, 64); err != nil || next <= from || next >= space.Width() {
			return nil, 0, fmt.Errorf("keys of %s: malformed response", c)
		}
	}
	p, err = keyset.ParsePart(b, space.Width())
	return p, next, err
}

// tail fetches new fingerprints in the given regions, and returns them with the next sequence number and a lease.
// For the duration of the lease, measured from the start of the call, the indexer does not report content as
// indexed unless this follower has received its fingerprints.
func (c client) tail(
	ctx context.Context, o Opened, follower string, from uint64, of regions,
) (keys []uint64, next uint64, lease time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, tailWithin)
	defer cancel()
	q := url.Values{"epoch": {o.Epoch}, "follower": {follower}, "from": {strconv.FormatUint(from, 10)}}
	if of != allRegions {
		q.Set("regions", of.String())
	}
	b, h, err := c.body(ctx, tailPath, q, maxTailBytes)
	if err != nil {
		return nil, 0, 0, err
	}
	ms, err := strconv.ParseUint(h.Get(headerLease), 10, 32)
	next, err2 := strconv.ParseUint(h.Get(headerNext), 10, 64)
	given := uint64(len(b) / 8)
	if err != nil || err2 != nil || len(b)%8 != 0 || next < from+given || of == allRegions && next != from+given {
		return nil, 0, 0, fmt.Errorf("keys of %s: malformed response", c)
	}
	for ; len(b) > 0; b = b[8:] {
		if key := binary.LittleEndian.Uint64(b); of.has(key) { // an indexer may ignore the regions parameter
			keys = append(keys, key)
		}
	}
	return keys, next, time.Duration(ms) * time.Millisecond, nil
}
