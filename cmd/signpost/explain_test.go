package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestStatusOfInconclusiveContent checks that an inconclusive lookup is not reported as "not found".
func TestStatusOfInconclusiveContent(t *testing.T) {
	for status, want := range map[int]string{http.StatusServiceUnavailable: "inconclusive", http.StatusNotFound: "not found", http.StatusGone: "taken down"} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			// The client detects the find API by looking up an invalid key, and expects this error.
			case strings.HasPrefix(r.URL.Path, "/multihash/0"), strings.HasPrefix(r.URL.Path, "/cid/0"):
				http.Error(w, "find: input is not a valid base58 or hex encoded multihash", http.StatusBadRequest)
			case strings.HasPrefix(r.URL.Path, "/providers"):
				_, _ = w.Write([]byte("[]"))
			default:
				http.Error(w, "no", status)
			}
		}))
		var out, errs bytes.Buffer
		code := run([]string{"signpost", "status", "--find", srv.URL, "bafkreigdcg7pksx2zk5336vrfsktjodlr4rbfz37qr3koc5xboxe5ekv24"}, &out, &errs)
		srv.Close()
		if code != exitFailed || errs.String() != "signpost: "+want+"\n" {
			t.Errorf("%d: status %d, %q, want %q; it says\n%s", status, code, errs.String(), want, out.String())
		}
	}
}
