package indexer

import (
	"context"
	"net/http"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/cluster/process"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/fallback"
	"github.com/signpost-index/signpost/internal/features/filter"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/features/site"
	"github.com/signpost-index/signpost/internal/features/site/overview"
	"github.com/signpost-index/signpost/internal/network/mount"
	"github.com/signpost-index/signpost/internal/network/tracing"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// findHandler serves the find port.
func (ix *Indexer) findHandler(ctx context.Context) http.Handler {
	h := ix.lookupHandler()
	if token := ix.keysToken(); token != "" {
		keys := filter.NewHandler(localKeys{ix.store, ix.restored}, filter.HandlerConfig{Token: token, Logger: ix.log})
		h = api.Below(filter.Prefix, protocol.Require(keys), h)
	}
	if ix.cfg.AssignedOnly {
		return ix.clients.Handler(ix.memberHandler(ctx, h))
	}
	return site.WithCORS(ix.clients.Handler(ix.fallback.Handler(h)))
}

// lookupHandler serves the paths for clients. A standalone indexer serves everything that a frontend does.
func (ix *Indexer) lookupHandler() http.Handler {
	standalone := !ix.cfg.AssignedOnly
	answers := ix.cfg.Denylist.Finder(ix.finder, false)
	h := find.NewHandler(ix.withFallback(answers), find.Config{
		Standalone: standalone, CachePolicy: ix.cfg.CachePolicy,
		LineToken: ix.keysToken(), AllowAnonymousLines: ix.clients.Unlimited,
		Logger: ix.log, Registerer: ix.registry, Version: ix.cfg.Version, Health: ix.ready,
	})
	if standalone {
		h = site.Handler(site.Config{
			Finder: ix.Finder(), Status: ix.status, CachePolicy: ix.cfg.CachePolicy,
			Checks: ix.visitors, AllowPrivate: ix.cfg.AllowPrivate && !ix.cfg.ExplicitPrivateOnly,
			Overview: ix.overview(), Logger: ix.log, Registerer: ix.registry,
		}, h)
	}
	h = tracing.Handler(h, ix.cfg.Tracers, false, tracing.Lookups)
	h = follow.NewFeed(answers.Providers).Handler(h)
	h = api.Below(metering.MemberPath, http.HandlerFunc(ix.meter.ServeMember), ix.meter.Handler(h))
	status := ix.adStatus()
	return api.Below(adstatus.Path, status, api.Below(adstatus.ProbePath, status, h))
}

// openFallback sets ix.fallback if one is configured.
func (ix *Indexer) openFallback() error {
	if ix.cfg.Fallback == "" {
		return nil
	}
	ix.fallback = fallback.New(fallback.Config{
		Rate: ix.cfg.FallbackRate, Allows: ix.policy.AllowedFromFallback, AllowPrivate: ix.cfg.AllowPrivate, Denylist: ix.cfg.Denylist,
		Logger: ix.log, Registerer: ix.registry,
	})
	ix.closers = append(ix.closers, func() error {
		ix.fallback.Close()
		return nil
	})
	return ix.fallback.SetTarget(fallback.Target{URL: ix.cfg.Fallback, Merge: ix.cfg.FallbackMerge})
}

// withFallback adds the fallback index to local, if there is one.
func (ix *Indexer) withFallback(local find.Finder) find.Finder {
	if ix.fallback == nil {
		return ix.withoutFalseMisses(local)
	}
	return ix.fallback.Finder(local)
}

// overview describes a standalone indexer for its home page.
func (ix *Indexer) overview() overview.Config {
	follows := follow.PublicURLs(ix.cfg.Follow)
	cfg := overview.Config{
		Providers: ix.finder.Providers, Counts: ix.meter.Report, Denylist: ix.cfg.Denylist, Follows: func() []string { return follows },
		Shortfall: ix.shortfall,
	}
	if ix.cfg.Ingest != nil {
		cfg.AnnounceAddr = ix.cfg.Ingest.Addr()
	}
	return cfg
}

// shortfall returns why a standalone indexer lacks content.
func (ix *Indexer) shortfall() judge.Shortfall {
	s, state := follow.Shortfall(ix.follower.Status()), ix.disk.Frozen()
	s.Stopped = state.Frozen
	s.Full = state.Frozen && judge.IsOutOfSpace(state.By)
	return s
}

// memberHandler serves the paths for the other members of a pool, and passes all other requests to next.
func (ix *Indexer) memberHandler(ctx context.Context, next http.Handler) http.Handler {
	h := api.Below(poolpolicy.Path, poolpolicy.Handler(ix.policy.Pool), ix.poolPolicy.Gate(next))
	if ix.member != nil {
		h = api.Below(replication.Prefix, protocol.Require(ix.member.Handler(ctx)), h)
	}
	h = api.Below(discovery.Path, ix.directoryHandler(), h)
	h = api.Below(admin.CoveragePath, admin.NewCoverageHandler(ix.Roles(), admin.HandlerConfig{Logger: ix.log}), h)
	return process.Handler(h)
}

// directoryHandler lists the pool's assigners and indexers for its frontends.
func (ix *Indexer) directoryHandler() http.Handler {
	h := discovery.WithMembers(&ix.assigners, ix.poolMap.MemberURLs)
	_, onPoolPort := ix.cfg.Find.(mount.Listener)
	access := ix.cfg.Access
	if onPoolPort || access.Insecure && access.Token == "" && access.Callers == nil {
		return h // only members reach the pool port, and an insecure admin port shows the same to anyone
	}
	return admin.PoolOnly(h, access, nil)
}

// SetClientLimit replaces Config.ClientLimit.
func (ix *Indexer) SetClientLimit(limit api.LimitConfig) {
	ix.clients.Set(limit)
	ix.visitors.Set(site.CheckLimit(limit))
}
