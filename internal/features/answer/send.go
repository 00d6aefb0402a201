package answer

import (
	"bytes"
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

const (
	// minCompressedSize is the size from which a body is worth compressing.
	minCompressedSize = 4 << 10

	// The writing of bodies larger than pacingThreshold bytes is rate-limited. Such a body is written in pieces of
	// pacedPiece bytes, and all such bodies share a rate of pacedBytesPerCPU bytes per second for each CPU. Copying
	// data at that rate takes a few percent of the CPU time.
	pacingThreshold  = 256 << 10
	pacedPiece       = 32 << 10
	pacedBurst       = 256 << 10
	pacedBytesPerCPU = 32 << 20
	// pacedWriters is the number of pieces per CPU that wait for that rate in order of arrival.
	pacedWriters = 4
)

// Answer is the encoded outcome of a lookup. Several requests may share it, so it must not be modified.
type Answer struct {
	Body []byte
	// Count is the number of records in Body.
	Count int
	// LeftOut is the value of HeaderLeftOut, or empty if the answer is not truncated.
	LeftOut string
	// Source is set if all records come from the fallback index; see HeaderSource.
	Source string
	// Filtered is true if the query's filters excluded some records of the multihash.
	Filtered bool
	// Err is the Finder's error. If the answer has records and was not streamed, Err is either nil or a
	// *find.PartialError.
	Err error
	// Streamed is set if the response has already been written.
	Streamed bool

	throttle *throttle // nil means clientThrottle
	compress sync.Once
	gzipped  []byte
}

// Encoding says how Send writes a body.
type Encoding int

const (
	// JSON is an uncompressed JSON body.
	JSON Encoding = iota
	// CompressedJSON is JSON that is compressed if it is large and the client accepts gzip.
	CompressedJSON
	// NDJSON is an uncompressed NDJSON body.
	NDJSON
)

// These header values are shared by all responses, so handlers must not modify them.
var (
	typeNDJSON = []string{api.MediaNDJSON}
	noSniff    = []string{"nosniff"}
)

func setNDJSON(header http.Header) {
	header["Content-Type"] = typeNDJSON
	header["X-Content-Type-Options"] = noSniff
}

// Send writes the answer with status 200. The caller sets the cache headers.
func (a *Answer) Send(w http.ResponseWriter, r *http.Request, encoding Encoding) {
	header := w.Header()
	if a.LeftOut != "" {
		header.Set(HeaderLeftOut, a.LeftOut)
		header.Add("Access-Control-Expose-Headers", HeaderLeftOut)
	}
	markSource(header, a.Source)
	body := a.Body
	if len(body) >= minCompressedSize {
		// Keep Vary on a single header line, because nginx before 1.23 honours only the last Vary line. Add
		// Accept-Encoding even for NDJSON, which is never compressed. If the JSON and NDJSON responses for one URL had
		// different Vary headers, they would evict each other from nginx's cache.
		if vary := header.Get("Vary"); vary != "" {
			header.Set("Vary", vary+", Accept-Encoding")
		} else if encoding == CompressedJSON {
			header.Set("Vary", "Accept-Encoding")
		}
		if encoding == CompressedJSON && httpheader.AcceptsGzip(r) {
			header.Set("Content-Encoding", "gzip")
			body = a.compressed()
		}
		header.Set("Content-Length", strconv.Itoa(len(body)))
		api.ChargeBytes(r, len(a.Body))
	}
	if encoding == NDJSON {
		setNDJSON(header)
		w.WriteHeader(http.StatusOK)
	} else {
		api.JSONBytes(w, http.StatusOK, nil)
	}
	l := a.throttle
	if l == nil {
		l = clientThrottle
	}
	l.write(w, r, body, len(a.Body))
}

var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for an invalid level
	return w
}}

func (a *Answer) compressed() []byte {
	a.compress.Do(func() {
		var b bytes.Buffer
		w := gzipWriters.Get().(*gzip.Writer)
		defer gzipWriters.Put(w)
		w.Reset(&b)
		// Writing to memory cannot fail.
		_, _ = w.Write(a.Body)
		_ = w.Close()
		w.Reset(nil)
		a.gzipped = b.Bytes()
	})
	return a.gzipped
}

// write sends a response body, at a limited rate if it is large. size is the body's uncompressed length. write ignores
// errors, which mean that the client has disconnected.
func (l *throttle) write(w http.ResponseWriter, r *http.Request, body []byte, size int) {
	if size <= pacingThreshold || r.Method == http.MethodHead {
		_, _ = w.Write(body)
		return
	}
	control := http.NewResponseController(w)
	for pieces := (size + pacedPiece - 1) / pacedPiece; pieces > 0; pieces-- {
		// Skip the rate limit while the server is shutting down, because it must finish quickly.
		if !api.Draining(r.Context()) && l.awaitPiece(r.Context()) != nil {
			panic(http.ErrAbortHandler)
		}
		_ = control.SetWriteDeadline(time.Now().Add(api.WriteTimeout))
		n := len(body) / pieces
		if _, err := w.Write(body[:n]); err != nil {
			return
		}
		body = body[n:]
	}
}

// awaitPiece waits until the client of ctx may be sent another piece of a large body.
func (l *throttle) awaitPiece(ctx context.Context) error {
	if err := l.writers.Enter(ctx); err != nil {
		return err
	}
	defer l.writers.Leave()
	return l.bytes.WaitN(ctx, pacedPiece)
}
