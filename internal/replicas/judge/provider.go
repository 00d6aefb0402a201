package judge

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// maxCheckpoints limits the checkpoints that are read from one provider record. Indexers send up to four.
const maxCheckpoints = 8

// Provider merges the records of one provider from the indexers of a pool. There must be at least one record.
//
// The result is the newest record. If several indexers keep the publisher, its LastAdvertisement is replaced by the highest checkpoint
// that the pool may report as indexed (see [holdings.Confirmed]). That checkpoint can be older than the checkpoint of
// the most advanced replica.
func Provider(records []*find.ProviderInfo) find.ProviderInfo {
	merged := *slices.MaxFunc(records, Newer)
	merged.Replica, merged.ReadHeight, merged.ReadAgeSeconds = nil, 0, 0
	var replicas, others, holders []*find.ProviderInfo
	for _, r := range records {
		if r.ReadHeight > 0 && samePublisher(r, &merged) {
			holders = append(holders, r)
		}
		if r.Replica != nil && samePublisher(r, &merged) {
			replicas = append(replicas, r)
		} else {
			others = append(others, r)
		}
	}
	confirmed, top := highestConfirmed(replicas, holders)
	switch {
	case top == 0 && (len(replicas) == 0 || len(others) == 0):
		// No replica reports a checkpoint, so keep the newest record unchanged.
	case top > 0 && confirmed.Height == top && !merged.FrozenAtTime.IsZero():
		// Keep the frozen indexer's record unchanged. Its LastAdvertisement is the last ad that the indexer processed,
		// and its FrozenAt is the last ad whose content the indexer stored.
	case confirmed.Height == 0 && len(others) > 0 && mayReportPrevious(replicas, slices.MaxFunc(others, Newer)):
		// After a handoff, report the previous owner's progress until the new owner's progress is confirmed.
		previous := slices.MaxFunc(others, Newer)
		if previous.Replica != nil { // it is a replica of another publisher, whose progress must be confirmed too
			previous = new(Provider(others))
		}
		merged.LastAdvertisement, merged.LastAdvertisementTime = previous.LastAdvertisement, previous.LastAdvertisementTime
		merged.FrozenAt, merged.FrozenAtTime = previous.FrozenAt, previous.FrozenAtTime
		if !previous.FrozenAtTime.IsZero() {
			merged.LastAdvertisement = previous.FrozenAt // it has skipped the content of later advertisements
		}
	default:
		merged.LastAdvertisement, merged.LastAdvertisementTime = confirmed.Ad, confirmed.Time
		merged.Lag = max(merged.Lag, int(min(top-confirmed.Height, 1<<30)))
	}
	merged.Heads = mergeHeads(records, &merged)
	return merged
}

// mayReportPrevious reports whether the progress of a previous owner can stand in for that of the replicas, which is not confirmed.
//
// In a replicated pool, recent progress cannot: only the previous owner may have the content, and frontends may not know that yet.
func mayReportPrevious(replicas []*find.ProviderInfo, previous *find.ProviderInfo) bool {
	isRecent := previous.ReadHeight > 0 && previous.ReadAgeSeconds < holdings.ReportedAfter.Seconds()
	isReplicated := func(r *find.ProviderInfo) bool { return r.Replica.Replicas > 1 }
	return !(isRecent && slices.ContainsFunc(replicas, isReplicated)) && !anyPrecedes(replicas, previous)
}

// anyPrecedes reports whether one of the replicas has made no progress since a previous owner processed its last advertisement, and is
// at another advertisement. That replica may have missed a removal.
func anyPrecedes(replicas []*find.ProviderInfo, previous *find.ProviderInfo) bool {
	return slices.ContainsFunc(replicas, func(r *find.ProviderInfo) bool {
		elsewhere := r.LastAdvertisement.Defined() && r.LastAdvertisement != previous.FrozenAt &&
			r.LastAdvertisement != previous.LastAdvertisement
		own := r.Replica.Checkpoints
		return previous.ReadHeight > 0 && elsewhere && (len(own) == 0 || own[0].AgeSeconds > previous.ReadAgeSeconds)
	})
}

// mergeHeads returns the distinct heads that the indexers report for the merged record's publisher, in a stable order.
// It keeps all of them, because the records do not show which is the newest.
func mergeHeads(records []*find.ProviderInfo, merged *find.ProviderInfo) (heads []cid.Cid) {
	for _, r := range records {
		if len(r.Heads) > 0 && r.Heads[0] != merged.LastAdvertisement && samePublisher(r, merged) {
			heads = append(heads, r.Heads[0]) // an indexer reports at most one
		}
	}
	slices.SortFunc(heads, func(a, b cid.Cid) int { return cmp.Compare(a.KeyString(), b.KeyString()) })
	return slices.Compact(heads)
}

// samePublisher reports whether two provider records have the same publisher, so that their chain heights are
// comparable.
func samePublisher(a, b *find.ProviderInfo) bool {
	return a.Publisher != nil && b.Publisher != nil && a.Publisher.ID == b.Publisher.ID
}

// highestConfirmed returns the highest checkpoint that the pool may report as indexed, or the zero Checkpoint if there
// is none. It also returns the greatest height of any checkpoint, confirmed or not. The holders are the indexers that apply only
// removals, and include the frozen replicas.
func highestConfirmed(replicas, holders []*find.ProviderInfo) (confirmed find.Checkpoint, top uint64) {
	for _, r := range replicas {
		for _, c := range r.Replica.Checkpoints[:min(len(r.Replica.Checkpoints), maxCheckpoints)] {
			top = max(top, c.Height)
			have, lagging := countAtCheckpoint(replicas, c)
			lagging = lagging || mayMissRemovals(r, c, replicas, holders)
			age := time.Duration(min(c.AgeSeconds, holdings.RelayedAfter.Seconds()) * float64(time.Second))
			better := c.Height > confirmed.Height || c.Height == confirmed.Height && c.Time.After(confirmed.Time)
			if better && holdings.Confirmed(r.Replica.Replicas, have, age, lagging) {
				confirmed = c
			}
		}
	}
	return confirmed, top
}

// mayMissRemovals reports whether a holder has yet to reach the checkpoint c of the replica r, or an indexer may be on another branch.
//
// An indexer can have a greater height than c although it has made no progress since r reached c. Normally r is just slower, and
// has the advertisements in between pending. Otherwise that indexer may still be on the longer, abandoned one.
func mayMissRemovals(r *find.ProviderInfo, c find.Checkpoint, replicas, holders []*find.ProviderInfo) bool {
	mayHaveForked := r.Lag == 0
	holderLags := func(h *find.ProviderInfo) bool {
		// Heights may be estimates, so the advertisement decides first.
		level := h.LastAdvertisement == c.Ad || h.LastAdvertisement == r.Replica.Checkpoints[0].Ad
		return !level && (h.ReadHeight < c.Height || mayHaveForked && h.ReadAgeSeconds > c.AgeSeconds)
	}
	predates := func(other *find.ProviderInfo) bool {
		own := other.Replica.Checkpoints
		hasIt := slices.ContainsFunc(own, func(o find.Checkpoint) bool { return o.Ad == c.Ad })
		return mayHaveForked && len(own) > 0 && !hasIt && other.FrozenAtTime.IsZero() && own[0].AgeSeconds > c.AgeSeconds
	}
	return slices.ContainsFunc(holders, holderLags) || slices.ContainsFunc(replicas, predates)
}

// countAtCheckpoint counts the failure domains whose records list the checkpoint c, and reports whether any indexer is
// still catching up to it. An indexer is not counted just because it reports a greater height, since it may be on
// another branch. An indexer that answers at two addresses is counted once.
func countAtCheckpoint(replicas []*find.ProviderInfo, c find.Checkpoint) (have int, lagging bool) {
	var domains []placement.Domain
	for _, r := range replicas {
		own := r.Replica.Checkpoints[:min(len(r.Replica.Checkpoints), maxCheckpoints)]
		domain := placement.DomainOf(r.Replica.Indexer, r.Replica.Zone)
		switch {
		case !slices.ContainsFunc(own, func(o find.Checkpoint) bool { return o.Ad == c.Ad }):
			// An indexer that knows of no newer advertisement lags too, because it may be cut off.
			behind := len(own) == 0 || own[0].Height < c.Height || own[0].Height == c.Height && r.Lag > 0
			lagging = lagging || behind && r.FrozenAtTime.IsZero()
		case !r.Replica.Partial && !slices.Contains(domains, domain):
			domains = append(domains, domain)
		}
	}
	return len(domains), lagging
}

// Newer compares two records of one provider from different indexers. The result is positive if the first record is
// preferable. A record from an indexer that accepts new content is preferred to a record from a frozen indexer, which
// processes advertisements without storing their content. The order is total, so the choice does not depend on the
// order in which indexers answer.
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
