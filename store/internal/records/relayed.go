package records

import (
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A relayed record is a record that store.Store.Relay stores for a storetheindex daemon, which keeps its index in this
// store. Relayed records do not come from ads, and changes to them take effect in the order of the calls. They use a
// pseudo peer ID (rows.Relayed) as both provider and publisher, which isolates them from the records of ads. All
// postings of a relayed record have the same record ID, and removing the record leaves no tombstone.

// relayedPos is the position used for all relayed records.
const relayedPos = rows.Position(1 << 32)

// RelayedAd returns a synthetic ad, which lets the functions for ordinary records operate on a relayed record.
func RelayedAd(provider peer.ID, contextID, metadata []byte) Ad {
	p := rows.Relayed(provider)
	return Ad{AdRef: rows.AdRef{Pos: relayedPos}, Publisher: p, Provider: p, ContextID: contextID, Metadata: metadata}
}

// SetRelayed replaces the metadata of a relayed record, and increases the record's posting count by the given count.
//
// putID is the record ID under which the caller put multihashes, or 0 if it put none. If putID is 0, SetRelayed updates
// the record only if it already has metadata. If the record was removed after the multihashes were put, the removal
// wins, and SetRelayed does nothing.
func SetRelayed(t *state.Tx, ad Ad, putID, count uint64) error {
	now, rec, err := Record(t, ad.Provider, ad.ContextID)
	if err != nil || now == 0 || putID != now && (putID != 0 || !rec.Held()) {
		return err
	}
	rec.Own.Postings += count
	t.Totals.Postings += count
	setMetadata(t, &rec, ad)
	return writeRecord(t, now, rec)
}

// RemoveRelayed removes the relayed record for (provider, contextID). As with Relay, the change is durable once
// WaitDurable returns nil for the returned Seq.
func (c *Store) RemoveRelayed(provider peer.ID, contextID []byte) (engine.Seq, error) {
	ad := RelayedAd(provider, contextID, nil)
	if err := CheckRecord(ad); err != nil {
		return 0, err
	}
	return c.s.ChangeSeq("remove relayed records of", provider, func(t *state.Tx) error {
		id, rec, err := Record(t, ad.Provider, ad.ContextID)
		if err != nil || id == 0 {
			return err
		}
		setMetadata(t, &rec, Ad{})
		return errors.Join(endGeneration(t, id, &rec, rec.Own), dropRecord(t, id, rec))
	})
}
