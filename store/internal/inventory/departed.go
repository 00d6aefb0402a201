package inventory

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file deletes what remains of a publisher after its release: the head of its log, its progress and its peer numbers. A publisher is
// kept for as long as any row of a provider refers to it.

// scanRows is the number of rows that Purge reads from one snapshot.
const scanRows = 1 << 14

// hasDeparted reports whether a publisher was released, and has no content left.
func hasDeparted(p *state.Publisher) bool { return p.IsReleased() && p.Progress.Multihashes == 0 }

// Departed lists, in order, the publishers that the store has released or removed, and of which it has no content left.
func (c Store) Departed() []peer.ID { return c.publishers(hasDeparted) }

// purge is one deletion of departed publishers.
type purge struct {
	s    *state.State
	logs *factlog.Store
	// epochs has the publishers to which no row that was read so far refers, with their epochs at the start.
	epochs map[peer.ID]rows.Position
	// names has all numbers that were ever allocated to those peers.
	names map[uint32]peer.ID
}

// Purge deletes all remaining rows of the given departed publishers, and lists, in order, those that are then unknown. It keeps the
// progress of a publisher to which the rows of a shared provider still refer. It reads all rows.
func (c Store) Purge(ctx context.Context, publishers []peer.ID) (purged []peer.ID, err error) {
	p := purge{s: c.s, logs: c.reader.Logs, epochs: make(map[peer.ID]rows.Position), names: make(map[uint32]peer.ID)}
	for _, id := range publishers {
		if known := c.s.Known(id); hasDeparted(known) {
			p.epochs[id] = known.Progress.Epoch
		}
	}
	if err := p.scan(ctx, rows.PrefixPeer, p.addNumber); err != nil {
		return nil, err
	}
	err = errors.Join(
		p.scan(ctx, rows.PrefixProvider, p.checkProvider),
		p.scan(ctx, rows.PrefixExtended, p.checkExtended),
		p.scan(ctx, rows.PrefixRecord, p.checkRecord))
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

// scan calls visit for the rows with a prefix, and uses a new snapshot for every scanRows of them. It ends early once no publisher is
// left to purge.
func (p *purge) scan(ctx context.Context, prefix byte, visit func(r engine.Reader, key, value []byte) error) error {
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

func (p *purge) checkProvider(_ engine.Reader, _, value []byte) error {
	provider, err := rows.Decode[rows.Provider](value)
	delete(p.epochs, provider.Last.Publisher)
	delete(p.epochs, provider.AddrsFrom.Publisher)
	return err
}

func (p *purge) checkExtended(_ engine.Reader, _, value []byte) error {
	extended, err := rows.Decode[rows.Extended](value)
	delete(p.epochs, extended.Publisher)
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
	if gone, err := p.logs.DeleteIfEmpty(t, id); !gone || err != nil {
		return false, err
	}
	return true, errors.Join(t.DeletePublisher(id), t.DeleteNumbers(id, numbers))
}
