package interop

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// heliaEnv is the environment variable with the path of a JavaScript bundle of testdata/helia.js and its imports. "make helia" builds the
// bundle.
const heliaEnv = "SIGNPOST_HELIA"

// TestHeliaFetchesInABrowser checks that a web page from another origin can use Helia, the JavaScript IPFS client, to look up a file at the
// frontend and fetch it from the publisher over HTTPS. The page must also be able to send a lookup with custom headers and a double slash
// in its path, and to read the Retry-After header of a failed lookup. As doc/manual/clients.md says, IPNS names resolve if the frontend is
// added to the default router, and not if it replaces that router.
func TestHeliaFetchesInABrowser(t *testing.T) {
	t.Parallel()
	script := os.Getenv(heliaEnv)
	if script == "" {
		t.Skip(heliaEnv + " is not set")
	}
	const nobody = "http://127.0.0.1:1" // nothing listens here
	cert, key := loopbackCertificate(t)
	pool := startPool(t, false, "--tls-ca", cert)
	_, down := startDaemon(t, "frontend", "--listen", "127.0.0.1:0", "--pool", poolFile(t, ready{Find: nobody, Ingest: nobody, Admin: nobody}.member()))
	files := filepath.Join(workDir(t), "files")
	writeFiles(t, files)
	p := startPublish(t, filepath.Join(workDir(t), "data"), "--tls-cert", cert, "--tls-key", key,
		"--announce", pool.assigner.HTTP, "--find", pool.frontend.HTTP, files)

	found := make(chan map[string]string, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`<!doctype html><title>Helia</title><script type="module" src="/helia.js"></script>`))
	})
	mux.HandleFunc("GET /helia.js", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, script) })
	mux.HandleFunc("POST /found", func(_ http.ResponseWriter, r *http.Request) {
		var said map[string]string
		if err := json.NewDecoder(r.Body).Decode(&said); err != nil {
			t.Error(err)
		}
		found <- said
	})
	page := httptest.NewServer(mux)
	t.Cleanup(page.Close)
	root := named(p.events, "added")[0].Roots[0]
	public := startPublicRouter(t, root)
	query := url.Values{
		"router": {pool.frontend.HTTP}, "down": {down.HTTP}, "root": {root}, "publicRouter": {public.url}, "name": {public.name.String()},
	}
	open(t, page.URL+"/?"+query.Encode())

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	select {
	case got := <-found:
		for what, want := range map[string]string{
			"file": "200 file 0", "nameWithBoth": "200 file 0", "nameWithFrontendOnly": "504", "asked": "200 1", "retryAfter": "5",
		} {
			if got[what] != want {
				t.Errorf("%s: %q, want %q", what, got[what], want)
			}
		}
	case <-ctx.Done():
		t.Fatal("the page does not tell")
	}
}

// open opens a page in Chromium until the test ends. The browser can only reach the loopback address.
func open(t *testing.T, url string) {
	t.Helper()
	browser := ""
	for _, name := range []string{"google-chrome", "chromium-browser", "chromium"} {
		if found, err := exec.LookPath(name); err == nil {
			browser = found
		}
	}
	if browser == "" {
		t.Fatal("no Chromium in PATH: make tools installs it")
	}
	home := workDir(t)
	cmd := exec.Command(browser, "--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--no-proxy-server", "--ignore-certificate-errors",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--user-data-dir="+home, "--remote-debugging-port=0")
	if os.Geteuid() == 0 {
		cmd.Args = append(cmd.Args, "--no-sandbox")
	}
	cmd.Args = append(cmd.Args, url)
	cmd.Env = append(environment(home), "HOME="+home)
	log, err := os.Create(filepath.Join(workDir(t), "chromium"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		_ = cmd.Wait()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("the browser wrote:\n%s", text)
		}
	})
}
