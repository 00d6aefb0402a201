package fastpath

import (
	"bytes"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxBufferedBody is the largest body that is buffered until the handler returns, so that the response can be sent in a
// single write with a Content-Length.
const maxBufferedBody = 32 << 10

// ResponseWriter is the http.ResponseWriter of the fast path. It sends short responses in a single write. The
// package comment lists how it differs from the one of net/http.
type ResponseWriter struct {
	conn   net.Conn
	header http.Header

	status          int    // 0 until WriteHeader is called
	out             []byte // buffered output
	hasType         bool   // the handler set a Content-Type
	length          int    // Content-Length set by the handler, or -1
	body            int    // offset of the body in w.out; valid until w.headerDone is set
	written         int
	headerDone      bool // the header is complete, and is either buffered or sent
	chunked         bool
	closeAfter      bool // close the connection after this response
	deadlineChanged bool // the handler changed the write deadline
	failed          error
}

func (w *ResponseWriter) reset() {
	clear(w.header)
	*w = ResponseWriter{conn: w.conn, header: w.header, out: w.out[:0], length: -1}
}

// Header implements http.ResponseWriter.
func (w *ResponseWriter) Header() http.Header { return w.header }

// WriteHeader buffers the status line and the current headers. Only the first call has an effect.
func (w *ResponseWriter) WriteHeader(status int) {
	if w.status != 0 {
		return
	}
	w.status = status
	b := append(w.out, "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(status), 10)
	b = append(append(append(b, ' '), http.StatusText(status)...), "\r\nDate: "...)
	b = append(b, Date()...)
	b = append(b, "\r\n"...)
	for key, values := range w.header {
		switch key {
		case "Content-Length":
			if n, err := strconv.Atoi(values[0]); err == nil && n >= 0 {
				w.length = n
			}
			continue
		case "Content-Type":
			w.hasType = true
		case "Connection":
			w.closeAfter = w.closeAfter || strings.EqualFold(values[0], "close")
		case "Date", "Transfer-Encoding":
			continue
		}
		if strings.HasPrefix(key, http.TrailerPrefix) || w.isTrailer(key) {
			continue
		}
		for _, v := range values {
			b = appendHeader(b, key, v)
		}
	}
	w.out, w.body = b, len(b)
}

func appendHeader(b []byte, key, value string) []byte {
	if strings.IndexByte(value, '\r') >= 0 || strings.IndexByte(value, '\n') >= 0 {
		value = strings.NewReplacer("\r", " ", "\n", " ").Replace(value)
	}
	return append(append(append(append(b, key...), ": "...), value...), "\r\n"...)
}

// isTrailer reports whether the Trailer header declares key.
func (w *ResponseWriter) isTrailer(key string) bool {
	return slices.ContainsFunc(w.header["Trailer"], func(names string) bool {
		return slices.ContainsFunc(strings.Split(names, ","), func(n string) bool { return strings.EqualFold(strings.TrimSpace(n), key) })
	})
}

// hasBody reports whether the response's status permits a body.
func (w *ResponseWriter) hasBody() bool {
	return w.status >= 200 && w.status != http.StatusNoContent && w.status != http.StatusNotModified
}

// Write buffers b, or sends it if the response has been flushed or has outgrown the buffer.
func (w *ResponseWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	switch {
	case w.failed != nil:
		return 0, w.failed
	case !w.hasBody():
		return 0, http.ErrBodyNotAllowed
	case w.length >= 0 && w.written+len(b) > w.length:
		return 0, http.ErrContentLength
	}
	w.written += len(b)
	if !w.headerDone {
		w.out = append(w.out, b...)
		if len(w.out)-w.body > maxBufferedBody {
			w.finishHeader(false)
			return len(b), w.send()
		}
		return len(b), nil
	}
	w.appendBody(b)
	return len(b), w.send()
}

// AvailableBuffer returns an empty slice backed by the unused part of the output buffer. The caller can append to it
// and pass it to the next Write, which avoids an allocation.
func (w *ResponseWriter) AvailableBuffer() []byte { return w.out[len(w.out):] }

// appendBody appends part of the body to the output buffer, as a chunk if the response is chunked.
func (w *ResponseWriter) appendBody(b []byte) {
	switch {
	case len(b) == 0:
	case w.chunked:
		w.out = append(append(strconv.AppendInt(w.out, int64(len(b)), 16), "\r\n"...), b...)
		w.out = append(w.out, "\r\n"...)
	default:
		w.out = append(w.out, b...)
	}
}

// finishHeader completes the response header and frames the part of the body that is buffered so far. bodyComplete is
// true if the buffer holds the entire body.
func (w *ResponseWriter) finishHeader(bodyComplete bool) {
	w.headerDone = true
	body := w.out[w.body:]
	b := make([]byte, 0, 128) // the remaining header lines, to be inserted before the body
	if w.hasBody() {
		if !w.hasType && len(body) > 0 && w.header.Get("Content-Encoding") == "" {
			b = appendHeader(b, "Content-Type", http.DetectContentType(body))
		}
		switch {
		case w.length >= 0:
			b = appendLength(b, w.length)
		case bodyComplete && len(w.header["Trailer"]) == 0:
			b = appendLength(b, len(body))
		default:
			w.chunked = true
			b = append(b, "Transfer-Encoding: chunked\r\n"...)
		}
	}
	b = append(b, "\r\n"...)
	if !w.chunked || len(body) == 0 {
		w.out = slices.Insert(w.out, w.body, b...)
		return
	}
	body = bytes.Clone(body)
	w.out = append(w.out[:w.body], b...)
	w.appendBody(body)
}

func appendLength(b []byte, n int) []byte {
	return append(strconv.AppendInt(append(b, "Content-Length: "...), int64(n), 10), "\r\n"...)
}

func (w *ResponseWriter) send() error {
	if w.failed == nil && len(w.out) > 0 {
		_, w.failed = w.conn.Write(w.out)
	}
	w.out = w.out[:0]
	if cap(w.out) > 2*maxBufferedBody {
		w.out = nil // do not retain a large buffer on an idle connection
	}
	return w.failed
}

// FlushError sends the buffered output. It is called by http.ResponseController.
func (w *ResponseWriter) FlushError() error {
	w.WriteHeader(http.StatusOK)
	if !w.headerDone {
		w.finishHeader(false)
	}
	return w.send()
}

// Flush implements http.Flusher.
func (w *ResponseWriter) Flush() { _ = w.FlushError() }

// SetWriteDeadline sets the deadline for this response. It is called by http.ResponseController.
func (w *ResponseWriter) SetWriteDeadline(t time.Time) error {
	w.deadlineChanged = true
	return w.conn.SetWriteDeadline(t)
}

// end sends the rest of the response and reports whether the connection can serve another request.
func (w *ResponseWriter) end() bool {
	w.WriteHeader(http.StatusOK)
	if !w.headerDone {
		w.finishHeader(true)
	}
	if w.chunked {
		w.out = append(w.out, "0\r\n"...)
		for key, values := range w.header {
			name, prefixed := strings.CutPrefix(key, http.TrailerPrefix)
			if !prefixed && !w.isTrailer(key) {
				continue
			}
			for _, v := range values {
				w.out = appendHeader(w.out, name, v)
			}
		}
		w.out = append(w.out, "\r\n"...)
	}
	return w.send() == nil && !w.closeAfter && (w.length < 0 || w.written == w.length || !w.hasBody())
}
