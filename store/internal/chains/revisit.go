package chains

import (
	"errors"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A request (Revisit) stays until the last ad noted for it is applied again. Until then a
// publisher of which ads were skipped stands at the request's floor, so that a mark that
// other parts see never covers an ad that is not here.
//
//	request ──► a walk notes ads (AddAgain) ──► RevisitWalked ──► none left: settleRevisit
//	   ▲                                                                   │
//	   └────────── MissAgain: ads could not be applied again ──────────────┘

// merge adds a newer request.
func merge(w *rows.Revisit, newer rows.Revisit) {
	switch {
	case !newer.All:
	case !w.All:
		w.All, w.Depth = true, newer.Depth
	case w.Depth == 0 || newer.Depth == 0:
		w.Depth = 0
	default:
		w.Depth = max(w.Depth, newer.Depth)
	}
	if newer.All {
		w.Missed, w.Lost = false, false
	}
	w.Ads = slices.Clip(w.Ads) // the old request still uses the array
	for _, ad := range newer.Ads {
		if !slices.Contains(w.Ads, ad) {
			w.Ads = append(w.Ads, ad)
		}
	}
	if newer.Skipped && (!w.Skipped || newer.Floor.Pos < w.Floor.Pos) {
		w.Skipped, w.Floor = true, newer.Floor
	}
	if newer.Fill {
		w.Fill, w.Copied, w.Top = true, newer.Copied, newer.Top
	}
	if newer.Follow {
		if !w.Follow { // else the older request is not followed to its end yet
			w.Until = newer.Until
		}
		w.Follow, w.Since = true, newer.Since
	}
	w.Walked = false
	w.Number++
}

// AddRevisit adds to the request to apply a publisher's ads again. It is durable with the
// next sync.
// ErrFull: more than MaxRevisitAds ads are named.
func (c *Store) AddRevisit(publisher peer.ID, request rows.Revisit) error {
	if err := rows.CheckRevisit(request); err != nil {
		return err
	}
	return c.s.Change("note what is to be looked at again of", publisher, func(t *state.Tx) error { return NoteRevisit(t, publisher, request) })
}

// NoteRevisit is AddRevisit within a change.
func NoteRevisit(t *state.Tx, publisher peer.ID, request rows.Revisit) error {
	if request.All { // what was put of an ad that is under way may be lost, too
		if err := DropCursors(t, publisher, rows.MaxPosition); err != nil {
			return err
		}
	}
	w := t.Revisit(publisher)
	merge(&w, request)
	if err := rows.CheckRevisit(w); err != nil {
		return err
	}
	return t.SetRevisit(publisher, w)
}

// Revisit returns the request to apply a publisher's ads again, if there is one. The caller must not
// change its list of ads.
func (c *Store) Revisit(publisher peer.ID) (request rows.Revisit, ok bool, err error) {
	if err := c.s.Enter(); err != nil {
		return request, false, err
	}
	defer c.s.Exit()
	request = c.s.Known(publisher).Revisit
	return request, !rows.EmptyRevisit(request), nil
}

// Revisits lists the publishers of which something is requested.
func (c *Store) Revisits() (ids []peer.ID, err error) {
	err = c.each(func(id peer.ID, p *state.Publisher) {
		if !rows.EmptyRevisit(p.Revisit) && !onlyLost(p) {
			ids = append(ids, id)
		}
	})
	slices.Sort(ids)
	return ids, err
}

// Reapplying counts the publishers whose ads are all to be applied again (Revisit.All), until
// the last of these is applied.
func (c *Store) Reapplying() (int, error) {
	left, err := c.ReapplyingOf()
	return len(left), err
}

// ReapplyingOf returns the publishers that Reapplying counts. The value is true if nothing goes
// on, as the publisher does not serve all its ads any more: postings of these stay lost.
func (c *Store) ReapplyingOf() (map[peer.ID]bool, error) {
	left := make(map[peer.ID]bool)
	return left, c.each(func(id peer.ID, p *state.Publisher) {
		if lost := onlyLost(p); p.Progress.Again > 0 || p.Revisit.All && (!lost || c.s.Index.LostShare() > 0) {
			left[id] = lost
		}
	})
}

// each runs fn for all publishers, while none changes.
func (c *Store) each(fn func(peer.ID, *state.Publisher)) error {
	if err := c.s.Enter(); err != nil {
		return err
	}
	defer c.s.Exit()
	c.s.View.RLock()
	defer c.s.View.RUnlock()
	for id, p := range c.s.Publishers {
		fn(id, p)
	}
	return nil
}

// onlyLost tells whether a request is done but for ads that their publisher does not serve.
func onlyLost(p *state.Publisher) bool {
	return p.Revisit.Lost && p.Revisit.Walked && p.Progress.Again == 0
}

// RevisitWalked notes that the walk for the request of this number is over, and that
// AddAgain has noted all ads that are requested. The request stays until these ads are applied.
func (c *Store) RevisitWalked(publisher peer.ID, number uint64) error {
	return c.endRevisit(publisher, number, func(w *rows.Revisit) { w.Ads, w.Walked = nil, true })
}

// RevisitGivenUp ends the request of this number as far as possible: the publisher stands at
// its mark again, and its ranges stay. Ads that are followed and noted are still applied.
func (c *Store) RevisitGivenUp(publisher peer.ID, number uint64) error {
	return c.endRevisit(publisher, number, func(w *rows.Revisit) {
		w.Skipped, w.Floor = false, rows.Stand{}
		if !w.Copied {
			w.Fill, w.Top = false, rows.AdRef{}
		}
		w.Lost = w.Lost || w.All
		w.Ads, w.Walked = nil, w.Follow || w.Lost
	})
}

// DropRevisit ends the request of this number; a newer one stays.
//
// Deprecated: use RevisitGivenUp, after which ads that are noted are still applied.
func (c *Store) DropRevisit(publisher peer.ID, number uint64) error {
	return c.endRevisit(publisher, number, func(w *rows.Revisit) { *w = rows.Revisit{} })
}

func (c *Store) endRevisit(publisher peer.ID, number uint64, change func(*rows.Revisit)) error {
	return c.s.Change("end looking again at", publisher, func(t *state.Tx) error {
		w := t.Revisit(publisher)
		if w.Number != number || rows.EmptyRevisit(w) {
			return nil
		}
		change(&w)
		if err := t.SetRevisit(publisher, w); err != nil || t.Progress(publisher).Again > 0 {
			return err
		}
		return settleRevisit(t, publisher)
	})
}

// settleRevisit ends a request whose ads are all applied again. If it was a backfill,
// the ranges now begin at the first ad. A freeze or a closing has the walk for skipped ads
// begin anew, so none of these is settled meanwhile.
func settleRevisit(t *state.Tx, pub peer.ID) error {
	w := t.Revisit(pub)
	if !w.Walked {
		return nil
	}
	left := rows.Revisit{Number: w.Number + 1}
	if a := t.Publisher(pub).Assignment; w.Fill && w.Copied {
		left.Fill, left.Copied, left.Top = true, true, w.Top
	} else if w.Fill && a.Role == rows.RoleOwner && len(a.Ranges) > 0 {
		if err := filled(t, a, w.Top.Ad); err != nil {
			return err
		}
	}
	switch {
	case w.Missed:
		left.All, left.Depth = true, w.Depth
	case w.Lost && t.State.Index.LostShare() > 0:
		left.All, left.Depth, left.Lost, left.Walked = true, w.Depth, true, true
	}
	return t.SetRevisit(pub, left)
}

// filled records that the chain was fetched down to its first advertisement. If the top of the backfill was
// not applied on the way, the publisher may have left its branch. Then neither the ranges nor the ledger may
// name the top, or other components would believe that this store has the content of the previous owner.
func filled(t *state.Tx, a rows.Assignment, top cid.Cid) error {
	entry, known, err := LedgerEntry(t, a.Publisher, top)
	if err != nil {
		return err
	}
	// The top has no entry if a part of the backfill was copied, and the top is where that part began.
	notApplied := !known || entry.Verdict == rows.MarkedDone || entry.Verdict == rows.SkippedFrozen
	if notApplied && !top.Equals(t.Progress(a.Publisher).Mark.Ad) {
		a.Ranges = slices.Clone(a.Run())
		a.Ranges[0].From = cid.Undef
		if known {
			err = t.Delete(t.State.KeySecret.LedgerKey(top))
		}
	}
	return errors.Join(err, t.Assign(a.Filled(cid.Undef)))
}

// MissAgain gives up applying an ad again if the store has its content. The content stays
// as it is, and the request stays for postings that may be lost. lost: the publisher does not
// serve the ad's entries any more. MissAgain returns false, and changes nothing, for any other ad.
func MissAgain(t *state.Tx, pub peer.ID, ad rows.AdRef, lost bool) (bool, error) {
	noted, err := has(t, rows.PrefixAgain, pub, ad.Pos)
	if err != nil || !noted {
		return false, err
	}
	entry, known, err := LedgerEntry(t, pub, ad.Ad)
	if err != nil || !known || entry.Verdict != rows.Applied {
		return false, err
	}
	w := t.Revisit(pub)
	if !w.All { // it was noted by a release that ended the request before
		w.All, w.Walked = true, w.Walked || rows.EmptyRevisit(w)
	}
	w.Missed, w.Lost = w.Missed || !lost, w.Lost || lost
	if err := t.SetRevisit(pub, w); err != nil {
		return false, err
	}
	if _, err := DropCursor(t, pub, ad.Pos); err != nil {
		return false, err
	}
	return true, DropAgainAt(t, pub, ad.Pos)
}

// GiveUpAgain takes an ad out of AgainBacklog, because the publisher does
// not serve its entries any more. It returns false, and changes nothing, if the store does not have the
// ad's content. Content that the store has stays.
func (c *Store) GiveUpAgain(publisher peer.ID, ad rows.AdRef) (kept bool, err error) {
	err = c.s.Change("give up applying an ad again of", publisher, func(t *state.Tx) error {
		kept, err = MissAgain(t, publisher, ad, true)
		return err
	})
	return kept, err
}

// LeansOn notes that an ad of publisher was not stored because the store has its content
// from the chain of another publisher. If RetirePublisher or Release removes that one, the
// publisher's ads are applied again (Revisit).
//
// Deprecated: use Plan, whose writer notes it with the Commit.
func (c *Store) LeansOn(publisher, other peer.ID) error {
	return c.s.Change("note what leans on another publisher of", publisher, func(t *state.Tx) error { return NoteLeaning(t, publisher, other) })
}

// NoteLeaning notes that an ad of publisher was not stored because the store has its content from the
// chain of another publisher.
func NoteLeaning(t *state.Tx, publisher, other peer.ID) error {
	key := rows.AppendPart(rows.PeerKey(rows.PrefixLeans, other), publisher)
	known, err := t.Has(key)
	if err != nil || known {
		return err
	}
	return t.Set(key, nil)
}

// RevisitLeaning has the ads of publishers that lean on a removed one applied again.
func RevisitLeaning(t *state.Tx, retired peer.ID) error {
	return engine.ScanPrefix(t.Batch, rows.PeerKey(rows.PrefixLeans, retired), func(k, _ []byte) error {
		_, p, err := rows.ParseLeansKey(k)
		if err != nil {
			return err
		}
		return errors.Join(t.Delete(k), NoteRevisit(t, p, rows.Revisit{All: true}))
	})
}
