package harness

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// Wire is a publisher with minimal overhead, so that measurements reflect the daemon rather than the publisher. It serves
// HTTP/1.1 with keep-alive, and writes each pre-rendered response with a single system call.
type Wire struct {
	Ln    net.Listener
	delay time.Duration // added before each response
	quit  chan struct{}
	wg    sync.WaitGroup

	head atomic.Pointer[Rendered]

	content sync.RWMutex
	Blocks  map[string]*Rendered // by CID
	Archive *Archive             // further blocks, searched after the blocks map; immutable, and may be nil
	Own     http.Handler         // handles the paths under ownPaths; if nil, they return 404, as at a publisher other than Signpost

	// Served, if not nil, is called after each response has been written completely. Its first argument is the value of the life field when
	// the connection was accepted. A test increments life at each kill of the indexer, to tell the indexer's runs apart.
	Served func(life int64, resource string)
	Life   atomic.Int64

	mu    sync.Mutex
	conns map[net.Conn]struct{} // nil once closed
}

// Rendered is a serialized HTTP response.
type Rendered struct{ header, Body []byte }

// notThere is the 404 response for any resource that the publisher does not have.
var notThere = &Rendered{header: []byte("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")}

func render(body []byte) *Rendered {
	return &Rendered{fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", len(body)), body}
}

// NewWire returns a publisher that serves the current blocks and head of c on a new address. Later announces of c use that address. The
// publisher begins serving when start is called, and stops when the test ends.
func NewWire(c *Chain, delay time.Duration) *Wire {
	c.T.Helper()
	w := &Wire{
		delay: delay, quit: make(chan struct{}), conns: make(map[net.Conn]struct{}),
		Blocks: make(map[string]*Rendered, len(c.Made)),
	}
	w.Publish(c)
	var err error
	if w.Ln, err = net.Listen("tcp", AnyPort); err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(w.close)
	c.Addr = AddrOf(c.T, "http://"+w.Ln.Addr().String())
	return w
}

// Publish makes w serve the current head of c, and the blocks that were added to c since the last call.
func (w *Wire) Publish(c *Chain) {
	c.T.Helper()
	w.content.Lock()
	for _, link := range c.Made {
		block, err := c.Mem.Block(c.T.Context(), link)
		if err != nil {
			w.content.Unlock()
			c.T.Fatal(err)
		}
		w.Blocks[link.String()] = render(block)
	}
	w.content.Unlock()
	c.Made = c.Made[:0]
	w.SetHead(RenderHead(c.T, c, c.Head))
}

// RenderHead returns the response that serves ad as the signed head of c.
func RenderHead(t testing.TB, c *Chain, ad cid.Cid) *Rendered {
	t.Helper()
	head, err := schema.SignHead(ad, gossip.DefaultTopic, c.Key)
	if err != nil {
		t.Fatal(err)
	}
	body, err := head.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return render(body)
}

// SetHead replaces the head response. It is safe to call while w is serving.
func (w *Wire) SetHead(r *Rendered) { w.head.Store(r) }

// Start starts accepting connections.
func (w *Wire) Start() *Wire {
	if w.Own != nil {
		for _, r := range w.Blocks {
			r.header = append([]byte("HTTP/1.1 200 OK\r\nX-Signpost-Blocks: 1"), r.header[len("HTTP/1.1 200 OK"):]...)
		}
	}
	w.wg.Go(func() {
		for {
			conn, err := w.Ln.Accept()
			if err != nil {
				return
			}
			w.mu.Lock()
			if w.conns == nil {
				w.mu.Unlock()
				conn.Close()
				return
			}
			w.conns[conn] = struct{}{}
			w.wg.Add(1)
			w.mu.Unlock()
			go func() {
				defer w.wg.Done()
				w.serve(conn)
			}()
		}
	})
	return w
}

func (w *Wire) close() {
	w.Ln.Close()
	close(w.quit)
	w.mu.Lock()
	for conn := range w.conns {
		conn.Close()
	}
	w.conns = nil
	w.mu.Unlock()
	w.wg.Wait()
}

// serve handles the requests of one connection sequentially.
func (w *Wire) serve(conn net.Conn) {
	defer func() {
		conn.Close()
		w.mu.Lock()
		delete(w.conns, conn)
		w.mu.Unlock()
	}()
	life := w.Life.Load()
	in := bufio.NewReaderSize(conn, 16<<10)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		resource, err := readRequest(in)
		if err != nil {
			return
		}
		if w.delay > 0 {
			timer.Reset(w.delay)
			select {
			case <-timer.C:
			case <-w.quit:
				return
			}
		}
		r := w.answer(resource)
		out := net.Buffers{r.header, r.Body}
		if _, err := out.WriteTo(conn); err != nil {
			return
		}
		if w.Served != nil {
			w.Served(life, resource)
		}
	}
}

func (w *Wire) answer(resource string) *Rendered {
	if resource == "head" {
		return w.head.Load()
	}
	w.content.RLock()
	defer w.content.RUnlock()
	if r := w.Blocks[resource]; r != nil {
		return r
	}
	if w.Own != nil && strings.HasPrefix(resource, ownPaths) {
		a := httptest.NewRecorder()
		w.Own.ServeHTTP(a, httptest.NewRequest(http.MethodGet, resource, nil))
		if a.Code == http.StatusOK {
			return render(a.Body.Bytes())
		}
	}
	if b, ok := w.Archive.get(resource); ok {
		return render(b)
	}
	return notThere
}

// ownPaths is the prefix of the paths that only Signpost's publishers serve.
const ownPaths = "/signpost/v1/"

// readRequest reads a request without a body and returns the requested resource: the part of the path after ipnihttp.Path, the
// full path if it starts with ownPaths, or "" for any other path.
func readRequest(in *bufio.Reader) (resource string, err error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return "", err
	}
	if fields := bytes.Fields(line); len(fields) > 1 {
		if after, ok := strings.CutPrefix(string(fields[1]), ipnihttp.Path+"/"); ok {
			resource = after
		} else if strings.HasPrefix(string(fields[1]), ownPaths) {
			resource = string(fields[1])
		}
	}
	for len(line) > len("\r\n") {
		if line, err = in.ReadSlice('\n'); err != nil {
			return "", err
		}
	}
	return resource, nil
}

// The size of the chain in most cases of TestBenchWholeWay.
const (
	BenchAds       = 100
	BenchChunks    = 5
	BenchChunkSize = 16_384
)
