// Package readkey derives the credential with which a frontend lists the members of a pool that has a pool file.
//
// A frontend also polls assigners that it has discovered, at addresses that may since belong to someone else. It therefore never sends
// its token, which may be an operator's. The read key is a one-way function of the token, and no admin port accepts it.
package readkey

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
)

// Header is the request header with the read key.
const Header = "X-Signpost-Read-Key"

// Of returns the read key for a token, given the token's SHA-256. Servers keep only that hash.
func Of(tokenHash [sha256.Size]byte) string {
	mac := hmac.New(sha256.New, tokenHash[:])
	mac.Write([]byte("signpost read key"))
	return hex.EncodeToString(mac.Sum(nil))
}

// Client returns a client like hc that sends the read key for the current token. It returns hc itself if token is nil.
func Client(hc *http.Client, token func() string) *http.Client {
	if token == nil {
		return hc
	}
	withKey := *hc
	withKey.Transport = transport{hc.Transport, token}
	return &withKey
}

type transport struct {
	next  http.RoundTripper
	token func() string
}

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(Header, Of(sha256.Sum256([]byte(t.token()))))
	return t.next.RoundTrip(r)
}
