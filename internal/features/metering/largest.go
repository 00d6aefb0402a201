package metering

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// This file tells operators whose content takes the space. The measure is Provider.Slots, because each slot is one entry on disk.

const (
	// Named is the number of providers that a sentence names, and Listed is the number that a table lists.
	Named  = 3
	Listed = 10
	// limitParam limits a response of Handler to the first providers.
	limitParam = "limit"
	// headLength is the number of providers that FetchHead requests. It exceeds Listed, because a report is sorted by Multihashes
	// rather than Slots, and because a provider can be large in a pool without being among the largest on each indexer.
	headLength = 100
)

// FetchHead requests the totals and the first providers of a server's report, so that the cost does not depend on the number of
// providers. The report is empty if the server has not finished counting.
func FetchHead(ctx context.Context, server *fetch.Server) (*Report, error) {
	var r Report
	query := url.Values{limitParam: {strconv.Itoa(headLength)}}
	_, err := server.Do(ctx, fetch.Ask{Path: Path, Query: query, Limit: maxMemberBytes}, &r)
	return &r, err
}

// Largest returns up to n providers with the most entries in all the reports together, the largest first.
func Largest(n int, reports ...*Report) []admin.ProviderSize {
	var total uint64
	slots := make(map[string]uint64)
	for _, r := range reports {
		total += r.Totals.Active.Slots
		for _, p := range r.Providers {
			slots[p.ProviderID] += p.Slots
		}
	}
	var all []Provider
	for id, count := range slots {
		all = append(all, Provider{ProviderID: id, Slots: count})
	}
	slices.SortFunc(all, func(a, b Provider) int {
		return cmp.Or(cmp.Compare(b.Slots, a.Slots), cmp.Compare(a.ProviderID, b.ProviderID))
	})
	var largest []admin.ProviderSize
	for _, p := range all[:min(len(all), n)] {
		if id, err := userinput.PeerID(p.ProviderID); err == nil && p.Slots > 0 {
			share := float64(p.Slots) / float64(max(total, p.Slots))
			largest = append(largest, admin.ProviderSize{Provider: id, Entries: p.Slots, Share: share})
		}
	}
	return largest
}

// Describe names the first providers and their shares. It returns "" if there are none.
func Describe(largest []admin.ProviderSize) string {
	var names []string
	for _, p := range largest[:min(len(largest), Named)] {
		names = append(names, fmt.Sprintf("%s (%s)", p.Provider, checkin.Percent(p.Share)))
	}
	if len(names) == 0 {
		return ""
	}
	return "largest providers: " + strings.Join(names, ", ")
}

// Explain adds the largest providers to the detail of a health condition about a full disk. An empty detail stays empty.
func Explain(detail string, largest []admin.ProviderSize) string {
	if detail == "" || len(largest) == 0 {
		return detail
	}
	return detail + "; " + Describe(largest)
}

// Removal returns the end of the remedy for a full disk: the command that deletes the largest provider. It is empty if there is none.
// In a pool the command applies to all members, because the provider's content would otherwise return from its other replicas.
func Removal(largest []admin.ProviderSize, inPool bool) advice.Text {
	switch {
	case len(largest) == 0:
		return advice.Text{}
	case inPool:
		return advice.Textf("if the largest provider is unwanted, block it and delete its content with %s",
			advice.PoolRemoveProvider.With(largest[0].Provider))
	}
	return advice.Textf("if the largest provider is unwanted, delete its content with %s",
		advice.StoreRemoveProvider.With(largest[0].Provider))
}
