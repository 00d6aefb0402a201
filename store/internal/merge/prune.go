package merge

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// prune deletes the content that was removed between the target's checkpoint and the checkpoint that the source offers. It scans the
// records once for all plans.
func (m *Merge) prune(ctx context.Context) error {
	if len(m.catchingUp()) == 0 {
		return nil
	}
	for _, p := range m.catchingUp() {
		slices.Sort(p.remaining)
		slices.Sort(p.readded)
		slices.Sort(p.continued)
	}
	type removal struct {
		publisher peer.ID
		record    uint64
	}
	var page []removal
	visit := func(r engine.Reader, id uint64, rec rows.Record) error {
		return records.Generations(r, id, rec, func(gen rows.Generation) error {
			publisher, err := m.s.Peers.Name(r, gen.Publisher)
			p := m.catchUpOf(publisher)
			if err != nil || p == nil || !p.isMissingAtSource(id, gen) {
				return err
			}
			// If the source does not know the provider, an operator may have removed that provider from the source. The content's absence
			// at the source then does not prove that the publisher has removed it, so the target keeps the content.
			provider, err := m.s.Peers.Name(r, rec.Provider)
			if p.providers[provider] && p.wasAtSource(gen) {
				page = append(page, removal{publisher, id})
			} else {
				p.result.Kept++
			}
			return err
		})
	}
	drop := func(t *state.Tx, p *plan, r removal) error {
		t.After(m.s.Reclaims.Soon)
		return records.DropGenerations(t, r.record, r.publisher, p.checkpoint.pos, func(gen rows.Generation) bool {
			return p.isMissingAtSource(r.record, gen) && p.wasAtSource(gen)
		})
	}
	return m.scanRecords(ctx, visit, func() error {
		err := inBatches(m, slices.Compact(page), func(r removal) peer.ID { return r.publisher }, drop)
		page = nil
		if err != nil {
			return err
		}
		return m.pause()
	})
}

// isMissingAtSource reports whether a generation of the target is no newer than the offered checkpoint, and the source does not have its
// content.
func (p *plan) isMissingAtSource(record uint64, gen rows.Generation) bool {
	if _, remains := slices.BinarySearch(p.remaining, record); !remains {
		return gen.Last <= p.checkpoint.pos
	}
	if _, readded := slices.BinarySearch(p.readded, record); !readded {
		return false
	}
	// The publisher has removed the record and added it again, so the target's older generations are normally obsolete. However, off-chain
	// content and the content of p.oldSpans only seem old: they are stored at the lowest positions, but can be newer than the target's
	// checkpoint (p.floor). Keep such a generation if the source may have content for the record that this merge does not load
	// (p.continued), because nothing would replace it.
	isOffChain := gen.First <= p.offChainPosition() && p.offChainPosition() <= gen.Last
	mayFollowFloor := slices.ContainsFunc(p.oldSpans, func(s oldSpan) bool {
		return s.HasContentAt(gen.Last) && (s.end == 0 || s.end > p.floor)
	})
	if _, continued := slices.BinarySearch(p.continued, record); continued && (isOffChain || mayFollowFloor) {
		return false
	}
	if p.expected.Takes {
		// The catch-up has loaded all of the record's live content at the position of the offered checkpoint, so any content at a lower
		// position is obsolete.
		return gen.Last < p.checkpoint.pos
	}
	return gen.Last <= p.before.Progress.Mark.Pos
}

// wasAtSource reports whether the source has applied every ad of a generation.
func (p *plan) wasAtSource(gen rows.Generation) bool {
	return gen.First > p.keepBelow && !includesAny(p.unconfirmed, uint64(gen.First), uint64(gen.Last))
}
