package frontend_test

import (
	"context"
	"fmt"
	"iter"
	"log"
	"net"
	"net/http/httptest"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/frontend"
)

// This example serves lookups for a pool of two indexers.
func Example() {
	one, two := startIndexer("12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw"), startIndexer("12D3KooWAT6v4tnGjEs9azNk6Xv5k9GKWxW19rzB3REo7j1gVSd6")
	defer one.Close()
	defer two.Close()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	f, err := frontend.Open(ctx, frontend.Config{
		Listener: listener,
		Members:  []admin.PoolMember{{Find: one.URL}, {Find: two.URL}}, // or Assigner, or PoolFile
	})
	if err != nil {
		log.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- f.Run(ctx) }()

	client, err := find.NewClient("http://"+listener.Addr().String(), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	c := cid.MustParse("bafkreick5v2e7bfmkaau7vqpxq2wknsj3vmgaiz5sit22heoekeguth7qa")
	for result, err := range client.Find(ctx, c.Hash()) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(result.Provider.ID)
	}

	stop()
	if err := <-ended; err != nil {
		log.Fatal(err)
	}
	// Unordered output:
	// 12D3KooWAT6v4tnGjEs9azNk6Xv5k9GKWxW19rzB3REo7j1gVSd6
	// 12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw
}

// startIndexer starts a fake indexer that returns the given provider for every lookup.
func startIndexer(provider string) *httptest.Server {
	id, err := peer.Decode(provider)
	if err != nil {
		log.Fatal(err)
	}
	return httptest.NewServer(find.NewHandler(everything{provider: id}, find.Config{}))
}

type everything struct {
	find.Finder
	provider peer.ID
}

func (e everything) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		yield(find.ProviderResult{Metadata: []byte{0x80, 0x12}, Provider: &peer.AddrInfo{ID: e.provider}}, nil)
	}
}
