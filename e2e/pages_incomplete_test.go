package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// awaitShortfall waits until the home page and the page of a miss give a reason why the index is incomplete, and do not suggest that it
// is up to date. If reason is empty, it waits for the opposite.
func awaitShortfall(t *testing.T, reason string, sites ...string) {
	t.Helper()
	fresh := map[string]string{"/": "newest advertisement",
		"/?q=" + harness.Raw(harness.Multihashes("absent", 1)[0]).String(): "Is it new? Wait."}
	for _, site := range sites {
		for path, reassurance := range fresh {
			harness.Eventually(t, fmt.Sprintf("%s%s gives the reason %q", site, path, reason), func() error {
				_, page, _ := strings.Cut(string(harness.MustGet(t, site+path, "text/html").Body), "<main>")
				if !strings.Contains(page, reason) || strings.Contains(page, reassurance) != (reason == "") {
					return fmt.Errorf("got %.2000s", page)
				}
				return nil
			})
		}
	}
}

func TestPagesSayThatAFollowerIsIncomplete(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	upstream, c := harness.StartIndexer(t, dir, "upstream"), harness.NewChain(t, "followed")
	c.Add("only", harness.Multihashes("followed", 5))
	// The publisher stops serving blocks when stalled is closed, and continues when resumed is.
	stalled, resumed := make(chan struct{}), make(chan struct{})
	handler := ipnihttp.NewHandler(c.Mem)
	c.Leave()
	c.Addr = c.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-stalled:
			if strings.Contains(r.URL.Path, "/ad/ba") {
				select {
				case <-resumed:
				case <-r.Context().Done():
				}
			}
		default:
		}
		handler.ServeHTTP(w, r)
	}))
	c.Announce(upstream.Ingest)
	harness.UntilDone(t, upstream.Ingest, c)
	close(stalled)

	flags := []string{"--allow-private", "--follow", upstream.Find, "--follow-interval", "1s"}
	sites := []string{harness.StartServed(t, dir, "serve", flags...).HTTP, harness.StartIndexer(t, dir, "standalone", flags...).Find}
	awaitShortfall(t, "still in its first sync", sites...)
	close(resumed)
	awaitShortfall(t, "", sites...)
	upstream.Kill()
	awaitShortfall(t, "cannot reach the index that it follows", sites...)
}

func TestPagesSayThatAnIndexIsFull(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	flags := []string{"--freeze-at", "0.0001"} // any disk is fuller than that
	awaitShortfall(t, "It is full", harness.StartServed(t, dir, "serve", flags...).HTTP,
		harness.StartIndexer(t, dir, "standalone", flags...).Find)
}
