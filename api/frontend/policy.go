package frontend

import (
	"context"
	"log/slog"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// The frontend learns of the pool's policy from the polls that it makes anyway: those of the assigners, and those of the indexers'
// coverage. Both name a version, and both are made once before the frontend serves lookups.

// observePolicy records the version of the policy that a daemon has reported. After a failure, the next poll tries again.
func (f *Frontend) observePolicy(ctx context.Context, url, digest string, server *fetch.Server) {
	if err := f.policy.Observe(ctx, url, digest, server); err != nil {
		f.log.Log(ctx, f.policyFailures.Fail(slog.LevelWarn), "a change of the policy may not be in effect yet", "from", url, "err", err)
	}
}

// forgetFormerPolicies drops the versions of the policy that only daemons outside the pool have reported.
func (f *Frontend) forgetFormerPolicies() {
	urls := f.asked.Load().urls()
	if f.assigners != nil {
		for _, a := range f.assigners.links() {
			urls = append(urls, a.url())
		}
	}
	f.policy.KeepOnly(urls)
}

// policyObserver passes on the version of the policy in each coverage report of an indexer.
type policyObserver struct {
	indexer coverageReporter
	observe func(ctx context.Context, digest string)
}

// Coverage implements coverageReporter.
func (o policyObserver) Coverage(ctx context.Context) (admin.Coverage, error) {
	c, err := o.indexer.Coverage(ctx)
	if err == nil {
		o.observe(ctx, c.PoolPolicy)
	}
	return c, err
}

// CoverageSince implements coverageReporter.
func (o policyObserver) CoverageSince(ctx context.Context, cursor string) (admin.Coverage, error) {
	c, err := o.indexer.CoverageSince(ctx, cursor)
	if err == nil {
		o.observe(ctx, c.PoolPolicy)
	}
	return c, err
}
