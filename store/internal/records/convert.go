package records

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// convertedPos is the position given to a record from Relay when it is converted to an ordinary record. Every
// advertisement has a higher position, so all updates and removals apply to the converted record.
const convertedPos = rows.Position(1)

// RegisterRelayed chooses the publisher for the records that Relay has stored for a provider. Relay does not record a
// publisher, so RegisterRelayed returns the one in the provider's registry entry. If there is none, it registers the
// provider as its own publisher.
func RegisterRelayed(t *state.Tx, provider peer.ID) (publisher peer.ID, err error) {
	entry, _, err := engine.Get[rows.Provider](t.Batch, provider)
	if err != nil || entry.Last.Publisher != "" {
		return entry.Last.Publisher, err
	}
	return provider, TakeOverProvider(t, Provider{ID: provider, Publisher: provider})
}

// ConvertRelayed turns up to limit relayed records of a provider into ordinary records of a publisher. The records keep
// their IDs, so no posting is rewritten. resumeKey is nil in the first call. The caller then repeats the call with the
// returned key, until the returned key is nil. adopted is called with each record that stays.
func ConvertRelayed(
	t *state.Tx, provider, publisher peer.ID, resumeKey []byte, limit int, adopted func(rows.Record),
) (next []byte, err error) {
	number, err := t.ProviderNumber(rows.Relayed(provider))
	if err != nil || number == 0 {
		return nil, err
	}
	prefix := rows.NumberKey(rows.PrefixContext, number)
	if resumeKey == nil {
		resumeKey = prefix
	}
	converted := 0
	err = engine.Scan(t.Batch, resumeKey, rows.KeyEnd(prefix), func(key, value []byte) error {
		if converted == limit {
			next = bytes.Clone(key)
			return engine.ErrStop
		}
		converted++
		id, err := rows.DecodeID(value)
		if err != nil {
			return err
		}
		return errors.Join(convertRecord(t, id, provider, publisher, adopted), t.Delete(key))
	})
	return next, err
}

// convertRecord turns one record that Relay has stored into an ordinary record. If advertisements have already written
// the same context, they take precedence, and the record is deleted instead. The caller must delete the old
// row that maps the context to this record.
func convertRecord(t *state.Tx, id uint64, provider, publisher peer.ID, adopted func(rows.Record)) error {
	rec, ok, err := recordOf(t, id)
	if err != nil || !ok {
		return err
	}
	existing, err := recordID(t, provider, rec.ContextID)
	if err != nil {
		return err
	}
	if existing != 0 || !rec.Held() {
		return sweepRecord(t, id)
	}
	if rec.Provider, err = makeProviderNumber(t, provider); err != nil {
		return err
	}
	if rec.Own.Publisher, err = t.MakeNumber(publisher); err != nil {
		return err
	}
	rec.Own.First = convertedPos
	rec.Own.Last = convertedPos
	rec.Register = rows.Register{Publisher: publisher, Pos: convertedPos}
	t.ChangeProgress(publisher).Multihashes += rec.Own.Postings
	contextKey := t.State.KeySecret.RecordIDKey(rec.Provider, rec.ContextID)
	if err := errors.Join(t.Set(contextKey, binary.AppendUvarint(nil, id)), writeRecord(t, id, rec)); err != nil {
		return err
	}
	adopted(rec)
	return nil
}
