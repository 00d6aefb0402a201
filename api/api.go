// Package api has the HTTP settings that Signpost's daemons share ([TLS], [LimitConfig] and [CachePolicy]), and the
// connection pool and the error type of its clients. Its deprecated names are helpers for Signpost's own servers.
//
// The package guarantees that:
//
//   - an error body is one line of plain text that browsers do not interpret as any other type;
//   - a server started with [Serve] limits the duration, size and number of requests, and has stopped when Serve
//     returns;
//   - a client reports an unsuccessful response as a [*StatusError], which holds the URL, the status and the start of
//     the body.
package api

import (
	"cmp"
	"encoding/json"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/signpost-index/signpost/internal/network/fastpath"
)

// Media types of IPNI responses. MediaJSON is the form used in Accept headers. JSON responses add a charset, as in the
// reference implementation.
//
// This is an implementation detail of Signpost.
const (
	MediaJSON   = "application/json"
	MediaNDJSON = "application/x-ndjson"

	contentTypeJSON = "application/json; charset=utf-8"
)

// typeJSON is shared by all responses, so handlers must not modify it.
var typeJSON = []string{contentTypeJSON}

// Error writes a text/plain response with the given status, whose body is text and a newline. It sets the header that
// disables content sniffing in browsers. If text is empty, the body is a single newline, as in the reference
// implementation.
//
// This is an implementation detail of Signpost.
func Error(w http.ResponseWriter, status int, text string) {
	// This is a cheaper version of http.Error. The cost matters because most lookups are misses, and every miss is
	// answered by this function.
	h := w.Header()
	delete(h, "Content-Length")
	h["Content-Type"], h["X-Content-Type-Options"] = typeText, noSniff
	w.WriteHeader(status)
	var b []byte
	if fast, ok := w.(*fastpath.ResponseWriter); ok {
		b = fast.AvailableBuffer()
	}
	_, _ = w.Write(append(append(b, text...), '\n'))
}

var (
	typeText = []string{"text/plain; charset=utf-8"}
	noSniff  = []string{"nosniff"}
)

// JSON writes v as the complete response. Like the reference implementation, it adds no trailing newline. If v cannot
// be marshaled, JSON responds with 500 and sends no part of v.
//
// This is an implementation detail of Signpost.
func JSON(w http.ResponseWriter, status int, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		Error(w, http.StatusInternalServerError, "")
		return
	}
	JSONBytes(w, status, body)
}

// JSONBytes writes body, which is already encoded as JSON, as the complete response. With status 204, it omits the
// body.
//
// This is an implementation detail of Signpost.
func JSONBytes(w http.ResponseWriter, status int, body []byte) {
	w.Header()["Content-Type"] = typeJSON
	w.WriteHeader(status)
	if status == http.StatusNoContent {
		return
	}
	// A write error means that the client has disconnected, so there is no one to report it to.
	_, _ = w.Write(body)
}

// Below returns a handler that sends requests for the given path to pathHandler, and all other requests to the fallback
// handler. A path that ends in a slash also matches everything below it. Both handlers usually have their own ServeMux,
// so Below saves each lookup the cost of a second, outer ServeMux.
//
// This is an implementation detail of Signpost.
func Below(path string, pathHandler, fallback http.Handler) http.Handler {
	tree := strings.HasSuffix(path, "/")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p := r.URL.Path; p == path || tree && strings.HasPrefix(p, path) {
			pathHandler.ServeHTTP(w, r)
			return
		}
		fallback.ServeHTTP(w, r)
	})
}

// Method reports whether the request's method is one of the allowed methods. If not, Method responds with 200 to
// OPTIONS and with 405 to any other method. Both responses have an Allow header and a body of one newline.
//
// HEAD is allowed wherever GET is: the handler responds as it would to GET, and the server omits the body. A handler
// that serves several methods must therefore test for the methods that modify state, not for GET.
//
// This is an implementation detail of Signpost.
func Method(w http.ResponseWriter, r *http.Request, allowed ...string) bool {
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	if slices.Contains(allowed, method) {
		return true
	}
	w.Header().Set("Allow", strings.Join(allowed, ", "))
	status := http.StatusMethodNotAllowed
	if r.Method == http.MethodOptions {
		status = http.StatusOK
	}
	Error(w, status, "")
	return false
}

// ParseAccept parses the Accept headers of r. json is true if the client accepts application/json, explicitly or
// through a wildcard, or if it lists no type at all. ndjson is true if the client lists application/x-ndjson. If both
// are true, IPNI servers send NDJSON. If both are false and err is nil, the client listed only unsupported types.
//
// A type with q=0 is refused, and a client that refuses JSON accepts NDJSON through a wildcard. Other quality values
// are ignored, because the reference implementation ignores them and clients rely on that.
//
// If an element is not a media type, ParseAccept returns the error from package mime.
//
// This is an implementation detail of Signpost.
func ParseAccept(r *http.Request) (json, ndjson bool, err error) {
	if values := r.Header["Accept"]; len(values) == 1 {
		switch values[0] { // fast path for the values that nearly all clients send
		case MediaJSON, "*/*":
			return true, false, nil
		case MediaNDJSON:
			return false, true, nil
		case MediaNDJSON + "," + MediaJSON, MediaNDJSON + ", " + MediaJSON: // sent by boxo and by Signpost
			return true, true, nil
		}
	}
	named := false
	accepted := make(map[string]bool, 4) // false for a refused type
	for _, header := range r.Header.Values("Accept") {
		for element := range strings.SplitSeq(header, ",") {
			if strings.TrimSpace(element) == "" {
				continue // RFC 9110 5.6.1: empty list elements are ignored
			}
			mediaType, params, err := mime.ParseMediaType(element)
			if err != nil {
				return false, false, err
			}
			weight, err := strconv.ParseFloat(cmp.Or(params["q"], "1"), 64)
			if err != nil || weight != 0 {
				named = true
				accepted[mediaType] = true
			} else if !accepted[mediaType] {
				accepted[mediaType] = false
			}
		}
	}
	accepts := func(mediaType string) bool {
		for _, pattern := range []string{mediaType, "application/*", "*/*"} { // the most specific match decides
			if ok, listed := accepted[pattern]; listed {
				return ok
			}
		}
		return !named
	}
	json = accepts(MediaJSON)
	return json, accepted[MediaNDJSON] || !json && accepts(MediaNDJSON), nil
}
