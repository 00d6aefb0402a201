package records

import (
	"context"
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// ServedOnlyBy implements store.Store.ServedOnlyBy.
func (c *Store) ServedOnlyBy(ctx context.Context, provider peer.ID, gone func(publisher peer.ID) bool) (only bool, err error) {
	err = c.s.ReadSnapshot("find the publishers of provider", provider, func(r engine.Reader) error {
		w, ok, err := engine.Get[rows.Provider](r, provider)
		if err == nil && ok && allPublishersGone(w, gone) {
			only, err = recordsOnlyBy(ctx, c.s, r, provider, gone)
		}
		return err
	})
	return only && err == nil, err
}

func recordsOnlyBy(ctx context.Context, s *state.State, r engine.Reader, provider peer.ID, gone func(peer.ID) bool) (bool, error) {
	n, ok, err := engine.GetRow(r, rows.PeerKey(rows.PrefixRenumbered, provider), rows.Decode[rows.Number])
	if err == nil && !ok {
		n, ok, err = engine.GetRow(r, rows.PeerKey(rows.PrefixNumber, provider), rows.Decode[rows.Number])
	}
	if err != nil || !ok {
		return true, err
	}
	only := true
	known := make(map[uint32]bool) // publishers that have already been checked
	judge := func(by uint32) error {
		if by == 0 || known[by] || !only {
			return nil
		}
		p, err := s.Peers.Name(r, by)
		only = err == nil && gone(p)
		known[by] = true
		return err
	}
	err = engine.ScanPrefix(r, rows.NumberKey(rows.PrefixContext, uint32(n)), func(_, v []byte) error {
		id, err := rows.DecodeID(v)
		if err = errors.Join(ctx.Err(), err); err != nil {
			return err
		}
		rec, ok, err := ReadRecord(r, id)
		if err != nil || !ok {
			return err
		}
		err = errors.Join(judge(rec.Writer), Generations(r, id, rec, func(g rows.Generation) error { return judge(g.Publisher) }))
		if err == nil && !only {
			err = engine.ErrStop
		}
		return err
	})
	return only, err
}

// RetireProvider removes a provider if all publishers in its registry entry satisfy isGone.
func RetireProvider(t *state.Tx, p peer.ID, isGone func(peer.ID) bool) error {
	w, ok, err := engine.Get[rows.Provider](t.Batch, p)
	if err != nil || !ok || !allPublishersGone(w, isGone) {
		return err
	}
	_, err = removeProvider(t, p)
	return err
}

// allPublishersGone reports whether all publishers in a provider's registry entry satisfy isGone.
func allPublishersGone(w rows.Provider, isGone func(peer.ID) bool) bool {
	for _, g := range []rows.Register{w.Last, w.AddrsFrom} {
		if g.Publisher != "" && !isGone(g.Publisher) {
			return false
		}
		if slices.ContainsFunc(g.SeenList, func(s rows.Seen) bool { return !isGone(s.Publisher) }) {
			return false
		}
	}
	return true
}
