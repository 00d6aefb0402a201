package replication

// If two members cannot reach each other, a third passes their requests on. Otherwise both would read the chains that they share, and
// neither could copy the other's segments.

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// retryDirectAfter is the interval at which a link that uses a detour tries the direct route.
const retryDirectAfter = 30 * time.Second

// detour returns the base URL at which another member passes requests on to the link's, or "" if no other is connected. Successive attempts
// get different members.
func (l *link) detour(attempt int) string {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	var urls []string
	for _, other := range l.m.links {
		if other.isConnected && other.route == other.url {
			urls = append(urls, other.url)
		}
	}
	if len(urls) == 0 {
		return ""
	}
	slices.Sort(urls)
	return urls[attempt%len(urls)] + detourPath + l.id.String()
}

// awaitDirectRoute returns once the member responds at its own address, or ctx ends.
func (l *link) awaitDirectRoute(ctx context.Context) error {
	for wait.For(ctx, retryDirectAfter) {
		callCtx, cancel := context.WithTimeout(ctx, callTimeout)
		var response reports
		err := l.m.call(callCtx, l.url+reportsPath, []peer.ID{l.id}, &response)
		cancel()
		if err == nil && response.ID == l.id {
			return errors.New("the direct route works again")
		}
	}
	return ctx.Err()
}

// routeTo returns the base URL for requests to another member, or "" if it is not a member.
func (m *Member) routeTo(member peer.ID) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch l := m.links[member]; {
	case l == nil:
		return ""
	case l.isConnected:
		return l.route
	default:
		return l.url
	}
}

// serveDetour passes a request on to a member to which this one is directly connected.
func (m *Member) serveDetour(w http.ResponseWriter, r *http.Request) {
	member, _ := userinput.PeerID(r.PathValue("member")) // no link has the empty ID
	base := ""
	m.mu.Lock()
	if l := m.links[member]; l != nil && l.isConnected && l.route == l.url {
		base = l.url
	}
	m.mu.Unlock()
	target, err := url.Parse(base + Prefix + url.PathEscape(r.PathValue("call")))
	if base == "" || err != nil {
		api.Error(w, http.StatusBadGateway, "this indexer is not connected to that member either")
		return
	}
	target.RawQuery = r.URL.RawQuery
	// The ends of a copy or a stream limit how long they wait for each other.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
	proxy := httputil.ReverseProxy{
		Rewrite:       func(pr *httputil.ProxyRequest) { pr.Out.URL, pr.Out.Host = target, "" },
		Transport:     m.cfg.HTTP.Transport,
		FlushInterval: -1,
		ErrorLog:      slog.NewLogLogger(m.cfg.Log.Handler(), slog.LevelDebug),
	}
	proxy.ServeHTTP(w, r)
}
