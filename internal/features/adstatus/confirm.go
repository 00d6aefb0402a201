package adstatus

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// confirm clears the Indexed and Complete flags of a merged status until enough indexers confirm them. Without this
// delay, the pool could report an advertisement as indexed, and the crash of one indexer could then make frontends
// respond "not found" for its content. The slice holds the statuses from the indexers that responded. awaited is
// the result of awaitsAny.
func confirm(merged Ad, answers []Ad, awaited bool) Ad {
	merged.Recent = nil
	complete := confirmed(answers, awaited, func(a Ad) bool { return a.Complete })
	merged.Replicating = merged.Indexed && merged.Complete && !complete
	merged.Complete = complete
	if merged.Indexed && !confirmed(answers, awaited, func(a Ad) bool { return a.Indexed }) {
		merged = asPending(merged, "waiting for the other replicas")
		merged.Replicating = true
	}
	return merged
}

// awaitsAny reports whether the pool must wait for one of the indexers that have not processed an advertisement. The statuses
// are those of all indexers.
func (p *Pool) awaitsAny(behind []string, statuses []Ad) bool {
	if p.awaits == nil {
		return false
	}
	return slices.ContainsFunc(statuses, func(a Ad) bool {
		if a.Recent == nil || a.Recent.Publisher == "" {
			return false
		}
		return slices.ContainsFunc(behind, func(find string) bool { return p.awaits(find, a.Recent.Publisher, a.Recent.Change) })
	})
}

// asPending converts a status to Pending with the given reason. It is used when an indexer has processed the
// advertisement, but the pool must not report it as indexed yet.
func asPending(a Ad, reason string) Ad {
	return Ad{Ad: a.Ad, State: Pending, Verdict: string(Pending), Time: a.Time, Stages: a.Stages, Reason: reason}
}

// withholdAll clears the Indexed and Complete flags of all the statuses. It is used for the statuses from a new indexer
// that some frontends may not know yet (see Indexer.Joining).
func withholdAll(statuses []Ad) {
	for i := range statuses {
		if statuses[i].Indexed {
			statuses[i] = asPending(statuses[i], "waiting for the frontends to learn of a new indexer")
		}
		statuses[i].Complete = false
	}
}

// confirmed reports whether enough indexers agree on a property of an advertisement, such as Indexed, for the pool to
// report that property. The predicate tests one indexer's status for the property.
func confirmed(answers []Ad, awaited bool, has func(Ad) bool) bool {
	domains := make(map[placement.Domain]bool) // an indexer that answers at two addresses counts once
	replicas, seconds, lagging := 0, 0.0, false
	for _, a := range answers {
		switch {
		case !has(a):
			// A replica that has skipped the advertisement looks complete until frontends learn that another has its content.
			lagging = lagging || a.State == Pending || a.State == Skipped
		case a.Recent == nil:
			// An indexer omits Recent if the advertisement is old, or if no other indexer keeps the publisher. In both
			// cases, no other indexer has to confirm the status.
			return true
		default:
			if !a.Recent.IsElsewhere {
				domains[placement.DomainOf(a.Recent.Indexer, a.Recent.Zone)] = true
			}
			replicas = max(replicas, a.Recent.Replicas)
			seconds = max(seconds, a.Recent.AgeSeconds)
		}
	}
	age := time.Duration(min(seconds, holdings.RelayedAfter.Seconds()) * float64(time.Second))
	// Once enough replicas have the advertisement, a pending status alone causes no delay, because it may be that of a new owner.
	lagging = awaited || lagging && len(domains) < replicas
	return (len(domains) > 0 || age >= holdings.ReportedAfter) && holdings.Confirmed(replicas, len(domains), age, lagging)
}
