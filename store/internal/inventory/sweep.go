package inventory

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// scanRows is the number of record rows that SweepReleased reads from one snapshot.
const scanRows = 1 << 14

// hasRole reports whether the store is an owner or a holder (former owner) of a publisher.
func hasRole(p *state.Publisher) bool {
	return p.Assignment.Role == rows.RoleOwner || p.Assignment.Role == rows.RoleHolder
}

// mayBeUnassigned reports whether the store may still have records of a publisher, although it is neither the owner nor
// a former owner. It checks the publisher's multihash count, which SweepReleased resets only when no records remain.
// The answer is therefore valid after a restart too.
func mayBeUnassigned(p *state.Publisher) bool { return !hasRole(p) && p.Progress.Multihashes > 0 }

// sweep is one pass over all records. It deletes the content that remains of publishers after Store.Release.
type sweep struct {
	s *state.State
	// suspects contains the publishers for which mayBeUnassigned was true when the pass started, with their state at
	// that time. A publisher is taken out of the map if the pass finds that one of its records must be kept.
	suspects map[peer.ID]*state.Publisher
}

// SweepReleased deletes the records that Store.Release leaves behind when it removes a publisher. Release keeps a
// provider's records if another publisher also publishes for that provider. If leftover records may exist,
// SweepReleased reads all records. Otherwise it returns immediately.
// pooled is false for a standalone indexer, whose publishers normally have no role.
func (c Store) SweepReleased(ctx context.Context, pooled bool) error {
	pass := sweep{s: c.s, suspects: make(map[peer.ID]*state.Publisher)}
	isSuspect := func(p *state.Publisher) bool { return mayBeUnassigned(p) && (pooled || isReleased(p)) }
	for _, id := range c.publishers(isSuspect) {
		pass.suspects[id] = c.s.Known(id)
	}
	for next, more := uint64(0), true; more && len(pass.suspects) > 0; more = next != 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		var released []uint64
		var err error
		if released, next, err = pass.findReleased(next); err != nil {
			return err
		}
		for batch := range slices.Chunk(released, batchSize) {
			if err := pass.dropReleased(batch); err != nil {
				return err
			}
		}
	}
	return pass.finish()
}

// findReleased scans records starting at the given ID. It returns the IDs of those that have postings from a publisher
// for which isReleased is true. It also returns the ID at which to continue, or 0 after the last record.
func (w sweep) findReleased(from uint64) (released []uint64, next uint64, err error) {
	next, err = records.ScanPage(w.s, from, scanRows, func(r engine.Reader, id uint64, rec rows.Record) error {
		return records.Generations(r, id, rec, func(gen rows.Generation) error {
			publisher, err := w.s.Peers.Name(r, gen.Publisher)
			if p := w.suspects[publisher]; p != nil && isReleased(p) {
				released = append(released, id)
			} else {
				delete(w.suspects, publisher)
			}
			return err
		})
	})
	return slices.Compact(released), next, err
}

// dropReleased deletes from the given records the content of each publisher for which isReleased is true. It repeats
// that check within the transaction, because the publisher may have been assigned since the pass started.
func (w sweep) dropReleased(ids []uint64) error {
	change := func(t *state.Tx) error {
		released := func(publisher peer.ID) bool { return isReleased(t.Publisher(publisher)) }
		for _, id := range ids {
			if err := records.DropPublishers(t, id, released); err != nil {
				return err
			}
		}
		t.After(w.s.Reclaims.Soon)
		return nil
	}
	return w.s.Write("delete records of released publishers", nil, func() error {
		_, err := w.s.Update(change)
		return err
	})
}

// finish resets the multihash counts of the publishers that no longer have any records.
func (w sweep) finish() error {
	for id, before := range w.suspects {
		err := w.s.Change("finish the sweep of", id, func(t *state.Tx) error {
			if now := t.Publisher(id); !hasRole(now) && now.Progress == before.Progress {
				t.ChangeProgress(id).Multihashes = 0
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
