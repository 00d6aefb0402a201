package main

import (
	"bytes"
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/compare"
)

// shelf is a fake index in which a single provider has a fixed list of multihashes.
type shelf struct {
	provider peer.ID
	has      []multihash.Multihash
	missing  *find.PartialError // returned for multihashes that the index does not have
	partial  *find.PartialError // returned after the result for multihashes that the index has
}

func (s shelf) Find(_ context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		if slices.ContainsFunc(s.has, func(h multihash.Multihash) bool { return bytes.Equal(h, mh) }) {
			if yield(find.ProviderResult{Provider: &peer.AddrInfo{ID: s.provider}}, nil) && s.partial != nil {
				yield(find.ProviderResult{}, s.partial)
			}
		} else if s.missing != nil {
			yield(find.ProviderResult{}, s.missing)
		}
	}
}

func (s shelf) Providers(context.Context) ([]find.ProviderInfo, error) {
	if len(s.has) == 0 {
		return nil, nil
	}
	return []find.ProviderInfo{{AddrInfo: peer.AddrInfo{ID: s.provider}}}, nil
}

func (s shelf) Provider(context.Context, peer.ID) (*find.ProviderInfo, error) {
	return nil, find.ErrNotFound
}

func (s shelf) Stats(context.Context) (find.Stats, error) { return find.Stats{}, nil }

func TestCompareNamesWhatAnIndexLacks(t *testing.T) {
	id, err := peer.Decode("12D3KooWPjceQrSwdWXPyLLeABRXmuqt69Rg3sBYbU1Nft9HyQ6X")
	if err != nil {
		t.Fatal(err)
	}
	var all []multihash.Multihash
	var list strings.Builder
	for n := range 500 {
		mh, err := multihash.Sum([]byte{byte(n), byte(n >> 8)}, multihash.SHA2_256, -1)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, mh)
		list.WriteString(mh.B58String() + "\r\n")
	}
	manifest := filepath.Join(t.TempDir(), "cids.txt")
	if err := os.WriteFile(manifest, []byte("\ufeff# a sample\r\n"+list.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	serve := func(s shelf) string {
		srv := httptest.NewServer(find.NewHandler(s, find.Config{Frontend: true}))
		t.Cleanup(srv.Close)
		return srv.URL
	}
	another := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(another.Close)
	full := serve(shelf{provider: id, has: all})
	for name, tc := range map[string]struct {
		other    string
		code     int
		equal    bool
		lacks    []int
		unlisted []bool
	}{
		"equal":                       {serve(shelf{provider: id, has: all}), 0, true, nil, nil},
		"some are missing":            {serve(shelf{provider: id, has: all[:450]}), 1, false, []int{0, 50}, []bool{false, false}},
		"empty":                       {serve(shelf{provider: id}), 1, false, []int{0, 500}, []bool{false, true}},
		"an indexer does not answer":  {serve(shelf{provider: id, has: all[:450], missing: &find.PartialError{Missing: []string{"b"}}}), 3, false, nil, nil},
		"one has part of an answer":   {serve(shelf{provider: id, has: all, partial: &find.PartialError{Missing: []string{"b"}}}), 3, false, nil, nil},
		"it is no index":              {another.URL, 3, false, nil, nil},
		"nothing runs there":          {"http://127.0.0.1:1", 3, false, nil, nil},
		"a URL that is none":          {"ftp://x", 2, false, nil, nil},
		"a sample, and no difference": {full, 0, true, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var out, errs bytes.Buffer
			code := run([]string{"signpost", "compare", full, tc.other, "--manifest", manifest, "--json"}, &out, &errs)
			if code != tc.code {
				t.Fatalf("exit status %d, want %d: %s", code, tc.code, errs.String())
			}
			var r compare.Result
			if code > 1 {
				return
			}
			if err := json.Unmarshal(out.Bytes(), &r); err != nil {
				t.Fatal(err)
			}
			if r.Equal != tc.equal || r.Asked != 500 {
				t.Errorf("%+v", r)
			}
			if !tc.equal && (len(r.Providers) != 1 || !slices.Equal(r.Providers[0].Lacks, tc.lacks) || !slices.Equal(r.Providers[0].Unlisted, tc.unlisted)) {
				t.Errorf("%+v, want lacks %v, not listed %v", r.Providers, tc.lacks, tc.unlisted)
			}
		})
	}
	var out, errs bytes.Buffer
	if code := run([]string{"signpost", "compare", full, full}, &out, &errs); code != 3 || !strings.Contains(errs.String(), "--manifest") {
		t.Errorf("without publishers to sample: got exit code %d and %s, want 3 and a remedy", code, errs.String())
	}
	defer func(was *os.File) { os.Stdin = was }(os.Stdin)
	if os.Stdin, err = os.Open(manifest); err != nil {
		t.Fatal(err)
	}
	defer os.Stdin.Close()
	if code := run([]string{"signpost", "compare", full, full, "--manifest", "-"}, &out, &errs); code != 0 {
		t.Errorf("a sample from stdin: %d %s", code, errs.String())
	}
}
