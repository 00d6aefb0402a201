package relay

import (
	"context"
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/testutil/ownertest"
)

// counting is a Store that counts the multihashes it receives.
type counting struct{ mhs int }

func (*counting) Find(context.Context, multihash.Multihash) ([]Value, error) { return nil, nil }
func (c *counting) Put(_ context.Context, _ Value, mhs []multihash.Multihash) error {
	c.mhs += len(mhs)
	return nil
}
func (*counting) Remove(context.Context, peer.ID, []byte) error { return nil }

// TestEntriesAreBounded checks the limits on a request, and that invalid multihashes are skipped.
func TestEntriesAreBounded(t *testing.T) {
	entry := func(mh ...byte) string { return `"` + base64.StdEncoding.EncodeToString(mh) + `"` }
	long := entry(append([]byte{0, maxDigest + 1, 1}, make([]byte, maxDigest+1)...)...)
	for _, c := range []struct {
		entries string
		status  int
		taken   int
	}{
		{entry(0, 1, 7), http.StatusAccepted, 1},
		{strings.Repeat(entry(0, 0)+",", maxEntries-1) + entry(0, 0), http.StatusAccepted, maxEntries},
		{strings.Repeat(entry(0, 0)+",", maxEntries) + entry(0, 0), http.StatusBadRequest, 0},
		{entry(1) + `,"",null,` + long + "," + entry(0, 0), http.StatusAccepted, 1},
		{`"A"`, http.StatusBadRequest, 0},
		{`"` + strings.Repeat("A", maxBody) + `"`, http.StatusRequestEntityTooLarge, 0},
	} {
		var s counting
		r := ownertest.NewRequest(http.MethodPut, Path+"/ingest/12D3KooWDYAw5xDpSqkmFKbrUh84rsVmiCfAsh4u6i2aonDgjq6s/Y3R4",
			strings.NewReader(`{"entries":[`+c.entries+`],"metadata":"gBI="}`))
		r.Host = "127.0.0.1:3006"
		w := httptest.NewRecorder()
		NewHandler(&s, Config{}).ServeHTTP(w, r)
		if w.Code != c.status || s.mhs != c.taken {
			t.Errorf("%.40s: %d %s, %d multihashes taken; want %d and %d", c.entries, w.Code, w.Body, s.mhs, c.status, c.taken)
		}
	}
}
