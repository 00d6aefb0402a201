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

// The rules by which the outcome is that of applying each publisher's ads from
// oldest to newest, whatever the order of work:
//
//   - Metadata is a register: see rows.Register.
//   - Postings belong to a generation of their publisher, an interval of
//     positions no removal falls into. An ad joins the generation before it
//     only when everything older is done. Otherwise a removal may still come
//     to stand between, and the ad gets a generation of its own.
//   - A removal at p ends its publisher's generations below p and remembers p
//     until the mark has passed it: an older ad applied later has no effect.
//   - Between publishers the order of application counts. A removal that is
//     the newest ad of its publisher also removes what all other publishers
//     have done so far, for good. An older one counts as applied just before
//     the newest, and leaves the other publishers alone.
//
//	 publisher's positions   2   4       6       9
//	 applied in the order    1.  2.      4.      3.      6 is a removal
//	 generations            [2───4]              [9]     2–4 ended by 6, 9 stays

// recordID returns the ID of a record's row; 0 if there is none.
func recordID(t *state.Tx, provider peer.ID, ctx []byte) (uint64, error) {
	n, err := t.ProviderNumber(provider)
	if err != nil || n == 0 {
		return 0, err
	}
	id, _, err := engine.GetRow(t.Batch, t.State.KeySecret.RecordIDKey(n, ctx), rows.DecodeID)
	return id, err
}

// Record returns the record of (provider, context) and its ID; ID 0 and an
// empty record if there is none.
func Record(t *state.Tx, provider peer.ID, ctx []byte) (uint64, rows.Record, error) {
	id, err := recordID(t, provider, ctx)
	if err != nil || id == 0 {
		return 0, rows.Record{}, err
	}
	rec, ok, err := recordOf(t, id)
	if err == nil && (!ok || !bytes.Equal(rec.ContextID, ctx)) {
		err = fmt.Errorf("record %d of %s is not that of its context: %w", id, provider, rows.ErrCorrupt)
	}
	return id, rec, err
}

// recordOfWriter is Record without the search, if the ad's multihashes went to the record's own generation.
func recordOfWriter(t *state.Tx, ad Ad, w Written) (uint64, rows.Record, error) {
	if n, err := t.ProviderNumber(ad.Provider); err == nil && w.ID != 0 {
		if rec, ok, err := recordOf(t, w.ID); err == nil && ok && rec.Own.ID == w.ID && rec.Provider == n {
			return w.ID, rec, nil
		}
	}
	return Record(t, ad.Provider, ad.ContextID)
}

// recordOf reads the row of a record ID.
func recordOf(t *state.Tx, id uint64) (rows.Record, bool, error) {
	rec, ok, err := ReadRecord(t.Batch, id)
	if ok && rec.Held() {
		rec.Publisher, err = t.State.Peers.Name(t.Batch, rec.Writer)
	}
	return rec, ok, err
}

// ReadRecord reads the row of a record as it is, without the name of its publisher.
func ReadRecord(r engine.Reader, id uint64) (rows.Record, bool, error) {
	return engine.GetRow(r, rows.IDKey(rows.PrefixRecord, id), func(b []byte) (rows.Record, error) { return rows.DecodeRecord(id, b) })
}

// newRecord gives a new record its ID, and writes the row that leads from the context to it.
func newRecord(t *state.Tx, rec *rows.Record, provider peer.ID, ctx []byte) (id uint64, err error) {
	if rec.Provider, err = makeProviderNumber(t, provider); err != nil {
		return 0, err
	}
	if id, err = t.NewID(); err != nil {
		return 0, err
	}
	rec.ContextID = ctx
	return id, t.Set(t.State.KeySecret.RecordIDKey(rec.Provider, ctx), binary.AppendUvarint(nil, id))
}

// makeProviderNumber returns the number of a provider, and allocates one if it has none.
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

// setMetadata gives a record the metadata of an ad, and counts the records that have metadata. The zero Ad
// takes the metadata away. The caller writes the record.
func setMetadata(t *state.Tx, rec *rows.Record, ad Ad) {
	if rec.Held() {
		t.Totals.Records -= min(1, t.Totals.Records)
	}
	if rec.Publisher, rec.Pos, rec.Metadata = ad.Publisher, ad.Pos, ad.Metadata; rec.Held() {
		t.Totals.Records++
	}
}

// dropRecord deletes the rows of a record that says nothing any more.
func dropRecord(t *state.Tx, id uint64, rec rows.Record) error {
	if err := t.Delete(t.State.KeySecret.RecordIDKey(rec.Provider, rec.ContextID)); err != nil {
		return err
	}
	return t.Delete(rows.IDKey(rows.PrefixRecord, id))
}

// CheckRecord refuses an ad whose provider, context ID or metadata no record has.
func CheckRecord(ad Ad) error {
	return cmp.Or(rows.CheckPeer("provider", ad.Provider),
		rows.CheckSize("context ID", len(ad.ContextID), 0, rows.MaxContextIDBytes),
		rows.CheckSize("metadata", len(ad.Metadata), 0, rows.MaxMetadataBytes))
}

// RemovedAt tells whether the store remembers a removal of (provider, context) at or
// above pos by this publisher: then an ad at pos has no effect on the record. The store
// forgets a removal when the mark has passed it.
//
// Deprecated: use Plan, which tells all that is left to do of an ad.
func (c *Store) RemovedAt(publisher, provider peer.ID, contextID []byte, pos rows.Position) (removed bool, err error) {
	err = c.s.Look("look for a removal by", publisher, func(engine.Reader) error {
		return c.s.Read(func(t *state.Tx) error {
			_, rec, err := Record(t, provider, contextID)
			removed = pos <= rec.SeenList.Of(publisher).Removed
			return err
		})
	})
	return removed, err
}
