// Package relay lets storetheindex use a Signpost index as its remote value store, which its configuration calls
// relayx. The index stores multihashes by provider and context ID. storetheindex keeps the advertisements, provider
// addresses and sync progress.
//
//	GET    /ipni/v0/relay/find/{multihash}
//	PUT    /ipni/v0/relay/ingest/{provider}/{context ID}
//	DELETE /ipni/v0/relay/ingest/{provider}/{context ID}
//
// This is an implementation detail of Signpost. Set Config.Relay in [github.com/signpost-index/signpost/indexer].
//
// Requests are idempotent. A PUT adds multihashes and replaces the metadata. Status 202 means that the change is
// durable. An error response is a JSON object with the field "error".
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

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/sync/semaphore"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/openapi"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/network/localuser"
)

// Path is the base path of the relay API. The URL configured in the client must end with it.
const Path = "/ipni/v0/relay"

const (
	// maxBody limits the size of one request body, and is large enough for the largest entry chunk. maxBodies limits
	// the total size of the bodies being processed. Together with the decoded data, those bodies use up to 2.5 times
	// maxBodies of memory.
	maxBody   = 16 << 20
	maxBodies = 64 << 20
	// maxEntries and maxDigest match an indexer's limits for the number of entries in a chunk and for the digest
	// length.
	maxEntries = 1 << 18
	maxDigest  = 128
)

// ErrNoContent means that a Store currently accepts no new multihashes. The Store's errors wrap it.
var ErrNoContent = errors.New("new multihashes are not accepted")

// Value is the provider record that a multihash maps to.
type Value struct {
	Provider  peer.ID `json:"p"`
	ContextID []byte  `json:"c"`
	Metadata  []byte  `json:"m"`
}

// Store is the index behind the relay. When a method returns nil, its change is durable and visible to Find.
type Store interface {
	// Find returns the values of a multihash. It must return only values that were stored with Put, because
	// storetheindex deletes values whose provider it does not know.
	Find(context.Context, multihash.Multihash) ([]Value, error)
	// Put maps the multihashes, if any, to the value, and replaces the metadata for its provider and context ID. It
	// does not retain its arguments.
	Put(context.Context, Value, []multihash.Multihash) error
	// Remove deletes the value with the given provider and context ID.
	Remove(ctx context.Context, provider peer.ID, contextID []byte) error
}

// Config configures NewHandler. The zero value is suitable for a loopback listener.
type Config struct {
	// Token returns the password that clients must send with basic authentication. The user name is ignored. If
	// Token is nil, only loopback connections of this process's user and of root are served.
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
	requests *prometheus.CounterVec
}

// NewHandler returns a handler that serves the relay API from s.
func NewHandler(s Store, cfg Config) http.Handler {
	h := &handler{store: s, cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), bodies: semaphore.NewWeighted(maxBodies)}
	h.requests = promauto.With(cfg.Registerer).NewCounterVec(prometheus.CounterOpts{
		Name: "signpost_relay_requests_total",
		Help: "Requests from storetheindex to --listen-relay, by method and status. If the count for 500 grows, " +
			"storetheindex makes no progress. Check whether the indexer is frozen, and read its log.",
	}, []string{"method", "status"})
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ipni/v0/relay/find/{multihash}", h.find)
	// The routes without {context} are for the empty context ID.
	mux.HandleFunc("PUT /ipni/v0/relay/ingest/{provider}", h.put)
	mux.HandleFunc("PUT /ipni/v0/relay/ingest/{provider}/{context}", h.put)
	mux.HandleFunc("DELETE /ipni/v0/relay/ingest/{provider}", h.remove)
	mux.HandleFunc("DELETE /ipni/v0/relay/ingest/{provider}/{context}", h.remove)
	mux.HandleFunc(openapi.Path, openapi.Serve)
	mux.HandleFunc("/", h.serveUnknownPath)
	if cfg.Token == nil {
		return api.GuardLocal(localuser.Owners().Guard(mux, "run storetheindex as that user, or start the indexer with --relay-token-file"))
	}
	return h.requireToken(mux)
}

// requireToken rejects requests whose basic authentication password is not the token. Go's HTTP client sends that
// password automatically if it is part of the URL.
func (h *handler) requireToken(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		got, want := sha256.Sum256([]byte(password)), sha256.Sum256([]byte(h.cfg.Token()))
		if subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
			w.Header().Set("WWW-Authenticate", `Basic realm="signpost relay"`)
			h.fail(w, r, http.StatusUnauthorized, "wrong token: the URL has to be http://relay:TOKEN@HOST:PORT"+Path+
				" with the token from --relay-token-file")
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
		h.writeFailure(w, r, err)
		return
	}
	if values == nil {
		values = []Value{}
	}
	for i := range values { // encode an empty context ID as "" rather than null
		values[i].ContextID = append([]byte{}, values[i].ContextID...)
	}
	h.countResponse(r, http.StatusOK)
	api.JSON(w, http.StatusOK, struct {
		Providers []Value `json:"providers"`
	}{values})
}

// parseKey parses a base58 multihash or a CID.
func parseKey(text string) (multihash.Multihash, error) {
	if mh, err := userinput.Base58Multihash(text); err == nil {
		return mh, nil
	}
	c, err := userinput.CID(text)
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
	if size < 0 || size > maxBody { // MaxBytesReader rejects larger bodies below
		size = maxBody
	}
	if err := h.bodies.Acquire(r.Context(), size); err != nil {
		return // the client has disconnected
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
	// Count the entries before decoding, because a long list of empty entries would use a lot of memory.
	if err == nil && bytes.Count(text, []byte(",")) > maxEntries {
		err = fmt.Errorf("more than %d entries", maxEntries)
	}
	if err == nil {
		err = json.Unmarshal(text, &body)
	}
	v.Metadata = body.Metadata
	switch {
	case err != nil:
		h.fail(w, r, http.StatusBadRequest, "read body: "+err.Error())
	case len(v.Metadata) == 0:
		h.fail(w, r, http.StatusBadRequest, "the body has no metadata")
	default:
		h.writeChangeResult(w, r, h.store.Put(r.Context(), v, validMultihashes(body.Entries)))
	}
}

// validMultihashes returns the entries that are valid multihashes with a digest of at most maxDigest bytes.
func validMultihashes(entries [][]byte) []multihash.Multihash {
	mhs := make([]multihash.Multihash, 0, len(entries))
	for _, entry := range entries {
		if mh, err := multihash.Decode(entry); err == nil && mh.Length <= maxDigest {
			mhs = append(mhs, entry)
		}
	}
	return mhs
}

// remove deletes the value for one provider and context ID.
//
// A request without a context ID is ambiguous. storetheindex sends it to delete a whole provider, and also to delete
// only the value with the empty context ID. remove always assumes the second meaning, because any advertisement can
// cause that request. The other values of a deleted provider are still cleaned up: storetheindex removes each of them
// when a lookup returns it.
func (h *handler) remove(w http.ResponseWriter, r *http.Request) {
	v, err := parseRecord(r)
	if err != nil {
		h.fail(w, r, http.StatusBadRequest, err.Error())
		return
	}
	h.writeChangeResult(w, r, h.store.Remove(r.Context(), v.Provider, v.ContextID))
}

// parseRecord parses the provider and context ID in the request path.
func parseRecord(r *http.Request) (v Value, err error) {
	if v.Provider, err = userinput.PeerID(r.PathValue("provider")); err != nil {
		return v, fmt.Errorf("provider: %w", err)
	}
	if v.ContextID, err = base64.URLEncoding.DecodeString(r.PathValue("context")); err != nil {
		return v, fmt.Errorf("context ID: %w", err)
	}
	return v, nil
}

// writeChangeResult writes the response to a PUT or DELETE. It first extends the write deadline, which may have passed
// while the store was working.
func (h *handler) writeChangeResult(w http.ResponseWriter, r *http.Request, err error) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(api.WriteTimeout))
	if err != nil {
		h.writeFailure(w, r, err)
		return
	}
	h.countResponse(r, http.StatusAccepted)
	w.WriteHeader(http.StatusAccepted)
}

// writeFailure responds with status 500, and logs err if it is unexpected.
func (h *handler) writeFailure(w http.ResponseWriter, r *http.Request, err error) {
	if !errors.Is(err, ErrNoContent) && r.Context().Err() == nil {
		h.log.Error("relay request failed", "method", r.Method, "path", r.URL.Path, "err", err)
	}
	h.fail(w, r, http.StatusInternalServerError, err.Error())
}

func (h *handler) fail(w http.ResponseWriter, r *http.Request, status int, text string) {
	h.countResponse(r, status)
	api.JSON(w, status, map[string]string{"error": text})
}

// countResponse counts a response. Unknown methods share one label value, so that clients cannot create arbitrary time
// series.
func (h *handler) countResponse(r *http.Request, status int) {
	method := r.Method
	if !slices.Contains([]string{http.MethodGet, http.MethodPut, http.MethodDelete}, method) {
		method = "other"
	}
	h.requests.WithLabelValues(method, strconv.Itoa(status)).Inc()
}

// serveUnknownPath handles unknown paths. It avoids 404, which a client with a misconfigured URL would interpret as
// "multihash not found". For unknown paths under the relay's base path, it responds with 501, which newer clients
// interpret as an unsupported feature.
func (h *handler) serveUnknownPath(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, Path+"/") {
		h.fail(w, r, http.StatusNotImplemented, "not supported")
		return
	}
	h.fail(w, r, http.StatusBadRequest, "nothing is served here: the client's URL has to end with "+Path)
}
