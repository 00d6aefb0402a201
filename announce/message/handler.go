package message

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"strconv"
	"time"

	"github.com/signpost-index/signpost/internal/network/httpheader"
	"github.com/signpost-index/signpost/internal/network/redact"
)

var (
	// ErrNotAllowed is returned by the callback of [NewHandler] if policy or assignment excludes the publisher. The
	// handler responds with HTTP 403.
	ErrNotAllowed = errors.New("announce not allowed")
	// ErrUnavailable is returned by the callback of [NewHandler] if it temporarily cannot accept the announce. The
	// handler responds with HTTP 503.
	ErrUnavailable = errors.New("announces cannot be accepted now")
)

// UnavailableError is an [ErrUnavailable] with an explanation and a retry delay for the sender.
type UnavailableError struct {
	Text       string        // one line, sent as the response body
	RetryAfter time.Duration // zero means the default of 30 seconds
	Kind       string        // sent as the X-Signpost-Error header; empty means "unavailable"
}

func (e *UnavailableError) Error() string        { return e.Text }
func (e *UnavailableError) Is(target error) bool { return target == ErrUnavailable }

// retryAfterSeconds is the default Retry-After header of a 503 response. Publishers repeat their announces anyway, so
// it only needs to prevent rapid retries.
const retryAfterSeconds = "30"

// NewHandler returns a handler for PUT /announce and its deprecated alias PUT /ingest/announce. Other paths return 404.
//
// The request body is decoded as JSON if its media type is application/json (ignoring case and parameters), and as CBOR
// otherwise. A message that is malformed, is too large or violates the rules of [Message.Direct] is rejected with 400.
// For every other message the handler calls fn, possibly concurrently. The result of fn determines the response:
//
//   - nil: 204.
//   - [ErrNotAllowed]: 403.
//   - [ErrUnavailable]: 503 with a Retry-After header. If the error is an [UnavailableError], its text is the body.
//   - Any other error: 500 with an empty line as the body. The handler does not log the error, so fn should.
func NewHandler(fn func(ctx context.Context, a Announce) error) http.Handler {
	return NewProbingHandler(fn, nil)
}

// NewProbingHandler is like [NewHandler], but also supports the query parameter probe=true. For such a request, the
// handler calls the function probe after fn has accepted the announce. It responds with 200 and the probe's result as
// JSON, or with 503 if the probe fails.
//
// This is an implementation detail of Signpost. Use [NewHandler].
func NewProbingHandler(
	fn func(ctx context.Context, a Announce) error, probe func(ctx context.Context, a Announce) (any, error),
) http.Handler {
	h := &handler{fn: fn, probe: probe}
	mux := http.NewServeMux()
	mux.Handle("/announce", h)
	mux.Handle("/ingest/announce", h)
	return mux
}

type handler struct {
	fn    func(ctx context.Context, a Announce) error
	probe func(ctx context.Context, a Announce) (any, error) // may be nil
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPut {
		status := http.StatusMethodNotAllowed
		if r.Method == http.MethodOptions {
			status = http.StatusOK
		}
		w.Header().Set("Allow", http.MethodPut)
		http.Error(w, "", status)
		return
	}
	a, err := readAnnounce(w, r)
	if err != nil {
		http.Error(w, redact.ReadError(err), http.StatusBadRequest)
		return
	}
	switch err := h.fn(r.Context(), a); {
	case err == nil && h.probe != nil && r.URL.Query().Get("probe") == "true":
		h.probed(w, r, a)
	case err == nil:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNoContent)
	case errors.Is(err, ErrNotAllowed):
		http.Error(w, "announce requests not allowed from peer "+a.Publisher.ID.String(), http.StatusForbidden)
	case errors.Is(err, ErrUnavailable):
		unavailable(w, err)
	default:
		http.Error(w, "", http.StatusInternalServerError)
	}
}

// unavailable responds with 503. It reveals the text of err only if err is an UnavailableError.
func unavailable(w http.ResponseWriter, err error) {
	text, after := ErrUnavailable.Error(), retryAfterSeconds
	if forSender, ok := errors.AsType[*UnavailableError](err); ok {
		text = forSender.Text
		w.Header().Set(httpheader.ErrorKind, cmp.Or(forSender.Kind, httpheader.KindUnavailable))
		if seconds := int(forSender.RetryAfter / time.Second); seconds > 0 {
			after = strconv.Itoa(seconds)
		}
	}
	w.Header().Set("Retry-After", after)
	http.Error(w, text, http.StatusServiceUnavailable)
}

func (h *handler) probed(w http.ResponseWriter, r *http.Request, a Announce) {
	v, err := h.probe(r.Context(), a)
	if err != nil {
		unavailable(w, &UnavailableError{Text: "the announce was accepted; " + err.Error()})
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // an error means that the client has disconnected
}

// readAnnounce reads and decodes the request body, which must not exceed MaxMessageBytes.
func readAnnounce(w http.ResponseWriter, r *http.Request) (Announce, error) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxMessageBytes))
	if err != nil {
		return Announce{}, malformedf("read announce message: %w", err)
	}
	decode := DecodeCBOR
	// Ignore the error: ParseMediaType returns the media type even if a parameter is invalid.
	if mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); mediaType == "application/json" {
		decode = DecodeJSON
	}
	m, err := decode(body)
	if err != nil {
		return Announce{}, err
	}
	return m.Direct()
}
