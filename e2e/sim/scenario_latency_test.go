package sim

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// proxy serves an indexer's find API at another URL. It forwards the requests for which admit returns true.
func (m *machine) proxy(admit func(http.ResponseWriter, *http.Request) bool) (base string, stop func()) {
	addr := netip.AddrFrom4([4]byte{127, 1, 9, m.addr.As4()[3]})
	host := m.w.net.NewHost(addr)
	target, err := url.Parse(m.url(findPort))
	m.w.must(err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = httpClient(host).Transport
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	ln := host.Listen(findPort)
	server := &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if admit(rw, r) {
			proxy.ServeHTTP(rw, r)
		}
	})}
	m.w.tasks.Go(func() { _ = server.Serve(ln) }) // Serve returns ErrServerClosed when the proxy is stopped
	return fmt.Sprintf("http://%s:%d", addr, findPort), func() {
		host.Kill()
		_ = server.Close() // the error is irrelevant, because the connections have already been reset
	}
}

// One of four indexers is faulty. Lookups that miss must not wait for that indexer, and its content must never be "not found". Answers
// must be complete again 10 seconds after the fault ends.
func TestFaultyIndexerDoesNotDelayLookups(t *testing.T) {
	const slowBy = 5 * time.Second
	for _, fault := range []string{"hang", "crash", "503", "slow"} {
		t.Run(fault, func(t *testing.T) {
			run(t, "indexers=4 assigners=0 frontends=2 stopped unobserved", func(w *world) {
				var active string // guarded by w.mu
				base, stop := w.machine("i1").proxy(func(rw http.ResponseWriter, r *http.Request) bool {
					var now string
					w.locked(func() { now = active })
					if now == "503" {
						http.Error(rw, "out of order", http.StatusServiceUnavailable)
						return false
					}
					return now != "slow" || wait.For(r.Context(), slowBy)
				})
				defer stop()
				w.withoutAssigner(func(c *frontend.Config) { c.Members[0].Find = base })
				w.do("start i1; start i2; start i3; start i4; start f2")
				for _, ix := range w.running(indexerKind) {
					w.publisher("p"+ix.name).publishAt(ix, 20)
				}
				w.must(w.frontendsFind(w.records...))

				w.locked(func() { active = fault })
				if fault == "hang" || fault == "crash" {
					w.do(fault + " i1")
				}
				f := w.machine("f2")
				var latencies []time.Duration
				for n := range 400 {
					r := w.records[n%len(w.records)]
					w.must(expect(w.lookUp(f, r) != notFound, "%s is not found", r.name))
					start := time.Now()
					resp, err := w.get(f.url(findPort) + "/multihash/" + digest(fmt.Sprint("absent ", n)).B58String())
					latencies = append(latencies, time.Since(start))
					waited := resp.status == http.StatusNotFound && time.Since(start) >= slowBy
					w.must(expect(waited || resp.status == http.StatusServiceUnavailable, "miss: got %d, %v; want 503", resp.status, err))
				}
				slices.Sort(latencies)
				p99 := latencies[len(latencies)*99/100-1]
				w.must(expect(p99 <= 300*time.Millisecond, "the 99th percentile of misses is %v, want at most 300ms", p99))
				batch := w.lookUpAll(f)
				w.must(expect(strings.Contains(fmt.Sprint(batch.err), "[1 indexer]"), "a batch: got %v, want 1 missing indexer", batch.err))
				for n, want := range []outcome{inconclusive, found, found, found} {
					got := batch.outcomes[w.records[n]]
					w.must(expect(got == want, "%s in a batch: got %s, want %s", w.records[n].name, got, want))
				}

				w.locked(func() { active = "" })
				w.do("resume i1; start i1")
				w.awaitContent(10 * time.Second)
			})
		})
	}
}
