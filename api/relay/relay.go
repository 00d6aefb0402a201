// Package relay serves an index to storetheindex as its remote value store, which its
// configuration calls relayx: multihashes by provider and context ID. Advertisements,
// providers' addresses and progress stay at storetheindex.
//
//	GET    /ipni/v0/relay/find/{multihash}
//	PUT    /ipni/v0/relay/ingest/{provider}/{context ID}
//	DELETE /ipni/v0/relay/ingest/{provider}/{context ID}
//
// Requests can be repeated: a PUT adds multihashes and replaces the metadata, and 202 says
// that the change is on disk. An error is JSON with the field "error".
package relay

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/openapi"
	"github.com/signpost-index/signpost/internal/metrics"
)

// Path is where the relay is: the client's URL ends with it.
const Path = "/ipni/v0/relay"

const (
	// maxBody is more than the largest entry chunk takes, and maxBodies bounds the bodies
	// that are read or decoded at a time. With what is decoded they take 2.5 times as much.
	maxBody   = 16 << 20
	maxBodies = 64 << 20
	// maxEntries and maxDigest are what an indexer takes of an entry chunk.
	maxEntries = 1 << 18
	maxDigest  = 128
	// maxKey bounds the text of a multihash or CID.
	maxKey = 512
)

// ErrNoContent wraps the error of a Store that takes no new multihashes at the moment.
var ErrNoContent = errors.New("no new multihashes are taken")

// Value is what multihashes lead to.
type Value struct {
	Provider  peer.ID `json:"p"`
	ContextID []byte  `json:"c"`
	Metadata  []byte  `json:"m"`
}

// Store keeps the index. What a method has changed is on disk, and found, when it returns
// nil.
type Store interface {
	// Find returns only what was Put here: storetheindex removes what leads to a provider
	// that it does not know.
	Find(context.Context, multihash.Multihash) ([]Value, error)
	// Put adds multihashes, maybe none, and replaces the metadata of all that are there. It
	// keeps nothing of its arguments.
	Put(context.Context, Value, []multihash.Multihash) error
	Remove(ctx context.Context, provider peer.ID, contextID []byte) error
}

// Config of a handler. The zero value is that of a listener on loopback.
type Config struct {
	// Token returns the password that clients have to send, with any user name. Nil: none, and
	// only clients that [api.GuardLocal] lets in are served.
	Token func() string
	// Logger may be nil.
	Logger *slog.Logger
	// Registerer may be nil.
	Registerer prometheus.Registerer
}

type handler struct {
	store    Store
	cfg      Config
	log      *slog.Logger
	bodies   *semaphore.Weighted
	requests *prometheus.CounterVec `metric:"signpost_relay_requests_total" labels:"method status" help:"Requests of storetheindex to --listen-relay, by method and status. If 500 grows, storetheindex makes no progress: the indexer is frozen, or its log says why."`
}

// NewHandler serves s.
func NewHandler(s Store, cfg Config) http.Handler {
	h := &handler{store: s, cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), bodies: semaphore.NewWeighted(maxBodies)}
	metrics.Fill(cfg.Registerer, h)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ipni/v0/relay/find/{multihash}", h.find)
	// An empty context ID leaves no segment in the path.
	mux.HandleFunc("PUT /ipni/v0/relay/ingest/{provider}", h.put)
	mux.HandleFunc("PUT /ipni/v0/relay/ingest/{provider}/{context}", h.put)
	mux.HandleFunc("DELETE /ipni/v0/relay/ingest/{provider}", h.remove)
	mux.HandleFunc("DELETE /ipni/v0/relay/ingest/{provider}/{context}", h.remove)
	mux.HandleFunc(openapi.Path, openapi.Serve)
	mux.HandleFunc("/", h.elsewhere)
	if cfg.Token == nil {
		return api.GuardLocal(mux)
	}
	return h.authorized(mux)
}

// authorized lets requests with the token pass. Go's HTTP client sends it if it is the
// password in the URL.
func (h *handler) authorized(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		got, want := sha256.Sum256([]byte(password)), sha256.Sum256([]byte(h.cfg.Token()))
		if subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
			w.Header().Set("WWW-Authenticate", `Basic realm="signpost relay"`)
			h.fail(w, r, http.StatusUnauthorized, "wrong token: the URL has to be http://relay:TOKEN@HOST:PORT"+Path+" with the token of --relay-token-file")
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (h *handler) find(w http.ResponseWriter, r *http.Request) {
	mh, err := parseKey(r.PathValue("multihash"))
	if err != nil {
		h.fail(w, r, http.StatusBadRequest, err.Error())
		return
	}
	values, err := h.store.Find(r.Context(), mh)
	if err != nil {
		h.failed(w, r, err)
		return
	}
	if values == nil {
		values = []Value{}
	}
	for i := range values { // no null on the wire
		values[i].ContextID = append([]byte{}, values[i].ContextID...)
	}
	h.count(r, http.StatusOK)
	api.JSON(w, http.StatusOK, struct {
		Providers []Value `json:"providers"`
	}{values})
}

// parseKey reads a multihash in base58, or a CID.
func parseKey(text string) (multihash.Multihash, error) {
	if len(text) > maxKey {
		return nil, fmt.Errorf("a multihash of %d characters", len(text))
	}
	if mh, err := multihash.FromB58String(text); err == nil {
		return mh, nil
	}
	c, err := cid.Decode(text)
	if err != nil {
		return nil, fmt.Errorf("neither a multihash in base58 nor a CID: %w", err)
	}
	return c.Hash(), nil
}

func (h *handler) put(w http.ResponseWriter, r *http.Request) {
	v, err := parseRecord(r)
	if err != nil {
		h.fail(w, r, http.StatusBadRequest, err.Error())
		return
	}
	size := r.ContentLength
	if size < 0 || size > maxBody { // MaxBytesReader refuses what is more
		size = maxBody
	}
	if err := h.bodies.Acquire(r.Context(), size); err != nil {
		return // the client has gone
	}
	defer h.bodies.Release(size)
	var body struct {
		Entries  [][]byte `json:"entries"`
		Metadata []byte   `json:"metadata"`
	}
	text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		h.fail(w, r, http.StatusRequestEntityTooLarge, fmt.Sprintf("the body has more than %d bytes", large.Limit))
		return
	}
	if err == nil && bytes.Count(text, []byte(",")) > maxEntries { // a long list of nothing takes much memory
		err = fmt.Errorf("more than %d entries", maxEntries)
	}
	if err == nil {
		err = json.Unmarshal(text, &body)
	}
	switch v.Metadata = body.Metadata; {
	case err != nil:
		h.fail(w, r, http.StatusBadRequest, "read body: "+err.Error())
	case len(v.Metadata) == 0:
		h.fail(w, r, http.StatusBadRequest, "the body has no metadata")
	default:
		h.changed(w, r, h.store.Put(r.Context(), v, multihashes(body.Entries)))
	}
}

// multihashes leaves out entries that are no multihash, or one with a longer digest than maxDigest.
func multihashes(entries [][]byte) []multihash.Multihash {
	mhs := make([]multihash.Multihash, 0, len(entries))
	for _, entry := range entries {
		if mh, err := multihash.Decode(entry); err == nil && mh.Length <= maxDigest {
			mhs = append(mhs, entry)
		}
	}
	return mhs
}

// remove removes one context. The client asks in the same way to remove a whole provider and
// to remove the empty context ID, which any advertisement can make it do: so it is always the
// latter. Of a provider that it has given up, the client removes each context that a lookup
// meets.
func (h *handler) remove(w http.ResponseWriter, r *http.Request) {
	v, err := parseRecord(r)
	if err != nil {
		h.fail(w, r, http.StatusBadRequest, err.Error())
		return
	}
	h.changed(w, r, h.store.Remove(r.Context(), v.Provider, v.ContextID))
}

// parseRecord reads what a path names.
func parseRecord(r *http.Request) (v Value, err error) {
	if v.Provider, err = peer.Decode(r.PathValue("provider")); err != nil {
		return v, fmt.Errorf("provider: %w", err)
	}
	if v.ContextID, err = base64.URLEncoding.DecodeString(r.PathValue("context")); err != nil {
		return v, fmt.Errorf("context ID: %w", err)
	}
	return v, nil
}

// changed answers a change. The store may have taken longer than an answer may.
func (h *handler) changed(w http.ResponseWriter, r *http.Request, err error) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(api.WriteTimeout))
	if err != nil {
		h.failed(w, r, err)
		return
	}
	h.count(r, http.StatusAccepted)
	w.WriteHeader(http.StatusAccepted)
}

// failed answers 500.
func (h *handler) failed(w http.ResponseWriter, r *http.Request, err error) {
	if !errors.Is(err, ErrNoContent) && r.Context().Err() == nil {
		h.log.Error("relay request failed", "method", r.Method, "path", r.URL.Path, "err", err)
	}
	h.fail(w, r, http.StatusInternalServerError, err.Error())
}

func (h *handler) fail(w http.ResponseWriter, r *http.Request, status int, text string) {
	h.count(r, status)
	api.JSON(w, status, map[string]string{"error": text})
}

// count counts an answer. A client may name any method.
func (h *handler) count(r *http.Request, status int) {
	method := r.Method
	if !slices.Contains([]string{http.MethodGet, http.MethodPut, http.MethodDelete}, method) {
		method = "other"
	}
	h.requests.WithLabelValues(method, strconv.Itoa(status)).Inc()
}

// elsewhere answers what the relay does not have. A client whose URL lacks the path would
// take 404 for a multihash that is not found; newer clients take 501 for a feature that is
// not supported.
func (h *handler) elsewhere(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, Path+"/") {
		h.fail(w, r, http.StatusNotImplemented, "not supported")
		return
	}
	h.fail(w, r, http.StatusBadRequest, "nothing is served here: the client's URL has to end with "+Path)
}
