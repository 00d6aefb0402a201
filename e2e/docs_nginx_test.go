package e2e

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

var nginxBlock = regexp.MustCompile("(?ms)^```nginx\n(.*?)^```$")

// startNginx runs nginx with the configuration from the manual in front of a frontend, and returns its URL. It changes
// only the addresses, the cache directory, and the HTTP version that nginx speaks to the frontend.
func startNginx(t *testing.T, frontend, httpVersion string) string {
	t.Helper()
	program, err := exec.LookPath("nginx")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/nginx") // /usr/sbin is not in the PATH of ordinary users
	}
	if err != nil {
		t.Fatal("no nginx in PATH: `make tools` as root installs Debian's package")
	}
	page, err := os.ReadFile("../doc/manual/cdn.md")
	if err != nil {
		t.Fatal(err)
	}
	block := nginxBlock.FindSubmatch(page)
	if block == nil {
		t.Fatal("cdn.md has no nginx configuration")
	}
	dir, addr, site := harness.WorkDir(t), harness.FreeAddr(t), string(block[1])
	for from, to := range map[string]string{
		"/var/lib/nginx/signpost": filepath.Join(dir, "cache"),
		"INDEX:3000":              harness.HostPort(frontend),
		"listen 80;":              "listen " + addr + ";",
		"proxy_http_version 1.0;": "proxy_http_version " + httpVersion + ";",
	} {
		if strings.Count(site, from) != 1 {
			t.Fatalf("the configuration in cdn.md must contain %q once", from)
		}
		site = strings.Replace(site, from, to, 1)
	}
	// Run nginx as a single process, so that it does not switch to another user and leaves no workers behind when it is killed.
	config := "daemon off;\nmaster_process off;\npid nginx.pid;\nevents {}\nhttp {\naccess_log off;\n"
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += module + "_temp_path " + module + ";\n"
	}
	file := filepath.Join(dir, "nginx.conf")
	configFile{t, file}.set(config, site, "}")
	args := []string{"-p", dir, "-c", file, "-e", filepath.Join(dir, "nginx.log")}
	if out, err := exec.Command(program, append(args, "-t")...).CombinedOutput(); err != nil {
		t.Fatalf("nginx rejects the configuration: %v\n%s", err, out)
	}
	cmd := exec.CommandContext(t.Context(), program, args...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // nginx is killed when the test's context ends
	harness.Eventually(t, "nginx responds", func() error {
		_, err := harness.Get("http://"+addr+"/health", "")
		return err
	})
	return "http://" + addr
}

// cdnLookup is one way to look up a multihash.
type cdnLookup struct{ path, accept string }

// cdnLookups returns a lookup of mh for each route and format.
func cdnLookups(mh multihash.Multihash) (all []cdnLookup) {
	for _, path := range []string{"/cid/" + harness.Raw(mh).String(), "/multihash/" + mh.B58String(), "/routing/v1/providers/" + harness.Raw(mh).String()} {
		all = append(all, cdnLookup{path, harness.AsJSON}, cdnLookup{path, harness.AsNDJSON})
	}
	return all
}

func fromCache(a harness.Answer) bool { return a.Header.Get("X-Cache-Status") == "HIT" }

// cachedAnswer repeats a lookup until nginx answers it from its cache. One repetition may not be enough on a busy machine: the frontend may
// stream its answer, which is not cacheable, or the cached answer may expire before the next request.
func cachedAnswer(t *testing.T, cdn string, l cdnLookup) (a harness.Answer) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%v is cached", l), func() error {
		a = harness.MustGet(t, cdn+l.path, l.accept)
		if !fromCache(a) {
			return fmt.Errorf("got %d %v", a.Status, a.Header)
		}
		return nil
	})
	return a
}

// faultyIndexer is a proxy for an indexer that can delay or fail the lookups of selected multihashes.
type faultyIndexer struct {
	url          string
	slow, broken sync.Map // the URL paths of the lookups to delay, and of those to fail
}

func newFaultyIndexer(t *testing.T, ix *harness.Indexer) *faultyIndexer {
	t.Helper()
	target, err := url.Parse(ix.Find)
	if err != nil {
		t.Fatal(err)
	}
	f := new(faultyIndexer)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorLog = log.New(io.Discard, "", 0) // the default logger would print every request that the frontend cancels
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, broken := f.broken.Load(r.URL.Path); broken {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if _, slow := f.slow.Load(r.URL.Path); slow {
			time.Sleep(400 * time.Millisecond) // long enough for the frontend to start streaming the other indexer's results
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)
	f.url = srv.URL
	return f
}

func lookupPath(mh multihash.Multihash) string { return "/multihash/" + mh.B58String() }

// TestNginxCachingProxy checks which of a frontend's responses nginx caches. The subtests share one pool and run in order.
func TestNginxCachingProxy(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	other := newFaultyIndexer(t, harness.StartIndexer(t, dir, "other"))
	pool := harness.WritePoolLines(t, dir, "find="+ix.Find, "find="+other.url)
	frontend := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", pool,
		"--hit-max-age", "1h", "--miss-max-age", "2s").AwaitReady().HTTP
	cdn := startNginx(t, frontend, "1.0")
	streamingCDN := startNginx(t, frontend, "1.1")

	mhs := harness.Multihashes("behind nginx", 6)
	small, large, slow, partial, late, absent := mhs[0], mhs[1], mhs[2], mhs[3], mhs[4], mhs[5]
	peer := harness.NewChain(t, "bitswap peer")
	peer.Add("all", mhs[:4])
	harness.IndexedAt(t, ix, peer)
	// With this many records the JSON answer is compressed, so it also varies by Accept-Encoding.
	server := harness.NewChain(t, "HTTP server")
	for n := range 40 {
		ad := server.Ad(fmt.Sprint("context ", n), server.Entries([]multihash.Multihash{large}, 1)[0])
		ad.Metadata = gateway
		server.Push(ad)
	}
	harness.IndexedAt(t, ix, server)

	t.Run("hits are cached in each format", func(t *testing.T) {
		for _, base := range []string{cdn, streamingCDN} {
			for _, l := range append(cdnLookups(small), cdnLookups(large)...) {
				a := cachedAnswer(t, base, l)
				if got := a.Header.Get("Content-Type"); a.Status != http.StatusOK || !strings.HasPrefix(got, l.accept) {
					t.Errorf("%v: got %d in %s", l, a.Status, got)
				}
				if !bytes.Contains(a.Body, []byte(peer.ID.String())) {
					t.Errorf("%v: the provider is missing from %s", l, a.Body)
				}
			}
			for _, l := range append(cdnLookups(small), cdnLookups(large)...) {
				if a := harness.MustGet(t, base+l.path, l.accept); !fromCache(a) {
					t.Errorf("%v: the other format has displaced it from the cache", l)
				}
			}
		}
	})

	t.Run("filters do not mix", func(t *testing.T) {
		routing, cid := "/routing/v1/providers/"+harness.Raw(large).String(), "/cid/"+harness.Raw(large).String()
		for path, want := range map[string][2]bool{
			routing: {true, true},
			routing + "?filter-protocols=transport-bitswap":           {true, false},
			routing + "?filter-protocols=transport-ipfs-gateway-http": {false, true},
			cid:                                     {true, true},
			cid + "?provider=" + peer.ID.String():   {true, false},
			cid + "?provider=" + server.ID.String(): {false, true},
		} {
			for _, accept := range []string{harness.AsJSON, harness.AsNDJSON} {
				var body string
				if strings.Contains(path, "?provider=") { // such an answer is never cached
					a, _ := harness.Get(cdn+path, accept)
					body = string(a.Body)
				} else {
					body = string(cachedAnswer(t, cdn, cdnLookup{path, accept}).Body)
				}
				if got := [2]bool{strings.Contains(body, peer.ID.String()), strings.Contains(body, server.ID.String())}; got != want {
					t.Errorf("%s as %s: has the Bitswap and the HTTP provider: %v, want %v", path, accept, got, want)
				}
			}
		}
	})

	t.Run("positions do not mix", func(t *testing.T) {
		for _, l := range cdnLookups(small)[:2] {
			for query, order := range map[string][]bool{"?order=1": {true, false}, "?order=2": {false, true}} {
				for _, want := range order {
					req, _ := http.NewRequest(http.MethodGet, cdn+l.path+query, nil)
					req.Header.Set("Accept", l.accept)
					if want {
						req.Header.Set(find.HeaderPosition, "1")
					}
					a, err := harness.Do(req)
					if got := bytes.Contains(a.Body, []byte(`"Position"`)); err != nil || got != want {
						t.Errorf("%v: has positions: %t, want %t; error %v", l, got, want, err)
					}
				}
			}
		}
	})

	t.Run("misses expire before hits", func(t *testing.T) {
		for _, l := range cdnLookups(late) {
			if a := cachedAnswer(t, cdn, l); a.Header.Get("Cache-Control") != "public, max-age=2" {
				t.Errorf("%v: got %d %v, want a miss with a lifetime of 2 s", l, a.Status, a.Header)
			}
		}
		ad := peer.Add("late", []multihash.Multihash{late})
		peer.Announce(ix.Ingest)
		if state, err := harness.AwaitAds(cdn, "50s", ad); state != "indexed" || err != nil {
			t.Fatalf("long poll through nginx: got %q, %v; want indexed", state, err)
		}
		for _, l := range cdnLookups(late) {
			harness.Eventually(t, fmt.Sprintf("the miss of %v expires", l), func() error {
				if a := harness.MustGet(t, cdn+l.path, l.accept); !bytes.Contains(a.Body, []byte(peer.ID.String())) {
					return fmt.Errorf("got %d %v", a.Status, a.Header)
				}
				return nil
			})
		}
		for _, l := range cdnLookups(small) {
			if a := harness.MustGet(t, cdn+l.path, l.accept); !fromCache(a) {
				t.Errorf("%v: the hit has expired too", l)
			}
		}
	})

	t.Run("streams are not cached", func(t *testing.T) {
		other.slow.Store(lookupPath(slow), true)
		defer other.slow.Clear()
		var lookups sync.WaitGroup
		for _, l := range cdnLookups(slow) {
			if l.accept != harness.AsNDJSON {
				continue
			}
			lookups.Go(func() {
				// On a busy machine, the indexer with the content may be as slow as the delayed indexer. The frontend then sends a
				// complete answer instead of a stream. nginx may cache that answer, so each attempt uses a new URL.
				for attempt := range 20 {
					address := fmt.Sprint(streamingCDN, l.path, "?attempt=", attempt)
					first, err := harness.Get(address, l.accept)
					if err != nil || first.Status != http.StatusOK || first.Header.Get("Cache-Control") != "no-store" {
						continue
					}
					if second, err := harness.Get(address, l.accept); err != nil || fromCache(second) {
						t.Errorf("%v: the stream was cached: %v, %v", l, second.Header, err)
					}
					return
				}
				t.Errorf("%v: never got a stream with no-store", l)
			})
		}
		lookups.Wait()
	})

	t.Run("partial answers and 503 are not cached", func(t *testing.T) {
		for mh, status := range map[string]int{string(partial): http.StatusOK, string(absent): http.StatusServiceUnavailable} {
			other.broken.Store(lookupPath([]byte(mh)), true)
			for _, l := range cdnLookups([]byte(mh)) {
				for _, base := range []string{cdn, cdn, streamingCDN, streamingCDN} {
					a := harness.MustGet(t, base+l.path, l.accept)
					if a.Status != status || fromCache(a) {
						t.Errorf("%v: got %d %v, want %d and not from the cache", l, a.Status, a.Header, status)
					}
					if base == cdn && a.Header.Get(find.HeaderPartial) == "" {
						t.Errorf("%v: %s is missing", l, find.HeaderPartial)
					}
				}
			}
		}
		other.broken.Clear()
		for _, l := range cdnLookups(partial) {
			if a := cachedAnswer(t, cdn, l); a.Header.Get(find.HeaderPartial) != "" {
				t.Errorf("%v: after the recovery, got %v, want a complete answer", l, a.Header)
			}
		}
	})
}
