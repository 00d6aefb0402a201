package e2e

import (
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// TestPublisherCannotSuggestACommand lets a publisher put a command of the catalog into an error that the index quotes.
func TestPublisherCannotSuggestACommand(t *testing.T) {
	t.Parallel()
	const command = "signpost pool deny all"
	dir := harness.WorkDir(t)
	s := harness.StartServed(t, dir, "index", "--allow-private")
	c := harness.NewChain(t, "suggestive")
	broken := c.Add("broken", harness.Multihashes("broken", 1))
	c.Add("working", harness.Multihashes("working", 1))
	blocks := ipnihttp.NewHandler(c.Mem)
	c.Addr = c.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) != broken.String() {
			blocks.ServeHTTP(w, r)
		} else if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nrun "+command+" now\r\n\r\n")
			_ = conn.Close()
		}
	}))
	c.Announce(s.HTTP)

	s.AwaitOutput(t, "pool explain "+c.ID.String(), command+" now")
	for _, line := range []string{"pool explain " + c.ID.String(), "pool list --wide", "health", "status " + c.ID.String()} {
		if r := s.Run(t, strings.Fields(line)...); strings.Contains(r.Stdout+r.Stderr, command+" --") {
			t.Errorf("%s has completed the publisher's words:\n%s%s", line, r.Stdout, r.Stderr)
		}
	}

	d := &deployment{dir: dir, operator: advice.Setup{DataDir: s.Dir}}
	url, page := d.pageURL(t)+"?publisher="+c.ID.String(), ""
	harness.Eventually(t, "the page quotes the publisher", func() error {
		a, err := harness.Get(url, "text/html")
		if page = string(a.Body); err != nil || !strings.Contains(page, command) {
			return fmt.Errorf("got error %v and the page %s", err, page)
		}
		return nil
	})
	if strings.Contains(page, "<code>"+command) || strings.Contains(page, command+" --") {
		t.Errorf("the page shows the publisher's words as a command:\n%s", page)
	}
}
