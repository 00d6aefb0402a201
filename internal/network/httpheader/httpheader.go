// Package httpheader parses HTTP headers.
package httpheader

import (
	"net/http"
	"strconv"
	"strings"
	"time"
)

// AcceptsGzip reports whether the request's Accept-Encoding header lists gzip with a weight above 0.
func AcceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		name, weight, weighted := strings.Cut(strings.ToLower(coding), ";")
		if strings.TrimSpace(name) == "gzip" {
			q, _ := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(weight), "q="), 64)
			return !weighted || q > 0
		}
	}
	return false
}

// RetryAfter returns the delay in the Retry-After header, which is a number of seconds or a date, but at most limit. It returns 0 if
// the header is absent or invalid.
func RetryAfter(header http.Header, limit time.Duration) time.Duration {
	value := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, limit)
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(time.Until(at), 0), limit)
	}
	return 0
}
