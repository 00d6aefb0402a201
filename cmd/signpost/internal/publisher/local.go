package publisher

import (
	"context"
	"net/http"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// LocalURLs returns those of the URLs that name this machine's loopback interface.
func LocalURLs(urls []string) (local []string) {
	for _, text := range urls {
		if u, err := api.ParseBaseURL(userinput.URL(text)); err == nil && userinput.LocalHost(u.Hostname()) {
			local = append(local, strings.TrimRight(u.String(), "/"))
		}
	}
	return local
}

// receiverURL returns the URL at which to announce to a receiver. For the default receiver, that is the first of s.LocalReceivers
// that accepts announces. The search is repeated each time, because the index may start after the publisher.
func (s *Server) receiverURL(ctx context.Context, to string) string {
	if len(s.LocalReceivers) == 0 || to != s.LocalReceivers[0] {
		return to
	}
	for _, base := range s.LocalReceivers {
		if s.acceptsAnnounces(ctx, base) {
			return base
		}
	}
	return to
}

// acceptsAnnounces reports whether the server at base has an announce route. It does not send an announce, because an unrelated
// program on that port might report success for any request.
func (s *Server) acceptsAnnounces(ctx context.Context, base string) bool {
	ctx, cancel := context.WithTimeout(ctx, firstProbeDelay)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/announce", nil)
	if err != nil {
		return false
	}
	resp, err := s.HTTP.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusMethodNotAllowed
}
