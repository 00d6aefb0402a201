package main

import (
	"bytes"
	"context"
	"iter"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/publisher"
	"github.com/signpost-index/signpost/ingest/metadata"
)

// serving is a Finder that returns one provider for every multihash, with the metadata and address that the test sets.
type serving struct {
	oneProvider
	metadata []byte
	at       *multiaddr.Multiaddr
}

func (s serving) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		yield(find.ProviderResult{Metadata: s.metadata, Provider: &peer.AddrInfo{ID: s.id, Addrs: []multiaddr.Multiaddr{*s.at}}}, nil)
	}
}

func TestFindWritesOnlyBlockToStdout(t *testing.T) {
	block := []byte("the bytes of a block")
	mh, err := multihash.Sum(block, multihash.SHA2_256, -1)
	if err != nil {
		t.Fatal(err)
	}
	id, err := peer.Decode(idA)
	if err != nil {
		t.Fatal(err)
	}
	md, err := metadata.Encode(metadata.IPFSGatewayHTTP)
	if err != nil {
		t.Fatal(err)
	}
	var at multiaddr.Multiaddr
	mux := http.NewServeMux()
	mux.HandleFunc("/ipfs/", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(block) })
	mux.Handle("/", find.NewHandler(serving{oneProvider{id}, md, &at}, find.Config{}))
	srv := httptest.NewServer(mux)
	defer srv.Close()
	if at, err = publisher.ParseAddr(srv.URL); err != nil {
		t.Fatal(err)
	}
	for _, extra := range [][]string{nil, {"--json"}} {
		var out, errs bytes.Buffer
		code := run(append([]string{"signpost", "find", cid.NewCidV1(cid.Raw, mh).String(), "--find", srv.URL, "--fetch", "--output", "-"}, extra...), &out, &errs)
		if code != 0 || !bytes.Equal(out.Bytes(), block) || !bytes.Contains(errs.Bytes(), []byte(idA)) {
			t.Errorf("%v: exit code %d, stdout %q, stderr %q", extra, code, out.String(), errs.String())
		}
	}
}
