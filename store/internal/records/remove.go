package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// removeProvider deletes a provider's registry entry and extended providers, and leaves its records to sweepRemoved.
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
	clearMetadata(t, &rec)
	return t.Delete(rows.IDKey(rows.PrefixRecord, id))
}
