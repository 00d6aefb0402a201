package discovery

import (
	"context"
	"net/http"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// Members returns the find URLs of the other members of an indexer's pool. It omits invalid URLs.
func Members(ctx context.Context, indexer *fetch.Server) ([]string, error) {
	header, err := indexer.Do(ctx, fetch.Ask{Path: Path, Limit: maxAnswer}, new([]Assigner))
	var urls []string
	for _, url := range header.Values(memberHeader) {
		if isPublicURL(url) {
			urls = append(urls, strings.TrimRight(url, "/"))
		}
	}
	return urls, err
}

// memberHeader is the response header of Path that names another member of the pool. It occurs once for each.
const memberHeader = "X-Signpost-Member"

// WithMembers returns a handler for Path that adds the given find URLs to the responses of next.
func WithMembers(next http.Handler, members func() []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, url := range members() {
			if isPublicURL(url) {
				w.Header().Add(memberHeader, url)
			}
		}
		next.ServeHTTP(w, r)
	})
}

// isPublicURL reports whether url is a valid base URL without credentials.
func isPublicURL(url string) bool {
	u, err := api.ParseBaseURL(url)
	return err == nil && u.User == nil && len(url) <= maxURL
}
