package records

import (
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file copies what the publishers' logs say about providers to the registry. Like items.go, it orders nothing.

// SetRegistration stores a provider's last advertisement, and its addresses if it has any.
func SetRegistration(t *state.Tx, publisher peer.ID, p *facts.Provider) error {
	old, known, err := engine.Get[rows.Provider](t.Batch, p.ID)
	if err != nil {
		return err
	}
	w := rows.Provider{Last: rows.Register{Publisher: publisher}, LastAd: p.LastAd, LastAdTime: p.LastAdTime.Wall(), Addrs: p.Addrs}
	if len(p.Addrs) == 0 {
		w.Addrs = old.Addrs
	}
	if known && old.Last.Publisher == publisher && slices.Equal(w.Addrs, old.Addrs) {
		return t.Batch.Set(rows.Key(&w, p.ID), rows.Encode(&w), nil) // Tx.Put would invalidate the cached views of the provider
	}
	return t.Put(p.ID, &w)
}

// DropRegistration deletes a provider's entry if a publisher was the last to set it, and reports whether it was.
func DropRegistration(t *state.Tx, publisher, provider peer.ID) (bool, error) {
	w, _, err := engine.Get[rows.Provider](t.Batch, provider)
	if err != nil || w.Last.Publisher != publisher {
		return false, err
	}
	return true, t.Delete(rows.Key(&w, provider))
}

// IsExtended reports whether a context has extended providers of its own.
func IsExtended(t *state.Tx, provider peer.ID, contextID []byte) (bool, error) {
	w, _, err := extendedRow(t.Batch, provider, contextID)
	return w.Held(), err
}

// ExtendedSetOf returns the form in which the registry has an extension, or nil if x is nil.
func ExtendedSetOf(x *facts.Extension) *rows.ExtendedSet {
	if x == nil {
		return nil
	}
	set := &rows.ExtendedSet{Override: x.Override}
	for _, p := range x.Providers {
		set.Providers = append(set.Providers, rows.ExtendedProvider(p))
	}
	return set
}

// SetExtension stores or deletes the extended providers of a context. at is the time of their entry.
func SetExtension(t *state.Tx, publisher peer.ID, x *facts.Extension, at segment.Time) error {
	w := rows.Extended{Register: writtenAt(publisher, at), Set: *ExtendedSetOf(x)}
	// The summaries of popular multihashes depend on a context's extended providers, but are refreshed only when a record is modified.
	id, err := recordID(t, x.Provider, x.ContextID)
	if err != nil {
		return err
	}
	if id != 0 {
		t.Records = append(t.Records, id)
	}
	return t.SetOrDelete(rows.ContextKey(rows.PrefixExtended, x.Provider, x.ContextID), w.Held(), rows.Encode(&w))
}

// DropExtension deletes the extended providers of a context if a publisher was the last to set them, and reports whether it was.
func DropExtension(t *state.Tx, publisher, provider peer.ID, contextID []byte) (bool, error) {
	w, _, err := extendedRow(t.Batch, provider, contextID)
	if err != nil || w.Publisher != publisher {
		return false, err
	}
	return true, SetExtension(t, publisher, &facts.Extension{Provider: provider, ContextID: contextID}, 0)
}

// RemoveEmptyProvider removes the registry entry, the extended providers and the relayed records of a provider that has no items.
// hadItems says whether those have just been deleted. known reports whether the store had any data for the provider.
func RemoveEmptyProvider(t *state.Tx, provider peer.ID, hadItems bool) (known bool, err error) {
	entry, err := removeProvider(t, provider)
	relayed, relayedErr := removeProvider(t, rows.Relayed(provider))
	number, numberErr := t.ProviderNumber(provider)
	t.After(t.State.Reclaims.Soon)
	if err := errors.Join(err, relayedErr, numberErr); err != nil || !hadItems {
		return entry || relayed, err
	}
	return true, t.RenumberProvider(provider, number) // a provider's status tells a deletion by that
}
