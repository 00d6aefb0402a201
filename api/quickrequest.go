package api

import (
	"bytes"
	"context"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// quickPaths lists the path prefixes of lookups, which make up nearly all requests on a busy server.
var quickPaths = []string{"/cid/", "/multihash/", "/routing/v1/providers/"}

// maxQuickHeaders is the maximum number of header lines in a request on the fast path.
const maxQuickHeaders = 32

// quickRequest parses the requests of one connection. A client usually sends identical headers with every request, so
// the parsed headers are cached and reused. Handlers must not retain a request or modify its headers.
type quickRequest struct {
	lines []byte       // raw header lines of the previous request
	plain http.Request // template with the parsed headers and the fields that all requests share
	now   http.Request
	url   url.URL
}

func newQuickRequest(ctx context.Context, remote string) quickRequest {
	return quickRequest{plain: *(&http.Request{Method: http.MethodGet, Proto: "HTTP/1.1", ProtoMajor: 1,
		ProtoMinor: 1, Body: http.NoBody, RemoteAddr: remote}).WithContext(ctx)}
}

// parse parses a simple lookup at the start of b: an HTTP/1.1 GET of a path in quickPaths, with no body, upgrade or
// other unusual feature. size is the length of the request in bytes. It is 0 if b starts with anything else, including
// an incomplete request, which must then be left to net/http. r is valid until the next call.
func (q *quickRequest) parse(b []byte) (r *http.Request, size int) {
	rest, ok := bytes.CutPrefix(b, []byte("GET "))
	if !ok {
		return r, 0
	}
	end := bytes.IndexByte(rest, ' ')
	if end < 0 {
		return r, 0
	}
	target := rest[:end]
	if rest, ok = bytes.CutPrefix(rest[end:], []byte(" HTTP/1.1\r\n")); !ok || !quickTarget(target) {
		return r, 0
	}
	end = bytes.Index(rest, []byte("\r\n\r\n"))
	if end < 0 {
		return r, 0
	}
	if lines := rest[:end+2]; !bytes.Equal(lines, q.lines) {
		if !q.read(lines) {
			q.lines = q.lines[:0]
			return r, 0
		}
		q.lines = append(q.lines[:0], lines...) // copy, because the caller reuses b
	}
	uri := string(target)
	path, query, _ := strings.Cut(uri, "?")
	q.url = url.URL{Path: path, RawQuery: query, ForceQuery: query == "" && len(path) < len(uri)}
	q.now = q.plain
	q.now.URL, q.now.RequestURI = &q.url, uri
	return &q.now, len(b) - len(rest) + end + 4
}

// quickTarget reports whether a request target is a lookup whose path needs no decoding or cleaning. Such a path
// contains only letters, digits and single slashes.
func quickTarget(target []byte) bool {
	path, query, _ := bytes.Cut(target, []byte("?"))
	if !slices.ContainsFunc(quickPaths, func(p string) bool { return bytes.HasPrefix(path, []byte(p)) }) {
		return false
	}
	for i, c := range path {
		if c == '/' && i > 0 && path[i-1] == '/' || c != '/' && !alphanumeric(c) {
			return false
		}
	}
	for _, c := range query {
		if c <= ' ' || c >= 0x7f || c == '#' {
			return false
		}
	}
	return true
}

func alphanumeric(c byte) bool {
	return '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// read parses header lines into q.plain. It returns false if they are invalid or unsupported on the fast path.
func (q *quickRequest) read(lines []byte) bool {
	header, host := make(http.Header), ""
	for n := 0; len(lines) > 0; n++ {
		line, others, _ := bytes.Cut(lines, []byte("\r\n"))
		lines = others
		name, value, ok := bytes.Cut(line, []byte(":"))
		if !ok || n == maxQuickHeaders || !httpguts.ValidHeaderFieldValue(string(value)) || !httpguts.ValidHeaderFieldName(string(name)) {
			return false
		}
		key, text := textproto.CanonicalMIMEHeaderKey(string(name)), string(bytes.Trim(value, " \t"))
		switch key {
		case "Content-Length", "Transfer-Encoding", "Expect", "Upgrade", "Trailer":
			return false
		case "Connection":
			if !strings.EqualFold(text, "keep-alive") {
				return false
			}
		case "Host":
			if host != "" || text == "" ||
				strings.ContainsFunc(text, func(r rune) bool { return !alphanumeric(byte(r)) && !strings.ContainsRune(".:-[]", r) }) {
				return false
			}
			host = text
			continue
		}
		header[key] = append(header[key], text)
	}
	if host == "" {
		return false
	}
	q.plain.Header, q.plain.Host = header, host
	return true
}
