package find

import (
	"encoding/base64"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
)

const (
	someV1   = "bafybeigdyrzt5sfp7udm7hu76uh7y26nf3efuylqabf3oclgtqy55fbzdi"
	someV0   = "QmbWqxBEKC3P8tqsKc98xmWNzrzDtRLMiMPL8wBuTGsMnR"
	someKey  = "12D3KooWPjceQrSwdWXPyLLeABRXmuqt69Rg3sBYbU1Nft9HyQ6X"
	somePath = "a dir/b%c"
)

// pastedCIDs lists ways in which a user might write the same CID. The field below is the file path that follows the CID in text, if any.
var pastedCIDs = []struct{ text, below string }{
	{someV1, ""},
	{" \t" + someV1 + "\u00a0\r\n", ""},
	{strings.ToUpper(someV1), ""},
	{"B" + someV1[1:], ""},
	{someV0, ""},
	{cid.MustParse(someV1).Hash().HexString(), ""},
	{base64.StdEncoding.EncodeToString(cid.MustParse(someV1).Hash()), ""},
	{`"` + someV1 + `",`, ""},
	{"<https://ipfs.io/ipfs/" + someV1 + "/a>", "a"},
	{someV1 + ".", ""},
	{someV1 + "/" + somePath, somePath},
	{"/ipfs/" + someV1, ""},
	{"/ipfs/" + someV0 + "/", ""},
	{"/ipfs/" + someV1 + "?format=raw", ""},
	{"/ipfs/" + someV1 + "/#a", "#a"}, // not a URL, so # is part of the file name
	{"/ipfs/" + someV1 + "/*", "*"},
	{"/ipfs/" + someV1 + "/ipfs/" + exampleCID, "ipfs/" + exampleCID},
	{"ipfs://" + someV1, ""},
	{"IPFS://" + someV1 + "/" + url.PathEscape("a dir") + "/b%25c?filename=x#y", somePath},
	{"ipfs:/" + someV1, ""},
	{"ipfs:" + someV1, ""},
	{"ipfs://ipfs/" + someV0, ""},
	{"dweb:/ipfs/" + someV1, ""},
	{url.QueryEscape("ipfs://" + someV1), ""},
	{"https://ipfs.io/ipfs/" + someV1 + "/a/b?format=raw", "a/b"},
	{"ipfs.io/ipfs/" + someV1, ""},
	{"http://127.0.0.1:8080/ipfs/" + someV0 + "#top", ""},
	{"localhost:8080/ipfs/" + someV0, ""},
	{url.QueryEscape("https://ipfs.io/ipfs/" + someV1 + "?format=raw"), ""},
	{"https://" + someV1 + ".ipfs.dweb.link", ""},
	{"https://" + someV1 + ".ipfs.dweb.link/a/ipfs/b", "a/ipfs/b"},
	{"http://" + someV1 + ".ipfs.localhost:8080/?x=/ipfs/y", ""},
	{strings.ToUpper(someV1) + ".IPFS.dweb.link/", ""},
	{"https://api.cid.contact/cid/" + someV1, ""},
}

func TestCIDInputAcceptsCommonForms(t *testing.T) {
	want := cid.MustParse(someV1).Hash().HexString()
	for _, p := range pastedCIDs {
		c, below, err := ParseCID(p.text)
		if err != nil || c.Hash().HexString() != want || below != p.below {
			t.Errorf("%q: got %v and path %q, %v; want path %q", p.text, c, below, err, p.below)
		}
		if mh, err := ParseKey(p.text); (err == nil) != (p.below == "") || err == nil && mh.HexString() != want {
			t.Errorf("%q as the key of a block: got %v, %v", p.text, mh, err)
		}
	}
}

// notCIDs lists inputs that users may mistake for a CID. It maps each input to the words with which the error message must describe it.
var notCIDs = map[string]string{
	someKey:                     "a peer ID",
	"https://x/ipfs/" + someKey: "a peer ID",
	"k51qzi5uqu5dlvj2baxnqndepeb86cbk3ng7n3i46uzyxzyqj2xjonzllnv0v8": "a peer ID",
	"/ipns/docs.ipfs.tech":                   "an IPNS name",
	"ipns://docs.ipfs.tech/a":                "an IPNS name",
	"https://en-x-org.ipns.dweb.link":        "an IPNS name",
	"https://example.com/a":                  "a URL without /ipfs/CID",
	"/ip4/127.0.0.1/tcp/4001/p2p/" + someKey: "a multiaddr",
	"":                                       "neither",
	"/":                                      "neither",
	"/ipfs/":                                 "neither",
	"photos.tar":                             "neither",
	"\u0130\u0130.ipfs.x":                    "neither",
	"%zz":                                    "neither",
	strings.Repeat("Q", 10_000):              "neither",
}

func TestCIDInputErrorNamesWhatWasGiven(t *testing.T) {
	for text, want := range notCIDs {
		if c, _, err := ParseCID(text); err == nil || !strings.Contains(err.Error(), " is "+want) || len(err.Error()) > 300 {
			t.Errorf("%.100q: got %v, %v, want an error with %q", text, c, err, want)
		}
	}
}

// TestPastedCIDsAreAnswered checks that every route that takes a key accepts all of pastedCIDs.
func TestPastedCIDsAreAnswered(t *testing.T) {
	mh := cid.MustParse(someV1).Hash()
	for _, frontend := range []bool{false, true} {
		f := byKey{string(mh): {results: []ProviderResult{result("a", bitswap, provider)}}}
		srv := httptest.NewServer(NewHandler(f, Config{Frontend: frontend}))
		defer srv.Close()
		for _, p := range pastedCIDs {
			for path, escape := range map[string]func(string) string{"/cid/": url.PathEscape, "/multihash/": url.PathEscape, "/?q=": url.QueryEscape} {
				if resp, body := get(t, srv, path+escape(p.text), ""); resp.StatusCode != 200 {
					t.Errorf("%s%q: %d %.100q", path, p.text, resp.StatusCode, body)
				}
			}
		}
		// A user may also append an unescaped URL to the server's address.
		if resp, body := get(t, srv, "/cid/ipfs://"+someV1+"/a", ""); resp.StatusCode != 200 {
			t.Errorf("a URL in the path: %d %q", resp.StatusCode, body)
		}
		for _, path := range []string{"/cid/", "/?q="} {
			if resp, body := get(t, srv, path+someKey, ""); resp.StatusCode != 400 || !strings.Contains(body, "is a peer ID") {
				t.Errorf("%s with a peer ID: %d %q", path, resp.StatusCode, body)
			}
		}
	}
}

func FuzzParseCID(f *testing.F) {
	for _, p := range pastedCIDs {
		f.Add(p.text)
	}
	for text := range notCIDs {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, s string) {
		c, _, err := ParseCID(s)
		if err != nil {
			return
		}
		if again, below, err := ParseCID(c.String()); err != nil || below != "" || !again.Equals(c) {
			t.Fatalf("%q is %s, which is %s and path %q, %v", s, c, again, below, err)
		}
	})
}
