package inventory

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file deletes what remains of a publisher after its release: its ledger, its progress and its peer numbers.
//
// The progress must go last. Its epoch is what invalidates the ledger, and what gives a returning publisher higher positions than those
// in the rows of a provider that it has shared with others. A publisher is therefore kept for as long as any such row refers to it.

// hasDeparted reports whether a publisher was released, and SweepReleased has deleted its content.
func hasDeparted(p *state.Publisher) bool {
	return isReleased(p) && p.Progress.Multihashes == 0 && !p.Unfinished()
}

// Departed lists, in order, the publishers that the store has released or removed, and of which it has no content left.
func (c Store) Departed() []peer.ID { return c.publishers(hasDeparted) }

// purge is one deletion of departed publishers.
type purge struct {
	s *state.State
	// epochs has the publishers to which no row that was read so far refers, with their epochs at the start.
	epochs map[peer.ID]rows.Position
	// names has all numbers that were ever allocated to those peers.
	names map[uint32]peer.ID
}

// Purge deletes all remaining rows of the given departed publishers, and lists, in order, those that are then unknown. It keeps the
// progress of a publisher to which the rows of a shared provider still refer. It reads all rows. It deletes nothing while a whole chain
// awaits reprocessing.
func (c Store) Purge(ctx context.Context, publishers []peer.ID) (purged []peer.ID, err error) {
	// A chain that has the same ads as a released one is reprocessed, and that walk needs the released publisher's ledger.
	if len(c.publishers(func(p *state.Publisher) bool { return p.Requests.All != nil && p.Requests.Phase == rows.Walking })) > 0 {
		return nil, nil
	}
	p := purge{s: c.s, epochs: make(map[peer.ID]rows.Position), names: make(map[uint32]peer.ID)}
	for _, id := range publishers {
		if known := c.s.Known(id); hasDeparted(known) {
			p.epochs[id] = known.Progress.Epoch
		}
	}
	if err := p.scan(ctx, rows.PrefixPeer, p.addNumber, nil); err != nil {
		return nil, err
	}
	if err := p.deleteLedger(ctx); err != nil {
		return nil, err
	}
	err = errors.Join(
		p.scan(ctx, rows.PrefixProvider, p.checkProvider, nil),
		p.scan(ctx, rows.PrefixExtended, p.checkExtended, nil),
		p.scan(ctx, rows.PrefixRecord, p.checkRecord, nil))
	if err != nil {
		return nil, err
	}
	numbers := make(map[peer.ID][]uint32)
	for n, id := range p.names {
		numbers[id] = append(numbers[id], n)
	}
	for _, id := range slices.Sorted(maps.Keys(p.epochs)) {
		deleted := false
		err := c.s.Change("purge publisher", id, func(t *state.Tx) (err error) {
			deleted, err = p.deletePublisher(t, id, numbers[id])
			return err
		})
		if err != nil {
			return purged, err
		}
		if deleted {
			purged = append(purged, id)
		}
	}
	return purged, nil
}

// scan calls visit for the rows with a prefix, and uses a new snapshot for every scanRows of them. It calls endPage, unless that is nil,
// after each snapshot. It ends early once no publisher is left to purge.
func (p *purge) scan(ctx context.Context, prefix byte, visit func(r engine.Reader, key, value []byte) error, endPage func() error) error {
	for next := []byte{prefix}; next != nil && len(p.epochs) > 0; {
		from, read := next, 0
		next = nil
		err := p.s.ReadSnapshot("find rows of departed publishers", nil, func(r engine.Reader) error {
			return engine.Scan(r, from, []byte{prefix + 1}, func(key, value []byte) error {
				read++
				if read > scanRows {
					next = bytes.Clone(key)
					return engine.ErrStop
				}
				return visit(r, key, value)
			})
		})
		if err == nil && endPage != nil {
			err = endPage()
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func (p *purge) addNumber(_ engine.Reader, key, value []byte) error {
	n, err := rows.ParseNumberKey(rows.PrefixPeer, key)
	if _, departed := p.epochs[peer.ID(value)]; departed && err == nil {
		p.names[n] = peer.ID(value)
	}
	return err
}

// deleteLedger deletes the ledger entries that the releases of the publishers have invalidated.
func (p *purge) deleteLedger(ctx context.Context) error {
	var found [][]byte
	visit := func(_ engine.Reader, key, value []byte) error {
		entry, err := rows.Decode[rows.Ledger](value)
		if err == nil && p.isObsolete(entry) {
			found = append(found, bytes.Clone(key))
		}
		return err
	}
	return p.scan(ctx, rows.PrefixLedger, visit, func() error {
		defer func() { found = nil }()
		for keys := range slices.Chunk(found, batchSize) {
			err := p.s.Write("delete the ledger of departed publishers", nil, func() error {
				_, err := p.s.Update(func(t *state.Tx) error { return p.deleteEntries(t, keys) })
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (p *purge) isObsolete(entry rows.Ledger) bool {
	epoch, departed := p.epochs[p.names[entry.Publisher]]
	return departed && entry.Pos <= epoch
}

// deleteEntries deletes ledger entries, except for those that a chain has overwritten since they were read.
func (p *purge) deleteEntries(t *state.Tx, keys [][]byte) error {
	for _, key := range keys {
		entry, ok, err := engine.GetRow(t.Batch, key, rows.Decode[rows.Ledger])
		if err == nil && ok && p.isObsolete(entry) {
			err = t.Delete(key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepWriters keeps the publishers whose positions a register holds.
func (p *purge) keepWriters(register rows.Register) {
	delete(p.epochs, register.Publisher)
	for _, seen := range register.SeenList {
		delete(p.epochs, seen.Publisher)
	}
}

func (p *purge) checkProvider(_ engine.Reader, _, value []byte) error {
	provider, err := rows.Decode[rows.Provider](value)
	p.keepWriters(provider.Last)
	p.keepWriters(provider.AddrsFrom)
	return err
}

func (p *purge) checkExtended(_ engine.Reader, _, value []byte) error {
	extended, err := rows.Decode[rows.Extended](value)
	p.keepWriters(extended.Register)
	return err
}

func (p *purge) checkRecord(r engine.Reader, key, value []byte) error {
	id, err := rows.ParseIDKey(rows.PrefixRecord, key)
	if err != nil || rows.IsForward(value) {
		return err
	}
	rec, err := rows.DecodeRecord(id, value)
	if err != nil {
		return err
	}
	p.keepWriters(rec.Register)
	delete(p.epochs, p.names[rec.Provider])
	delete(p.epochs, p.names[rec.Writer])
	return records.Generations(r, id, rec, func(gen rows.Generation) error {
		delete(p.epochs, p.names[gen.Publisher])
		return nil
	})
}

// deletePublisher deletes a publisher's remaining rows, unless the peer has been used since the purge started. It reports whether it has.
func (p *purge) deletePublisher(t *state.Tx, id peer.ID, numbers []uint32) (deleted bool, err error) {
	if known := t.Publisher(id); !hasDeparted(known) || known.Progress.Epoch != p.epochs[id] {
		return false, nil
	}
	uses := [][]byte{rows.PeerKey(rows.PrefixAnnounced, id), rows.PeerKey(rows.PrefixProvider, id)}
	current, err := t.ProviderNumber(id)
	if err != nil || current != 0 && !slices.Contains(numbers, current) {
		return false, err
	}
	for _, n := range numbers {
		uses = append(uses, rows.NumberKey(rows.PrefixContext, n), rows.NumberKey(rows.PrefixRemoved, n))
	}
	for _, prefix := range uses {
		if used, err := engine.HasPrefix(t.Batch, prefix); used || err != nil {
			return false, err
		}
	}
	if logs := t.State.Logs; logs != nil {
		if gone, err := logs.Delete(t, id); !gone || err != nil {
			return false, err
		}
	}
	return true, errors.Join(t.DeletePublisher(id), t.DeleteNumbers(id, numbers))
}
