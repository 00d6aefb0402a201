package indexer

import (
	"bufio"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
)

// BenchmarkLookup measures sequential lookups on an indexer with 50,000 multihashes: through the handler alone, and over a
// persistent connection with a minimal client.
func BenchmarkLookup(b *testing.B) {
	ix, paths := lookupNode(b)
	b.Run("handler", func(b *testing.B) {
		h := find.NewHandler(ix.Finder(), find.Config{})
		w := &discard{header: make(http.Header)}
		reqs := make([]*http.Request, len(paths))
		for i, p := range paths {
			var err error
			if reqs[i], err = http.ReadRequest(bufio.NewReader(strings.NewReader("GET " + p + " HTTP/1.1\r\nHost: h\r\nAccept: application/json\r\n\r\n"))); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportAllocs()
		for n := 0; b.Loop(); n++ {
			clear(w.header)
			h.ServeHTTP(w, reqs[n*7919%len(reqs)])
			if w.status != http.StatusOK {
				b.Fatal(w.status)
			}
		}
	})
	b.Run("http", func(b *testing.B) {
		conn, err := net.Dial("tcp", ix.cfg.Find.Addr().String())
		if err != nil {
			b.Fatal(err)
		}
		defer conn.Close()
		in := bufio.NewReader(conn)
		b.ReportAllocs()
		for n := 0; b.Loop(); n++ {
			if _, err := io.WriteString(conn, "GET "+paths[n*7919%len(paths)]+" HTTP/1.1\r\nHost: h\r\nAccept: application/json\r\n\r\n"); err != nil {
				b.Fatal(err)
			}
			if err := skipAnswer(in); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// skipAnswer reads and discards a 200 response that has a Content-Length.
func skipAnswer(in *bufio.Reader) error {
	length := -1
	for first := true; ; first = false {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return err
		}
		text := strings.TrimSpace(string(line))
		switch {
		case first && !strings.Contains(text, " 200 "):
			return fmt.Errorf("status line %s", text)
		case text == "":
			_, err := in.Discard(length)
			return err
		case strings.HasPrefix(text, "Content-Length: "):
			if length, err = strconv.Atoi(text[16:]); err != nil {
				return err
			}
		}
	}
}

type discard struct {
	header http.Header
	status int
}

func (d *discard) Header() http.Header { return d.header }
func (d *discard) WriteHeader(s int)   { d.status = s }
func (d *discard) Write(b []byte) (int, error) {
	if d.status == 0 {
		d.status = http.StatusOK
	}
	return len(b), nil
}

// lookupNode returns a running indexer, and the paths of lookups that have results.
func lookupNode(b *testing.B) (*Indexer, []string) {
	listen := func() net.Listener {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		return ln
	}
	ix, err := Open(Config{DataDir: b.TempDir(), Key: newKey(b), FreezePercent: -1, Find: listen(), AllowPrivate: true})
	if err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- ix.Run(ctx) }()
	b.Cleanup(func() {
		cancel()
		<-ended
		_ = ix.Close()
	})
	publisher, err := peer.IDFromPrivateKey(newKey(b))
	if err != nil {
		b.Fatal(err)
	}
	var paths []string
	chain := storefill.NewChain(publisher, publisher)
	chain.Addrs = []string{"/ip4/127.0.0.1/tcp/4001", "/dns4/provider.example/tcp/443/https"}
	for ad := range 50 {
		mhs := make([]multihash.Multihash, 1000)
		for i := range mhs {
			mhs[i] = digest(fmt.Sprint(ad, " ", i))
			paths = append(paths, "/multihash/"+mhs[i].B58String())
		}
		chain.Add(b, ix.store.Reader, fmt.Sprint("context ", ad), string(bitswapMetadata), mhs...)
	}
	return ix, paths
}

func digest(text string) multihash.Multihash {
	sum := sha256.Sum256([]byte(text))
	mh, err := multihash.Encode(sum[:], multihash.SHA2_256)
	if err != nil {
		panic(err)
	}
	return mh
}
