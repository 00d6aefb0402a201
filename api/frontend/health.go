package frontend

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/features/filter"
	"github.com/signpost-index/signpost/internal/network/certexpiry"
)

const (
	// startupGrace is the grace period after startup before indexers are reported as unresponsive.
	startupGrace = 10 * time.Second
	// maxNamedIndexers is the maximum number of indexers that a health condition names.
	maxNamedIndexers = 5
	// filterFailureGrace is how long updates of an indexer's filter may fail before a health condition is raised.
	filterFailureGrace = time.Minute
	// falseNegativeDisplayTime is how long the FilterWrong health condition stays raised after a filter has produced a
	// false negative.
	falseNegativeDisplayTime = time.Hour
)

// newBoard returns a board with the checks that apply to the frontend's configuration.
func (f *Frontend) newBoard() *health.Board {
	silent := func(now time.Time, least func(silent, all int) bool) string {
		names, all := f.finder.Silent()
		if !least(len(names), all) || now.Sub(f.started) < startupGrace {
			return ""
		}
		detail := fmt.Sprintf("%d of %d did not answer: %s", len(names), all, strings.Join(names[:min(len(names), maxNamedIndexers)], ", "))
		for _, name := range names {
			if err := f.processes.Server(name).Mismatch(); err != nil {
				return fmt.Sprintf("%s; %s: %v", detail, name, err)
			}
		}
		return detail
	}
	checks := []health.Check{
		{Code: health.LookupsFailing, Look: f.failingLookups},
		{Code: health.Overloaded, Look: f.overload},
		f.fallback.Check(),
		{Code: health.BackendFailing, Look: f.failingIndexers},
		{Code: health.BackendDown, Look: func(now time.Time) string {
			return silent(now, func(n, _ int) bool { return n > 0 })
		}},
		{Code: health.NoQuorum, Look: func(now time.Time) string {
			return silent(now, func(n, all int) bool { return 2*n >= all && !f.finder.Complete() })
		}},
	}
	if f.filters != nil {
		checks = append(checks,
			health.Check{Code: health.FilterWrong, Look: func(now time.Time) string {
				return describeFilterFailures(f.filters.Wrong(), func(x filter.Failure) bool {
					return now.Sub(x.Since) < falseNegativeDisplayTime
				})
			}},
			health.Check{Code: health.FilterFailed, Look: func(now time.Time) string {
				silent, _ := f.finder.Silent() // unresponsive indexers have their own condition
				return describeFilterFailures(f.filters.Failures(), func(x filter.Failure) bool {
					return now.Sub(x.Since) >= filterFailureGrace && !slices.Contains(silent, x.Node)
				})
			}},
			health.Check{Code: health.FilterBehind, Look: func(time.Time) string {
				n, all := f.filters.Behind()
				if n == 0 {
					return ""
				}
				return fmt.Sprintf("%d of %d", n, all)
			}})
	}
	if f.file != nil {
		checks = append(checks, health.Check{Code: health.PoolFileStale, Look: func(time.Time) string { return f.file.Stale() }})
	}
	if f.assigners != nil {
		checks = append(checks,
			health.Check{Code: health.AssignerSilent,
				Look: func(time.Time) string { return f.assigners.describe((*assignerLink).describeError) }},
			health.Check{Code: health.ClockSkew,
				Look: func(time.Time) string { return f.assigners.describe((*assignerLink).describeSkew) }})
	}
	if list := f.cfg.Denylist; list != nil {
		checks = append(checks,
			health.Check{Code: health.DenylistStale, Look: func(time.Time) string { return list.Stale() }},
			health.Check{Code: health.DenylistShrunk, Look: func(time.Time) string { return list.Shrunk() }})
	}
	checks = append(checks,
		health.Check{Code: health.CertificateExpiring, Look: certexpiry.Expiring},
		health.Check{Code: health.CertificateInvalid, Look: certexpiry.Invalid})
	f.registry.MustRegister(certexpiry.Collector{})
	remedies := map[health.Code]func() advice.Text{}
	if f.cfg.CurrentAssigners == nil {
		remedies[health.AssignerSilent] = func() advice.Text {
			return advice.Plain("check that assigner, the network, and the URLs in --assigner and the assigner's --advertise-url")
		}
	}
	return health.NewOn(f.cfg.host.Advice, remedies, health.Config{Checks: checks, Logger: f.log, Registerer: f.registry})
}

// ready reports whether a load balancer should send lookups to this frontend, and if not, why.
func (f *Frontend) ready() (bool, string) {
	if len(f.asked.Load().indexers) == 0 && f.assigners != nil && f.assigners.describe((*assignerLink).describeError) != "" {
		return false, "no assigner has reported the pool's indexers yet"
	}
	if f.cfg.hooks.Ready != nil {
		if ready, reason := f.cfg.hooks.Ready(f.finder.Isolated); !ready {
			return false, reason
		}
	}
	return f.finder.Ready()
}

// describeFilterFailures describes the filter failures that satisfy the predicate. Each description names the indexer
// and the cause.
func describeFilterFailures(failures []filter.Failure, counts func(filter.Failure) bool) string {
	var named []string
	for _, f := range failures {
		if counts(f) {
			named = append(named, fmt.Sprintf("%s: %v (%s)", f.Node, f.Err, f.Since.UTC().Format(time.RFC3339)))
		}
	}
	return strings.Join(named[:min(len(named), maxNamedIndexers)], "; ")
}
