package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// RemoveProvider removes a provider's registry entry, extended providers and records, including relayed
// records. It takes constant time, and the space is reclaimed in the background. The removal is durable when
// RemoveProvider returns nil. known reports whether the store had any data for the provider.
//
// Progress marks and the outcomes of ads are kept, so the removed content is not ingested again automatically.
// Ads that are applied or reprocessed later create new records.
func (c *Store) RemoveProvider(provider peer.ID) (known bool, err error) {
	if err := rows.CheckPeer("provider", provider); err != nil {
		return false, err
	}
	err = c.s.ChangeNow("remove provider "+provider.String(), func(t *state.Tx) error {
		entry, err := removeProvider(t, provider)
		relayed, relayedErr := removeProvider(t, rows.Relayed(provider))
		known = entry || relayed
		t.After(c.s.Reclaims.Soon)
		return errors.Join(err, relayedErr)
	})
	return known && err == nil, err
}

func removeProvider(t *state.Tx, p peer.ID) (known bool, err error) {
	if known, err = t.Has(rows.PeerKey(rows.PrefixProvider, p)); err != nil {
		return false, err
	}
	if err := errors.Join(t.Delete(rows.PeerKey(rows.PrefixProvider, p)),
		t.DeletePrefix(rows.PeerKey(rows.PrefixExtended, p))); err != nil {
		return false, err
	}
	n, err := t.ProviderNumber(p)
	if err != nil || n == 0 {
		return known, err
	}
	holds, err := engine.HasPrefix(t.Batch, rows.NumberKey(rows.PrefixContext, n))
	if err != nil || !holds {
		return known, err
	}
	if err := t.RenumberProvider(p, n); err != nil {
		return false, err
	}
	return true, nil
}

// sweepRecords is the maximum number of records that one transaction deletes, so that deleting a removed provider's
// records does not starve other commits.
const sweepRecords = 256

// sweepRemoved deletes the records of removed providers, which turns their postings into garbage.
func sweepRemoved(ctx context.Context, s *state.State) error {
	for n := range *s.Peers.Removed.Load() {
		s.ForgetAuthors(n)
		for next := rows.NumberKey(rows.PrefixContext, n); next != nil; {
			if err := errors.Join(ctx.Err(), s.Disk.Err()); err != nil {
				return err
			}
			_, err := s.Update(func(t *state.Tx) (err error) {
				next, err = sweepProvider(t, n, next)
				return err
			})
			if err != nil {
				return fmt.Errorf("sweep removed provider: %w", err)
			}
		}
	}
	return nil
}

// sweepProvider deletes up to sweepRecords records with the provider number n, starting at the key from. It returns the key at which to
// continue, or nil if no records remain. Starting over each time would pass Pebble's tombstones of all earlier deletions.
func sweepProvider(t *state.Tx, n uint32, from []byte) (next []byte, err error) {
	swept := 0
	err = engine.Scan(t.Batch, from, rows.KeyEnd(rows.NumberKey(rows.PrefixContext, n)), func(k, v []byte) error {
		swept++
		if swept > sweepRecords {
			next = bytes.Clone(k)
			return engine.ErrStop
		}
		id, err := rows.DecodeID(v)
		if err != nil {
			return err
		}
		return errors.Join(sweepRecord(t, id), t.Delete(k))
	})
	if err != nil || next != nil {
		return next, err
	}
	return nil, t.ForgetRemoved(n)
}

func sweepRecord(t *state.Tx, id uint64) error {
	rec, ok, err := recordOf(t, id)
	if err != nil || !ok {
		return err
	}
	if rec.Own.ID == 0 {
		t.CountRemoved() // otherwise endGeneration counts the record's row
	}
	if err := Generations(t.Batch, id, rec, func(g rows.Generation) error { return endGeneration(t, id, &rec, g) }); err != nil {
		return err
	}
	setMetadata(t, &rec, Ad{})
	return t.Delete(rows.IDKey(rows.PrefixRecord, id))
}

// DropPublishers deletes from a record the multihashes of every publisher for which shouldDrop returns true. If no
// other publisher has multihashes in the record, the metadata is deleted as well.
func DropPublishers(t *state.Tx, id uint64, shouldDrop func(publisher peer.ID) bool) error {
	rec, ok, err := recordOf(t, id)
	if err != nil || !ok {
		return err
	}
	err = Generations(t.Batch, id, rec, func(gen rows.Generation) error {
		publisher, err := t.State.Peers.Name(t.Batch, gen.Publisher)
		if err != nil || !shouldDrop(publisher) {
			return err
		}
		return endGeneration(t, id, &rec, gen)
	})
	if err != nil {
		return err
	}
	if rec.Own.ID == 0 && rec.Others == 0 {
		setMetadata(t, &rec, Ad{})
	}
	rec.SeenList = slices.DeleteFunc(rec.SeenList, func(seen rows.Seen) bool { return shouldDrop(seen.Publisher) })
	if rec.Empty() {
		return dropRecord(t, id, rec)
	}
	if rec.OnlyRemembers() {
		if err := scheduleTombstoneCleanup(t, id); err != nil {
			return err
		}
	}
	return writeRecord(t, id, rec)
}
