package adstatus

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// confirm withholds the Indexed and Complete flags of a merged status while the crash of one indexer could still make
// frontends respond "not found" for the content. answers holds the statuses from the indexers that responded.
func confirm(merged Ad, answers []Ad) Ad {
	merged.Recent = nil
	merged.Complete = confirmed(answers, func(a Ad) bool { return a.Complete })
	if merged.Indexed && !confirmed(answers, func(a Ad) bool { return a.Indexed }) {
		merged = withheld(merged, "waiting for the other replicas")
		merged.Replicating = true
	}
	return merged
}

// withheld returns the pending status of an advertisement that an indexer has, but that the pool must not report yet.
func withheld(a Ad, reason string) Ad {
	return Ad{Ad: a.Ad, State: Pending, Verdict: string(Pending), Time: a.Time, Stages: a.Stages, Reason: reason}
}

// withholdAll changes the statuses from a joining indexer so that none is Indexed or Complete.
func withholdAll(statuses []Ad) {
	for i := range statuses {
		if statuses[i].Indexed {
			statuses[i] = withheld(statuses[i], "waiting for the frontends to learn of a new indexer")
		}
		statuses[i].Complete = false
	}
}

// confirmed reports whether enough answers satisfy the predicate has for the pool as a whole to report that property.
func confirmed(answers []Ad, has func(Ad) bool) bool {
	indexers := make(map[peer.ID]bool) // an indexer that answers at two addresses counts once
	replicas, seconds, lagging := 0, 0.0, false
	for _, a := range answers {
		switch {
		case !has(a):
			lagging = lagging || a.State == Pending
		case a.Recent == nil:
			return true // the advertisement is old, or frontends always require this indexer's response
		default:
			indexers[a.Recent.Indexer] = true
			replicas = max(replicas, a.Recent.Replicas)
			seconds = max(seconds, a.Recent.AgeSeconds)
		}
	}
	age := time.Duration(min(seconds, holdings.RelayedAfter.Seconds()) * float64(time.Second))
	return len(indexers) > 0 && holdings.Confirmed(replicas, len(indexers), age, lagging)
}
