package records

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// recordID returns the ID of the record for (provider, ctx), or 0 if there is none.
func recordID(t *state.Tx, provider peer.ID, ctx []byte) (uint64, error) {
	n, err := t.ProviderNumber(provider)
	if err != nil || n == 0 {
		return 0, err
	}
	id, _, err := engine.GetRow(t.Batch, t.State.KeySecret.RecordIDKey(n, ctx), rows.DecodeID)
	return id, err
}

// Record returns the ID and the record for (provider, ctx). If there is none, it returns 0 and an empty record.
func Record(t *state.Tx, provider peer.ID, ctx []byte) (uint64, rows.Record, error) {
	id, err := recordID(t, provider, ctx)
	if err != nil || id == 0 {
		return 0, rows.Record{}, err
	}
	rec, ok, err := recordOf(t, id)
	if err == nil && (!ok || !bytes.Equal(rec.ContextID, ctx)) {
		err = fmt.Errorf("record %d of %s does not match its context: %w", id, provider, rows.ErrCorrupt)
	}
	return id, rec, err
}

// recordOf reads a record by ID, and resolves its publisher's peer ID.
func recordOf(t *state.Tx, id uint64) (rows.Record, bool, error) {
	rec, ok, err := ReadRecord(t.Batch, id)
	if ok && rec.Held() {
		rec.Publisher, err = t.State.Peers.Name(t.Batch, rec.Writer)
	}
	return rec, ok, err
}

// ReadRecord reads a record by ID. It does not resolve the publisher's peer ID.
func ReadRecord(r engine.Reader, id uint64) (rows.Record, bool, error) {
	return engine.GetRow(r, rows.IDKey(rows.PrefixRecord, id), func(b []byte) (rows.Record, error) { return rows.DecodeRecord(id, b) })
}

// setRecordID writes the row that maps a record's provider and context ID to its ID.
func setRecordID(t *state.Tx, rec rows.Record, id uint64) error {
	return t.Set(t.State.KeySecret.RecordIDKey(rec.Provider, rec.ContextID), binary.AppendUvarint(nil, id))
}

// makeProviderNumber returns the peer number of a provider, and allocates a number if the provider has none.
func makeProviderNumber(t *state.Tx, provider peer.ID) (uint32, error) {
	number, err := t.ProviderNumber(provider)
	if err != nil || number != 0 {
		return number, err
	}
	return t.MakeNumber(provider)
}

// writeRecord writes a record's row.
func writeRecord(t *state.Tx, id uint64, rec rows.Record) (err error) {
	rec.Writer = 0
	if rec.Held() {
		if rec.Writer, err = t.MakeNumber(rec.Publisher); err != nil {
			return err
		}
	}
	return t.Set(rows.IDKey(rows.PrefixRecord, id), rows.Encode(&rec))
}

// setMetadata replaces a record's metadata, and updates the count of records that have any. The zero Register clears the metadata. The
// caller must write the record.
func setMetadata(t *state.Tx, rec *rows.Record, writer rows.Register, metadata []byte) {
	if rec.Held() {
		t.Totals.Records -= min(1, t.Totals.Records)
	}
	rec.Register, rec.Metadata = writer, metadata
	if rec.Held() {
		t.Totals.Records++
	}
}

// clearMetadata must be called before a record is deleted.
func clearMetadata(t *state.Tx, rec *rows.Record) { setMetadata(t, rec, rows.Register{}, nil) }

// ensureRecord returns the record that body names. If there is none, it creates one without metadata, whose own generation belongs to the
// publisher and has the given position. It is for records outside the logs, which have only that generation.
func ensureRecord(t *state.Tx, publisher peer.ID, body *facts.Body, pos rows.Position) (id uint64, rec rows.Record, err error) {
	if id, rec, err = Record(t, body.Provider, body.ContextID); err != nil || id != 0 {
		return id, rec, err
	}
	rec = rows.Record{ContextID: body.ContextID, Own: rows.Generation{First: pos, Last: pos}}
	if rec.Own.Publisher, err = t.MakeNumber(publisher); err != nil {
		return 0, rec, err
	}
	if rec.Provider, err = makeProviderNumber(t, body.Provider); err != nil {
		return 0, rec, err
	}
	if id, err = t.NewID(); err != nil {
		return 0, rec, err
	}
	rec.Own.ID = id
	return id, rec, errors.Join(setRecordID(t, rec, id), writeRecord(t, id, rec))
}

// dropRecord deletes an empty record and its context row.
func dropRecord(t *state.Tx, id uint64, rec rows.Record) error {
	if err := t.Delete(t.State.KeySecret.RecordIDKey(rec.Provider, rec.ContextID)); err != nil {
		return err
	}
	return t.Delete(rows.IDKey(rows.PrefixRecord, id))
}

// CheckRecord returns ErrInvalid if a provider ID, context ID or metadata has an invalid length.
func CheckRecord(body *facts.Body) error {
	return cmp.Or(rows.CheckPeer("provider", body.Provider),
		rows.CheckSize("context ID", len(body.ContextID), 0, rows.MaxContextIDBytes),
		rows.CheckSize("metadata", len(body.Metadata), 0, rows.MaxMetadataBytes))
}
