package fastpath

import (
	"bufio"
	"bytes"
	"encoding/json"
	"net/http"
	"testing"

	"golang.org/x/net/http/httpguts"
)

// TestPlainLookupsAreReadQuickly checks that the fast path handles the requests of common clients, without falling back to net/http.
func TestPlainLookupsAreReadQuickly(t *testing.T) {
	for _, raw := range []string{
		"GET /cid/bafybeib HTTP/1.1\r\nHost: localhost:3000\r\nUser-Agent: Go-http-client/1.1\r\nAccept: application/x-ndjson\r\nAccept-Encoding: gzip\r\n\r\n",
		"GET /routing/v1/providers/bafy?filter-protocols=unknown,transport-bitswap HTTP/1.1\r\nHost: a.example\r\nConnection: keep-alive\r\n\r\n",
		"GET /multihash/Qmabc HTTP/1.1\r\nHost: [::1]:3000\r\n\r\n",
	} {
		if size := readBoth(t, []byte(raw+"next")); size != len(raw) {
			t.Errorf("%q: %d bytes are read, want %d", raw, size, len(raw))
		}
	}
}

// readBoth parses raw with the fast path, and returns the number of bytes consumed, or 0 if the fast path declines the request. If it
// accepts the request, readBoth checks that net/http parses it identically.
func readBoth(t *testing.T, raw []byte) (size int) {
	t.Helper()
	q := newParser(t.Context(), "")
	r, size := q.parse(raw)
	if size == 0 {
		return 0
	}
	in := bufio.NewReaderSize(bytes.NewReader(raw), len(raw)+16)
	parsed, err := http.ReadRequest(in)
	if err != nil {
		t.Fatalf("%q: net/http says %v", raw, err)
	}
	if !httpguts.ValidHostHeader(r.Host) { // the server of net/http checks this, but ReadRequest does not
		t.Fatalf("%q: accepted the invalid host %q", raw, r.Host)
	}
	if r.Header["Pragma"] != nil && r.Header["Cache-Control"] == nil { // only net/http derives Cache-Control from Pragma; see doc.go
		parsed.Header.Del("Cache-Control")
	}
	text := func(r *http.Request) string {
		b, _ := json.Marshal([]any{r.Method, r.URL, r.RequestURI, r.Header, r.Host, r.ContentLength, r.Close})
		return string(b)
	}
	if text(r) != text(parsed) || in.Buffered() != len(raw)-size {
		t.Fatalf("%q: read %s and left %d, want %s and %d", raw, text(r), len(raw)-size, text(parsed), in.Buffered())
	}
	return size
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("GET /cid/x?a=b HTTP/1.1\r\nHost: a.example:1\r\nAccept: */*\r\nX-A:\r\nConnection: keep-alive\r\n\r\nGET"))
	f.Add([]byte("GET /cid/x HTTP/1.1\r\nHost: \u0161.example\r\n\r\n"))
	f.Fuzz(func(t *testing.T, raw []byte) { readBoth(t, raw) })
}
