package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

const (
	popularAds     = 2000
	popularPadding = 700 // bytes of metadata per record, so that a streamed response overflows the kernel's socket buffers
	leavers        = 50  // concurrent clients
	// spareGoroutines is the number of extra goroutines that may remain after the clients have left, not counting those of idle
	// connections between the frontend and the indexers. It allows for connections that are closing and polls in progress.
	spareGoroutines = 20
	// grownAtMost is how much more memory a frontend may use after many disconnects than after a few complete requests. It allows for
	// uncollected garbage. The limit for an indexer is givenMemory, its configured budget.
	grownAtMost = 64 << 20
	givenMemory = (128 + 128 + 128) << 20
)

// popular returns a chain in which one multihash has n records, each with different metadata.
func popular(t testing.TB, n, padding int) (*harness.Chain, multihash.Multihash) {
	t.Helper()
	c := harness.NewChain(t, "popular")
	mh := harness.Multihashes("popular", 1)
	links := c.Entries(mh, 1)
	for i := range n {
		ad := c.Ad(fmt.Sprintf("popular %d", i), links[0])
		ad.Metadata = append(append([]byte{}, harness.Bitswap...), fmt.Sprintf("%0*d", padding, i)...)
		c.Push(ad)
	}
	return c, mh[0]
}

// TestDisconnectsFreeEverything checks that a frontend and its indexers leak no goroutines, connections or memory when clients
// disconnect. The clients disconnect before the response, within a header, in the middle of a stream or after it. There are 1,000
// clients, or 100,000 in a soak run.
func TestDisconnectsFreeEverything(t *testing.T) {
	t.Parallel()
	clients := 1000
	if harness.Soak() {
		clients = 100_000
	}
	dir := harness.WorkDir(t)
	secret := filepath.Join(dir, "secret")
	flags := []string{"--index-secret", secret, "--listen-metrics", harness.AnyPort}
	knows, other := harness.StartIndexer(t, dir, "knows", flags...), harness.StartIndexer(t, dir, "other", flags...)
	c, mh := popular(t, popularAds, popularPadding)
	began := time.Now()
	c.Announce(knows.Ingest)
	harness.UntilDone(t, knows.Ingest, c)
	few := harness.NewChain(t, "few")
	mhs := harness.Multihashes("few", 1000)
	few.Add("few", mhs)
	few.Announce(other.Ingest)
	harness.UntilDone(t, other.Ingest, few)
	fe := harness.Spawn(t, dir, "frontend", append([]string{"frontend", "--listen", harness.AnyPort,
		"--pool", harness.WritePool(t, dir, knows, other)}, flags...)...)
	at := fe.AwaitReady()
	whole := func() error {
		got, err := harness.FindNDJSON(at.HTTP, harness.Raw(mh))
		if err == nil && len(got) != popularAds {
			err = fmt.Errorf("%d records of %d", len(got), popularAds)
		}
		return err
	}
	harness.Eventually(t, "all records", whole)
	t.Logf("%d records were indexed in %v", popularAds, time.Since(began).Round(time.Millisecond))
	watched := []*footprint{{name: "frontend", p: fe, metrics: at.Metrics}, {name: "indexer that knows", p: knows.Process, metrics: knows.Metrics},
		{name: "other indexer", p: other.Process, metrics: other.Metrics}}
	l := leaving{
		addr: harness.HostPort(at.HTTP), popular: mh, few: mhs, often: 10, whole: whole, refused: new(atomic.Bool), begun: new(atomic.Int64),
	}
	if clients > 1000 {
		l.often = 50
	}
	seed := seedtest.Seed(t)

	l.waves(t, seed, min(clients, 200), true)
	harness.Eventually(t, "all records after clients that stayed", whole)
	for _, f := range watched {
		f.before = f.settled(t, nil)
	}
	l.begun.Store(0)
	began = time.Now()
	l.waves(t, seed+1, clients, false)
	t.Logf("%d clients, of whom %d left a long answer that had begun, in %v", clients, l.begun.Load(), time.Since(began).Round(time.Millisecond))
	for _, f := range watched {
		after := f.settled(t, &f.before)
		t.Logf("%s: before %v; after %v", f.name, f.before, after)
		if most := f.memory(); after.memory > most {
			t.Errorf("%s has %d MiB, want %d at most", f.name, after.memory>>20, most>>20)
		}
	}
	if n := l.begun.Load(); n < int64(clients/l.often)/8 {
		t.Errorf("%d clients left a long answer that had begun: this test tests too little", n)
	}
	harness.Eventually(t, "all records afterwards", whole)
}

// use is the resource usage of a process.
type use struct {
	goroutines, files float64
	memory            int64 // resident bytes
}

func (u use) String() string {
	return fmt.Sprintf("%v goroutines, %v files, %d MiB", u.goroutines, u.files, u.memory>>20)
}

// footprint tracks the resource usage of a process.
type footprint struct {
	name    string
	p       *harness.Process
	metrics string
	before  use
}

// memory returns the memory limit of the process.
func (f *footprint) memory() int64 {
	if f.name == "frontend" {
		return f.before.memory + grownAtMost
	}
	return givenMemory
}

func (f *footprint) now(t *testing.T) use {
	t.Helper()
	page := harness.MustGet(t, f.metrics+"/metrics", "").Body
	return use{harness.Metric(t, page, "go_goroutines "), harness.Metric(t, page, "process_open_fds "),
		harness.ProcNumber(t, f.p, "status", "VmRSS:") << 10}
}

// settled waits until the process uses no more goroutines and files than recorded in before. It allows for one idle connection between
// the frontend and its indexers per concurrent client, with two goroutines each. If before is nil, settled waits until the usage stops
// changing.
func (f *footprint) settled(t *testing.T, before *use) (now use) {
	t.Helper()
	harness.Client.CloseIdleConnections()
	last := use{}
	harness.Eventually(t, f.name+" has let go of everything", func() error {
		last, now = now, f.now(t)
		if before == nil {
			if last.goroutines != now.goroutines || last.files != now.files {
				return errors.New("not at rest")
			}
			return nil
		}
		idle := max(0, now.files-before.files)
		if idle > leavers || now.goroutines > before.goroutines+2*idle+spareGoroutines {
			return fmt.Errorf("before %v, now %v", *before, now)
		}
		return nil
	})
	return now
}

// leaving generates clients that disconnect early.
type leaving struct {
	addr    string
	popular multihash.Multihash
	few     []multihash.Multihash
	often   int           // one in this many requests is for the popular multihash, which costs as much as thousands of other lookups
	whole   func() error  // looks up the popular multihash, and checks that all of its records arrive
	refused *atomic.Bool  // set when a lookup of the popular multihash has failed
	begun   *atomic.Int64 // counts the long responses that clients abandoned after they had started
}

// waves runs n clients in successive groups of concurrent clients. If stay is true, the clients read their responses completely.
// Several concurrent long responses can make an indexer so slow that the frontend avoids it for a second. In that case, the next group
// waits until lookups succeed again.
func (l leaving) waves(t *testing.T, seed uint64, n int, stay bool) {
	t.Helper()
	for at := 0; at < n; at += leavers {
		g := new(errgroup.Group)
		for i := at; i < min(at+leavers, n); i++ {
			g.Go(func() error {
				if err := l.ask(rand.New(rand.NewPCG(seed, uint64(i))), stay); err != nil {
					return fmt.Errorf("client %d: %w", i, err)
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
		if l.refused.Swap(false) {
			harness.Eventually(t, "all records after so many clients at once", l.whole)
		}
	}
}

// request returns a random HTTP request.
func (l leaving) request(random *rand.Rand) string {
	mh := l.popular
	if random.IntN(l.often) > 0 {
		mh = l.few[random.IntN(len(l.few))]
	}
	path, accept := "/multihash/"+mh.B58String(), harness.AsNDJSON
	switch random.IntN(8) {
	case 0:
		accept = harness.AsJSON
	case 1:
		path = "/multihash/" + harness.Multihashes(fmt.Sprint("unknown ", random.Uint64()), 1)[0].B58String()
	case 2, 3:
		path = "/routing/v1/providers/" + harness.Raw(mh).String()
	case 4:
		body := `{"Cids":["` + harness.Raw(mh).String() + `","` + harness.Raw(l.few[0]).String() + `"]}`
		return fmt.Sprintf("POST /cid HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	}
	return "GET " + path + " HTTP/1.1\r\nHost: x\r\nAccept: " + accept + "\r\n\r\n"
}

// ask runs one client. The connection must succeed, but the response is checked only if the client reads all of it.
func (l leaving) ask(random *rand.Rand, stay bool) error {
	conn, err := net.DialTimeout("tcp", l.addr, harness.Patience)
	if err != nil {
		return err
	}
	defer conn.Close()
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return errors.New("no TCP")
	}
	if err := errors.Join(tcp.SetDeadline(time.Now().Add(harness.Patience)), tcp.SetReadBuffer(64<<10)); err != nil {
		return err
	}
	if random.IntN(2) == 0 && !stay {
		_ = tcp.SetLinger(0) // close with a TCP reset
	}
	question := l.request(random)
	how := random.IntN(6)
	// Make the server close the connection, because the client may try to read more bytes than the response has.
	if how == 5 {
		question = strings.Replace(question, "\r\n", "\r\nConnection: close\r\n", 1)
	}
	if how == 0 && !stay { // disconnect in the middle of the request's header or body
		_, err := io.WriteString(conn, question[:random.IntN(len(question))])
		return err
	}
	if _, err := io.WriteString(conn, question); err != nil {
		return err
	}
	switch {
	case stay || how == 1: // disconnect after the response
		return readAnswer(conn)
	case how == 2: // disconnect before the response
		return nil
	case how == 3: // disconnect in the middle of the response header
		return l.read(conn, question, 1+random.Int64N(100))
	case how == 4: // disconnect immediately after sending a second request
		if err := l.read(conn, question, 100); err != nil {
			return err
		}
		_, _ = io.WriteString(conn, l.request(random))
		return nil
	default: // disconnect in the middle of the response, if it is long enough
		err := l.read(conn, question, 1<<random.IntN(21))
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return err
	}
}

// read reads n bytes of the response. The parameter question is the request that was sent.
func (l leaving) read(conn net.Conn, question string, n int64) error {
	const found = "HTTP/1.1 200"
	begin := make([]byte, min(n, int64(len(found))))
	if _, err := io.ReadFull(conn, begin); err != nil {
		return err
	}
	if long := strings.Contains(question, l.popular.B58String()) || strings.Contains(question, harness.Raw(l.popular).String()); long && len(begin) == len(found) {
		if string(begin) == found {
			l.begun.Add(1)
		} else {
			l.refused.Store(true)
		}
	}
	_, err := io.CopyN(io.Discard, conn, n-int64(len(begin)))
	return err
}

// readAnswer reads a complete response. It accepts a 503, because many concurrent long streams can make an indexer exceed the
// frontend's timeout.
func readAnswer(conn net.Conn) error {
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	switch resp.StatusCode {
	case http.StatusOK, http.StatusNotFound, http.StatusServiceUnavailable:
		return err
	default:
		return errors.New(resp.Status)
	}
}
