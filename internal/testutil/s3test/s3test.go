// Package s3test makes a fake S3 server as strict about uploads as Amazon S3. It is for tests only. The server enforces
// a size limit, and the checksums that Object Lock requires.
package s3test

import (
	"fmt"
	"io"
	"net/http"
)

// MaxRequestBytes is the largest upload request that Strict accepts. It stands in for the 5 GiB limit of S3.
const MaxRequestBytes = 17 << 20

// Strict wraps an S3 server so that it behaves like a bucket with Object Lock and a size limit. It rejects each PUT, of
// an object or of a part, that has no Content-MD5 header or is larger than MaxRequestBytes. The wrapped server is
// expected to compare the header with the body.
func Strict(server http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut && r.ContentLength > MaxRequestBytes:
			Reject(w, r, http.StatusBadRequest, "EntityTooLarge")
		case r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "":
			Reject(w, r, http.StatusBadRequest, "MissingContentMD5")
		default:
			server.ServeHTTP(w, r)
		}
	})
}

// Reject reads the request to its end and answers with an S3 error.
func Reject(w http.ResponseWriter, r *http.Request, status int, code string) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, code)
}
