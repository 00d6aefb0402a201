package merge

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// inTail converts the source's position of an ad in the tail to the target's position. It returns 0 if the tail has no ad at pos.
func (p *plan) inTail(pos uint64) rows.Position {
	i, found := slices.BinarySearchFunc(p.tail, pos, func(s step, pos uint64) int { return cmp.Compare(s.Pos, pos) })
	if !found || p.tail[i].Gap {
		return 0
	}
	return p.tail[i].pos
}

// valuePosition returns the position at which the target applies a value, such as metadata, that was written at a position of
// the source. It returns 0 if the target does not need the value.
func (p *plan) valuePosition(pos uint64) rows.Position {
	if own := p.inTail(pos); own != 0 || p.checkpoint == nil || pos == 0 {
		return own
	}
	if pos > p.source.Floor || p.before.Requests.Follow != nil {
		return p.checkpoint.pos
	}
	return 0
}

// contentPosition returns the position at which the target loads a generation, or 0.
func (p *plan) contentPosition(gen storeapi.MergedGeneration) rows.Position {
	if !p.expected.Takes {
		return 0
	}
	if p.checkpoint != nil && !p.hasContent && gen.First <= p.checkpoint.Pos {
		return p.checkpoint.pos
	}
	// A generation of the tail has one ad, unless the source has made progress since it described the chain.
	if i, _ := slices.BinarySearch(p.wanted, gen.First); i < len(p.wanted) && p.wanted[i] <= gen.Last {
		return cmp.Or(p.unfetched[p.wanted[i]], p.inTail(p.wanted[i]))
	}
	return 0
}

// inBatches calls apply for each item of an active plan, in transactions.
func inBatches[T any](m *merge, items []T, publisherOf func(T) peer.ID, apply func(*state.Tx, *plan, T) error) error {
	byPlan := make(map[*plan][]T)
	for _, item := range items {
		if p := m.active[publisherOf(item)]; p != nil {
			byPlan[p] = append(byPlan[p], item)
		}
	}
	for p, own := range byPlan {
		if err := updateEach(m, p, own, func(t *state.Tx, item T) error { return apply(t, p, item) }); err != nil {
			return err
		}
	}
	return nil
}

// updateEach calls apply for each item, in transactions of one plan.
func updateEach[T any](m *merge, p *plan, items []T, apply func(*state.Tx, T) error) error {
	for batch := range slices.Chunk(items, batchSize) {
		err := m.update(p, func(t *state.Tx) error {
			for _, item := range batch {
				if err := apply(t, item); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// AddRecords implements storeapi.Merge.
func (m *merge) AddRecords(page []storeapi.MergedRecord, ids map[uint64]uint64) error {
	for _, r := range page {
		// If the policy forbids a record, the merge of the whole chain is abandoned. Skipping only that record would not be safe,
		// because its ads would still be recorded as applied.
		if p := m.active[r.Publisher]; p != nil && len(r.Generations) > 0 && !m.mayPublish(r.Publisher, r.Provider) {
			m.abandon(p, nil)
			p.result.Obstacle = differentRules
		}
	}
	publisherOf := func(r storeapi.MergedRecord) peer.ID { return r.Publisher }
	return inBatches(m, page, publisherOf, func(t *state.Tx, p *plan, r storeapi.MergedRecord) error {
		id, err := m.addRecord(t, p, r, ids)
		if id != 0 && r.First != 0 && p.checkpoint != nil {
			p.remaining = append(p.remaining, id)
			if p.replacesOlderContent(r) {
				p.readded = append(p.readded, id)
			}
			mayStayUnloaded := r.Last > p.checkpoint.Pos || !p.expected.Takes
			if mayStayUnloaded && (p.before.Runs.LeftTo() > 0 || len(p.oldSpans) > 0) {
				p.continued = append(p.continued, id)
			}
		}
		return err
	})
}

// replacesOlderContent reports whether the target's content of a record up to the floor is obsolete. That is the case if the source
// has only newer content for the record, which shows that the older content was removed.
func (p *plan) replacesOlderContent(r storeapi.MergedRecord) bool {
	floor := p.source.Floor + 1 // a copy puts content one position above its ledger entries
	if !p.expected.Takes {
		// A copy or a merge can have put old content above the floor at the source, where it would seem to be new. A target that
		// accepts no content would then delete that content without loading it again.
		floor = max(floor, p.source.FloorContent)
	}
	return r.First > floor && !p.hasContent
}

// addRecord applies a record's removal, content and metadata, in that order. It returns the record's local ID, or 0.
func (m *merge) addRecord(t *state.Tx, p *plan, r storeapi.MergedRecord, ids map[uint64]uint64) (uint64, error) {
	ad := records.Ad{Publisher: r.Publisher, Provider: r.Provider, ContextID: r.ContextID, Metadata: r.Metadata}
	if err := records.CheckRecord(ad); err != nil {
		return 0, err
	}
	if ad.Pos = p.inTail(r.Removed); ad.Pos != 0 {
		if err := records.MergeRemoval(t, ad, p.spansReflecting(ad.Pos)); err != nil {
			return 0, err
		}
	}
	for _, gen := range r.Generations {
		if ad.Pos = p.contentPosition(gen); ad.Pos == 0 {
			continue
		}
		overlaps := gen.First <= p.source.Floor
		if overlaps && p.before.Assignment.Whole() {
			if removed, err := records.RemovedWithProvider(t, ad); err != nil || removed {
				return 0, cmp.Or(err, errRemovedHere)
			}
		}
		id, err := records.MergeContent(t, ad, gen.Postings, overlaps)
		if err != nil {
			return 0, err
		}
		ids[gen.ID] = id
	}
	if ad.Pos = p.valuePosition(r.Updated); ad.Pos != 0 && m.mayPublish(r.Publisher, r.Provider) {
		isUnchanged := p.hasContent && r.Updated <= p.checkpoint.Pos && len(r.Generations) == 0
		withoutContent := !p.expected.Takes || r.Updated <= p.source.Floor || isUnchanged
		if err := records.MergeMetadata(t, ad, withoutContent); err != nil {
			return 0, err
		}
	}
	id, _, err := records.Record(t, r.Provider, r.ContextID)
	return id, err
}

// AddProviders implements storeapi.Merge.
func (m *merge) AddProviders(page []storeapi.MergedProvider) error {
	publisherOf := func(x storeapi.MergedProvider) peer.ID { return x.Publisher }
	return inBatches(m, page, publisherOf, func(t *state.Tx, p *plan, x storeapi.MergedProvider) error {
		ad := records.Ad{Publisher: x.Publisher, Provider: x.Provider, ContextID: x.ContextID}
		if err := records.CheckRecord(ad); err != nil {
			return err
		}
		if p.checkpoint != nil && !x.Extended {
			p.providers[x.Provider] = true
		}
		registered, err := t.Has(rows.PeerKey(rows.PrefixProvider, x.Provider))
		isNeeded := registered || p.expected.Takes
		switch {
		case err != nil, !isNeeded, !m.mayPublish(x.Publisher, x.Provider):
			return err
		case x.Extended:
			return p.addExtended(t, ad, x.Row)
		}
		return p.addProvider(t, ad, x.Row, registered)
	})
}

func (p *plan) addProvider(t *state.Tx, ad records.Ad, encoded []byte, registered bool) error {
	row, err := rows.Decode[rows.Provider](encoded)
	if err != nil {
		return err
	}
	if row.Last.Publisher == ad.Publisher && row.LastAd.Defined() {
		ad.Ad, ad.Pos = row.LastAd, p.valuePosition(uint64(row.Last.Pos))
	}
	switch {
	case ad.Pos != 0:
		return records.MergeProvider(t, ad, records.ProviderUpdate{Addrs: row.Addrs, Time: row.LastAdTime})
	case !registered:
		// The target needs no ad of this provider, but must still register it, because lookups return its addresses.
		return records.TakeOverProvider(t, records.Provider{ID: ad.Provider, Addrs: row.Addrs, Publisher: ad.Publisher}, 0)
	}
	return nil
}

func (p *plan) addExtended(t *state.Tx, ad records.Ad, encoded []byte) (err error) {
	var row rows.Extended
	if len(encoded) > 0 {
		if row, err = rows.Decode[rows.Extended](encoded); err != nil {
			return err
		}
	}
	written := row.SeenList.Of(ad.Publisher).Last
	if row.Publisher == ad.Publisher {
		written = max(written, row.Pos)
	}
	ad.Pos = p.valuePosition(uint64(written))
	// The source has no position for a set that was deleted long ago, or that came with a copy.
	isOwnSet := row.Held() && row.Publisher == ad.Publisher
	isDeleted := !row.Held() && p.source.Lossless // a source that has rejected ads may never have had the set
	if written == 0 && p.checkpoint != nil && (isOwnSet || isDeleted) {
		ad.Pos = p.checkpoint.pos
	}
	if ad.Pos == 0 {
		return nil
	}
	return records.MergeExtended(t, ad, row.Set)
}
