package records

import (
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A relayed record is a record that store.Store.Relay stores for a storetheindex daemon, which keeps its index in this
// store. Relayed records do not come from ads, and changes to them take effect in the order of the calls. They use a
// pseudo peer ID (rows.Relayed) as both provider and publisher, which isolates them from the records of ads. All
// postings of a relayed record have the same record ID.

// relayedPos is the position used for all relayed records.
const relayedPos = rows.Position(1 << 32)

// Relay stores part of another indexer's index. It adds multihashes to the record of (provider, contextID) and
// replaces the record's metadata. If mhs is empty, it only updates the metadata of an existing record. Relay is
// idempotent.
//
// Relayed records are outside the publishers' logs. They affect neither checkpoints nor roles, and do not add the provider to the registry.
//
// The change is visible immediately, and is durable once WaitDurable returns nil for the returned Seq. Relay
// returns ErrInvalid for invalid arguments. It returns ErrFrozen or ErrNoSpace only if mhs is not empty.
func (c *Store) Relay(provider peer.ID, contextID, metadata []byte, mhs []multihash.Multihash) (seq engine.Seq, err error) {
	if err := c.s.EnterWrite(); err != nil {
		return 0, err
	}
	defer c.s.Exit()
	body := &facts.Body{Provider: rows.Relayed(provider), ContextID: contextID, Metadata: metadata}
	if err := errors.Join(CheckRecord(body), CheckMultihashes(mhs)); err != nil {
		return 0, err
	}
	var id, added uint64
	if len(mhs) > 0 {
		id, added, err = putRelayed(c.s, body, mhs)
	}
	if err == nil {
		seq, err = c.s.Update(func(t *state.Tx) error { return setRelayed(t, body, id, added) })
	}
	if err != nil && !errors.Is(err, engine.ErrFrozen) {
		err = fmt.Errorf("relay %d multihashes of %s: %w", len(mhs), provider, err)
	}
	return seq, err
}

// putRelayed adds postings to a relayed record, which it creates if necessary. It returns the record's ID, and an estimate of how many of
// the postings are new.
func putRelayed(s *state.State, body *facts.Body, mhs []multihash.Multihash) (id, added uint64, err error) {
	err = s.Read(func(t *state.Tx) (err error) {
		id, err = recordID(t, body.Provider, body.ContextID)
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	newFraction := estimateNewFraction(s, id, mhs)
	turn := s.Index.Turn()
	turn.Take()
	defer turn.End()

	// The record's row must be logged before any posting that uses its ID.
	err = s.Admit(body.Provider, len(mhs)*len(postings.Hash{}), func() error {
		_, err := s.Update(func(t *state.Tx) (err error) {
			id, _, err = ensureRecord(t, body.Provider, body, relayedPos)
			return err
		})
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	distinct, err := PutPostings(s, body.Provider, id, mhs, func([]postings.Hash) {})
	return id, uint64(newFraction * float64(distinct)), err
}

// relaySamples is the number of multihashes that are looked up to estimate how much of a Relay request is new.
const relaySamples = 4

// estimateNewFraction estimates the fraction of mhs that the record does not contain yet, so that repeated requests do
// not inflate the posting count. A small sample suffices, because the multihashes of a request are usually all new or
// all known: a client repeats whole requests, either after a lost response or when it reprocesses its ads.
func estimateNewFraction(s *state.State, id uint64, mhs []multihash.Multihash) float64 {
	if id == 0 {
		// The record is new, so all multihashes are new. Skipping the sample also avoids reading the long posting lists
		// of popular multihashes.
		return 1
	}
	n, missing := min(len(mhs), relaySamples), 0
	for i := range n {
		if has, err := s.Index.Has(s.Index.HashOf(mhs[i*len(mhs)/n]), id); err != nil || !has {
			missing++
		}
	}
	return float64(missing) / float64(n)
}

// setRelayed replaces the metadata of a relayed record, and increases the record's posting count by the given count.
//
// putID is the record ID under which the caller put multihashes, or 0 if it put none. If putID is 0, setRelayed updates
// the record only if it already has metadata. If the record was removed after the multihashes were put, the removal
// wins, and setRelayed does nothing.
func setRelayed(t *state.Tx, body *facts.Body, putID, count uint64) error {
	if putID != 0 && !t.Takes(body.Provider) { // the store has frozen since the multihashes were put
		return engine.ErrFrozen
	}
	now, rec, err := Record(t, body.Provider, body.ContextID)
	if err != nil || now == 0 || putID != now && (putID != 0 || !rec.Held()) {
		return err
	}
	rec.Own.Postings += count
	t.Totals.Postings += count
	setMetadata(t, &rec, rows.Register{Publisher: body.Provider, Pos: relayedPos}, body.Metadata)
	return writeRecord(t, now, rec)
}

// RemoveRelayed removes the relayed record for (provider, contextID). As with Relay, the change is durable once
// WaitDurable returns nil for the returned Seq.
func (c *Store) RemoveRelayed(provider peer.ID, contextID []byte) (engine.Seq, error) {
	body := &facts.Body{Provider: rows.Relayed(provider), ContextID: contextID}
	if err := CheckRecord(body); err != nil {
		return 0, err
	}
	return c.s.ChangeSeq("remove relayed records of", provider, func(t *state.Tx) error {
		id, rec, err := Record(t, body.Provider, body.ContextID)
		if err != nil || id == 0 {
			return err
		}
		clearMetadata(t, &rec)
		return errors.Join(endGeneration(t, id, &rec, rec.Own), dropRecord(t, id, rec))
	})
}
