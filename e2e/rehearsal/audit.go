package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// audit asks each indexer for one multihash of every advertisement of a phase. It returns the number of advertisements that have too
// few replicas, or that an indexer has although the phase removes them. Lookups rarely show that, because other replicas hide it.
func (p *quotaPool) audit(ctx context.Context, phase mix.Phase) (faulty int, _ error) {
	w, began := p.clients.workload, time.Now()
	var ads []int
	var keys []multihash.Multihash
	for n := phase.From; n < phase.To; n++ {
		if ad := &w.Ads[n]; ad.Kind == mix.Content && ad.ChangedBy < phase.To {
			ads = append(ads, n)
			keys = append(keys, w.Multihash(mix.OwnKey(n)))
		}
	}
	holders := make([][]int, len(ads))
	for _, m := range p.machines {
		stored, err := m.stores(ctx, keys)
		if err != nil {
			return 0, fmt.Errorf("audit machine %d: %w", m.number, err)
		}
		for i, key := range keys {
			if stored[string(key)] {
				holders[i] = append(holders[i], m.number)
			}
		}
	}
	for i, n := range ads {
		publisher := w.Ads[n].Publisher
		required, allowed := w.ProvidersAt(mix.OwnKey(n), mix.AnyProtocol, p.clients.stageAt(began))[publisher]
		if required && len(holders[i]) < replicas || !allowed && len(holders[i]) > 0 {
			faulty++
			p.clients.wrongLogs.Do(func() {
				log.Printf("audit: %s of %s is on the machines %v; removed: %v",
					w.Ads[n].CID, w.Publishers[publisher].ID, holders[i], !allowed)
			})
		}
	}
	log.Printf("audit: %d of %d advertisements have the wrong number of replicas", faulty, len(ads))
	return faulty, nil
}

// stores returns those of the multihashes that the machine's own indexer finds.
func (m *machine) stores(ctx context.Context, keys []multihash.Multihash) (map[string]bool, error) {
	member, err := membership.NewClient(m.dir)
	if err != nil {
		return nil, err
	}
	defer member.HTTP.CloseIdleConnections()
	client, err := find.NewClient(member.Local.URL(membership.Find), member.HTTP)
	if err != nil {
		return nil, err
	}
	stored := make(map[string]bool)
	for some := range slices.Chunk(keys, find.MaxBatch) {
		batch, err := client.FindBatch(ctx, some)
		if err != nil {
			return nil, err
		}
		for _, found := range batch.Results {
			stored[string(found.Multihash)] = true
		}
	}
	return stored, nil
}
