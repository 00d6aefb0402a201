package api_test

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// TestSelectionMatchesAModel compares the answers of an indexer and of a pool with a simple model, for random records,
// denylists and queries.
func TestSelectionMatchesAModel(t *testing.T) {
	t.Parallel()
	seed := seedtest.Seed(t)
	for n := range slowtest.Size[uint64](3, 10) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, n))
				all := randomRecords(rng)
				atIndexers, visible := randomDenylist(rng, all)
				indexer := find.NewHandler(denied(t, storeOf(all...), false, atIndexers), find.Config{})
				checkFindRoutes(t, rng, indexer, visible, false)

				atFrontend, visible := randomDenylist(rng, visible)
				pool := poolOf(0, randomIndexers(t, rng, all, atIndexers)...)
				front := frontendOf(denied(t, pool, true, atFrontend))
				checkFindRoutes(t, rng, front, visible, true)
				checkRouting(t, rng, front, visible, len(visible) < len(all))
			})
		})
	}
}

// randomRecords returns the records of up to 300 providers. The first few providers have many records each.
func randomRecords(rng *rand.Rand) (all []find.ProviderResult) {
	for n := range []int{2, 6, 70, 300}[rng.IntN(4)] {
		p := providerNumber(n)
		if rng.IntN(5) == 0 {
			p.Addrs = []multiaddr.Multiaddr{privateAddr}
		}
		unreachable := rng.IntN(4) == 0
		count := 1 + rng.IntN(2)
		if n < 2 {
			count += rng.IntN(500)
		}
		for height := 1; height <= count; height++ {
			md := overGraphsync(height)
			if rng.IntN(count+1) < 2 {
				md = [][]byte{overBitswap, overHTTP, slices.Concat(overBitswap, overHTTP)}[rng.IntN(3)]
			}
			r := recordAt(p, height, md)
			r.Unreachable = unreachable
			all = append(all, r)
		}
	}
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// randomDenylist returns a random denylist, and the records that it allows. The list may deny one provider, and the newest contexts of
// another provider.
func randomDenylist(rng *rand.Rand, records []find.ProviderResult) (list string, allowed []find.ProviderResult) {
	if rng.IntN(3) == 0 {
		return "", records
	}
	whole, partly := providerNumber(1+rng.IntN(3)).ID, providerNumber(0).ID
	above := uint64(1 + rng.IntN(400))
	list = "provider " + whole.String() + "\n"
	for _, r := range records {
		switch {
		case r.Provider.ID == whole:
		case r.Provider.ID == partly && r.Position.Height > above:
			list += "context " + partly.String() + " " + base64.StdEncoding.EncodeToString(r.ContextID) + "\n"
		default:
			allowed = append(allowed, r)
		}
	}
	return list, allowed
}

// randomIndexers creates three indexers, and puts each record on one or two of them. Each indexer is randomly one of three kinds: one that
// is reached over HTTP, one that is reached over a multiplexed connection, or one that ignores a lookup's limits and filters, as earlier
// releases do.
func randomIndexers(t *testing.T, rng *rand.Rand, all []find.ProviderResult, denylist string) (indexers []find.Finder) {
	var parts [3][]find.ProviderResult
	for _, r := range all {
		for _, n := range slices.Compact([]int{rng.IntN(3), rng.IntN(3)}) {
			parts[n] = append(parts[n], r)
		}
	}
	for _, part := range parts {
		h := find.NewHandler(denied(t, storeOf(part...), false, denylist), find.Config{LineToken: "token"})
		kind := rng.IntN(3)
		client := overNetwork(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if kind == 0 {
				r.URL.RawQuery = ""
			}
			h.ServeHTTP(w, r)
		}))
		if kind == 1 {
			client.UseLine("token")
		}
		indexers = append(indexers, client)
	}
	return indexers
}

// modelRank returns a sort key that is lower for records that a client is more likely to be able to use.
func modelRank(r find.ProviderResult) string {
	protocols := strings.Join(metadata.Protocols(r.Metadata), " ")
	usable := strings.Contains(protocols, "bitswap") || strings.Contains(protocols, "gateway")
	return fmt.Sprint(r.Provider.Addrs[0].Equal(privateAddr), !usable, r.Unreachable)
}

// modelQueues returns the records of each provider in the order in which an answer must have them.
func modelQueues(records []find.ProviderResult) map[string][]find.ProviderResult {
	records = slices.SortedFunc(slices.Values(records), func(a, b find.ProviderResult) int {
		return cmp.Compare(b.Position.Height, a.Position.Height)
	})
	best := slices.Clone(records)
	slices.SortStableFunc(best, func(a, b find.ProviderResult) int { return cmp.Compare(modelRank(a), modelRank(b)) })
	queues := make(map[string][]find.ProviderResult)
	seen := make(map[string]bool) // each key is a provider ID followed by a protocol or a context ID
	add := func(r find.ProviderResult) {
		if id := r.Provider.ID.String(); !seen[id+string(r.ContextID)] {
			seen[id+string(r.ContextID)] = true
			queues[id] = append(queues[id], r)
		}
	}
	for _, r := range best {
		for _, protocol := range metadata.Protocols(r.Metadata) {
			if !seen[string(r.Provider.ID)+protocol] {
				seen[string(r.Provider.ID)+protocol] = true
				add(r)
			}
		}
	}
	for _, r := range records {
		add(r)
	}
	return queues
}

// modelTurns describes the expected order of a complete answer, in which providers take turns and each contributes one record per round.
// For each record of that answer, it returns the round and the rank of the record's provider. Providers of equal rank may appear in any
// order.
func modelTurns(queues map[string][]find.ProviderResult) (turns []string) {
	for _, queue := range queues {
		for round := range queue {
			turns = append(turns, fmt.Sprintf("%05d %s", round, modelRank(queue[0])))
		}
	}
	slices.Sort(turns)
	return turns
}

func checkFindRoutes(t *testing.T, rng *rand.Rand, h http.Handler, visible []find.ProviderResult, frontend bool) {
	t.Helper()
	for _, route := range [][2]string{
		{cidRoute, api.MediaJSON}, {"/multihash/" + popularKey.B58String(), api.MediaNDJSON}, {"/cid", api.MediaJSON},
	} {
		target, wanted := route[0]+"?", visible
		limit := []int{1, 5, 64, 100, 300, 16384}[rng.IntN(6)]
		if limit < 16384 {
			target += fmt.Sprint("limit=", limit)
		}
		if rng.IntN(4) == 0 {
			id := visible[rng.IntN(len(visible))].Provider.ID
			target += "&provider=" + id.String()
			wanted = slices.DeleteFunc(slices.Clone(visible), func(r find.ProviderResult) bool { return r.Provider.ID != id })
		}
		queues := modelQueues(wanted)
		turns := modelTurns(queues)
		got := lookUp(t, h, target, route[1])
		if len(got.records) != min(limit, len(turns)) || got.truncated() != (limit < len(turns)) {
			t.Fatalf("%s: got status %d, %d records, truncated %v; the model has %d", target, got.status, len(got.records), got.truncated(), len(turns))
		}
		ranked := frontend || limit < 16384 || len(wanted) > 32
		rounds := make(map[string]int)
		for n, r := range got.records {
			queue, round := queues[r.provider()], rounds[r.provider()]
			rounds[r.provider()]++
			if round >= len(queue) || !slices.Equal(queue[round].ContextID, r.ContextID) {
				t.Fatalf("%s: record %d has context %s, which is not its provider's record %d in the model", target, n, r.ContextID, round)
			}
			if turn := fmt.Sprintf("%05d %s", round, modelRank(queue[0])); turn[:5] != turns[n][:5] || ranked && turn != turns[n] {
				t.Fatalf("%s: record %d has round and rank %q, want %q", target, n, turn, turns[n])
			}
		}
	}
}

func checkRouting(t *testing.T, rng *rand.Rand, h http.Handler, visible []find.ProviderResult, someDenied bool) {
	t.Helper()
	for _, accept := range []string{api.MediaJSON, api.MediaNDJSON} {
		limit := map[string]int{api.MediaJSON: 100, api.MediaNDJSON: 256}[accept]
		protocol := []string{"", "transport-bitswap", "transport-graphsync-filecoinv1"}[rng.IntN(3)]
		addrs := []string{"", "https"}[rng.IntN(2)]
		target := routingRoute + "?filter-protocols=" + protocol + "&filter-addrs=" + addrs
		queues := modelQueues(slices.DeleteFunc(slices.Clone(visible), func(r find.ProviderResult) bool {
			return protocol != "" && !slices.Contains(metadata.Protocols(r.Metadata), protocol) ||
				addrs != "" && !r.Provider.Addrs[0].Equal(publicAddr)
		}))
		turns := modelTurns(queues)
		got := lookUp(t, h, target, accept)
		if got.status == http.StatusGone && someDenied && len(queues) == 0 {
			continue // the client's filters and the denylist together leave no record
		}
		if got.status != http.StatusOK || len(got.records) < min(limit, len(queues)) || len(got.records) > limit {
			t.Fatalf("%s: got status %d and %d records; the model has %d providers", target, got.status, len(got.records), len(queues))
		}
		if len(queues) > limit && !got.truncated() {
			t.Errorf("%s: the answer lacks providers and does not say so", target)
		}
		open := maps.Clone(queues)
		for n, r := range got.records[:min(limit, len(queues))] {
			queue := open[r.provider()]
			delete(open, r.provider())
			if queue == nil || "00000 "+modelRank(queue[0]) != turns[n] {
				t.Fatalf("%s: record %d is %+v, want a new provider of rank %q", target, n, r, turns[n])
			}
		}
	}
}
