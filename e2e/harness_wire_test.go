package e2e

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

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
)

// wire is a publisher with minimal overhead, so that measurements reflect the daemon rather than the publisher. It serves
// HTTP/1.1 with keep-alive, and writes each pre-rendered response with a single system call.
type wire struct {
	ln    net.Listener
	delay time.Duration // added before each response
	quit  chan struct{}
	wg    sync.WaitGroup

	head atomic.Pointer[rendered]

	content sync.RWMutex
	blocks  map[string]*rendered // by CID
	archive *archive             // further blocks, searched after the blocks map; immutable, and may be nil
	own     http.Handler         // handles the paths under ownPaths; if nil, they return 404, as at a publisher other than Signpost

	// served, if not nil, is called after each response has been written completely. Its first argument is the value of the life field when
	// the connection was accepted. A test increments life at each kill of the indexer, to tell the indexer's runs apart.
	served func(life int64, resource string)
	life   atomic.Int64

	mu    sync.Mutex
	conns map[net.Conn]struct{} // nil once closed
}

// rendered is a serialized HTTP response.
type rendered struct{ header, body []byte }

// notThere is the 404 response for any resource that the publisher does not have.
var notThere = &rendered{header: []byte("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")}

func render(body []byte) *rendered {
	return &rendered{fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", len(body)), body}
}

// newWire returns a publisher that serves the current blocks and head of c on a new address. Later announces of c use that address. The
// publisher begins serving when start is called, and stops when the test ends.
func newWire(c *chain, delay time.Duration) *wire {
	c.t.Helper()
	w := &wire{
		delay: delay, quit: make(chan struct{}), conns: make(map[net.Conn]struct{}),
		blocks: make(map[string]*rendered, len(c.made)),
	}
	w.publish(c)
	var err error
	if w.ln, err = net.Listen("tcp", anyPort); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(w.close)
	c.addr = addrOf(c.t, "http://"+w.ln.Addr().String())
	return w
}

// publish makes w serve the current head of c, and the blocks that were added to c since the last call.
func (w *wire) publish(c *chain) {
	c.t.Helper()
	w.content.Lock()
	for _, link := range c.made {
		block, err := c.mem.Block(c.t.Context(), link)
		if err != nil {
			w.content.Unlock()
			c.t.Fatal(err)
		}
		w.blocks[link.String()] = render(block)
	}
	w.content.Unlock()
	c.made = c.made[:0]
	w.setHead(renderHead(c.t, c, c.head))
}

// renderHead returns the response that serves ad as the signed head of c.
func renderHead(t testing.TB, c *chain, ad cid.Cid) *rendered {
	t.Helper()
	head, err := schema.SignHead(ad, announce.DefaultTopic, c.key)
	if err != nil {
		t.Fatal(err)
	}
	body, err := head.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return render(body)
}

// setHead replaces the head response. It is safe to call while w is serving.
func (w *wire) setHead(r *rendered) { w.head.Store(r) }

// start starts accepting connections.
func (w *wire) start() *wire {
	if w.own != nil {
		for _, r := range w.blocks {
			r.header = append([]byte("HTTP/1.1 200 OK\r\nX-Signpost-Blocks: 1"), r.header[len("HTTP/1.1 200 OK"):]...)
		}
	}
	w.wg.Go(func() {
		for {
			conn, err := w.ln.Accept()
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

func (w *wire) close() {
	w.ln.Close()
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
func (w *wire) serve(conn net.Conn) {
	defer func() {
		conn.Close()
		w.mu.Lock()
		delete(w.conns, conn)
		w.mu.Unlock()
	}()
	life := w.life.Load()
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
		out := net.Buffers{r.header, r.body}
		if _, err := out.WriteTo(conn); err != nil {
			return
		}
		if w.served != nil {
			w.served(life, resource)
		}
	}
}

func (w *wire) answer(resource string) *rendered {
	if resource == "head" {
		return w.head.Load()
	}
	w.content.RLock()
	defer w.content.RUnlock()
	if r := w.blocks[resource]; r != nil {
		return r
	}
	if w.own != nil && strings.HasPrefix(resource, ownPaths) {
		a := httptest.NewRecorder()
		w.own.ServeHTTP(a, httptest.NewRequest(http.MethodGet, resource, nil))
		if a.Code == http.StatusOK {
			return render(a.Body.Bytes())
		}
	}
	if b, ok := w.archive.get(resource); ok {
		return render(b)
	}
	return notThere
}

// ownPaths is the prefix of the paths that only Signpost's publishers serve.
const ownPaths = "/signpost/v1/"

// readRequest reads a request without a body and returns the requested resource: the part of the path after ipnisync.Path, the
// full path if it starts with ownPaths, or "" for any other path.
func readRequest(in *bufio.Reader) (resource string, err error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return "", err
	}
	if fields := bytes.Fields(line); len(fields) > 1 {
		if after, ok := strings.CutPrefix(string(fields[1]), ipnisync.Path+"/"); ok {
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
