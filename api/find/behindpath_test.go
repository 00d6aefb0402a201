package find

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
)

// TestFrontPageWorksBehindPathPrefix serves the page below a path prefix, as a reverse proxy would. No link may lead outside the prefix.
func TestFrontPageWorksBehindPathPrefix(t *testing.T) {
	h := NewHandler(&static{results: extendedResults}, Config{Frontend: true})
	srv := httptest.NewServer(http.StripPrefix("/index", h))
	defer srv.Close()
	for _, path := range []string{"/index/", "/index/?q=" + someV1} {
		resp, page := get(t, srv, path, "text/html")
		links := regexp.MustCompile(`(?:href|action|src)="([^"]*)"`).FindAllStringSubmatch(page, -1)
		if resp.StatusCode != http.StatusOK || len(links) < 2 {
			t.Errorf("%s: %s, %d links", path, resp.Status, len(links))
		}
		for _, l := range links {
			to, err := url.Parse(l[1])
			if err != nil {
				t.Fatal(err)
			}
			at := resp.Request.URL
			if u := at.ResolveReference(to); u.Host == at.Host && !strings.HasPrefix(u.Path, "/index/") {
				t.Errorf("%s: %s leads to %s", path, l[1], u)
			}
		}
	}
}
