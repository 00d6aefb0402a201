package publish

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/multiformats/go-multihash"
)

// These tests follow https://specs.ipfs.tech/http-gateways/trustless-gateway/.

// request sends a request with at most one header, given as "Name: value". It returns the response, its body, and any error from
// reading the body.
func request(t *testing.T, s *httptest.Server, method, path, header string) (*http.Response, []byte, error) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, s.URL+"/ipfs/"+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if name, value, ok := strings.Cut(header, ": "); ok {
		req.Header.Set(name, value)
	}
	resp, err := s.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp, body, err
}

// addPartialDirectory publishes the root block of a directory without the block of its only entry, "child".
func addPartialDirectory(t *testing.T, p *Publisher) cid.Cid {
	t.Helper()
	const unixfsDirectory = 1
	node, root := dagPB(pb(nil).varint(1, unixfsDirectory), pbLink{rawCID([]byte("missing")), "child", 7})
	add(t, p, tempFile(t, "partial.car", slices.Concat(carv1Head(root.Bytes()), section(root, node))))
	return root
}

func TestGatewayStatusCodesAndCacheHeaders(t *testing.T) {
	t.Parallel()
	p := open(t, testConfig(t.TempDir()))
	dir := add(t, p, write(t, map[string]string{"a": "hello"})).Roots[0].String()
	file, absent := rawCID([]byte("hello")).String(), rawCID([]byte("absent")).String()
	partial := addPartialDirectory(t, p).String()
	deletedPath := tempFile(t, "deleted.car", carV1([]byte("deleted")))
	deleted := add(t, p, deletedPath).Roots[0].String()
	if err := os.Remove(deletedPath); err != nil {
		t.Fatal(err)
	}
	unknownCodec := cid.NewCidV1(cid.GitRaw, rawCID([]byte("hello")).Hash()).String()
	shortHash, err := multihash.Sum([]byte("absent"), multihash.SHA2_256, 8)
	if err != nil {
		t.Fatal(err)
	}
	insecure := cid.NewCidV1(cid.Raw, shortHash).String()
	s := serve(t, p)

	for _, c := range []struct {
		path, header string
		status       int
	}{
		{file + "?format=raw", "", 200},
		{dir + "?format=car", "", 200},
		{dir + "/a?format=car", "", 200},
		{dir, "Accept: application/vnd.ipld.car", 200},
		{unknownCodec + "?format=raw", "", 200},
		{"bafkqaaa?format=raw", "", 200},
		{"bafkqaaa?format=car", "", 200},
		{file + "?format=raw", "Range: bytes=1-2", 206},
		{file + "?format=raw", "If-None-Match: *", 304},
		{dir + "?format=car", "If-None-Match: *", 304},

		{file, "", 400},
		{"nonsense?format=car", "", 400},
		{dir + "?format=car&dag-scope=some", "", 400},
		{dir + "?format=car&entity-bytes=2:1", "", 400},
		{dir + "?format=car&car-version=2", "", 400},
		{unknownCodec + "?format=car", "", 400},

		{absent + "?format=raw", "", 404},
		{absent + "?format=car", "", 404},
		{absent, "Accept: application/vnd.ipld.car", 404},
		{absent + "?format=car&dag-scope=block", "", 404},
		{absent + "/a?format=car", "", 404},
		{absent + "?format=raw", "If-None-Match: *", 404},
		{absent + "?format=car", "If-None-Match: *", 404},
		{insecure + "?format=raw", "", 404},
		{insecure + "?format=car", "", 404},
		{dir + "/b?format=car", "", 404},
		{dir + "/a/b?format=car", "", 404},
		{partial + "/child?format=car", "", 404},

		{file, "Accept: text/html", 406},
		{dir + "/a?format=raw", "", 406},
		{absent + "?format=raw", "Cache-Control: only-if-cached", 412},
		{absent + "?format=car", "Cache-Control: only-if-cached", 412},
		{file + "?format=raw", "Range: bytes=100-200", 416},
		{deleted + "?format=raw", "", 500},
		{deleted + "?format=car", "", 500},
	} {
		for _, method := range []string{http.MethodGet, http.MethodHead} {
			resp, body, err := request(t, s, method, c.path, c.header)
			name := method + " " + c.path + " " + c.header
			if resp.StatusCode != c.status || err != nil {
				t.Errorf("%s: status %d, error %v; want %d: %q", name, resp.StatusCode, err, c.status, body)
				continue
			}
			ok, wantCache := c.status < 400, "no-store"
			if ok {
				wantCache = "public, max-age=29030400, immutable"
			}
			if got := resp.Header.Get("Cache-Control"); got != wantCache {
				t.Errorf("%s: Cache-Control is %q, want %q", name, got, wantCache)
			}
			if got := resp.Header.Get("Etag"); (got != "") != ok {
				t.Errorf("%s: Etag is %q, want one only on success", name, got)
			}
			if got := resp.Header.Get("Content-Disposition"); c.status != 304 && strings.HasPrefix(got, "attachment") != ok {
				t.Errorf("%s: Content-Disposition is %q, want an attachment only on success", name, got)
			}
			if got := resp.Header.Get("Vary"); got != "Accept" {
				t.Errorf("%s: Vary is %q, want Accept", name, got)
			}
			if bytes.Contains(body, []byte(filepath.Dir(deletedPath))) {
				t.Errorf("%s: the response reveals a local path: %s", name, body)
			}
		}
	}
	if resp, _, _ := request(t, s, http.MethodGet, file+"?format=raw", "Cache-Control: only-if-cached"); resp.StatusCode != 200 {
		t.Errorf("only-if-cached for a published block: status %d, want 200", resp.StatusCode)
	}
	if resp, _, _ := request(t, s, http.MethodPost, file+"?format=raw", ""); resp.StatusCode != 405 {
		t.Errorf("POST: status %d, want 405", resp.StatusCode)
	}
}

// TestIncompleteCARIsAnIncompleteResponse requests a DAG that lacks a block. Reading the response must fail, so that an HTTP cache
// cannot store the partial CAR as the immutable CAR of that root.
func TestIncompleteCARIsAnIncompleteResponse(t *testing.T) {
	t.Parallel()
	p := open(t, testConfig(t.TempDir()))
	root := addPartialDirectory(t, p)
	resp, body, err := request(t, serve(t, p), http.MethodGet, root.String()+"?format=car", "")
	if resp.StatusCode != http.StatusOK || err == nil {
		t.Errorf("status %d, error %v; want 200 and an aborted body", resp.StatusCode, err)
	}
	r, err := carv2.NewBlockReader(bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if block, err := r.Next(); err != nil || block.Cid() != root {
		t.Errorf("first block is %v, error %v; want the root", block, err)
	}
}

func TestEntityBytesSelectOnlyTheNeededBlocks(t *testing.T) {
	t.Parallel()
	p := open(t, testConfig(t.TempDir()))
	root := add(t, p, tempFile(t, "file", []byte(randomBytes(1, 600_000)))).Roots[0] // a root and three leaves
	s := serve(t, p)
	for query, want := range map[string]int{
		"0:*":                          4,
		"0:10":                         2,
		"0:10&dag-scope=entity":        2,
		"-10:*":                        2,
		"300000:-100000":               2,
		"590000:9000000":               2,
		"-9000000:10":                  2,
		"9000000:*":                    1,
		"9000000:9000001":              1,
		"0:-9000000&dag-scope=entity":  1,
		"-10:10&dag-scope=entity":      1,
		"-9000000:-8000000":            1,
		"500000:-500000&dag-scope=all": 1,
	} {
		resp, body, err := request(t, s, http.MethodGet, root.String()+"?format=car&entity-bytes="+query, "")
		if resp.StatusCode != http.StatusOK || err != nil {
			t.Errorf("%s: status %d, error %v; want 200", query, resp.StatusCode, err)
			continue
		}
		r, err := carv2.NewBlockReader(bytes.NewReader(body))
		got := -1
		for ; err == nil; got++ {
			_, err = r.Next()
		}
		if got != want || err != io.EOF {
			t.Errorf("%s: %d blocks, then %v; want %d and EOF", query, got, err, want)
		}
	}
}
