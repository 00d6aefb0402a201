package e2e

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"image/png"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// artefactsEnv is the environment variable that names the directory for test artefacts, such as screenshots.
const artefactsEnv = "SIGNPOST_ARTEFACTS"

// chromiumNames lists the command names under which the browser may be installed.
var chromiumNames = []string{"chromium", "chromium-browser", "google-chrome"}

// chromium returns the path of the browser, and fails the test if none is installed.
func chromium(t testing.TB) string {
	t.Helper()
	for _, name := range chromiumNames {
		if found, err := exec.LookPath(name); err == nil {
			return found
		}
	}
	t.Fatalf("no browser: none of %s is in PATH; `make tools` as root installs Debian's package chromium",
		strings.Join(chromiumNames, ", "))
	return ""
}

// browser is a Chromium process. It has its own home directory and can only reach the loopback address.
type browser struct {
	ctx context.Context
}

// startBrowser starts Chromium. When the test ends, it closes the browser and checks that none of its processes remain.
func startBrowser(t testing.TB, dir string) *browser {
	t.Helper()
	home := filepath.Join(dir, "browser")
	if err := os.Mkdir(home, 0o700); err != nil {
		t.Fatal(err)
	}
	var output bytes.Buffer
	opts := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.ExecPath(chromium(t)), chromedp.UserDataDir(home), chromedp.Env("HOME="+home),
		chromedp.CombinedOutput(&output), // read only after the browser has exited
		chromedp.WindowSize(1280, 900),
		chromedp.NoSandbox, // the sandbox is unavailable to root and in many containers; only our own pages are loaded
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("disable-component-update", true),
		// Disable the WebUIOmnibox features, which are invisible pages behind Chromium's address bar. They never go idle, and account for a
		// third of Chromium's CPU time.
		chromedp.Flag("disable-features", "Translate,BlinkGenPropertyTrees,WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup"),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
	)
	alloc, release := chromedp.NewExecAllocator(context.Background(), opts...)
	ctx, cancel := chromedp.NewContext(alloc)
	t.Cleanup(func() {
		closing, done := context.WithTimeout(ctx, harness.Patience)
		defer done()
		if err := chromedp.Cancel(closing); err != nil {
			t.Errorf("close the browser: %v", err)
		}
		cancel()
		release()
		if t.Failed() {
			t.Logf("the browser wrote:\n%s", output.String())
		}
		harness.Eventually(t, "the browser's processes are gone", func() error { return unusedBy(home) })
	})
	// Start the browser with a context that has no timeout, because the browser exits when the context of its first action ends.
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("start %s: %v", chromium(t), err)
	}
	return &browser{ctx}
}

// unusedBy returns an error if any process has dir in its command line. Chromium passes the directory to each of its processes.
func unusedBy(dir string) error {
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		return err
	}
	for _, file := range files {
		if line, err := os.ReadFile(file); err == nil && bytes.Contains(line, []byte(dir)) {
			return fmt.Errorf("%s: %q", file, line)
		}
	}
	return nil
}

// tab is a browser tab together with a record of its events. Its methods must be called from the test's goroutine.
type tab struct {
	t   testing.TB
	ctx context.Context

	mu       sync.Mutex
	requests []string // the URLs that the tab has requested
	console  []string // console messages, including errors and warnings

	statuses []string // the console messages that are expected for pages with an HTTP error status
}

// open opens a tab. It is closed when the test ends.
func (b *browser) open(t testing.TB) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(b.ctx)
	t.Cleanup(cancel)
	tb := &tab{t: t, ctx: ctx}
	if err := chromedp.Listen(ctx, tb.heard); err != nil {
		t.Fatal(err)
	}
	return tb
}

// heard records a browser event. Events are recorded in order of arrival.
func (tb *tab) heard(event any) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		tb.requests = append(tb.requests, e.Request.URL)
	case *network.EventWebSocketCreated:
		tb.requests = append(tb.requests, e.URL)
	case *log.EventEntryAdded:
		tb.console = append(tb.console, fmt.Sprintf("%s %s: %s", e.Entry.Source, e.Entry.Level, e.Entry.Text))
	case *runtime.EventConsoleAPICalled:
		tb.console = append(tb.console, "console."+string(e.Type))
	case *runtime.EventExceptionThrown:
		tb.console = append(tb.console, "exception: "+e.ExceptionDetails.Text)
	}
}

// do runs the steps in order, and fails the test if one of them fails.
func (tb *tab) do(what string, steps ...chromedp.Action[chromedp.Void]) {
	tb.t.Helper()
	ctx, cancel := context.WithTimeout(tb.ctx, harness.Patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		tb.t.Fatalf("%s: %v", what, err)
	}
}

// dark switches the tab to the dark colour scheme.
func (tb *tab) dark() { tb.prefer("dark") }

// prefer sets the colour scheme.
func (tb *tab) prefer(scheme string) {
	tb.t.Helper()
	tb.do("prefer "+scheme, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
		})
		return err
	}))
}

// load runs steps that load a page, and returns the HTTP response.
func (tb *tab) load(what string, steps ...chromedp.Action[chromedp.Void]) *network.Response {
	tb.t.Helper()
	ctx, cancel := context.WithTimeout(tb.ctx, harness.Patience)
	defer cancel()
	resp, err := chromedp.RunResponse(ctx, steps...)
	if err != nil {
		tb.t.Fatalf("%s: %v", what, err)
	}
	if resp.Status >= http.StatusBadRequest {
		tb.statuses = append(tb.statuses, fmt.Sprintf("network error: Failed to load resource: the server responded with a status of %d (%s)",
			resp.Status, http.StatusText(int(resp.Status))))
	}
	return resp
}

// read runs an action in a tab and returns its result.
func read[T any](tb *tab, what string, action chromedp.Action[T]) T {
	tb.t.Helper()
	ctx, cancel := context.WithTimeout(tb.ctx, harness.Patience)
	defer cancel()
	value, err := chromedp.Run(ctx, action)
	if err != nil {
		tb.t.Fatalf("%s: %v", what, err)
	}
	return value
}

// stayedAt fails the test if the tab made a request to any origin other than that of base, or if its console contains any message
// other than those that Chromium logs for pages with an HTTP error status.
func (tb *tab) stayedAt(base string) {
	tb.t.Helper()
	tb.mu.Lock()
	defer tb.mu.Unlock()
	home, err := url.Parse(base)
	if err != nil {
		tb.t.Fatal(err)
	}
	for _, asked := range tb.requests {
		u, err := url.Parse(asked)
		if err != nil || u.Scheme != "data" && (u.Scheme != home.Scheme || u.Host != home.Host) {
			tb.t.Errorf("the page asked for %s", asked)
		}
	}
	if len(tb.requests) == 0 {
		tb.t.Error("no request was seen")
	}
	if !slices.Equal(tb.console, tb.statuses) {
		tb.t.Errorf("console: %q, want %q", tb.console, tb.statuses)
	}
}

// screenshot saves an image of the full page in dir. It does nothing if dir is empty.
func (tb *tab) screenshot(dir, name string) {
	tb.t.Helper()
	if dir == "" {
		return
	}
	const quality = 100 // a quality of 100 selects PNG instead of JPEG
	image := read(tb, "screenshot", chromedp.FullScreenshot(quality))
	size, err := png.DecodeConfig(bytes.NewReader(image))
	if err != nil || size.Width < 300 || size.Height < 300 {
		tb.t.Fatalf("screenshot %s: %+v, %v", name, size, err)
	}
	file := filepath.Join(dir, name+".png")
	if err := os.WriteFile(file, image, 0o600); err != nil {
		tb.t.Fatal(err)
	}
	tb.t.Logf("screenshot of %d bytes: %s", len(image), file)
}

// artefacts returns the directory for the test's artefacts, or "" if none were requested. It prefers the directory named by artefactsEnv,
// which must be outside the repository, to the one that "go test -artifacts" provides. Artefacts are optional because full-page screenshots
// account for a fifth of the browser's time.
func artefacts(t testing.TB) string {
	t.Helper()
	dir := os.Getenv(artefactsEnv)
	if dir == "" {
		if f := flag.Lookup("test.artifacts"); f == nil || f.Value.String() != "true" {
			return ""
		}
		return t.ArtifactDir()
	}
	repository, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	if rel, err := filepath.Rel(repository, dir); !filepath.IsAbs(dir) || err != nil || filepath.IsLocal(rel) {
		t.Fatalf("%s=%s: want an absolute path outside of the repository", artefactsEnv, dir)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}
