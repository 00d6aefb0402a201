package records

import (
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Relayed records are those of a storetheindex daemon, which keeps its index here. They come
// from no ad, and their order is that of the calls. Relayed records have a peer ID of their own
// (rows.Relayed), which is also their publisher, so they and the records of ads do not touch
// each other. A relayed record has one generation, and its removal leaves nothing behind.

// relayedPos is the position of everything relayed.
const relayedPos = rows.Position(1 << 32)

// RelayedAd makes the ad that functions on records need for a relayed record.
func RelayedAd(provider peer.ID, contextID, metadata []byte) Ad {
	p := rows.Relayed(provider)
	return Ad{AdRef: rows.AdRef{Pos: relayedPos}, Publisher: p, Provider: p, ContextID: contextID, Metadata: metadata}
}

// SetRelayed replaces the metadata of a relayed record, and adds count to its postings. id 0:
// none were put, and then a record without postings is left alone. SetRelayed does nothing if
// the record was removed since the multihashes were put: that removal came later.
func SetRelayed(t *state.Tx, ad Ad, id, count uint64) error {
	now, rec, err := Record(t, ad.Provider, ad.ContextID)
	if err != nil || now == 0 || id != now && (id != 0 || !rec.Held()) {
		return err
	}
	rec.Own.Postings += count
	t.Totals.Postings += count
	setMetadata(t, &rec, ad)
	return writeRecord(t, now, rec)
}

// RemoveRelayed removes what Relay has stored under a context ID of a provider. It is durable
// as Relay is.
func (c *Store) RemoveRelayed(provider peer.ID, contextID []byte) (engine.Seq, error) {
	ad := RelayedAd(provider, contextID, nil)
	if err := CheckRecord(ad); err != nil {
		return 0, err
	}
	return c.s.ChangeSeq("remove what was relayed of", provider, func(t *state.Tx) error {
		id, rec, err := Record(t, ad.Provider, ad.ContextID)
		if err != nil || id == 0 {
			return err
		}
		setMetadata(t, &rec, Ad{})
		return errors.Join(endGeneration(t, id, &rec, rec.Own), dropRecord(t, id, rec))
	})
}
