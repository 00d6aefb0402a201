package frontend

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/features/site"
	"github.com/signpost-index/signpost/internal/features/site/overview"
	"github.com/signpost-index/signpost/internal/features/statelist"
	"github.com/signpost-index/signpost/internal/network/tracing"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// ownPath serves a find API that always queries the indexers directly, and never forwards to another frontend.
// Frontends forward lookups to one another at this path. idPath serves the frontend's ID.
const (
	ownPath = "/signpost/v1/own/"
	idPath  = ownPath + "id"
)

// handler returns the handler for lookups and advertisement status.
func (f *Frontend) handler() http.Handler {
	answers := f.cfg.Denylist.Finder(f.policy.Finder(f.shared), true)
	untraced := httpclients.Member(f.cfg.host)
	indexers := statelist.Pool{
		Finder:    answers,
		Pool:      adstatus.NewPool(f.statusSources, untraced).Awaiting(f.finder.Awaits),
		Admission: f.admission,
	}
	status := adstatus.NewHandler(indexers, f.log)
	lookups := f.fallback.Finder(answers)
	h := find.NewHandler(lookups, find.Config{
		Frontend: true, CachePolicy: f.cfg.CachePolicy, Health: f.ready, Logger: f.log, Registerer: f.registry, Version: f.cfg.Version,
	})
	h = follow.NewFeed(answers.Providers).Handler(h)
	counts := f.countsOf(metering.NewPool(func() []string { return f.asked.Load().urls() }, f.http))
	h = metering.Handler(counts, h)
	h = site.Handler(site.Config{
		Finder: lookups, Status: indexers, CachePolicy: f.cfg.CachePolicy, Checks: f.visitors, AllowPrivate: f.cfg.AllowPrivate,
		Overview: overview.Config{
			Providers: answers.Providers, Counts: counts, Denylist: f.cfg.Denylist,
			Follows:       func() []string { return f.lastPoolAnswer().Follows },
			Shortfall:     func() judge.Shortfall { return f.lastPoolAnswer().Shortfall },
			AnnouncesHere: f.cfg.Announces != nil,
		},
		Logger: f.log, Registerer: f.registry,
	}, h)
	h = api.Below(adstatus.ProbePath, status, h)
	h = api.Below(adstatus.Path, status, h)
	if f.others != nil {
		alone := find.NewHandler(f.cfg.Denylist.Finder(f.policy.Finder(f.finder), true),
			find.Config{Frontend: true, LineToken: keyset.Token(f.cfg.IndexSecret), Logger: f.log, Version: f.cfg.Version})
		h = api.Below(ownPath, http.StripPrefix(strings.TrimSuffix(ownPath, "/"), alone), h)
		h = api.Below(idPath, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, f.id.String()) }), h)
	}
	h = f.fallback.Handler(h)
	h = site.WithCORS(f.clients.Handler(tracing.Handler(h, f.cfg.Tracers, true, tracing.Lookups)))
	if announces := f.cfg.Announces; announces != nil {
		h = api.Below("/announce", announces, api.Below("/ingest/announce", announces, h))
	}
	return h
}

// lastPoolAnswer returns the description of the pool from the active assigner. If there is none, it uses the last response of another
// assigner, preferably of one that was active then.
func (f *Frontend) lastPoolAnswer() (last poolAnswer) {
	if f.assigners == nil {
		return last
	}
	for _, s := range statesOf(f.assigners.links()) {
		if s.active() {
			return s.pool
		}
		if len(s.pool.Members) > 0 && (len(last.Members) == 0 || last.Passive) {
			last = s.pool
		}
	}
	return last
}

// statusSources returns the indexers to ask for the status of advertisements.
func (f *Frontend) statusSources() []adstatus.Indexer {
	members := f.asked.Load()
	indexers := slices.Clone(members.indexers)
	for i := range indexers {
		indexers[i].Joining = f.finder.Joining(indexers[i].Find)
	}
	for _, name := range members.absent() {
		indexers = append(indexers, adstatus.Indexer{Absent: name})
	}
	return indexers
}

// countsOf returns a function that reports the counts of the indexers. The report is partial if any member has no server.
func (f *Frontend) countsOf(indexers *metering.Pool) func(context.Context, http.Header) (*metering.Report, error) {
	return func(ctx context.Context, header http.Header) (*metering.Report, error) {
		report, err := indexers.Report(ctx, header)
		if absent := f.asked.Load().absent(); err == nil && len(absent) > 0 {
			header.Set(find.HeaderPartial, strings.Join(slices.Concat(header.Values(find.HeaderPartial), absent), ", "))
			header.Set("Cache-Control", "no-store")
		}
		return report, err
	}
}
