// Package site serves the parts of an index's public port that only a complete index can answer: delegated routing, the page for
// providers, and the overview and the provider checks of the search page. Frontends and standalone indexers share it. An indexer of
// a pool does not serve it, because that indexer has only some of the content.
package site

import (
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/routing"
	"github.com/signpost-index/signpost/internal/features/site/blockcheck"
	"github.com/signpost-index/signpost/internal/features/site/overview"
)

// Config describes the index that a site serves.
type Config struct {
	// Finder must apply the denylist to providers as well as to content.
	Finder find.Finder
	Status adstatus.Prober
	// Overview describes the index on the home page.
	Overview overview.Config
	// CachePolicy may be nil, which selects the default lifetimes.
	CachePolicy *api.CachePolicy
	// Checks limits each client's provider checks. See CheckLimit.
	Checks *api.Limit
	// AllowPrivate allows provider checks to connect to private and loopback addresses.
	AllowPrivate bool
	Logger       *slog.Logger
	Registerer   prometheus.Registerer
}

// Handler serves the paths of the site, and passes all other requests to next.
func Handler(cfg Config, next http.Handler) http.Handler {
	routes := routing.NewHandler(cfg.Finder, routing.Config{CachePolicy: cfg.CachePolicy, Logger: cfg.Logger, Registerer: cfg.Registerer})
	h := overview.Handler(cfg.Overview, next)
	h = api.Below(blockcheck.Path, cfg.Checks.Handler(blockcheck.NewHandler(cfg.Finder, cfg.AllowPrivate)), h)
	h = api.Below(adstatus.PagePath, adstatus.NewPage(cfg.Finder, cfg.Status), h)
	return api.Below("/routing/", routes, h)
}

// CheckLimit returns the per-client rate limit for provider checks. It has the same trusted proxies as the given limit for
// lookups.
func CheckLimit(lookups api.LimitConfig) api.LimitConfig {
	return api.LimitConfig{Rate: blockcheck.Rate, TrustedProxies: lookups.TrustedProxies}
}
