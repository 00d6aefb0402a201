package records

import (
	"errors"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// migrateTombstone migrates a row under the obsolete PrefixTombstone. It deletes the row and, if the record is
// still a tombstone, lists the record under PrefixDead instead.
func migrateTombstone(t *state.Tx, k, _ []byte) error {
	provider, ctx, err := rows.ParseTombstoneKey(k)
	if err != nil {
		return err
	}
	id, rec, err := Record(t, provider, ctx)
	if err == nil && id != 0 && rec.OnlyRemembers() {
		err = scheduleTombstoneCleanup(t, id)
	}
	return errors.Join(err, t.Delete(k))
}

// scheduleTombstoneCleanup lists a tombstone record under PrefixDead, so that a later reclaim pass deletes it.
func scheduleTombstoneCleanup(t *state.Tx, id uint64) error {
	key := rows.IDKey(rows.PrefixDead, id)
	known, err := t.Has(key)
	if err != nil || known {
		return err
	}
	t.CountRemoved()
	return t.Set(key, []byte{0})
}

// deleteObsoleteTombstone deletes a record if it is a tombstone that is no longer needed. A tombstone keeps older ads
// from restoring a removed record, so it is needed until each publisher's checkpoint (progress mark) has reached the
// removal. If the tombstone has to be kept, it returns the part of its history that is still needed.
func deleteObsoleteTombstone(t *state.Tx, id uint64) (needed rows.SeenList, err error) {
	rec, ok, err := recordOf(t, id)
	if err != nil || !ok || !rec.OnlyRemembers() {
		return nil, err
	}
	rec.Prune(t.Passed)
	if len(rec.SeenList) > 0 {
		return rec.SeenList, nil
	}
	provider, err := t.State.Peers.Name(t.Batch, rec.Provider)
	if err != nil {
		return nil, err
	}
	x, ok, err := extendedRow(t.Batch, provider, rec.ContextID)
	x.Prune(t.Passed)
	if ok && !x.Held() && len(x.SeenList) == 0 {
		err = t.Delete(rows.ContextKey(rows.PrefixExtended, provider, rec.ContextID))
	}
	return nil, errors.Join(err, dropRecord(t, id, rec))
}
