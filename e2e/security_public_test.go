package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const upstreamKey = "the-key-of-the-upstream"

// publicSweep requests every route at public ports, and looks for secrets in the responses.
type publicSweep struct {
	subjects []*harness.Ledger // the requests are about the content of these publishers
	secrets  []string
}

// hide adds the address of each URL to the secrets.
func (s *publicSweep) hide(urls ...string) {
	for _, u := range urls {
		s.secrets = append(s.secrets, strings.TrimPrefix(u, "http://"))
	}
}

// requests returns the method and target of each documented route and of each page, for each subject.
func (s *publicSweep) requests(t *testing.T) map[[2]string]bool {
	var doc struct {
		Paths map[string]map[string]json.RawMessage
	}
	raw, err := os.ReadFile("../api/openapi/openapi.json")
	if err == nil {
		err = json.Unmarshal(raw, &doc)
	}
	if err != nil {
		t.Fatal(err)
	}
	parameter, all := regexp.MustCompile(`\{[^}]*\}`), map[[2]string]bool{{http.MethodGet, "/"}: true}
	for _, b := range s.subjects {
		mh := b.Ads[0].Multihashes[0]
		for _, value := range []string{b.ID.String(), b.Head.String(), mh.B58String(), harness.Raw(mh).String()} {
			for path, methods := range doc.Paths {
				for method := range methods {
					if method == "get" || method == "post" {
						all[[2]string{strings.ToUpper(method), parameter.ReplaceAllString(path, value)}] = true
					}
				}
			}
			for _, page := range []string{"/?q=", "/?publisher=", "/?events=", "/?history=", "/provider/"} {
				all[[2]string{http.MethodGet, page + value}] = true
			}
		}
	}
	return all
}

// run sends all requests to a port as a reverse proxy on the same machine would.
func (s *publicSweep) run(t *testing.T, base string) {
	t.Helper()
	var g errgroup.Group
	g.SetLimit(16)
	for request := range s.requests(t) {
		for _, accept := range []string{harness.AsJSON, harness.AsNDJSON, "text/html"} {
			g.Go(func() error {
				req, _ := http.NewRequestWithContext(t.Context(), request[0], base+request[1], nil)
				req.Header = http.Header{"Accept": {accept}, "X-Forwarded-For": {"192.0.2.1"}}
				resp, err := harness.Client.Do(req)
				if err != nil {
					return err
				}
				defer resp.Body.Close()
				body, err := io.ReadAll(resp.Body)
				response := fmt.Sprint(resp.Header, resp.Trailer, string(body))
				for _, secret := range s.secrets {
					if at := strings.Index(response, secret); at >= 0 {
						t.Errorf("%s %s as %s reveals %s after %q", req.Method, req.URL, accept, secret, response[max(at-100, 0):at])
					}
				}
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
}

// proxyTo returns a reverse proxy that serves the target below a path.
func proxyTo(t *testing.T, target, path string) *httptest.Server {
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(u)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := httptest.NewServer(http.StripPrefix(path, proxy))
	t.Cleanup(server.Close)
	return server
}

// TestServeRevealsNoAddressAtPublicPorts checks every kind of public port, first while the upstream works and then without it and with a
// degraded pool.
func TestServeRevealsNoAddressAtPublicPorts(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	other := harness.StartIndexer(t, dir, "upstream")
	theirs, absent := harness.NewLedger(t, "of the upstream"), harness.NewLedger(t, "never announced")
	theirs.Publish(2)
	absent.Publish(2)
	theirs.Announce(other.Ingest)
	harness.UntilIndexed(t, other.Ingest, theirs.Head)
	upstream := proxyTo(t, other.Find, "/"+upstreamKey)
	secretURL := upstream.URL + "/" + upstreamKey
	// Nothing is selected from the followed index, so its content is found only through the fallback.
	follow := []string{"--allow-private", "--follow", secretURL, "--follow-only", absent.ID.String(), "--follow-interval", "1s"}
	fallback := []string{"--fallback", secretURL}

	first := harness.StartServed(t, dir, "first", slices.Concat(fallback, follow, []string{"--replication", "1"})...)
	second := harness.StartServed(t, dir, "second", first.JoinFlags()...)
	joined := harness.Spawn(t, dir, "joined", append([]string{"assigner", "--data", filepath.Join(dir, "joined"), "--listen", harness.AnyPort,
		"--listen-pool", harness.FreeAddr(t), "--listen-p2p", "none"}, first.JoinFlags()...)...).AwaitReady()
	alone := harness.StartIndexer(t, dir, "alone", slices.Concat(fallback, follow, []string{"--mirror-from", secretURL})...)
	p := harness.StartPool(t, dir, 2, follow...)
	front := harness.Spawn(t, dir, "front", "frontend", "--listen", harness.AnyPort, "--assigner", p.Announce,
		"--allow-private", "--fallback", secretURL).AwaitReady().HTTP

	ours := publishAndFind(t, first.HTTP, "of the pools")
	ours.Announce(p.Announce)
	ours.Announce(alone.Ingest)
	harness.Eventually(t, "the separate daemons have the content", func() error { return ours.Want.Check(front) })
	for _, base := range []string{first.HTTP, front, alone.Find} {
		awaitSource(t, base, theirs.Ads[0].Multihashes[0], "fallback")
	}

	s := &publicSweep{subjects: []*harness.Ledger{ours, theirs, absent}, secrets: []string{upstreamKey}}
	s.hide(upstream.URL, first.Pool, second.Pool, joined.Pool, alone.Admin, p.Admin)
	for _, ix := range p.Indexers {
		s.hide(ix.Find, ix.Ingest, ix.Admin)
	}
	ports := []string{first.HTTP, joined.HTTP, alone.Find, alone.Ingest, p.Announce, front}
	for _, base := range ports {
		s.run(t, base)
	}
	upstream.CloseClientConnections()
	upstream.Close()
	second.Kill()
	p.Indexers[1].Kill()
	harness.Eventually(t, "a miss is inconclusive", func() error {
		return harness.Miss(front, absent.Ads[0].Multihashes[0], http.StatusServiceUnavailable, "1 indexer")
	})
	for _, base := range ports {
		s.run(t, base)
	}
	if a := harness.MustGet(t, p.Indexers[0].Find+"/signpost/v1/assigners", ""); a.Status != http.StatusOK {
		t.Errorf("the indexer's own user gets status %d for the list of assigners, want 200", a.Status)
	}
	if a := harness.MustGet(t, proxyTo(t, p.Indexers[0].Find, "").URL+"/signpost/v1/assigners", ""); a.Status != http.StatusUnauthorized {
		t.Errorf("an unauthenticated client gets status %d for the list of assigners, want 401", a.Status)
	}
}

// TestRemoteFrontendNeedsThePoolsToken uses a proxy to make a frontend look like one on another machine.
func TestRemoteFrontendNeedsThePoolsToken(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	right, wrong := filepath.Join(dir, "right"), filepath.Join(dir, "wrong")
	for _, file := range []string{right, wrong} {
		if err := os.WriteFile(file, []byte("a-token-that-is-"+filepath.Base(file)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only", "--admin-token-file", right)
	p := &harness.Pool{Dir: dir, File: harness.WritePoolLines(t, dir, harness.PoolLine(ix)+" token-file="+right)}
	p.StartAssigner(t, harness.AnyPort)
	b := harness.NewLedger(t, "behind a token")
	b.Publish(2)
	b.Announce(p.Announce)
	start := func(name string, flags ...string) *harness.Process {
		args := []string{"frontend", "--listen", harness.AnyPort, "--assigner", proxyTo(t, p.Announce, "").URL}
		return harness.Spawn(t, dir, name, append(args, flags...)...)
	}
	front := start("with the token", "--admin-token-file", right).AwaitReady().HTTP
	harness.Eventually(t, "the frontend with the token finds the content", func() error { return b.Want.Check(front) })
	for _, refused := range []*harness.Process{start("without a token"), start("with another token", "--admin-token-file", wrong)} {
		if a := harness.MustGet(t, refused.AwaitReady().HTTP+"/health", ""); a.Status != http.StatusServiceUnavailable {
			t.Errorf("%s: /health has status %d, want 503", refused.Name, a.Status)
		}
		harness.Eventually(t, "the log names the remedy", func() error {
			if log := refused.Log(); !strings.Contains(log, "--admin-token-file") {
				return fmt.Errorf("got %s", log)
			}
			return nil
		})
	}
}
