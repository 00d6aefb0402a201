package fastpath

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

// lookupPaths lists the path prefixes of lookups, which make up nearly all requests on a busy server.
var lookupPaths = []string{"/cid/", "/multihash/", "/routing/v1/providers/"}

// maxHeaders is the maximum number of header lines in a request on the fast path.
const maxHeaders = 32

// parser parses the requests of one connection. A client usually sends identical headers with every request, so
// the parsed headers are cached and reused. Handlers must not retain a request or modify its headers.
type parser struct {
	lines    []byte       // raw header lines of the previous request
	template http.Request // the parsed headers and the fields that all requests share
	current  http.Request
	url      url.URL
}

func newParser(ctx context.Context, remote string) parser {
	return parser{template: *(&http.Request{Method: http.MethodGet, Proto: "HTTP/1.1", ProtoMajor: 1,
		ProtoMinor: 1, Body: http.NoBody, RemoteAddr: remote}).WithContext(ctx)}
}

// parse parses a simple lookup at the start of b: an HTTP/1.1 GET of a path in lookupPaths, with no body, upgrade or
// other unusual feature. It returns the request, which is valid until the next call, and the request's size in bytes.
// The size is 0 if b starts with anything else, including an incomplete request. The caller must then pass the
// connection to net/http.
func (p *parser) parse(b []byte) (r *http.Request, size int) {
	rest, ok := bytes.CutPrefix(b, []byte("GET "))
	if !ok {
		return nil, 0
	}
	end := bytes.IndexByte(rest, ' ')
	if end < 0 {
		return nil, 0
	}
	target := rest[:end]
	rest, ok = bytes.CutPrefix(rest[end:], []byte(" HTTP/1.1\r\n"))
	if !ok || !simpleTarget(target) {
		return nil, 0
	}
	end = bytes.Index(rest, []byte("\r\n\r\n"))
	if end < 0 {
		return nil, 0
	}
	if lines := rest[:end+2]; !bytes.Equal(lines, p.lines) {
		if !p.parseHeader(lines) {
			p.lines = p.lines[:0]
			return nil, 0
		}
		p.lines = append(p.lines[:0], lines...) // copy, because the caller reuses b
	}
	uri := string(target)
	path, query, _ := strings.Cut(uri, "?")
	p.url = url.URL{Path: path, RawQuery: query, ForceQuery: query == "" && len(path) < len(uri)}
	p.current = p.template
	p.current.URL, p.current.RequestURI = &p.url, uri
	return &p.current, len(b) - len(rest) + end + 4
}

// simpleTarget reports whether a request target is a lookup whose path needs no decoding or cleaning. Such a path
// contains only letters, digits and single slashes.
func simpleTarget(target []byte) bool {
	path, query, _ := bytes.Cut(target, []byte("?"))
	if !slices.ContainsFunc(lookupPaths, func(prefix string) bool { return bytes.HasPrefix(path, []byte(prefix)) }) {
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

// simpleHost reports whether host is not empty and contains only the ASCII characters of an ordinary name or IP address
// with an optional port.
func simpleHost(host string) bool {
	for _, c := range []byte(host) {
		if !alphanumeric(c) && strings.IndexByte(".:-[]", c) < 0 {
			return false
		}
	}
	return host != ""
}

func alphanumeric(c byte) bool {
	return '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// parseHeader parses header lines into p.template. It returns false if they are invalid or unsupported on the fast
// path.
func (p *parser) parseHeader(lines []byte) bool {
	header := make(http.Header)
	host := ""
	for n := 0; len(lines) > 0; n++ {
		line, others, _ := bytes.Cut(lines, []byte("\r\n"))
		lines = others
		name, value, ok := bytes.Cut(line, []byte(":"))
		if !ok || n == maxHeaders || !httpguts.ValidHeaderFieldValue(string(value)) || !httpguts.ValidHeaderFieldName(string(name)) {
			return false
		}
		key := textproto.CanonicalMIMEHeaderKey(string(name))
		text := string(bytes.Trim(value, " \t"))
		switch key {
		case "Content-Length", "Transfer-Encoding", "Expect", "Upgrade", "Trailer":
			return false
		case "Connection":
			if !strings.EqualFold(text, "keep-alive") {
				return false
			}
		case "Host":
			if host != "" || !simpleHost(text) {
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
	p.template.Header, p.template.Host = header, host
	return true
}
