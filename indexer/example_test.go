package indexer_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/publish"
)

// This example embeds an indexer in a program, without any HTTP API. It tells the indexer where a publisher serves its chain, and
// then looks up the providers of a block.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer os.RemoveAll(dir)
	data := filepath.Join(dir, "indexer")
	check(createSecret(data))
	ix, err := indexer.Open(indexer.Config{DataDir: data, Key: newKey(), AllowPrivate: true})
	check(err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- ix.Run(ctx) }()

	publisher, addr, file, stop := publishFile(dir)
	defer stop()
	check(ix.Admin().Sync(ctx, publisher, admin.SyncOptions{Addr: addr}))
	for found := false; !found; time.Sleep(10 * time.Millisecond) {
		for result, err := range ix.Finder().Find(ctx, file.Hash()) {
			check(err)
			found = result.Provider.ID == publisher
			fmt.Println("the publisher has it:", found)
		}
	}

	cancel()
	check(errors.Join(<-done, ix.Close()))
	// Output: the publisher has it: true
}

// createSecret writes a random index secret into a data directory, unless the directory already has one. Open and the signpost command both
// read the secret from there.
func createSecret(data string) error {
	file := filepath.Join(data, "index-secret")
	if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(data, 0o700); err != nil {
		return err
	}
	secret := make([]byte, 32)
	rand.Read(secret)
	return os.WriteFile(file, secret, 0o600)
}

// publishFile starts a local publisher. It serves a file, together with a chain that advertises the file.
func publishFile(dir string) (publisher peer.ID, at multiaddr.Multiaddr, file cid.Cid, stop func()) {
	srv := httptest.NewUnstartedServer(nil)
	u, err := url.Parse("http://" + srv.Listener.Addr().String())
	check(err)
	at, err = ipnihttp.FromURL(u)
	check(err)
	p, err := publish.Open(publish.Config{Dir: filepath.Join(dir, "publisher"), Key: newKey(), Addrs: []multiaddr.Multiaddr{at}})
	check(err)
	srv.Config.Handler = p.Handler()
	srv.Start()
	name := filepath.Join(dir, "hello.txt")
	check(os.WriteFile(name, []byte("hello"), 0o600))
	added, err := p.Add(context.Background(), name, nil)
	check(err)
	return p.ID(), at, added.Roots[0], func() {
		srv.Close()
		check(p.Close())
	}
}

func newKey() crypto.PrivKey {
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	check(err)
	return key
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
