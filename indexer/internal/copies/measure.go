package copies

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// This file selects the content that fits into the target. The source assumes that a posting needs as much space in the target as the
// average posting does in the source's store. That overestimates the size, because the average is computed from the size of the whole
// store, which also includes the ledger entries of ads that are not copied.

// Fit asks the source which of the parts fit into the given number of bytes. Answer.Parts has those that fit, and Answer.TooLarge the
// others. The source may shorten the last part by adding an ad to Part.Stops. The call can take minutes, because the source scans its
// records.
func (c *Client) Fit(ctx context.Context, base string, parts []Part, bytes int64) (a Answer, err error) {
	err = c.open(ctx, base, Request{Ask: true, Parts: parts, Room: max(bytes, 1)}, func(f frame) (bool, error) {
		if f.Has != nil {
			a = *f.Has
		}
		return f.Has != nil, nil
	})
	return a, err
}

// fit moves the parts that exceed the target's room from has.Parts to has.TooLarge. It calls keepAlive regularly.
func (h *Handler) fit(has *Answer, room int64, keepAlive func() error) error {
	bulk := h.Store.Bulk
	bytesPerPosting, err := h.bytesPerPosting()
	if err != nil || has.Bytes <= room {
		return err
	}
	selected := make(map[peer.ID]store.ChainPart, len(has.Parts))
	for _, p := range has.Parts {
		selected[p.Publisher] = p.ChainPart
	}
	counts, err := bulk.Count(selected, keepAlive)
	if err != nil {
		return err
	}
	left := uint64(float64(room) / bytesPerPosting)
	has.TooLarge = make(map[peer.ID]int64)
	var fitting, others []Part
	for _, p := range has.Parts {
		p.Multihashes = counts[p.Publisher]
		if p.Multihashes <= left {
			left -= p.Multihashes
			fitting = append(fitting, p)
		} else {
			has.TooLarge[p.Publisher] = int64(float64(p.Multihashes)*bytesPerPosting) + 1
			others = append(others, p)
		}
	}
	has.Parts = fitting
	// Try to shorten one of the parts that are too large, so that it fits into the remaining room. Only one part is tried, because each
	// attempt scans the records and the ledger.
	i := slices.IndexFunc(others, func(p Part) bool { return p.Divisible && !p.OnlyLeft })
	if i < 0 {
		return nil
	}
	p := others[i]
	if p.From, err = bulk.Cut(p.Publisher, p.ChainPart, left, keepAlive); err != nil || !p.From.Defined() {
		return err
	}
	p.Stops, p.Multihashes = append(slices.Clip(p.Stops), p.From), left
	has.Parts = append(has.Parts, p)
	delete(has.TooLarge, p.Publisher)
	return nil
}

// bytesPerPosting returns the average size of a posting in the store.
func (h *Handler) bytesPerPosting() (float64, error) {
	stored, err := h.Store.Counts()
	return float64(h.storeBytes()) / float64(max(stored.Postings+stored.Garbage, 1)), err
}

// storeBytes returns the size of the store, or 0 if it is unknown.
func (h *Handler) storeBytes() int64 {
	if h.Bytes == nil {
		return 0
	}
	return h.Bytes()
}

// limitMerge omits the content of the largest chains from a merge, until the rest fits into maxBytes.
func (c *Client) limitMerge(ctx context.Context, base string, merge *store.Merge, maxBytes int64) error {
	selections := slices.DeleteFunc(merge.Selections(), func(s store.Selection) bool { return s.Until == 0 && len(s.Ads) == 0 })
	if len(selections) == 0 {
		return nil
	}
	answer, err := c.request(ctx, base, MergeRequest{Measure: selections}, func(frame) error { return nil })
	if err != nil {
		return err
	}
	sizes := answer.SelectedBytes
	smallestFirst := func(a, b peer.ID) int { return cmp.Compare(sizes[a], sizes[b]) }
	for _, publisher := range slices.SortedFunc(maps.Keys(sizes), smallestFirst) {
		maxBytes -= sizes[publisher]
		if maxBytes < 0 {
			merge.OmitContent(publisher)
		}
	}
	return nil
}

// measureSelected estimates the size in bytes of the postings that a merge has selected, by publisher (mergeFrame.SelectedBytes). It scans
// the records, and calls keepAlive regularly.
func (h *Handler) measureSelected(
	ctx context.Context, selections []store.Selection, keepAlive func() error,
) (map[peer.ID]int64, error) {
	bytesPerPosting, err := h.bytesPerPosting()
	if err != nil {
		return nil, err
	}
	sizes := make(map[peer.ID]int64)
	err = h.Store.Merger.Export(ctx, selections, func(records []store.MergedRecord, _ []store.MergedProvider) error {
		for _, r := range records {
			for _, gen := range r.Generations {
				sizes[r.Publisher] += int64(float64(gen.Postings) * bytesPerPosting)
			}
		}
		return keepAlive()
	})
	return sizes, err
}
