// Package metering serves the number of multihashes of each provider, in the format of storetheindex's
// /metering/providers. It also combines the counts of a pool's indexers, so that replicas are counted once.
package metering

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/content/protocols"
)

const (
	// Path is the URL path of the counts, as in storetheindex. The counts of one provider are at Path/{peer ID}.
	Path = "/metering/providers"
	// MemberPath is where an indexer serves its Member report, on its find port.
	MemberPath = "/signpost/v1/metering"
)

// Report is the response to GET Path. Totals.Deleted is always zero, because a removal takes effect for all multihashes
// of a context simultaneously.
type Report struct {
	MeasuredAt time.Time
	Totals     struct{ Active, Deleted, Invalid Total }
	Providers  []Provider // the largest first
}

// Total holds counts for the whole index. Entries is the number of distinct multihashes, and Slots is the number of
// (multihash, context) pairs.
type Total struct{ Entries, KeyBytes, ValueBytes, Slots uint64 }

// Provider holds the counts of one provider.
type Provider struct {
	ProviderID                          string
	Multihashes, Slots, DeletedContexts uint64
	// Protocols is not part of storetheindex's format. Indexers send it to frontends in Chain.Protocols.
	Protocols protocols.Set `json:"-"`
}

// Member is the report of one indexer, with the information that is needed to recognize replicas.
type Member struct {
	Report
	Chains map[string]Chain // by provider
	// Replicas is the pool's number of replicas, or 0 if the indexer does not know it.
	Replicas int `json:",omitzero"`
}

// Chain identifies the publisher from which an indexer has a provider's content.
type Chain struct {
	Publisher string
	Protocols protocols.Set `json:",omitzero"` // the protocols that this content offers
}

// SortProviders puts the providers in the order of the response.
func (r *Report) SortProviders() {
	slices.SortFunc(r.Providers, func(a, b Provider) int {
		return cmp.Or(cmp.Compare(b.Multihashes, a.Multihashes), cmp.Compare(a.ProviderID, b.ProviderID))
	})
}

// Handler serves Path and the paths below it, and passes other requests to next. getReport supplies the counts, or nil
// if there are none yet. It may also add headers to the response.
func Handler(getReport func(context.Context, http.Header) (*Report, error), next http.Handler) http.Handler {
	serve := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
		if !api.Method(w, r, http.MethodGet) {
			return
		}
		provider, one := strings.CutPrefix(r.URL.Path, Path+"/")
		if one {
			id, err := userinput.PeerID(provider)
			if err != nil {
				api.Error(w, http.StatusBadRequest, userinput.Refusal("Cannot decode peer id", err))
				return
			}
			provider = id.String()
		}
		counts, err := getReport(r.Context(), w.Header())
		// Renew the write deadline, which may have expired while the counts were computed.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(api.WriteTimeout))
		switch {
		case err != nil:
			api.Error(w, http.StatusServiceUnavailable, err.Error())
			return
		case counts == nil:
		case !one:
			head := *counts
			if limit, err := strconv.Atoi(r.URL.Query().Get(limitParam)); err == nil && limit > 0 {
				head.Providers = head.Providers[:min(len(head.Providers), limit)]
			}
			api.JSON(w, http.StatusOK, head)
			return
		default:
			if n := slices.IndexFunc(counts.Providers, func(p Provider) bool { return p.ProviderID == provider }); n >= 0 {
				api.JSON(w, http.StatusOK, counts.Providers[n])
				return
			}
		}
		w.WriteHeader(http.StatusNoContent)
	})
	return api.Below(Path, serve, api.Below(Path+"/", serve, next))
}

// Merge combines the reports of a pool's indexers into one report. Content that is replicated on several indexers is
// counted once.
//
// Several providers can have the same multihash, and indexers cannot tell which multihashes they have in common. The
// number of distinct multihashes in the pool is therefore an estimate. It assumes that the fraction of duplicates is
// the same in the whole pool as within the individual indexers.
func Merge(members []*Member) *Report {
	type source struct{ provider, publisher string }
	shares := make(map[source][]Provider)
	offered := make(map[string]protocols.Set) // by provider
	merged := &Report{}
	var stored Total // sums over all replicas
	var storedMultihashes uint64
	replicas := 1
	for _, m := range members {
		replicas = max(replicas, m.Replicas)
		if merged.MeasuredAt.IsZero() || m.MeasuredAt.Before(merged.MeasuredAt) {
			merged.MeasuredAt = m.MeasuredAt
		}
		stored.Entries += m.Totals.Active.Entries
		stored.ValueBytes += m.Totals.Active.ValueBytes
		for _, p := range m.Providers {
			chain := m.Chains[p.ProviderID]
			key := source{p.ProviderID, chain.Publisher}
			shares[key] = append(shares[key], p)
			offered[p.ProviderID] |= chain.Protocols
			stored.Slots += p.Slots
			storedMultihashes += p.Multihashes
		}
	}
	providers := make(map[string]Provider)
	var multihashes uint64
	active := &merged.Totals.Active
	for key, all := range shares {
		one := oneReplica(all, uint64(replicas))
		p := providers[key.provider]
		p.ProviderID = key.provider
		p.Protocols = offered[key.provider]
		p.Multihashes += one.Multihashes
		p.Slots += one.Slots
		providers[key.provider] = p
		multihashes += one.Multihashes
		active.Slots += one.Slots
	}
	for _, p := range providers {
		merged.Providers = append(merged.Providers, p)
	}
	merged.SortProviders()
	active.Entries = scale(stored.Entries, multihashes, storedMultihashes)
	active.ValueBytes = scale(stored.ValueBytes, active.Slots, stored.Slots)
	return merged
}

// oneReplica estimates the counts of a single replica of a chain, from the counts of all indexers. Any indexer may have any part of the
// content. No indexer has an item twice, so the result is at least the largest count, even while replicas are missing.
func oneReplica(shares []Provider, replicas uint64) Provider {
	var largest, sum Provider
	for _, s := range shares {
		largest.Multihashes, largest.Slots = max(largest.Multihashes, s.Multihashes), max(largest.Slots, s.Slots)
		sum.Multihashes += s.Multihashes
		sum.Slots += s.Slots
	}
	return Provider{Multihashes: max(largest.Multihashes, sum.Multihashes/replicas), Slots: max(largest.Slots, sum.Slots/replicas)}
}

// scale returns n × part / whole, rounded, or 0 if whole is 0.
func scale(n, part, whole uint64) uint64 {
	if whole == 0 {
		return 0
	}
	return uint64(float64(n)*float64(part)/float64(whole) + 0.5)
}
