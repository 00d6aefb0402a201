package judge

import (
	"bytes"
	"encoding/json"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// maxCheckpoints bounds the checkpoints that are read from one record. Indexers send up to four.
const maxCheckpoints = 8

// Provider merges the records that the indexers of a pool have of one provider. There must be at least one.
//
// The result is the newest record. In a replicated pool its LastAdvertisement is the highest checkpoint that
// the pool may report (see [holdings.Confirmed]), which can be older than that of the fastest replica.
func Provider(records []*find.ProviderInfo) find.ProviderInfo {
	merged := *slices.MaxFunc(records, Newer)
	merged.Replica = nil
	var replicas, others []*find.ProviderInfo
	for _, r := range records {
		if r.Replica != nil && samePublisher(r, &merged) {
			replicas = append(replicas, r)
		} else {
			others = append(others, r)
		}
	}
	confirmed, top := highestConfirmed(replicas)
	switch {
	case top == 0:
		// No replica has a checkpoint to withhold.
	case confirmed.Height == top && !merged.FrozenAtTime.IsZero():
		// A frozen indexer's record names the advertisement that it has passed, and FrozenAt the one that it has
		// stored.
	case confirmed.Height == 0 && len(others) > 0:
		// After a handoff, the previous owner's record stands until the new owner's progress is confirmed.
		previous := slices.MaxFunc(others, Newer)
		merged.LastAdvertisement, merged.LastAdvertisementTime = previous.LastAdvertisement, previous.LastAdvertisementTime
		merged.FrozenAt, merged.FrozenAtTime = previous.FrozenAt, previous.FrozenAtTime
	default:
		merged.LastAdvertisement, merged.LastAdvertisementTime = confirmed.Ad, confirmed.Time
		merged.Lag = max(merged.Lag, int(min(top-confirmed.Height, 1<<30)))
	}
	return merged
}

// samePublisher reports whether two records follow the same chain, so that their heights are comparable.
func samePublisher(a, b *find.ProviderInfo) bool {
	return a.Publisher != nil && b.Publisher != nil && a.Publisher.ID == b.Publisher.ID
}

// highestConfirmed returns the highest checkpoint that the pool may report, or the zero Checkpoint, and the height of
// the highest checkpoint of all.
func highestConfirmed(replicas []*find.ProviderInfo) (confirmed find.Checkpoint, top uint64) {
	for _, r := range replicas {
		for _, c := range r.Replica.Checkpoints[:min(len(r.Replica.Checkpoints), maxCheckpoints)] {
			top = max(top, c.Height)
			have, lagging := reached(replicas, c)
			age := time.Duration(min(c.AgeSeconds, holdings.RelayedAfter.Seconds()) * float64(time.Second))
			better := c.Height > confirmed.Height || c.Height == confirmed.Height && c.Time.After(confirmed.Time)
			if better && holdings.Confirmed(r.Replica.Replicas, have, age, lagging) {
				confirmed = c
			}
		}
	}
	return confirmed, top
}

// reached counts the indexers that name a checkpoint, and reports whether another one is still catching up. A greater
// height proves nothing, because it may be on another branch. An indexer that answers at two addresses counts once.
func reached(replicas []*find.ProviderInfo, c find.Checkpoint) (have int, lagging bool) {
	var indexers []peer.ID
	for _, r := range replicas {
		own := r.Replica.Checkpoints[:min(len(r.Replica.Checkpoints), maxCheckpoints)]
		switch {
		case !slices.ContainsFunc(own, func(o find.Checkpoint) bool { return o.Ad == c.Ad }):
			behind := len(own) == 0 || own[0].Height <= c.Height
			lagging = lagging || behind && r.Lag > 0 && r.FrozenAtTime.IsZero()
		case !r.Replica.Partial && !slices.Contains(indexers, r.Replica.Indexer):
			indexers = append(indexers, r.Replica.Indexer)
		}
	}
	return len(indexers), lagging
}

// Newer orders two records of one provider from different indexers, and is positive if a is the better one. An indexer
// that accepts new content is preferred to a frozen one, which passes advertisements without storing their content. The
// order is total, so the result does not depend on the order in which indexers answer.
func Newer(a, b *find.ProviderInfo) int {
	follows := func(p *find.ProviderInfo) bool { return p.FrozenAtTime.IsZero() && p.LastAdvertisement.Defined() }
	if follows(a) != follows(b) {
		if follows(a) {
			return 1
		}
		return -1
	}
	if c := a.LastAdvertisementTime.Compare(b.LastAdvertisementTime); c != 0 {
		return c
	}
	aJSON, aErr := json.Marshal(a)
	bJSON, bErr := json.Marshal(b)
	if aErr != nil || bErr != nil {
		return 0 // a record that cannot be encoded cannot be served either
	}
	return bytes.Compare(aJSON, bJSON)
}
