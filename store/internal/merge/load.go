package merge

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/exchange"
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

// valuePosition converts the position at which the source has written a value, such as metadata, to the position at which the target
// applies that value. It returns 0 if the target does not need the value.
func (p *plan) valuePosition(pos uint64) rows.Position {
	if own := p.inTail(pos); own != 0 || p.checkpoint == nil || pos == 0 {
		return own
	}
	if pos > p.source.Floor || p.before.Requests.Follow != nil {
		return p.checkpoint.pos
	}
	return 0
}

// contentPosition returns the position at which the target loads a generation of the source. It returns 0 if the target does not load that
// generation.
func (p *plan) contentPosition(gen exchange.MergedGeneration) rows.Position {
	if !p.expected.Takes {
		return 0
	}
	if p.checkpoint != nil && !p.hasContent && gen.First <= p.checkpoint.Pos {
		return p.checkpoint.pos
	}
	// Look for a wanted ad anywhere between gen.First and gen.Last. A generation of the tail normally has only one ad, but it can have
	// several if the source's checkpoint has advanced since the source described the chain.
	if i, _ := slices.BinarySearch(p.wanted, gen.First); i < len(p.wanted) && p.wanted[i] <= gen.Last {
		return cmp.Or(p.unfetched[p.wanted[i]], p.inTail(p.wanted[i]))
	}
	return 0
}

// inBatches calls apply for each item whose publisher has an active plan, and ignores the other items. It groups the calls into
// transactions.
func inBatches[T any](m *Merge, items []T, publisherOf func(T) peer.ID, apply func(*state.Tx, *plan, T) error) error {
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

// updateEach calls apply for each item, in transactions of up to batchSize items. The transactions run through m.update, so they stop if
// the plan p is abandoned.
func updateEach[T any](m *Merge, p *plan, items []T, apply func(*state.Tx, T) error) error {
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

// AddRecords applies records, and adds the local ID of each of their generations to ids, by its ID at the source.
func (m *Merge) AddRecords(page []exchange.MergedRecord, ids map[uint64]uint64) error {
	for _, r := range page {
		// If the policy forbids a record, the merge of the whole chain is abandoned. Skipping only that record would not be safe, because
		// the target would still record the ads that added the record as applied, without having their content.
		if p := m.active[r.Publisher]; p != nil && len(r.Generations) > 0 && !m.mayPublish(r.Publisher, r.Provider) {
			m.abandon(p, nil)
			p.result.Obstacle = differentRules
		}
	}
	publisherOf := func(r exchange.MergedRecord) peer.ID { return r.Publisher }
	return inBatches(m, page, publisherOf, func(t *state.Tx, p *plan, r exchange.MergedRecord) error {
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

// replacesOlderContent reports whether the content that the target had for a record before the merge is obsolete. That is the case if the
// source has only content that is newer than the target's checkpoint. The source would still have the older content, unless the publisher
// had removed the record and then added it again.
//
// The comparison uses the source's positions, in which the target's checkpoint is at p.source.Floor.
func (p *plan) replacesOlderContent(r exchange.MergedRecord) bool {
	// Add 1, because content that the source has copied is stored one position above the ledger entries of its ads.
	floor := p.source.Floor + 1
	if !p.expected.Takes {
		// Raise the threshold to FloorContent. After a copy or a merge, the source can have old content at positions up to there, where it
		// seems newer than the target's checkpoint. Mistaking it for new content would make the target delete its own replica as obsolete.
		// That is harmless for a target that accepts content, which loads it again, but this target would lose it.
		floor = max(floor, p.source.FloorContent)
	}
	return r.First > floor && !p.hasContent
}

// addRecord applies a record's removal, content and metadata, in that order. It returns the record's local ID, or 0 if the target does not
// store the record.
func (m *Merge) addRecord(t *state.Tx, p *plan, r exchange.MergedRecord, ids map[uint64]uint64) (uint64, error) {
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

// AddProviders applies providers.
func (m *Merge) AddProviders(page []exchange.MergedProvider) error {
	publisherOf := func(x exchange.MergedProvider) peer.ID { return x.Publisher }
	return inBatches(m, page, publisherOf, func(t *state.Tx, p *plan, x exchange.MergedProvider) error {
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
		// The merge brings no new ad for this provider. The target must still register the provider, because lookups return the provider's
		// addresses with its records.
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
	// The source has no position for a set of extended providers that was deleted long ago, or that came with a copy. During a catch-up,
	// the target applies such a set, or its deletion, at the position of the offered checkpoint.
	isOwnSet := row.Held() && row.Publisher == ad.Publisher
	// A missing set proves a deletion only if the source has applied every ad. Otherwise, the source may have rejected the ad that added
	// the set.
	isDeleted := !row.Held() && p.source.Lossless
	if written == 0 && p.checkpoint != nil && (isOwnSet || isDeleted) {
		ad.Pos = p.checkpoint.pos
	}
	if ad.Pos == 0 {
		return nil
	}
	return records.MergeExtended(t, ad, row.Set)
}
