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
	dir, addr, site := workDir(t), freeAddr(t), string(block[1])
	for from, to := range map[string]string{
		"/var/lib/nginx/signpost": filepath.Join(dir, "cache"),
		"FRONTEND:3000":           hostport(frontend),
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
	eventually(t, "nginx responds", func() error {
		_, err := get("http://"+addr+"/health", "")
		return err
	})
	return "http://" + addr
}

// cdnLookup is one way to look up a multihash.
type cdnLookup struct{ path, accept string }

// cdnLookups returns a lookup of mh for each route and format.
func cdnLookups(mh multihash.Multihash) (all []cdnLookup) {
	for _, path := range []string{"/cid/" + raw(mh).String(), "/multihash/" + mh.B58String(), "/routing/v1/providers/" + raw(mh).String()} {
		all = append(all, cdnLookup{path, asJSON}, cdnLookup{path, asNDJSON})
	}
	return all
}

func (a answer) fromCache() bool { return a.header.Get("X-Cache-Status") == "HIT" }

// cachedAnswer repeats a lookup until nginx answers it from its cache. One repetition may not be enough on a busy machine: the frontend may
// stream its answer, which is not cacheable, or the cached answer may expire before the next request.
func cachedAnswer(t *testing.T, cdn string, l cdnLookup) (a answer) {
	t.Helper()
	eventually(t, fmt.Sprintf("%v is cached", l), func() error {
		a = mustGet(t, cdn+l.path, l.accept)
		if !a.fromCache() {
			return fmt.Errorf("got %d %v", a.status, a.header)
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

func newFaultyIndexer(t *testing.T, ix *indexer) *faultyIndexer {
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
	dir := workDir(t)
	ix := startIndexer(t, dir, "indexer")
	other := newFaultyIndexer(t, startIndexer(t, dir, "other"))
	pool := writePoolLines(t, dir, "find="+ix.Find, "find="+other.url)
	frontend := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--pool", pool,
		"--hit-max-age", "1h", "--miss-max-age", "2s").ready().HTTP
	cdn := startNginx(t, frontend, "1.0")
	streamingCDN := startNginx(t, frontend, "1.1")

	mhs := multihashes("behind nginx", 6)
	small, large, slow, partial, late, absent := mhs[0], mhs[1], mhs[2], mhs[3], mhs[4], mhs[5]
	peer := newChain(t, "bitswap peer")
	peer.add("all", mhs[:4])
	indexedAt(t, ix, peer)
	// With this many records the JSON answer is compressed, so it also varies by Accept-Encoding.
	server := newChain(t, "HTTP server")
	for n := range 40 {
		ad := server.ad(fmt.Sprint("context ", n), server.entries([]multihash.Multihash{large}, 1)[0])
		ad.Metadata = gateway
		server.push(ad)
	}
	indexedAt(t, ix, server)

	t.Run("hits are cached in each format", func(t *testing.T) {
		for _, base := range []string{cdn, streamingCDN} {
			for _, l := range append(cdnLookups(small), cdnLookups(large)...) {
				a := cachedAnswer(t, base, l)
				if got := a.header.Get("Content-Type"); a.status != http.StatusOK || !strings.HasPrefix(got, l.accept) {
					t.Errorf("%v: got %d in %s", l, a.status, got)
				}
				if !bytes.Contains(a.body, []byte(peer.id.String())) {
					t.Errorf("%v: the provider is missing from %s", l, a.body)
				}
			}
			for _, l := range append(cdnLookups(small), cdnLookups(large)...) {
				if a := mustGet(t, base+l.path, l.accept); !a.fromCache() {
					t.Errorf("%v: the other format has displaced it from the cache", l)
				}
			}
		}
	})

	t.Run("filters do not mix", func(t *testing.T) {
		routing, cid := "/routing/v1/providers/"+raw(large).String(), "/cid/"+raw(large).String()
		for path, want := range map[string][2]bool{
			routing: {true, true},
			routing + "?filter-protocols=transport-bitswap":           {true, false},
			routing + "?filter-protocols=transport-ipfs-gateway-http": {false, true},
			cid:                                     {true, true},
			cid + "?provider=" + peer.id.String():   {true, false},
			cid + "?provider=" + server.id.String(): {false, true},
		} {
			for _, accept := range []string{asJSON, asNDJSON} {
				body := string(cachedAnswer(t, cdn, cdnLookup{path, accept}).body)
				if got := [2]bool{strings.Contains(body, peer.id.String()), strings.Contains(body, server.id.String())}; got != want {
					t.Errorf("%s as %s: has the Bitswap and the HTTP provider: %v, want %v", path, accept, got, want)
				}
			}
		}
	})

	t.Run("positions do not mix", func(t *testing.T) {
		for _, l := range cdnLookups(small)[:2] {
			for query, order := range map[string][]bool{"?limit=10": {true, false}, "?limit=11": {false, true}} {
				for _, want := range order {
					req, _ := http.NewRequest(http.MethodGet, cdn+l.path+query, nil)
					req.Header.Set("Accept", l.accept)
					if want {
						req.Header.Set(find.HeaderPosition, "1")
					}
					a, err := do(req)
					if got := bytes.Contains(a.body, []byte(`"Position"`)); err != nil || got != want {
						t.Errorf("%v: has positions: %t, want %t; error %v", l, got, want, err)
					}
				}
			}
		}
	})

	t.Run("misses expire before hits", func(t *testing.T) {
		for _, l := range cdnLookups(late) {
			if a := cachedAnswer(t, cdn, l); a.header.Get("Cache-Control") != "public, max-age=2" {
				t.Errorf("%v: got %d %v, want a miss with a lifetime of 2 s", l, a.status, a.header)
			}
		}
		ad := peer.add("late", []multihash.Multihash{late})
		peer.announce(ix.Ingest)
		if state, err := awaitAds(cdn, "50s", ad); state != "indexed" || err != nil {
			t.Fatalf("long poll through nginx: got %q, %v; want indexed", state, err)
		}
		for _, l := range cdnLookups(late) {
			eventually(t, fmt.Sprintf("the miss of %v expires", l), func() error {
				if a := mustGet(t, cdn+l.path, l.accept); !bytes.Contains(a.body, []byte(peer.id.String())) {
					return fmt.Errorf("got %d %v", a.status, a.header)
				}
				return nil
			})
		}
		for _, l := range cdnLookups(small) {
			if a := mustGet(t, cdn+l.path, l.accept); !a.fromCache() {
				t.Errorf("%v: the hit has expired too", l)
			}
		}
	})

	t.Run("streams are not cached", func(t *testing.T) {
		other.slow.Store(lookupPath(slow), true)
		defer other.slow.Clear()
		var lookups sync.WaitGroup
		for _, l := range cdnLookups(slow) {
			if l.accept != asNDJSON {
				continue
			}
			lookups.Go(func() {
				// On a busy machine, the indexer with the content may be as slow as the delayed indexer. The frontend then sends a
				// complete answer instead of a stream. nginx may cache that answer, so each attempt uses a new URL.
				for attempt := range 20 {
					address := fmt.Sprint(streamingCDN, l.path, "?attempt=", attempt)
					first, err := get(address, l.accept)
					if err != nil || first.status != http.StatusOK || first.header.Get("Cache-Control") != "no-store" {
						continue
					}
					if second, err := get(address, l.accept); err != nil || second.fromCache() {
						t.Errorf("%v: the stream was cached: %v, %v", l, second.header, err)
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
					a := mustGet(t, base+l.path, l.accept)
					if a.status != status || a.fromCache() {
						t.Errorf("%v: got %d %v, want %d and not from the cache", l, a.status, a.header, status)
					}
					if base == cdn && a.header.Get(find.HeaderPartial) == "" {
						t.Errorf("%v: %s is missing", l, find.HeaderPartial)
					}
				}
			}
		}
		other.broken.Clear()
		for _, l := range cdnLookups(partial) {
			if a := cachedAnswer(t, cdn, l); a.header.Get(find.HeaderPartial) != "" {
				t.Errorf("%v: after the recovery, got %v, want a complete answer", l, a.header)
			}
		}
	})
}
