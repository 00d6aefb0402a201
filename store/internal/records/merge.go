package records

import (
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file applies the effects that another store reports, for package merge. Each function treats its effect as that of an ad
// at the given position, so the rules in record.go decide between it and the store's own ads. None of them overwrites or removes
// what another publisher has written.

// reprocess returns a Change for an ad that must not affect other publishers.
func reprocess(t *state.Tx, ad Ad) (*Change, error) {
	c := &Change{Tx: t, Ad: ad, Again: true}
	return c, c.LoadRecord(Written{})
}

// MergeRemoval removes a record's older content, except in the spared spans, and remembers the removal.
func MergeRemoval(t *state.Tx, ad Ad, spared []rows.Span) error {
	c, err := reprocess(t, ad)
	if err != nil || c.superseded {
		return err
	}
	c.Spared = spared
	return c.ChangeRecord(Written{}, Effect{Kind: EffectRemove, Verdict: rows.Applied})
}

// MoveRemoval raises the position at which a record remembers a publisher's newest removal. It removes no content.
func MoveRemoval(t *state.Tx, id uint64, publisher peer.ID, to rows.Position) error {
	rec, exists, err := recordOf(t, id)
	if err != nil || !exists {
		return err
	}
	seen := rec.SeenList.Of(publisher)
	seen.Last, seen.Removed = max(seen.Last, to), max(seen.Removed, to)
	rec.SeenList.Set(seen)
	return writeRecord(t, id, rec)
}

// MergeContent returns the ID for the postings of an ad, or 0 if a newer ad has removed its record. If overlaps is true, the
// number of postings includes those that the publisher's older ads have added to the record.
func MergeContent(t *state.Tx, ad Ad, postings uint64, overlaps bool) (id uint64, err error) {
	recID, rec, err := Record(t, ad.Provider, ad.ContextID)
	if err != nil || ad.Pos <= rec.SeenList.Of(ad.Publisher).Removed {
		return 0, err
	}
	gen, _, err := joinGeneration(t, &recID, &rec, ad)
	if err != nil {
		return 0, err
	}
	err = Generations(t.Batch, recID, rec, func(own rows.Generation) error {
		if overlaps && own.Publisher == gen.Publisher && own.Last < ad.Pos {
			postings -= min(own.Postings, postings)
		}
		return nil
	})
	if err == nil && gen.Postings == 0 {
		err = setPostingCount(t, ad.Publisher, recID, &rec, gen, postings)
	}
	if err != nil || rec.Held() {
		return gen.ID, err
	}
	setMetadata(t, &rec, ad)
	return gen.ID, writeRecord(t, recID, rec)
}

// MergeMetadata replaces a record's metadata. If heldOnly is true, it does nothing unless the record has metadata.
func MergeMetadata(t *state.Tx, ad Ad, heldOnly bool) error {
	c, err := reprocess(t, ad)
	if err != nil || heldOnly && !c.Rec.Held() {
		return err
	}
	return c.ChangeRecord(Written{}, Effect{Kind: EffectContent, Verdict: rows.Applied})
}

// MergeProvider updates a provider's registry entry.
func MergeProvider(t *state.Tx, ad Ad, u ProviderUpdate) error {
	if err := CheckUpdate(u); err != nil {
		return err
	}
	return (&Change{Tx: t, Ad: ad, Again: true}).Provider(u, u.Time)
}

// MergeExtended replaces the extended providers of a context. A set of a context is stored only if the record exists.
func MergeExtended(t *state.Tx, ad Ad, set rows.ExtendedSet) error {
	if err := CheckUpdate(ProviderUpdate{Extended: &set}); err != nil {
		return err
	}
	c, err := reprocess(t, ad)
	if err != nil || len(ad.ContextID) > 0 && c.ID == 0 {
		return err
	}
	if c.ID != 0 {
		t.Records = append(t.Records, c.ID) // the summaries of popular multihashes depend on the set
	}
	return c.replaceExtended(set)
}

// DropGenerations removes those of a publisher's generations in a record for which shouldDrop returns true. If none remains, it
// also removes the metadata and the extended providers, unless the publisher has written the metadata after the position upTo.
func DropGenerations(t *state.Tx, id uint64, publisher peer.ID, upTo rows.Position, shouldDrop func(rows.Generation) bool) error {
	rec, exists, err := recordOf(t, id)
	if err != nil || !exists {
		return err
	}
	number, err := t.Number(publisher)
	if err != nil {
		return err
	}
	err = Generations(t.Batch, id, rec, func(gen rows.Generation) error {
		if gen.Publisher != number || !shouldDrop(gen) {
			return nil
		}
		return endGeneration(t, id, &rec, gen)
	})
	if err == nil && rec.Own.ID == 0 && rec.Others == 0 && (rec.Publisher != publisher || rec.Pos <= upTo) {
		setMetadata(t, &rec, Ad{})
		err = dropExtended(t, rec)
	}
	return errors.Join(err, (&Change{Tx: t, ID: id, Rec: rec}).setRecord())
}

// dropExtended deletes the extended providers of a record's context.
func dropExtended(t *state.Tx, rec rows.Record) error {
	provider, err := t.State.Peers.Name(t.Batch, rec.Provider)
	if err != nil || len(rec.ContextID) == 0 {
		return err
	}
	key := rows.ContextKey(rows.PrefixExtended, provider, rec.ContextID)
	if exists, err := t.Has(key); err != nil || !exists {
		return err
	}
	return t.Delete(key)
}

// RemovedWithProvider reports whether a record does not exist, and its provider has been removed at some time.
func RemovedWithProvider(t *state.Tx, ad Ad) (bool, error) {
	first, firstErr := t.Number(ad.Provider)
	current, currentErr := t.ProviderNumber(ad.Provider)
	id, err := recordID(t, ad.Provider, ad.ContextID)
	return current != first && id == 0, errors.Join(firstErr, currentErr, err)
}
