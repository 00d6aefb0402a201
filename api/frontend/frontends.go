package frontend

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/internal/fanout"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/members"
)

const (
	// frontendTimeout is how long a frontend may be unresponsive before the others take over its share of the key
	// space.
	frontendTimeout    = time.Minute
	maxConcurrentPolls = 32  // maximum number of frontends polled concurrently
	maxFrontendID      = 128 // bytes
)

// sharers tracks which of the frontends that share the key space are alive. (Each such frontend keeps filters for only
// a part of the key space.) It is not safe for concurrent use.
type sharers struct {
	id    string // ID of this frontend
	http  *http.Client
	lines []admin.PoolLine
	names *members.Names
	known map[string]sharer // by URL
}

// sharer is the last known state of one frontend.
type sharer struct {
	id    string // empty if the frontend has never responded
	heard time.Time
}

func newSharers(cfg Config, id string, hc *http.Client) (s *sharers, err error) {
	s = &sharers{id: id, http: hc}
	for _, u := range cfg.Frontends {
		line, err := frontendLine(u)
		if err != nil {
			return nil, err
		}
		s.lines = append(s.lines, line)
	}
	s.names, err = cfg.newNames(func() time.Duration { return frontendTimeout })
	return s, err
}

// newNames returns a DNS resolver that keeps an address for a while after the address has disappeared from DNS. The
// retention function returns the length of that period.
func (c Config) newNames(retention func() time.Duration) (*members.Names, error) {
	ask, err := members.NewResolver(c.Resolver, c.host.Network())
	return &members.Names{
		Ask: ask, Note: c.logResolution, Keep: func(_ admin.PoolMember, gone time.Duration) bool { return gone < retention() },
		Failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "signpost_frontend_dns_failures_total", Help: "Failed DNS lookups of names in the frontend's pool file. If it grows, " +
				"check the names and --resolver.",
		}),
	}, err
}

// logResolution logs the outcome of reading the pool file or resolving a host name.
func (c Config) logResolution(text string, err error) {
	if err != nil {
		c.Logger.Error(text, "err", err)
		return
	}
	c.Logger.Info(text)
}

// frontendLine converts a frontend's URL to a line of a pool file. The host name of a plain HTTP URL without a path is
// expanded to all of its addresses. Other URLs are used unchanged, because a TLS certificate is issued for the name.
func frontendLine(text string) (admin.PoolLine, error) {
	base, err := api.ParseBaseURL(text)
	if err != nil {
		return admin.PoolLine{}, err
	}
	u := strings.TrimRight(base.String(), "/")
	// Set the ingest and admin URLs too, because each kind of URL must be unique among the lines of a pool file.
	line := admin.PoolLine{PoolMember: admin.PoolMember{Find: u, Ingest: u, Admin: u}}
	if _, err := netip.ParseAddr(base.Hostname()); err == nil || base.Scheme != "http" || strings.Trim(base.Path, "/") != "" {
		return line, nil
	}
	port := uint64(80)
	if base.Port() != "" {
		if port, err = strconv.ParseUint(base.Port(), 10, 16); err != nil {
			return line, err
		}
	}
	return admin.PoolLine{DNS: base.Hostname(), FindPort: uint16(port), IngestPort: uint16(port), AdminPort: uint16(port)}, nil
}

// poll polls all frontends for their IDs. It returns the URL of this frontend, or "" if this frontend is not in the
// list. It also returns the URLs of the other frontends that are alive. A frontend is considered alive if it has
// responded, or was first listed, within frontendTimeout. A frontend with several addresses is returned once, under the
// URL that sorts first.
func (s *sharers) poll(ctx context.Context) (self string, others []string) {
	s.names.LookUp(ctx, s.lines)
	var urls []string
	for _, m := range s.names.Members(s.lines) {
		urls = append(urls, m.Find)
	}
	slices.Sort(urls)
	urls = slices.Compact(urls)
	all, _ := fetch.All(urls, maxConcurrentPolls, func(u string) (sharer, error) {
		f, known := s.known[u]
		if id, err := s.identify(ctx, u); err == nil || !known {
			f = sharer{id, time.Now()}
		}
		return f, nil
	})
	s.known = make(map[string]sharer)
	ids := make(map[string]bool)
	for n, u := range urls {
		f := all[n]
		s.known[u] = f
		if time.Since(f.heard) > frontendTimeout || f.id != "" && ids[f.id] {
			continue
		}
		ids[f.id] = true
		if f.id == s.id {
			self = u
		} else {
			others = append(others, u)
		}
	}
	return self, others
}

func (s *sharers) identify(ctx context.Context, base string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, holdingsTimeout)
	defer cancel()
	var id []byte
	server, err := fetch.At(base, s.http, "")
	if err == nil {
		_, err = server.Do(ctx, fetch.Ask{Path: idPath, Limit: maxFrontendID}, &id)
	}
	if err == nil && len(id) == 0 {
		err = fmt.Errorf("%s%s: no ID", server, idPath)
	}
	return string(id), err
}

// followFrontends polls the other frontends until ctx ends, and repartitions the key space when one joins or leaves.
func (f *Frontend) followFrontends(ctx context.Context) error {
	var before []string
	for range wait.Ticks(ctx, frontendPollInterval) {
		self, others := f.others.poll(ctx)
		if now := append([]string{self}, others...); ctx.Err() == nil && !slices.Equal(now, before) {
			before = now
			f.shareKeys(self, others)
		}
	}
	return nil
}

// shareKeys partitions the key space among all frontends. The arguments are the URL of this frontend and the URLs of
// the other frontends.
func (f *Frontend) shareKeys(self string, others []string) {
	var backends []fanout.Backend
	for _, u := range others {
		b, err := f.backendAt(&f.frontends, u+strings.TrimSuffix(ownPath, "/"), teller{})
		if err != nil {
			f.log.Error("ignoring an invalid frontend", "frontend", u, "err", err)
			continue
		}
		b.Name = u // must match the name that the other frontend uses for itself
		backends = append(backends, b)
	}
	f.filters.Keep(f.shared.SetFrontends(self, backends))
	f.disconnectOthers(&f.frontends, backends)
	if self == "" {
		f.log.Warn("this frontend is not listed in --frontends; "+
			"it forwards all lookups to the listed frontends", "frontends", len(backends))
		return
	}
	f.log.Info("filters are sharded across frontends", "self", self, "others", len(backends))
}
