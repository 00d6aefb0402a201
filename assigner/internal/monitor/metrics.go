package monitor

import (
	"cmp"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/features/poolpage"
)

var (
	notFindable = prometheus.NewDesc("signpost_assigner_publishers_not_findable",
		"Working publishers whose content is not completely findable yet. The pool page lists them, and also the dead and broken ones.",
		nil, nil)
	fewReplicas = prometheus.NewDesc("signpost_assigner_publishers_under_replicated",
		"Publishers whose new or older content has fewer replicas than configured. Above 0: restart, unfreeze or add indexers.",
		nil, nil)
	survives = prometheus.NewDesc("signpost_assigner_survives_indexer_loss",
		"1 if the pool would survive the loss of any one indexer, and 0 if not. Absent with --replication 1, and until all indexers "+
			"have responded.",
		nil, nil)
	survivesZone = prometheus.NewDesc("signpost_assigner_survives_zone_loss",
		"1 if the pool would survive the loss of any one zone, and 0 if not. Absent if no indexer has a zone, with --replication 1, "+
			"and until all indexers have responded.",
		nil, nil)
	problems = prometheus.NewDesc("signpost_assigner_problems",
		"Problems of the whole pool, by severity. The pool page and signpost health show the same counts.", []string{"severity"}, nil)
	publisherFault = prometheus.NewDesc("signpost_assigner_publisher_fault",
		"1 if only dead and broken publishers cause the pool's health condition with this code, and otherwise 0. "+
			"The alert for the code then stays silent.", []string{"code"}, nil)
	hasRoom = prometheus.NewDesc("signpost_assigner_room_elsewhere",
		"1 if the pool's health condition with this code (frozen or disk-filling) needs no action, because other indexers have room "+
			"or a fallback has the remaining content, and otherwise 0. The alert for the code then stays silent.", []string{"code"}, nil)
	machinesNeeded = prometheus.NewDesc("signpost_assigner_machines_needed",
		"Machines to add so that all replicas of new and stored content have room. signpost health gives their size and zones.", nil, nil)
	allFull = prometheus.NewDesc("signpost_assigner_pool_full_seconds",
		"Seconds until all indexers are full at the current growth rate, at most a year. 0 if they are full now; "+
			"absent while no indexer's disk usage is growing.",
		nil, nil)
	slowest = prometheus.NewDesc("signpost_assigner_slowest_publisher_seconds",
		"Seconds from announce to indexed for the slowest working publisher; if it is still waiting, the wait so far. "+
			"The name label has the publisher's display name or peer ID.",
		[]string{"publisher", "name"}, nil)
)

// Describe implements prometheus.Collector. The metrics come from the same data as the pool page, so that dashboards
// agree with the page.
func (mon *Monitor) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		notFindable, fewReplicas, survives, survivesZone, problems, publisherFault, hasRoom, machinesNeeded, allFull, slowest,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (mon *Monitor) Collect(ch chan<- prometheus.Metric) {
	p := mon.current().operator
	ch <- prometheus.MustNewConstMetric(notFindable, prometheus.GaugeValue, float64(p.Lagging))
	ch <- prometheus.MustNewConstMetric(fewReplicas, prometheus.GaugeValue, float64(p.UnderReplicated))
	if s := mon.Replicas.survival(); s.known && mon.Replicas.controller.Pool.Replicas() > 1 {
		ch <- prometheus.MustNewConstMetric(survives, prometheus.GaugeValue, oneIf(s.survives))
		if s.zoned {
			ch <- prometheus.MustNewConstMetric(survivesZone, prometheus.GaugeValue, oneIf(s.survivesZone))
		}
	}
	for _, s := range []health.Severity{health.Critical, health.Warning} {
		ch <- prometheus.MustNewConstMetric(problems, prometheus.GaugeValue, float64(p.Severities()[s]), string(s))
	}
	for _, code := range []health.Code{health.PublisherGap, health.PublisherLagging, health.PublishersUnreachable} {
		ch <- prometheus.MustNewConstMetric(publisherFault, prometheus.GaugeValue, oneIf(isExcused(p, code)), string(code))
	}
	for _, code := range []health.Code{health.Frozen, health.DiskFilling} {
		ch <- prometheus.MustNewConstMetric(hasRoom, prometheus.GaugeValue, oneIf(isExcused(p, code)), string(code))
	}
	ch <- prometheus.MustNewConstMetric(machinesNeeded, prometheus.GaugeValue, float64(p.Needed.Count()))
	if p.AllFullIn > 0 || p.PoolFull {
		ch <- prometheus.MustNewConstMetric(allFull, prometheus.GaugeValue, p.AllFullIn.Seconds())
	}
	if id := p.SlowPublisher; id != "" {
		ch <- prometheus.MustNewConstMetric(slowest, prometheus.GaugeValue, p.LongestIndex, id.String(),
			strings.ToValidUTF8(cmp.Or(p.Called[id], id.String()), ""))
	}
}

// isExcused reports whether the pool has a problem with the given code that needs no action.
func isExcused(p *poolpage.Pool, code health.Code) bool {
	return slices.ContainsFunc(p.Problems, func(q poolpage.Problem) bool {
		return q.Code == string(code) && q.Severity == string(health.Info)
	})
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
