package copies

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/storeapi"
)

// This file selects the parts that fit into the target. The source assumes that a posting needs as much space in the target as the
// average posting does in its own store. That errs on the large side, because the average includes the ledger of the whole chain.

// Fit asks the source how much of the parts fits into some bytes, in the given order. In the result, Answer.Parts may end with a shortened
// part, whose Stops make a copy select it. Answer.TooLarge has the other parts. The source scans its records, which can take minutes.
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
	bulk := storeapi.Of(h.Store).Bulk
	stored, err := h.Store.Counts()
	if err != nil || has.Bytes <= room {
		return err
	}
	selected := make(map[peer.ID]storeapi.ChainPart, len(has.Parts))
	for _, p := range has.Parts {
		selected[p.Publisher] = p.ChainPart
	}
	counts, err := bulk.Count(selected, keepAlive)
	if err != nil {
		return err
	}
	postingBytes := float64(has.Bytes) / float64(max(stored.Postings+stored.Garbage, 1))
	left := uint64(float64(room) / postingBytes)
	has.TooLarge = make(map[peer.ID]int64)
	var fitting, others []Part
	for _, p := range has.Parts {
		p.Multihashes = counts[p.Publisher]
		if p.Multihashes <= left {
			left -= p.Multihashes
			fitting = append(fitting, p)
		} else {
			has.TooLarge[p.Publisher] = int64(float64(p.Multihashes)*postingBytes) + 1
			others = append(others, p)
		}
	}
	has.Parts = fitting
	// A cut costs two more scans, so only one part is tried.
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
