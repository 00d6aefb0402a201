package publisher

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// An uncachedTransport gets current answers through a CDN like that of cid.contact, which keeps every response to a GET for minutes,
// including 404, and ignores the query string and the request's cache directives. It also keeps the publisher's early 404s away from
// clients.
//
// It writes the identifier at the end of a path in hexadecimal, in which each letter may have either case. The spelling changes once per
// second, so that the CDN still absorbs faster polls.
type uncachedTransport struct {
	base    http.RoundTripper
	seed    uint64
	refused sync.Map // the routes that do not accept such spellings, such as /multihash/ of an old indexstar
}

// uncached returns a copy of hc that uses an uncachedTransport, or nil if hc is nil.
func uncached(hc *http.Client) *http.Client {
	if hc == nil {
		return nil
	}
	transport := &uncachedTransport{base: hc.Transport, seed: rand.Uint64()}
	if transport.base == nil {
		transport.base = api.NewHTTPClient().Transport
	}
	client := *hc
	client.Transport = transport
	return &client
}

func (t *uncachedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	dir, name := path.Split(r.URL.Path)
	spelling := hexSpelling(dir, name)
	_, isRefused := t.refused.Load(dir)
	if r.Method != http.MethodGet || spelling == "" || isRefused {
		return t.base.RoundTrip(r)
	}
	respelled := r.Clone(r.Context())
	respelled.URL.Path, respelled.URL.RawPath = dir+t.mixCase(spelling), ""
	resp, err := t.base.RoundTrip(respelled)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusBadRequest {
		t.refused.Store(dir, true)
		_ = resp.Body.Close()
		return t.base.RoundTrip(r)
	}
	resp.Request = r // messages show the usual spelling
	return resp, nil
}

// hexSpelling returns the hexadecimal form of the identifier at the end of a path, or "" if the path has none.
func hexSpelling(dir, name string) string {
	const multibaseHex = "f"
	switch {
	case strings.HasSuffix(dir, "/providers/"):
		if id, err := userinput.PeerID(name); err == nil {
			return multibaseHex + hex.EncodeToString(peer.ToCid(id).Bytes())
		}
	case strings.HasSuffix(dir, adstatus.Path+"ad/"):
		if ad, err := userinput.CID(name); err == nil {
			return multibaseHex + hex.EncodeToString(ad.Bytes())
		}
	case strings.HasSuffix(dir, "/multihash/"):
		if key, err := userinput.Base58Multihash(name); err == nil {
			return key.HexString()
		}
	}
	return ""
}

// mixCase changes the case of some letters after the first, which may be a multibase prefix.
func (t *uncachedTransport) mixCase(spelling string) string {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], t.seed)
	binary.BigEndian.PutUint64(seed[8:], uint64(time.Now().Unix()))
	random := rand.NewChaCha8(seed)
	return spelling[:1] + strings.Map(func(letter rune) rune {
		if random.Uint64()%2 == 0 {
			return unicode.ToUpper(letter)
		}
		return letter
	}, spelling[1:])
}
