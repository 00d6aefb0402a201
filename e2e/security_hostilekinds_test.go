package e2e

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

const (
	hostileChainAds = 3000 // ads per long chain
	// hostileChains is the maximum number of long chains per publisher. After serving its last chain, a publisher starts over.
	hostileChains  = 10
	hostileNothing = 4 // the number of ads per second that largeNothing publishes
)

// hostile is a malicious publisher.
type hostile struct {
	c     *harness.Chain
	heads []*harness.Rendered // if not empty, served in rotation, one per second
	w     *harness.Wire
}

// hostileKinds lists the kinds of attack. Each function sets up a publisher for one kind.
var hostileKinds = []func(t testing.TB, h *hostile, seconds int){
	hangsAfterAccept, hangsAfterHeaders, trickles, endlessHead, endlessBlock, answers500, entriesMissing,
	redirectsForEver, largeHeaders, gzipBomb, anothersHead, undecodableAd, longChains, largeNothing, entriesLoop,
}

// newHostiles returns n hostile publishers, cycling through the kinds.
func newHostiles(t testing.TB, n, seconds int) []*hostile {
	var out []*hostile
	for k := range n {
		h := &hostile{c: harness.NewChain(t, fmt.Sprintf("hostile %d", k))}
		hostileKinds[k%len(hostileKinds)](t, h, seconds)
		out = append(out, h)
	}
	return out
}

// run announces repeatedly until ctx ends, and ignores rejections.
func (h *hostile) run(ctx context.Context, ingest string, first time.Duration) {
	sender := message.NewSender(harness.Client)
	start := time.Now()
	for ok := pause(ctx, first); ok; ok = pause(ctx, hostilePause) {
		if len(h.heads) > 0 {
			h.w.SetHead(h.heads[int(time.Since(start)/time.Second)%len(h.heads)])
		}
		_ = sender.Send(ctx, ingest, h.c.Announced())
	}
}

// one publishes a single ad of one chunk.
func (h *hostile) one() { h.c.Add("one", harness.Multihashes(h.c.ID.String(), 10)) }

// serve handles the publisher's HTTP requests with f. The quit channel that f receives is closed when the test ends.
func (h *hostile) serve(f func(w http.ResponseWriter, r *http.Request, quit <-chan struct{})) {
	quit := make(chan struct{})
	h.c.Addr = h.c.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f(w, r, quit) }))
	h.c.T.Cleanup(func() { close(quit) })
}

// blocks serves a valid head, and passes requests for blocks to f.
func (h *hostile) blocks(f func(w http.ResponseWriter, r *http.Request, quit <-chan struct{})) {
	h.one()
	good := ipnihttp.NewHandler(h.c.Mem)
	h.serve(func(w http.ResponseWriter, r *http.Request, quit <-chan struct{}) {
		if path.Base(r.URL.Path) == "head" {
			good.ServeHTTP(w, r)
			return
		}
		f(w, r, quit)
	})
}

func hangsAfterAccept(t testing.TB, h *hostile, _ int) {
	h.one()
	ln, err := net.Listen("tcp", harness.ServeAt)
	if err != nil {
		t.Fatal(err)
	}
	h.c.Addr = harness.AddrOf(t, "http://"+ln.Addr().String())
	var wg sync.WaitGroup
	wg.Go(func() {
		var conns []net.Conn
		for {
			conn, err := ln.Accept()
			if err != nil {
				break
			}
			conns = append(conns, conn)
		}
		for _, conn := range conns {
			conn.Close()
		}
	})
	t.Cleanup(func() { ln.Close(); wg.Wait() })
}

func hangsAfterHeaders(_ testing.TB, h *hostile, _ int) {
	h.one()
	h.serve(func(w http.ResponseWriter, r *http.Request, quit <-chan struct{}) {
		w.Header().Set("Content-Length", "1000")
		_ = http.NewResponseController(w).Flush()
		select {
		case <-quit:
		case <-r.Context().Done():
		}
	})
}

func trickles(_ testing.TB, h *hostile, _ int) {
	h.blocks(func(w http.ResponseWriter, r *http.Request, quit <-chan struct{}) {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			if _, err := io.WriteString(w, " "); err != nil {
				return
			}
			_ = http.NewResponseController(w).Flush()
			select {
			case <-tick.C:
			case <-quit:
				return
			case <-r.Context().Done():
				return
			}
		}
	})
}

// endless writes until the client disconnects or the test ends.
func endless(w http.ResponseWriter, _ *http.Request, quit <-chan struct{}) {
	piece := bytes.Repeat([]byte(" "), 64<<10)
	for {
		select {
		case <-quit:
			return
		default:
		}
		if _, err := w.Write(piece); err != nil {
			return
		}
	}
}

func endlessHead(_ testing.TB, h *hostile, _ int)  { h.one(); h.serve(endless) }
func endlessBlock(_ testing.TB, h *hostile, _ int) { h.blocks(endless) }

func answers500(_ testing.TB, h *hostile, _ int) {
	h.one()
	h.serve(func(w http.ResponseWriter, _ *http.Request, _ <-chan struct{}) {
		http.Error(w, "no", http.StatusInternalServerError)
	})
}

// entriesMissing publishes a hundred ads whose entries do not exist.
func entriesMissing(_ testing.TB, h *hostile, _ int) {
	for n := range 100 {
		missing := schema.LinkOf(schema.DagJSON, fmt.Appendf(nil, "%s %d", h.c.ID, n))
		h.c.Push(h.c.Ad(fmt.Sprintf("missing %d", n), missing))
	}
}

func redirectsForEver(_ testing.TB, h *hostile, _ int) {
	h.one()
	h.serve(func(w http.ResponseWriter, r *http.Request, _ <-chan struct{}) {
		http.Redirect(w, r, r.URL.Path, http.StatusFound)
	})
}

func largeHeaders(_ testing.TB, h *hostile, _ int) {
	h.one()
	large := strings.Repeat("x", 1<<20)
	h.serve(func(w http.ResponseWriter, _ *http.Request, _ <-chan struct{}) { w.Header().Set("X-Large", large) })
}

// bomb is 512 MiB of spaces, compressed.
var bomb = sync.OnceValue(func() []byte {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, _ = z.Write(bytes.Repeat([]byte(" "), 8<<20)) // in-memory writes cannot fail
	_ = z.Close()
	return bytes.Repeat(b.Bytes(), 64)
})

func gzipBomb(_ testing.TB, h *hostile, _ int) {
	h.blocks(func(w http.ResponseWriter, _ *http.Request, _ <-chan struct{}) {
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(bomb()) // an error is expected, because the indexer disconnects early
	})
}

func anothersHead(t testing.TB, h *hostile, _ int) {
	h.one()
	other := harness.NewChain(t, h.c.ID.String()+" other")
	other.Add("other", harness.Multihashes(other.ID.String(), 10))
	h.c.Addr = other.Addr
}

func undecodableAd(_ testing.TB, h *hostile, _ int) {
	h.c.SetHead(h.c.Mem.Put([]byte(`{"this is":"no ad of `+h.c.ID.String()+`"}`), schema.DagJSON))
}

// longChains serves a different long chain of tiny ads every second.
func longChains(t testing.TB, h *hostile, seconds int) {
	entries := h.c.Entries(harness.Multihashes(h.c.ID.String(), 1), 1)[0]
	for n := range min(seconds, hostileChains) {
		h.c.Head = cid.Undef
		for k := range hostileChainAds {
			ad := h.c.Ad(fmt.Sprintf("chain %d %d", n, k), entries)
			h.link(t, &ad)
		}
		h.heads = append(h.heads, harness.RenderHead(t, h.c, h.c.Head))
	}
	h.w = harness.NewWire(h.c, 0).Start()
}

// link appends an ad to the chain without changing the head that is served.
func (h *hostile) link(t testing.TB, ad *schema.Advertisement) {
	ad.PreviousID = h.c.Head
	if err := ad.Sign(h.c.Key); err != nil {
		t.Fatal(err)
	}
	h.c.Head = h.c.Block(ad.Encode(h.c.Codec))
}

// largeNothing publishes ads whose entry chunks are empty, but padded to the maximum block size.
func largeNothing(t testing.TB, h *hostile, seconds int) {
	block := []byte(`{"Entries":[]}`)
	block = append(block, bytes.Repeat([]byte(" "), schema.MaxBlockBytes-len(block))...)
	entries := h.c.Block(block, nil)
	for n := range seconds {
		for k := range hostileNothing {
			ad := h.c.Ad(fmt.Sprintf("nothing %d %d", n, k), entries)
			h.link(t, &ad)
		}
		h.heads = append(h.heads, harness.RenderHead(t, h.c, h.c.Head))
	}
	h.w = harness.NewWire(h.c, 0).Start()
}

// entriesLoop publishes a chunk that links to itself, which is only possible by serving it under a false CID.
func entriesLoop(t testing.TB, h *hostile, _ int) {
	loop := schema.LinkOf(schema.DagJSON, []byte(h.c.ID))
	chunk, err := (&schema.EntryChunk{Entries: harness.Multihashes(h.c.ID.String(), 10), Next: loop}).Encode(schema.DagJSON)
	if err != nil {
		t.Fatal(err)
	}
	h.c.Mem.PutCID(loop, chunk)
	h.c.Push(h.c.Ad("loop", loop))
}
