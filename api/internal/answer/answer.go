// Package answer contains the response code that the find API and the Delegated Routing API share. It collects lookup
// results, streams them as NDJSON, and reports errors and incomplete results to clients.
package answer

import (
	"errors"
	"iter"
	"net/http"
	"time"

	"github.com/klauspost/compress/gzhttp"
	"github.com/klauspost/compress/gzip"

	"github.com/signpost-index/signpost/api"
)

// These headers are re-exported and documented by package find.
const (
	HeaderPartial = "X-Signpost-Partial"
	HeaderDenied  = "X-Signpost-Denied"
)

// ErrUnavailable is re-exported as find.ErrUnavailable.
var ErrUnavailable = errors.New("unavailable")

type (
	// isDenied matches *find.DeniedError, which this package cannot import.
	isDenied interface {
		error
		Answer(http.ResponseWriter)
		Trailer() string
	}
	// isPartial matches *find.PartialError, which this package cannot import.
	isPartial interface {
		error
		Header() string
	}
)

// Gather collects the results of a lookup until take rejects one, in which case full is true. If the lookup fails,
// Gather returns the error and the results that preceded it.
func Gather[R any](found iter.Seq2[R, error], take func(*R) bool) (results []R, full bool, err error) {
	for r, err := range found {
		if err != nil {
			return results, false, err
		}
		if !take(&r) {
			return results, true, nil
		}
		results = append(results, r)
	}
	return results, false, nil
}

// Buffer returns an empty slice in which to build the data for the first Write to w. Call it after WriteHeader.
func Buffer(w http.ResponseWriter) []byte {
	if w, ok := w.(interface{ AvailableBuffer() []byte }); ok {
		return w.AvailableBuffer()
	}
	return make([]byte, 0, 512)
}

// MarkPartial sets the headers of a partial response. They name the backends that did not respond, and disable caching.
func MarkPartial(header http.Header, missing string) {
	header.Set("Cache-Control", "no-store")
	header.Set(HeaderPartial, missing)
	header.Set("Access-Control-Expose-Headers", HeaderPartial+", Retry-After")
}

// Refuse writes the error response for a lookup that has no usable results, and returns the outcome:
//
//   - "denied" (410) if a denylist blocks the lookup;
//   - "undecided" (503) if backends were unavailable;
//   - "failed" (500) for any other error.
func Refuse(w http.ResponseWriter, err error) (outcome string) {
	if denied, ok := errors.AsType[isDenied](err); ok {
		denied.Answer(w)
		return "denied"
	}
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	if !errors.Is(err, ErrUnavailable) {
		api.Error(w, http.StatusInternalServerError, "")
		return "failed"
	}
	header.Set("Retry-After", "5")
	text := "undecided"
	if partial, ok := errors.AsType[isPartial](err); ok {
		names := partial.Header()
		header.Set(HeaderPartial, names)
		text += ": no answer from " + names
	}
	api.Error(w, http.StatusServiceUnavailable, text)
	return "undecided"
}

// Many is the number of results from which a response may be worth compressing.
const Many = 10

// Compressed calls send to write the response, and compresses it if it is at least 4 KiB and the client accepts gzip.
func Compressed(w http.ResponseWriter, r *http.Request, send http.HandlerFunc) {
	compressed(send)(w, r)
}

// NewWrapper fails only if an option is invalid.
var compressed, _ = gzhttp.NewWrapper(gzhttp.MinSize(4<<10), gzhttp.CompressionLevel(gzip.BestSpeed), gzhttp.EnableZstd(false))

// Lines streams the response to a lookup as NDJSON, flushing after each line.
type Lines struct {
	http.ResponseWriter
	Begun bool // the header has been written
	ctl   *http.ResponseController
	note  func(outcome string, err error)
}

// NewLines returns a Lines that writes to w. If the response ends with an error, End passes it to note.
func NewLines(w http.ResponseWriter, note func(outcome string, err error)) *Lines {
	return &Lines{ResponseWriter: w, ctl: http.NewResponseController(w), note: note}
}

// Begin writes the header if it has not been written yet. Set trailers if the response may end with trailers. They must
// be declared in advance, because proxies drop undeclared ones.
func (l *Lines) Begin(cacheControl string, trailers bool) {
	if l.Begun {
		return
	}
	l.Begun = true
	header := l.Header()
	header.Set("Content-Type", api.MediaNDJSON)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Cache-Control", cacheControl)
	if trailers {
		header.Set("Trailer", HeaderPartial+", "+HeaderDenied)
	}
	l.WriteHeader(http.StatusOK)
}

// Send writes and flushes one line. It returns false if the client has disconnected.
func (l *Lines) Send(line []byte) bool {
	// A stream may outlast WriteTimeout, so each line gets a new deadline. The error is ignored because not every
	// ResponseWriter supports deadlines.
	_ = l.ctl.SetWriteDeadline(time.Now().Add(api.WriteTimeout))
	if _, err := l.Write(line); err != nil {
		return false
	}
	return l.ctl.Flush() == nil
}

// End finishes the response and reports err, if it is not nil, to the client. If the header has not been written, End
// calls Refuse. Otherwise it reports a denial or a partial result in a trailer. For any other error it aborts the
// connection by panicking, so that the client cannot mistake the response for a complete one.
func (l *Lines) End(err error) {
	var denied isDenied
	var partial isPartial
	switch {
	case err == nil:
	case !l.Begun:
		l.note(Refuse(l.ResponseWriter, err), err)
	case errors.As(err, &denied):
		l.Header().Set(http.TrailerPrefix+HeaderDenied, denied.Trailer())
		l.note("denied", err)
	case errors.As(err, &partial):
		l.Header().Set(http.TrailerPrefix+HeaderPartial, partial.Header())
		l.note("partial", err)
	default:
		l.note("failed", err)
		panic(http.ErrAbortHandler)
	}
}
