package load

import (
	"cmp"
	"context"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file keeps a copy from exceeding the free space of its target. At the source, it measures a part of a chain, and divides a part
// that is too large. At the target, it deletes an unfinished copy.

// scanGenerations calls visit for the generations of all records. It calls endPage after each page of records, and holds no snapshot
// during that call.
func (c Store) scanGenerations(visit func(record uint64, publisher peer.ID, gen rows.Generation), endPage func() error) error {
	for from := uint64(0); ; {
		next, err := c.scanPage(from, visit)
		if err != nil {
			return err
		}
		if err := endPage(); err != nil || next == 0 {
			return err
		}
		from = next
	}
}

// scanPage calls visit for the generations of one page of records. It returns the first record of the next page, or 0 if there is none.
func (c Store) scanPage(from uint64, visit func(record uint64, publisher peer.ID, gen rows.Generation)) (next uint64, err error) {
	return records.ScanPage(c.s, from, readRows, func(r engine.Reader, id uint64, rec rows.Record) error {
		return records.Generations(r, id, rec, func(gen rows.Generation) error {
			publisher, err := c.s.Peers.Name(r, gen.Publisher)
			if err == nil {
				visit(id, publisher, gen)
			}
			return err
		})
	})
}

// CountFrom scans the records from a cursor, which is initially 0, and adds their multihashes to the counters. If ctx ends first, it
// returns the cursor at which to continue, and otherwise 0.
func (c Store) CountFrom(ctx context.Context, cursor uint64, counters []exchange.Counter) (next uint64, err error) {
	byPublisher := make(map[peer.ID][]exchange.Counter)
	for _, counter := range counters {
		byPublisher[counter.Publisher] = append(byPublisher[counter.Publisher], counter)
	}
	for {
		cursor, err = c.scanPage(cursor, func(_ uint64, publisher peer.ID, gen rows.Generation) {
			for _, counter := range byPublisher[publisher] {
				if counter.Has(uint64(gen.First), uint64(gen.Last)) {
					*counter.Entries += int64(gen.Postings)
				}
			}
		})
		if err != nil || cursor == 0 || ctx.Err() != nil {
			return cursor, err
		}
	}
}

// Count returns the number of multihashes in each of the parts, with one scan of the records. It calls pause regularly, and stops
// if that returns an error.
func (c Store) Count(parts map[peer.ID]exchange.ChainPart, pause func() error) (map[peer.ID]uint64, error) {
	counts := make(map[peer.ID]uint64, len(parts))
	err := c.scanGenerations(func(_ uint64, publisher peer.ID, gen rows.Generation) {
		if p, ok := parts[publisher]; ok && p.Has(uint64(gen.First), uint64(gen.Last)) {
			counts[publisher] += gen.Postings
		}
	}, pause)
	return counts, err
}

// Cut returns the advertisement that precedes the largest section of a part that ends with the part and has at most limit
// multihashes. It returns cid.Undef if there is no such section. It scans the records and the ledger.
func (c Store) Cut(publisher peer.ID, part exchange.ChainPart, limit uint64, pause func() error) (cid.Cid, error) {
	if !part.Divisible {
		return cid.Undef, nil
	}
	type content struct {
		last     rows.Position
		postings uint64
	}
	var all []content
	err := c.scanGenerations(func(_ uint64, by peer.ID, gen rows.Generation) {
		if by == publisher && gen.Postings > 0 && part.Has(uint64(gen.First), uint64(gen.Last)) {
			all = append(all, content{gen.Last, gen.Postings})
		}
	}, pause)
	if err != nil {
		return cid.Undef, err
	}
	slices.SortFunc(all, func(a, b content) int { return cmp.Compare(b.last, a.last) })
	if len(all) > 0 && all[len(all)-1].last <= c.s.Known(publisher).Progress.Epoch {
		// Content from before a reset is not at the positions of its ledger entries, so no ad can be chosen to divide it.
		return cid.Undef, nil
	}
	// The cut must be below the part's newest content, so that the shortened part is not empty. all[0] may not be that content, because
	// part.Has can also select content beyond the part's newest ad. Use the newest content that is at the position of one of the part's
	// own ads.
	newest := slices.IndexFunc(all, func(c content) bool { return part.HasAd(uint64(c.last)) })
	sum := uint64(0)
	for _, next := range all {
		sum += next.postings
		if sum > limit && newest >= 0 {
			return c.oldestAdBetween(publisher, part, next.last, all[newest].last, pause)
		}
	}
	return cid.Undef, nil
}

// oldestAdBetween returns the oldest ad of a part whose position is in the interval [first, below). It returns cid.Undef if there is
// no such ad, or if the oldest ad shares its position with another.
func (c Store) oldestAdBetween(
	publisher peer.ID, part exchange.ChainPart, first, below rows.Position, pause func() error,
) (ad cid.Cid, err error) {
	oldest, sharing := below, 0
	// isOlder selects a ledger entry only if it is the oldest so far, so the last selected entry is the result.
	isOlder := func(by peer.ID, at uint64) bool {
		pos := rows.Position(at)
		switch {
		case by != publisher || pos < first || pos > oldest || !part.HasAd(at):
			return false
		case pos == oldest:
			sharing++
			return false
		}
		oldest, sharing = pos, 0
		return true
	}
	for key, more := []byte(nil), true; more; more = key != nil {
		var page []exchange.LedgerRow
		if page, key, err = c.LedgerOf(nil, isOlder, key, readRows); err != nil {
			return cid.Undef, err
		}
		for _, row := range page {
			if row.Publisher == publisher {
				ad = exchange.AdOfKey(row.Key)
			}
		}
		if err := pause(); err != nil {
			return cid.Undef, err
		}
	}
	if sharing > 0 {
		return cid.Undef, nil
	}
	return ad, nil
}

// DropUnfinished deletes what an abandoned copy has loaded, and frees its space. It scans all records, and rewrites the index.
func (c Store) DropUnfinished(ctx context.Context, copies []exchange.UnfinishedCopy) error {
	of := make(map[peer.ID]exchange.UnfinishedCopy, len(copies))
	for _, u := range copies {
		of[u.Publisher] = u
	}
	loaded := func(publisher peer.ID, gen rows.Generation) bool {
		u, ok := of[publisher]
		return ok && gen.First == gen.Last && uint64(gen.First) == u.Pos
	}
	found := make(map[peer.ID][]uint64)
	visit := func(record uint64, publisher peer.ID, gen rows.Generation) {
		if loaded(publisher, gen) {
			found[publisher] = append(found[publisher], record)
		}
	}
	err := c.scanGenerations(visit, func() error {
		for publisher, ids := range found {
			for batch := range slices.Chunk(ids, addRecords) {
				err := c.s.Change("delete an unfinished copy of", publisher, func(t *state.Tx) error {
					return dropLoaded(t, of[publisher], batch, func(gen rows.Generation) bool { return loaded(publisher, gen) })
				})
				if err != nil {
					return err
				}
			}
		}
		clear(found)
		return ctx.Err()
	})
	if err != nil || len(copies) == 0 {
		return err
	}
	// Reclaim the space immediately. A full store needs it, even if the copy is only a small fraction of the store's content.
	return c.s.UntilFailure(ctx, "free the space of a copy", func(ctx context.Context) error { return records.Reclaim(ctx, c.s) })
}

// dropLoaded deletes the content of an unfinished copy from some records. It deletes nothing if the store may have other content at the
// position of the copy, or has completed or requested the range in the meantime.
func dropLoaded(t *state.Tx, u exchange.UnfinishedCopy, ids []uint64, loaded func(rows.Generation) bool) error {
	pub, pos := u.Publisher, rows.Position(u.Pos)
	_, stored, err := sectionOf(t, pub, u.Top)
	if err != nil || stored || t.Requests(pub).Fill != nil || t.Publisher(pub).Assignment.InSpan(pos) || pos <= t.Progress(pub).Epoch {
		return err
	}
	entry, known, err := chains.LedgerEntry(t, pub, u.Top)
	if err != nil || known && entry.Verdict == rows.Applied {
		return err
	}
	for _, id := range ids {
		if err := records.DropLoaded(t, id, pub, loaded); err != nil {
			return err
		}
	}
	return nil
}
