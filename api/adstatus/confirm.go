package adstatus

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/holdings"
)

// confirm withholds the Indexed and Complete of a merged status while the crash of one indexer could still make
// frontends answer "not found" for the content. answers are those of the indexers that responded.
func confirm(merged Ad, answers []Ad) Ad {
	merged.Recent = nil
	merged.Complete = confirmed(answers, func(a Ad) bool { return a.Complete })
	if merged.Indexed && !confirmed(answers, func(a Ad) bool { return a.Indexed }) {
		return Ad{
			Ad: merged.Ad, State: Pending, Verdict: string(Pending), Replicating: true, Time: merged.Time, Stages: merged.Stages,
			Reason: "waiting for the other replicas",
		}
	}
	return merged
}

// confirmed reports whether the answers for which has is true are enough for the pool to report the same.
func confirmed(answers []Ad, has func(Ad) bool) bool {
	indexers := make(map[peer.ID]bool) // an indexer that answers at two addresses counts once
	replicas, seconds, lagging := 0, 0.0, false
	for _, a := range answers {
		switch {
		case !has(a):
			lagging = lagging || a.State == Pending
		case a.Recent == nil:
			return true // the advertisement is old, or frontends never do without this indexer
		default:
			indexers[a.Recent.Indexer] = true
			replicas = max(replicas, a.Recent.Replicas)
			seconds = max(seconds, a.Recent.AgeSeconds)
		}
	}
	age := time.Duration(min(seconds, holdings.RelayedAfter.Seconds()) * float64(time.Second))
	return len(indexers) > 0 && holdings.Confirmed(replicas, len(indexers), age, lagging)
}
