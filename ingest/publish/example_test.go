package publish_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"net"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/publish"
)

// In this example, a storage system serves its blocks itself. It uses the publisher only to advertise and announce their multihashes.
func ExamplePublisher_AddMultihashes() {
	ctx := context.Background()
	srv := httptest.NewUnstartedServer(nil)
	addrs := []multiaddr.Multiaddr{addrOf(srv.Listener)}
	dir := temporary() // a real program uses the same directory in each run
	p, err := publish.Open(publish.Config{Dir: dir, Key: loadKey(dir), Addrs: addrs})
	check(err)
	defer p.Close()
	srv.Config.Handler = p.Handler()
	srv.Start()
	defer srv.Close()

	added, err := p.AddMultihashes(ctx, []byte("deal-1"), nil, func(yield func(multihash.Multihash, error) bool) {
		for n := range 1000 {
			if !yield(multihash.Sum(fmt.Append(nil, "block ", n), multihash.SHA2_256, -1)) {
				return
			}
		}
	})
	check(err)
	ix, url, stop := startIndexer()
	defer stop()
	check(message.NewSender(nil).Send(ctx, url, message.Announce{Head: added.Ad, Publisher: peer.AddrInfo{ID: p.ID(), Addrs: addrs}}))

	mh, _ := multihash.Sum([]byte("block 999"), multihash.SHA2_256, -1)
	fmt.Println("found at the publisher:", provider(ix, mh) == p.ID())
	// Output: found at the publisher: true
}

// startIndexer runs an indexer that accepts announces at the returned URL.
func startIndexer() (ix *indexer.Indexer, url string, stop func()) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	ix, err = indexer.Open(indexer.Config{DataDir: temporary(), Key: newKey(), Ingest: ln, AllowPrivate: true})
	check(err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- ix.Run(ctx) }()
	return ix, "http://" + ln.Addr().String(), func() { cancel(); check(<-ended); ix.Close() }
}

// provider waits until the indexer finds mh, and returns its provider.
func provider(ix *indexer.Indexer, mh multihash.Multihash) peer.ID {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for result, err := range ix.Finder().Find(context.Background(), mh) {
			check(err)
			return result.Provider.ID
		}
	}
	return ""
}

func addrOf(ln net.Listener) multiaddr.Multiaddr {
	a, err := ipnihttp.FromURL(&url.URL{Scheme: "http", Host: ln.Addr().String()})
	check(err)
	return a
}

// loadKey returns the key that is stored in dir, and creates it in the first run. Only that key can continue the chain in dir.
func loadKey(dir string) crypto.PrivKey {
	file := filepath.Join(dir, "identity.key")
	encoded, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		encoded, err = crypto.MarshalPrivateKey(newKey())
		check(err)
		check(os.MkdirAll(dir, 0o700))
		err = os.WriteFile(file, encoded, 0o600)
	}
	check(err)
	key, err := crypto.UnmarshalPrivateKey(encoded)
	check(err)
	return key
}

func newKey() crypto.PrivKey {
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	check(err)
	return key
}

func temporary() string {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	return dir
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
