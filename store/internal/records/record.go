package records

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A publisher's ads can be applied in any order, with the same result as applying them from oldest to newest.
// The following rules ensure this:
//
//  1. Metadata is overwritten only by newer ads; see rows.Register.
//  2. Each posting belongs to a generation, which is an interval of one publisher's positions that contains no
//     removal. An ad extends the preceding generation only if all older ads are done. Otherwise a removal might
//     still turn up between the two, so the ad starts a new generation.
//  3. A removal at position p ends the same publisher's generations below p. The record stores p until the progress
//     mark has reached p, so an older ad that is applied later has no effect.
//  4. Between publishers, the order of application decides. If a removal is its publisher's newest ad for the record,
//     it also permanently removes everything that other publishers have written so far. If the publisher has a newer ad
//     for the record, the removal is treated as if it had been applied just before that ad, and does not affect other
//     publishers.
//
// In this example, the ad at position 6 is a removal that is applied last. It ends the first generation, but
// not the second:
//
//	position               2   4       6       9
//	order of application   1st 2nd     4th     3rd
//	generations           [2───4]             [9]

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

// recordOfWriter returns the ad's record, like the Record function, but can often save one read. The ID in the ad's
// postings (w.ID) is usually the ID of the record itself, so it tries that ID before it looks up the context.
func recordOfWriter(t *state.Tx, ad Ad, w Written) (uint64, rows.Record, error) {
	if n, err := t.ProviderNumber(ad.Provider); err == nil && w.ID != 0 {
		if rec, ok, err := recordOf(t, w.ID); err == nil && ok && rec.Own.ID == w.ID && rec.Provider == n {
			return w.ID, rec, nil
		}
	}
	return Record(t, ad.Provider, ad.ContextID)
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

// newRecord allocates an ID for a new record, and writes the row that maps (provider, ctx) to that ID.
func newRecord(t *state.Tx, rec *rows.Record, provider peer.ID, ctx []byte) (id uint64, err error) {
	if rec.Provider, err = makeProviderNumber(t, provider); err != nil {
		return 0, err
	}
	if id, err = t.NewID(); err != nil {
		return 0, err
	}
	rec.ContextID = ctx
	return id, setRecordID(t, *rec, id)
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
	t.NoteAuthor(rec.Provider, rec.Writer, id)
	if rec.Own.ID != 0 {
		t.NoteAuthor(rec.Provider, rec.Own.Publisher, id)
	}
	return t.Set(rows.IDKey(rows.PrefixRecord, id), rows.Encode(&rec))
}

// setMetadata copies an ad's metadata to a record, and updates the count of records that have metadata. Passing
// the zero Ad clears the metadata. The caller must write the record.
func setMetadata(t *state.Tx, rec *rows.Record, ad Ad) {
	if rec.Held() {
		t.Totals.Records -= min(1, t.Totals.Records)
	}
	rec.Publisher = ad.Publisher
	rec.Pos = ad.Pos
	rec.Metadata = ad.Metadata
	if rec.Held() {
		t.Totals.Records++
	}
}

// dropRecord deletes an empty record and its context row.
func dropRecord(t *state.Tx, id uint64, rec rows.Record) error {
	if err := t.Delete(t.State.KeySecret.RecordIDKey(rec.Provider, rec.ContextID)); err != nil {
		return err
	}
	return t.Delete(rows.IDKey(rows.PrefixRecord, id))
}

// CheckRecord returns ErrInvalid if an ad's provider ID, context ID or metadata has an invalid length.
func CheckRecord(ad Ad) error {
	return cmp.Or(rows.CheckPeer("provider", ad.Provider),
		rows.CheckSize("context ID", len(ad.ContextID), 0, rows.MaxContextIDBytes),
		rows.CheckSize("metadata", len(ad.Metadata), 0, rows.MaxMetadataBytes))
}
