package ipnihttp_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http/httptest"
	"net/url"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// This example reads a publisher's advertisements from newest to oldest.
func Example() {
	ctx := context.Background()
	at, stop := servePhotos()
	defer stop()

	client := ipnihttp.NewClient(ipnihttp.ClientConfig{AllowPrivate: true}) // the publisher is on this machine
	defer client.Close()
	publisher, err := client.Publisher(at)
	check(err)
	head, err := publisher.Head(ctx) // Head verifies the publisher's signature
	check(err)
	for c := head.Head; c.Defined(); {
		block, err := publisher.Block(ctx, c, ipnihttp.HintAdvertisement)
		check(err)
		ad, err := schema.DecodeAdvertisement(c, block) // also verifies that the block matches its CID
		check(err)
		fmt.Printf("%s removed: %v\n", ad.ContextID, ad.IsRm)
		c = ad.PreviousID
	}
	// Output:
	// photos of 2025 removed: true
	// photos of 2026 removed: false
	// photos of 2025 removed: false
}

// servePhotos serves a chain of three advertisements.
func servePhotos() (at peer.AddrInfo, stop func()) {
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	check(err)
	chain := ipnihttp.NewMemory(key, "")
	add := func(ad schema.Advertisement) {
		if head, err := chain.Head(context.Background()); err == nil {
			ad.PreviousID = head.Head
		}
		ad.Provider, ad.Entries = chain.ID().String(), schema.NoEntries
		check(ad.Sign(key))
		block, err := ad.Encode(schema.DagJSON)
		check(err)
		check(chain.SetHead(chain.Put(block, schema.DagJSON)))
	}
	add(schema.Advertisement{ContextID: []byte("photos of 2025"), Metadata: []byte{0x80, 0x12}})
	add(schema.Advertisement{ContextID: []byte("photos of 2026"), Metadata: []byte{0x80, 0x12}})
	add(schema.Advertisement{ContextID: []byte("photos of 2025"), IsRm: true})

	srv := httptest.NewServer(ipnihttp.NewHandler(chain))
	u, err := url.Parse(srv.URL)
	check(err)
	addr, err := ipnihttp.FromURL(u)
	check(err)
	return peer.AddrInfo{ID: chain.ID(), Addrs: []multiaddr.Multiaddr{addr}}, srv.Close
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
