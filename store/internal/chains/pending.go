package chains

import (
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// AddPending remembers ads that are known and not applied yet. It passes over ads at or
// below the mark and ads that are done. Repeating it changes nothing. Commit and SetMark
// remove them.
func (c *Store) AddPending(publisher peer.ID, ads []rows.AdRef) error {
	if err := rows.CheckRefs(ads); err != nil {
		return err
	}
	return c.s.Change("add pending ads of", publisher, func(t *state.Tx) error { return addPending(t, publisher, ads) })
}

func addPending(t *state.Tx, pub peer.ID, ads []rows.AdRef) error {
	for _, ad := range ads {
		if t.Progress(pub).Passed(ad.Pos) {
			continue
		}
		done, err := isAbove(t, pub, ad)
		if err != nil {
			return err
		}
		if done {
			continue
		}
		known, err := waiting(t, rows.PrefixPending, pub, ad.Pos)
		if err == nil && known.AdRef == ad {
			continue // with the trouble it has met
		}
		// An ad waits only once.
		if err = errors.Join(err, DropAgainAt(t, pub, ad.Pos), set(t, rows.PrefixPending, pub, ad.Pos, known.Ad.Defined(), &rows.PendingAd{AdRef: ad})); err != nil {
			return err
		}
		if err := ledgerIfUnknown(t, pub, ad, rows.Pending); err != nil {
			return err
		}
	}
	return nil
}

// AddAgain notes ads that are to be applied although they have a verdict, at any position.
// It passes over ads that are pending. Repeating it changes nothing. Commit of an ad at the
// position removes the note; a mark does not.
//
// With setPending the ads' verdict becomes Pending, unless it is Applied, which stays true,
// or is another publisher's.
func (c *Store) AddAgain(publisher peer.ID, ads []rows.AdRef, setPending bool) error {
	if err := rows.CheckRefs(ads); err != nil {
		return err
	}
	return c.s.Change("note to apply again ads of", publisher, func(t *state.Tx) error { return addAgain(t, publisher, ads, setPending) })
}

func addAgain(t *state.Tx, pub peer.ID, ads []rows.AdRef, setPending bool) error {
	for _, ad := range ads {
		if ad.Pos <= t.Progress(pub).Epoch {
			continue
		}
		pending, err := has(t, rows.PrefixPending, pub, ad.Pos)
		if err != nil {
			return err
		}
		if pending {
			continue
		}
		known, err := waiting(t, rows.PrefixAgain, pub, ad.Pos)
		if err == nil && known.AdRef != ad {
			err = set(t, rows.PrefixAgain, pub, ad.Pos, known.Ad.Defined(), &rows.PendingAd{AdRef: ad})
		}
		if err == nil && setPending {
			err = ledgerPending(t, pub, ad)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Backlog returns up to limit pending ads of a publisher with a position above after and
// above the mark, ascending.
func (c *Store) Backlog(publisher peer.ID, after rows.Position, limit int) ([]rows.PendingAd, error) {
	return c.backlog(rows.PrefixPending, publisher, after, limit)
}

// AgainBacklog returns up to limit ads of a publisher that AddAgain has noted, with a
// position above after, ascending.
func (c *Store) AgainBacklog(publisher peer.ID, after rows.Position, limit int) ([]rows.PendingAd, error) {
	return c.backlog(rows.PrefixAgain, publisher, after, limit)
}

func (c *Store) backlog(prefix byte, publisher peer.ID, after rows.Position, limit int) (ads []rows.PendingAd, err error) {
	err = c.s.Look("list ads to be applied of", publisher, func(r engine.Reader) error {
		w, _, err := engine.Get[rows.Progress](r, publisher) // the one in memory may be older than the rows
		if prefix == rows.PrefixPending {
			after = max(after, w.Mark.Pos)
		}
		if err == nil && *w.Count(prefix) > 0 {
			ads, err = list(r, prefix, publisher, after, limit)
		}
		return err
	})
	return ads, err
}

// list returns up to limit ads under a prefix with a position above after, ascending.
func list(r engine.Reader, prefix byte, pub peer.ID, after rows.Position, limit int) (ads []rows.PendingAd, err error) {
	if limit <= 0 || after >= rows.MaxPosition {
		return nil, nil
	}
	return collect(engine.Scan, r, rows.PeerPosKey(prefix, pub, after+1), rows.KeyEnd(rows.PeerKey(prefix, pub)), limit, rows.DecodeAd)
}

// collect returns what decode makes of the rows from start to end, at most limit of them (0: all), in the
// order in which scan goes: engine.Scan or engine.ScanBack.
func collect[T any](scan func(r engine.Reader, start, end []byte, fn func(k, v []byte) error) error,
	r engine.Reader, start, end []byte, limit int, decode func(k, v []byte) (T, error)) (all []T, err error) {
	err = scan(r, start, end, func(k, v []byte) error {
		row, err := decode(k, v)
		if all = append(all, row); err == nil && len(all) == limit {
			err = engine.ErrStop
		}
		return err
	})
	return all, err
}

// ListRefs is list without the trouble of ads.
func ListRefs(r engine.Reader, prefix byte, pub peer.ID, after rows.Position, limit int) (refs []rows.AdRef, err error) {
	ads, err := list(r, prefix, pub, after, limit)
	for _, ad := range ads {
		refs = append(refs, ad.AdRef)
	}
	return refs, err
}

// SetTrouble notes why an ad that is pending, or to be applied again, could not be
// applied. The zero Trouble takes the note away. Of any other ad it notes nothing.
func (c *Store) SetTrouble(publisher peer.ID, ad rows.AdRef, trouble rows.Trouble) error {
	if err := rows.CheckRef(ad); err != nil {
		return err
	}
	return c.s.Change("note trouble of an ad of", publisher, func(t *state.Tx) error {
		for _, prefix := range []byte{rows.PrefixPending, rows.PrefixAgain} {
			row, err := waiting(t, prefix, publisher, ad.Pos)
			if err != nil {
				return err
			}
			if !row.Ad.Defined() || !row.Ad.Equals(ad.Ad) {
				continue
			}
			row.Trouble = trouble
			if err := set(t, prefix, publisher, ad.Pos, true, &row); err != nil {
				return err
			}
			if prefix == rows.PrefixPending {
				noLongerWaits(t, publisher)
			}
		}
		return nil
	})
}

// DropAgain forgets all that AddAgain has noted of a publisher. Ads whose verdict became
// Pending with it are MarkedDone then.
//
// Deprecated: use GiveUpAgain, which ends it for one ad.
func (c *Store) DropAgain(publisher peer.ID) error {
	return c.s.Change("forget ads to be applied again of", publisher, func(t *state.Tx) error {
		w := t.ChangeProgress(publisher)
		w.Sub(rows.PrefixAgain, w.Again)
		return errors.Join(t.DeletePrefix(rows.PeerKey(rows.PrefixAgain, publisher)), settleRevisit(t, publisher))
	})
}

// DropAgainAt removes the note that the ad at a position is to be applied again.
func DropAgainAt(t *state.Tx, pub peer.ID, pos rows.Position) error {
	if was, err := drop(t, rows.PrefixAgain, pub, pos); err != nil || !was || t.Progress(pub).Again > 0 {
		return err
	}
	return settleRevisit(t, pub)
}

// A publisher's progress counts its rows at positions, so that nothing looks for a row where there
// is none.

// has tells whether a publisher has a row under a prefix.
func has(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position) (bool, error) {
	if w := t.Publisher(pub); *w.Progress.Count(prefix) == 0 {
		return false, nil
	}
	return t.Has(rows.PeerPosKey(prefix, pub, pos))
}

// waiting returns the above, pending or again row at a position; without an ad if there is none.
func waiting(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position) (ad rows.PendingAd, err error) {
	if w := t.Publisher(pub); *w.Progress.Count(prefix) == 0 {
		return ad, nil
	}
	k := rows.PeerPosKey(prefix, pub, pos)
	ad, _, err = engine.GetRow(t.Batch, k, func(v []byte) (rows.PendingAd, error) { return rows.DecodeAd(k, v) })
	return ad, err
}

// set writes a row, and counts it unless it is known.
func set(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position, known bool, w rows.Row) error {
	if !known {
		*t.ChangeProgress(pub).Count(prefix)++
	}
	return t.Set(rows.PeerPosKey(prefix, pub, pos), rows.Encode(w))
}

// drop deletes a row, and returns whether there was one.
func drop(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position) (was bool, err error) {
	if was, err = has(t, prefix, pub, pos); err != nil || !was {
		return false, err
	}
	return true, unset(t, prefix, pub, pos)
}

// unset deletes a row that is there.
func unset(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position) error {
	t.ChangeProgress(pub).Sub(prefix, 1)
	return t.Delete(rows.PeerPosKey(prefix, pub, pos))
}

// isAbove tells whether an ad is done above the mark.
func isAbove(t *state.Tx, pub peer.ID, ad rows.AdRef) (bool, error) {
	above, err := waiting(t, rows.PrefixAbove, pub, ad.Pos)
	return above.Ad.Defined() && above.Ad.Equals(ad.Ad), err
}

// CheckEpoch refuses an ad that was begun before its publisher was forgotten.
func CheckEpoch(t *state.Tx, ad records.Ad) error {
	if ad.Pos <= t.Progress(ad.Publisher).Epoch {
		return fmt.Errorf("publisher was released or begun anew meanwhile: %w", rows.ErrInvalid)
	}
	return nil
}

// SetCursor notes how far an ad is put, and returns whether that was noted before.
func SetCursor(t *state.Tx, pub peer.ID, pos rows.Position, row rows.Cursor) (known bool, err error) {
	key := rows.PeerPosKey(rows.PrefixCursor, pub, pos)
	if known, err = t.Has(key); !known {
		t.After(func() { t.State.Cursors++ })
	}
	return known, errors.Join(err, t.Set(key, rows.Encode(&row)))
}

// DropCursor forgets how far an ad was put, and returns whether that was known.
func DropCursor(t *state.Tx, pub peer.ID, pos rows.Position) (known bool, err error) {
	if t.State.Cursors == 0 { // as with small ads
		return false, nil
	}
	key := rows.PeerPosKey(rows.PrefixCursor, pub, pos)
	if known, err = t.Has(key); err != nil || !known {
		return false, err
	}
	t.After(func() { t.State.Cursors-- })
	return true, t.Delete(key)
}

// DropCursors forgets how far the ads of a publisher up to a position were put.
func DropCursors(t *state.Tx, pub peer.ID, to rows.Position) error {
	return engine.Scan(t.Batch, rows.PeerKey(rows.PrefixCursor, pub), rows.KeyEnd(rows.PeerPosKey(rows.PrefixCursor, pub, to)), func(k, _ []byte) error {
		t.After(func() { t.State.Cursors-- })
		return t.Delete(k)
	})
}
