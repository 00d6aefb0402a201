// Package answer has what the find API and Delegated Routing share: it reads what a lookup finds,
// sends it as lines, and tells clients why there is no more.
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

// Package find has these names too, and describes them.
const (
	HeaderPartial = "X-Signpost-Partial"
	HeaderDenied  = "X-Signpost-Denied"
)

// ErrUnavailable is find.ErrUnavailable.
var ErrUnavailable = errors.New("unavailable")

type (
	// isDenied is a *find.DeniedError.
	isDenied interface {
		error
		Answer(http.ResponseWriter)
		Trailer() string
	}
	// isPartial is a *find.PartialError.
	isPartial interface {
		error
		Header() string
	}
)

// Gather reads the results of a lookup as long as take returns true. full says that there are
// more. With an error the results are those that came before it.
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

// Buffer returns an empty slice for the first Write to w, whose header is written.
func Buffer(w http.ResponseWriter) []byte {
	if w, ok := w.(interface{ AvailableBuffer() []byte }); ok {
		return w.AvailableBuffer()
	}
	return make([]byte, 0, 512)
}

// MarkPartial says in the header of an answer with results which backends did not answer, and
// that the answer is not to be kept.
func MarkPartial(header http.Header, missing string) {
	header.Set("Cache-Control", "no-store")
	header.Set(HeaderPartial, missing)
	header.Set("Access-Control-Expose-Headers", HeaderPartial+", Retry-After")
}

// Refuse answers a lookup for an err that leaves nothing to answer with: 410 if a denylist
// forbids the answer, 503 if it is only that others did not answer, else 500. It returns which
// of these it is: "denied", "undecided" or "failed".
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

// Many results may be an answer that is worth compressing.
const Many = 10

// Compressed has send answer. Some KB or more are compressed, if the client takes that.
func Compressed(w http.ResponseWriter, r *http.Request, send http.HandlerFunc) {
	compressed(send)(w, r)
}

// The error is that of an option.
var compressed, _ = gzhttp.NewWrapper(gzhttp.MinSize(4<<10), gzhttp.CompressionLevel(gzip.BestSpeed), gzhttp.EnableZstd(false))

// Lines writes the answer to a lookup as NDJSON, each line as it comes.
type Lines struct {
	http.ResponseWriter
	Begun bool // the header is written
	ctl   *http.ResponseController
	note  func(outcome string, err error)
}

// NewLines writes nothing yet. End calls note if the answer ends with an error.
func NewLines(w http.ResponseWriter, note func(outcome string, err error)) *Lines {
	return &Lines{ResponseWriter: w, ctl: http.NewResponseController(w), note: note}
}

// Begin writes the header, unless it is written. Trailers may come only if they are announced:
// proxies drop others.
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

// Send writes and flushes a line. It is false if the client has gone.
func (l *Lines) Send(line []byte) bool {
	// A stream may last longer than one answer may; each line gets the time
	// of one. Not every ResponseWriter has deadlines, and none need have them.
	_ = l.ctl.SetWriteDeadline(time.Now().Add(api.WriteTimeout))
	if _, err := l.Write(line); err != nil {
		return false
	}
	return l.ctl.Flush() == nil
}

// End ends the answer. If err is not nil, it says why the lines may lack others, or should not
// have been sent: in a trailer, or, if this node failed, with a connection cut off before its
// end, which no client takes for a full answer. Without lines it is Refuse.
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
