package fallback

import (
	"math/rand/v2"
	"net/http"
	"path"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multibase"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// uniquePaths gives each lookup of a multihash a path that no cache has seen. A CDN may ignore the query string and the request's
// headers, as that of cid.contact does. The lookup becomes one of a CID with a random codec, which every index ignores.
type uniquePaths struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t uniquePaths) RoundTrip(r *http.Request) (*http.Response, error) {
	dir, name := path.Split(r.URL.Path)
	prefix, isLookup := strings.CutSuffix(dir, "/multihash/")
	mh, err := userinput.Base58Multihash(name)
	if !isLookup || err != nil { // the target of a redirect
		return t.next.RoundTrip(r)
	}
	codec := uint64(rand.Int64()) // a varint has at most 63 bits
	r = r.Clone(r.Context())
	r.URL.Path = prefix + "/cid/" + cid.NewCidV1(codec, mh).Encode(multibase.MustNewEncoder(multibase.Base16))
	r.URL.RawPath = ""
	return t.next.RoundTrip(r)
}
