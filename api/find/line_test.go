package find

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/network/fastpath"
)

// lineTo returns a client with an established multiplexed connection to a server for f.
func lineTo(t *testing.T, f Finder, reg prometheus.Registerer) *Client {
	t.Helper()
	c := answers(t, NewHandler(f, Config{LineToken: "secret", Registerer: reg}).ServeHTTP)
	c.UseLine("secret")
	untilLine(t, c)
	return c
}

func untilLine(t *testing.T, c *Client) *line {
	t.Helper()
	for limit := time.Now().Add(10 * time.Second); time.Now().Before(limit); {
		if l := c.line.get(); l != nil {
			return l
		}
		<-time.After(time.Millisecond) // yields the CPU to the goroutines that connect
	}
	t.Fatal("no line")
	return nil
}

// find performs one lookup on l, without falling back to HTTP.
func (l *line) find(ctx context.Context, mh multihash.Multihash) ([]ProviderResult, error) {
	p := l.start(mh, time.Time{})
	if p == nil {
		return nil, errByHTTP
	}
	p.Flush()
	return p.finish(ctx)
}

// counts returns the number of lookups that arrived over HTTP and over multiplexed connections.
func counts(t *testing.T, reg *prometheus.Registry) (byHTTP, onLine int) {
	t.Helper()
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		if m.GetName() != "signpost_find_request_seconds" {
			continue
		}
		for _, s := range m.GetMetric() {
			switch n := int(s.GetHistogram().GetSampleCount()); s.GetLabel()[0].GetValue() {
			case "multihash":
				byHTTP = n
			case "line":
				onLine = n
			}
		}
	}
	return byHTTP, onLine
}

// TestMultiplexedLookupsMatchHTTP compares a multiplexed connection with HTTP for all kinds of results, misses, errors, denials and
// oversized answers.
func TestMultiplexedLookupsMatchHTTP(t *testing.T) {
	var many []ProviderResult
	for n := range 2000 {
		many = append(many, result(fmt.Sprint("context ", n), bitswap, provider))
	}
	for name, c := range map[string]struct {
		f      Finder
		byHTTP int
	}{
		"results":     {&static{results: extendedResults}, 0},
		"none":        {&static{}, 0},
		"unreachable": {&static{results: []ProviderResult{{Metadata: bitswap, Provider: &provider, Unreachable: true}}}, 0},
		"many":        {&static{results: many}, 1},
		"denied":      {&static{err: &DeniedError{Kind: "multihash", Reason: "court order"}}, 1},
		"failing":     {&static{err: errors.New("disk")}, 1},
		"panics":      {&panics{}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			reg := prometheus.NewRegistry()
			onLine := lineTo(t, c.f, reg)
			byHTTP := answers(t, NewHandler(c.f, Config{}).ServeHTTP)
			got, gotErr := collectFind(onLine.Find(t.Context(), mhA))
			want, wantErr := collectFind(byHTTP.Find(t.Context(), mhA))
			if diff := diffResults(want, got); diff != "" {
				t.Errorf("(-http +line)\n%s", diff)
			}
			text := func(err error) string { // returns the error's text without the server's address
				if err == nil {
					return ""
				}
				_, s, _ := strings.Cut(err.Error(), "/multihash/")
				return s
			}
			if text(gotErr) != text(wantErr) || errors.Is(gotErr, ErrUnavailable) != errors.Is(wantErr, ErrUnavailable) {
				t.Errorf("%v on a line, %v by HTTP", gotErr, wantErr)
			}
			if h, l := counts(t, reg); h != c.byHTTP || l != 1 {
				t.Errorf("%d finds by HTTP, %d on the line", h, l)
			}
			if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
				t.Error(problems, err)
			}
		})
	}
}

type panics struct{ static }

func (*panics) Find(context.Context, multihash.Multihash) iter.Seq2[ProviderResult, error] {
	panic("a bug")
}

func collectFind(seq iter.Seq2[ProviderResult, error]) (results []ProviderResult, err error) {
	for r, e := range seq {
		if e != nil {
			return results, e
		}
		results = append(results, r)
	}
	return results, nil
}

// TestMultiplexedLookupsGetOwnResponses runs thousands of concurrent lookups on one connection, and cancels some of them.
func TestMultiplexedLookupsGetOwnResponses(t *testing.T) {
	c := lineTo(t, &echo{}, nil)
	var wg sync.WaitGroup
	for g := range 16 {
		wg.Go(func() {
			for n := range 300 {
				mh, _ := multihash.Sum(fmt.Append(nil, g, n), multihash.SHA2_256, -1)
				ctx, cancel := context.WithCancel(t.Context())
				if n%7 == 0 {
					cancel()
				}
				results, err := collectFind(c.Find(ctx, mh))
				if n%7 != 0 && (err != nil || len(results) != 1 || string(results[0].ContextID) != string(mh)) {
					t.Errorf("%x: %v, %v", mh, results, err)
				}
				cancel()
			}
		})
	}
	wg.Wait()
}

// echo is a Finder that returns one result for every multihash, with that multihash as its context ID.
type echo struct{ static }

func (*echo) Find(_ context.Context, mh multihash.Multihash) iter.Seq2[ProviderResult, error] {
	return func(yield func(ProviderResult, error) bool) {
		yield(ProviderResult{ContextID: mh, Provider: extendedResults[0].Provider}, nil)
	}
}

// TestMultiplexedLookupsFallBackToHTTP checks that pending lookups fall back to HTTP when the multiplexed connection fails, and that
// the client opens a new multiplexed connection later.
func TestMultiplexedLookupsFallBackToHTTP(t *testing.T) {
	var lines atomic.Int32
	inner := NewHandler(&static{results: extendedResults[:1]}, Config{LineToken: "secret"})
	broken := func(conn io.ReadWriteCloser, how int32) {
		head := make([]byte, findHeader)
		_, _ = io.ReadFull(conn, head)
		switch how {
		case 1: // close without an answer
		case 2: // an oversized answer
			_, _ = conn.Write(binary.BigEndian.AppendUint32(head[:4:4], 1<<31))
		case 3: // a truncated answer
			_, _ = conn.Write(append(head[:4:4], 0, 0, 0, 9, kindResults, 1))
		case 4: // a malformed answer
			_, _ = conn.Write(append(head[:4:4], 0, 0, 0, 2, kindResults, 200, 200))
			_, _ = io.Copy(io.Discard, conn)
		case 5: // an answer with an unknown request ID
			_, _ = conn.Write([]byte{9, 9, 9, 9, 0, 0, 0, 1, kindResults, 0})
		}
	}
	c := answers(t, func(w http.ResponseWriter, r *http.Request) {
		if n := lines.Load() + 1; r.URL.Path == linePath && n < 6 {
			lines.Add(1)
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+lineProtocol+"\r\n\r\n")
			broken(conn, n)
			return
		}
		inner.ServeHTTP(w, r)
	})
	c.UseLine("secret")
	for n := range 8 {
		l := untilLine(t, c)
		results, err := collectFind(c.Find(t.Context(), mhA))
		if err != nil || len(results) != 1 {
			t.Fatalf("line %d: %d results, %v", n, len(results), err)
		}
		if n < 5 {
			l.end()
		}
	}
	if lines.Load() != 5 {
		t.Errorf("%d lines broke", lines.Load())
	}
}

// TestMultiplexedConnectionRequiresToken checks that the client uses HTTP if its token is wrong or the server does not offer multiplexed
// connections.
func TestMultiplexedConnectionRequiresToken(t *testing.T) {
	for token, server := range map[string]http.Handler{
		"wrong":  NewHandler(&static{results: extendedResults}, Config{LineToken: "secret"}),
		"secret": NewHandler(&static{results: extendedResults}, Config{}),
	} {
		asked := make(chan int, 10)
		c := answers(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != linePath {
				server.ServeHTTP(w, r)
				return
			}
			rec := httptest.NewRecorder()
			server.ServeHTTP(rec, r)
			w.WriteHeader(rec.Code)
			asked <- rec.Code
		})
		c.UseLine(token)
		for range 3 {
			if results, err := collectFind(c.Find(t.Context(), mhA)); err != nil || len(results) != len(extendedResults) {
				t.Fatalf("%d results, %v", len(results), err)
			}
		}
		if code := <-asked; code != http.StatusUnauthorized && code != http.StatusNotFound {
			t.Errorf("token %s: %d", token, code)
		}
	}
}

// TestMultiplexedConnectionEndsWithServer checks that a shutdown answers the pending lookups and leaves no handler running.
func TestMultiplexedConnectionEndsWithServer(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	entered, leave := make(chan struct{}), make(chan struct{})
	f := &gated{entered: entered, leave: leave}
	go func() {
		served <- api.Serve(ctx, ln, fastpath.Handler{Handler: NewHandler(f, Config{LineToken: "secret"})}, nil)
	}()
	c, err := NewClient("http://"+ln.Addr().String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.UseLine("secret")
	l := untilLine(t, c)
	answer := make(chan int, 1)
	go func() {
		results, err := l.find(t.Context(), mhA)
		if err != nil {
			t.Error(err)
		}
		answer <- len(results)
	}()
	<-entered
	cancel()
	close(leave)
	if n := <-answer; n != 1 {
		t.Errorf("%d results of a find under way", n)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
	<-l.done
}

// TestMultiplexedConnectionClosesIfUnread checks that the server closes a connection whose client does not read, before the backlog
// uses much memory.
func TestMultiplexedConnectionClosesIfUnread(t *testing.T) {
	var many []ProviderResult
	for n := range 300 {
		many = append(many, result(fmt.Sprint("context ", n), bitswap, provider))
	}
	peer, conn := net.Pipe() // a pipe has no buffer, so a write blocks until the other end reads
	defer peer.Close()
	h := &handler{source: SourceOf(&static{results: many}), log: slog.New(slog.DiscardHandler), metrics: newHandlerMetrics(nil)}
	l := &servedLine{h: h, conn: conn, work: make(chan []byte), outbox: outbox{to: conn, maxBacklog: maxLineBacklog}}
	answer := l.h.appendAnswer(t.Context(), nil, 1, mhA)
	first := make(chan struct{})
	go func() { l.send(answer); close(first) }()
	for sent := 0; ; runtime.Gosched() {
		l.mu.Lock()
		broken, backlog, writing := l.broken, len(l.out), l.writing
		l.mu.Unlock()
		if backlog > maxLineBacklog+len(answer) || sent > 1_000_000 {
			t.Fatalf("after %d answers, the connection is open with a backlog of %d bytes", sent, backlog)
		}
		if broken {
			break
		}
		if writing {
			l.send(answer)
			sent++
		}
	}
	<-first
}

// inPipe returns an in-memory multiplexed connection to a server for f. It works in a synctest bubble.
func inPipe(t *testing.T, f Finder) net.Conn {
	t.Helper()
	ours, theirs := net.Pipe()
	r := httptest.NewRequest(http.MethodGet, linePath, nil)
	r.Header = http.Header{"Authorization": {"Bearer secret"}, "Upgrade": {lineProtocol}}
	go NewHandler(f, Config{LineToken: "secret"}).ServeHTTP(hijacked{httptest.NewRecorder(), theirs}, r)
	if _, err := http.ReadResponse(bufio.NewReader(ours), r); err != nil {
		t.Fatal(err)
	}
	return ours
}

type hijacked struct {
	http.ResponseWriter
	conn net.Conn
}

func (h hijacked) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return h.conn, bufio.NewReadWriter(bufio.NewReader(h.conn), nil), nil
}

// TestMultiplexedWriteDeadlineIsPerWrite checks that the write deadline applies to each write, not to the connection's lifetime.
func TestMultiplexedWriteDeadlineIsPerWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := inPipe(t, &static{})
		defer conn.Close()
		find := append([]byte{0, 0, 0, 1, 0, byte(len(mhA))}, mhA...)
		for range 3 {
			time.Sleep(lineIdle / 2)
			if _, err := conn.Write(find); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(conn, make([]byte, answerHeader+1)); err != nil { // reads an answer that has no results
				t.Fatal(err)
			}
		}
	})
}

type gated struct {
	static
	entered, leave chan struct{}
}

func (g *gated) Find(context.Context, multihash.Multihash) iter.Seq2[ProviderResult, error] {
	return func(yield func(ProviderResult, error) bool) {
		close(g.entered)
		<-g.leave
		yield(extendedResults[0], nil)
	}
}

// FuzzReadBinary checks that decoding terminates on any input, and that decoded results survive a round trip.
func FuzzReadBinary(f *testing.F) {
	good := binary.AppendUvarint(nil, uint64(len(extendedResults)))
	for i := range extendedResults {
		good = extendedResults[i].appendBinary(good)
	}
	f.Add(good)
	f.Add([]byte{0})
	f.Add([]byte{255, 255, 255, 255, 255, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		results, err := readBinary(slices.Clone(b))
		if err != nil {
			return
		}
		out := binary.AppendUvarint(nil, uint64(len(results)))
		for i := range results {
			out = results[i].appendBinary(out)
		}
		again, err := readBinary(out)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(results, again, compare); diff != "" {
			t.Fatal(diff)
		}
	})
}

// onDisk is a Finder like echo, but its lookups are slow, as if they read from disk. A lookup of the multihash in the field stuck also
// blocks until the channel release is closed.
type onDisk struct {
	echo
	stuck          multihash.Multihash
	began, release chan struct{}
}

func (d *onDisk) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[ProviderResult, error] {
	<-time.After(2 * slowBatch)
	if string(mh) == string(d.stuck) {
		close(d.began)
		<-d.release
	}
	return d.echo.Find(ctx, mh)
}

func TestMultiplexedDiskLookupsRunConcurrently(t *testing.T) {
	key := func(n byte) multihash.Multihash {
		mh, _ := multihash.Sum([]byte{n}, multihash.SHA2_256, -1)
		return mh
	}
	d := &onDisk{stuck: key(0), began: make(chan struct{}), release: make(chan struct{})}
	l := untilLine(t, lineTo(t, d, nil))
	ask := func(n byte) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if results, err := l.find(ctx, key(n)); err != nil || len(results) != 1 {
			t.Errorf("find %d: %v, %v", n, results, err)
		}
	}
	ask(1)
	ask(2)
	var wg sync.WaitGroup
	wg.Go(func() { ask(0) })
	<-d.began
	ask(3)
	close(d.release)
	wg.Wait()
	// The worker goroutines that the server started for the slow lookups must exit when idle, although the connection is still open.
	stacks := make([]byte, 1<<20)
	for limit := time.Now().Add(30 * time.Second); bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("(*servedLine).worker")); {
		if <-time.After(workerIdle / 10); time.Now().After(limit) {
			t.Fatal("idle workers stay")
		}
	}
}

// TestMultiplexedRequestsMaySplitAtAnyByte checks that requests are read correctly wherever TCP splits the stream. A request that has
// arrived completely must not wait for the next one.
func TestMultiplexedRequestsMaySplitAtAnyByte(t *testing.T) {
	var line []byte
	var ends []int
	for n, size := range []int{34, 0, maxLineKey, 34, maxLineKey, maxLineKey, maxLineKey, 1} {
		line = append(binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(line, uint32(n)), uint16(size)), bytes.Repeat([]byte{0xff}, size)...)
		ends = append(ends, len(line))
	}
	for cut := 1; cut < len(line); cut++ {
		late := bytes.NewReader(line[cut:])
		r := bufio.NewReader(io.MultiReader(bytes.NewReader(line[:cut]), late))
		for at := 0; at < len(line); {
			finds, err := readRequests(r, 3)
			first, _ := slices.BinarySearch(ends, at+1)
			last, whole := slices.BinarySearch(ends, at+len(finds))
			if err != nil || !whole || last < first || last-first >= 3 || !bytes.Equal(finds, line[at:ends[last]]) {
				t.Fatalf("cut at %d: %d bytes from %d, %v", cut, len(finds), at, err)
			}
			if ends[first] <= cut && late.Len() != len(line)-cut {
				t.Fatalf("cut at %d: the find at %d waits for what follows it", cut, at)
			}
			at = ends[last]
		}
	}
}
