package records

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file changes the records for the publishers' logs (package factlog). Each item is one generation. The logs decide what exists, so
// these rows order nothing. A record's position is the time of the entry that has supplied its metadata, which lookups report as its
// height.

// itemPosition is the position of a record whose time is unknown. It must not be 0, which would mean that the record has no metadata.
const itemPosition rows.Position = 1

// writtenAt returns the register of a value that an entry with the given time has supplied. The time may be 0.
func writtenAt(publisher peer.ID, at segment.Time) rows.Register {
	return rows.Register{Publisher: publisher, Pos: rows.Position(max(at, segment.Time(itemPosition)))}
}

// AddItem makes the postings with the record ID id a part of the record that body names, and replaces the record's metadata. Until then,
// lookups ignore those postings. described is the time of the entry that has supplied the metadata.
func AddItem(t *state.Tx, publisher peer.ID, body *facts.Body, described segment.Time, id, postings uint64) error {
	recID, rec, err := Record(t, body.Provider, body.ContextID)
	if err != nil {
		return err
	}
	writer := writtenAt(publisher, described)
	gen := rows.Generation{ID: id, First: writer.Pos, Last: writer.Pos, Postings: postings}
	if gen.Publisher, err = t.MakeNumber(publisher); err != nil {
		return err
	}
	t.Totals.Postings += postings
	setMetadata(t, &rec, writer, body.Metadata)
	if recID == 0 {
		if rec.Provider, err = makeProviderNumber(t, body.Provider); err != nil {
			return err
		}
		rec.ContextID, rec.Own = body.ContextID, gen
		return errors.Join(setRecordID(t, rec, id), writeRecord(t, id, rec))
	}
	gen.First, gen.Last = rows.Position(id), rows.Position(id) // the key of the generation's row is then known from its ID
	rec.Others++
	return errors.Join(
		t.Set(rows.IDKey(rows.PrefixRecord, id), rows.EncodeForward(recID)),
		setGeneration(t, recID, &rec, gen),
		writeRecord(t, recID, rec))
}

// DropItem removes the postings that AddItem has added under the record ID id. It deletes the record with its last item.
func DropItem(t *state.Tx, publisher peer.ID, id uint64) error {
	recID, rec, err := recordOfItem(t, id)
	if err != nil {
		return err
	}
	gen := rec.Own
	if recID != id {
		pub, err := t.Number(publisher)
		if err != nil {
			return err
		}
		var found bool
		if gen, found, err = itemGeneration(t, recID, pub, id); err != nil || !found {
			return errors.Join(err, fmt.Errorf("record %d has no item with the ID %d: %w", recID, id, rows.ErrCorrupt))
		}
	}
	if err := endGeneration(t, recID, &rec, gen); err != nil {
		return err
	}
	if rec.Own.ID != 0 || rec.Others > 0 {
		return writeRecord(t, recID, rec)
	}
	clearMetadata(t, &rec)
	return dropRecord(t, recID, rec)
}

// DiscardPostings frees the postings with a record ID that belongs to no item. postings may be an estimate of their number. It may be
// called again if postings have been added since.
func DiscardPostings(t *state.Tx, id, postings uint64) error {
	listed, _, err := engine.GetRow(t.Batch, rows.IDKey(rows.PrefixDead, id), rows.DecodeCount)
	if err != nil || listed > 0 {
		return err
	}
	return markDead(t, id, postings)
}

// Describe replaces the metadata of the record that body names, if that record exists.
func Describe(t *state.Tx, publisher peer.ID, body *facts.Body, described segment.Time) error {
	writer := writtenAt(publisher, described)
	id, rec, err := Record(t, body.Provider, body.ContextID)
	if err != nil || !rec.Held() || rec.Publisher == publisher && rec.Pos == writer.Pos && bytes.Equal(rec.Metadata, body.Metadata) {
		return err
	}
	setMetadata(t, &rec, writer, body.Metadata)
	return writeRecord(t, id, rec)
}

// PublishersOf returns the publishers that have items in a record. It takes one seek for each of them.
func PublishersOf(t *state.Tx, id uint64, rec rows.Record) (publishers []peer.ID, err error) {
	var numbers []uint32
	if rec.Own.ID != 0 {
		numbers = append(numbers, rec.Own.Publisher)
	}
	end := rows.KeyEnd(rows.IDKey(rows.PrefixGeneration, id))
	for next, more := uint32(0), rec.Others > 0; more && err == nil; {
		more = false
		err = engine.Scan(t.Batch, rows.GenerationPrefix(id, next), end, func(k, v []byte) error {
			_, gen, err := rows.DecodeGenerationRow(k, v)
			if gen.Publisher != rec.Own.Publisher {
				numbers = append(numbers, gen.Publisher)
			}
			next, more = gen.Publisher+1, gen.Publisher < math.MaxUint32
			return cmp.Or(err, engine.ErrStop)
		})
	}
	for _, number := range numbers {
		publisher, nameErr := t.State.Peers.Name(t.Batch, number)
		publishers, err = append(publishers, publisher), cmp.Or(err, nameErr)
	}
	return publishers, err
}

// ContextsOf returns the context IDs of up to limit records of a provider, in no meaningful order. next is the argument from for the
// following ones, or nil if there are none.
func ContextsOf(t *state.Tx, provider peer.ID, from []byte, limit int) (contextIDs [][]byte, next []byte, err error) {
	n, err := t.ProviderNumber(provider)
	if err != nil || n == 0 {
		return nil, nil, err
	}
	prefix := rows.NumberKey(rows.PrefixContext, n)
	if from == nil {
		from = prefix
	}
	err = engine.Scan(t.Batch, from, rows.KeyEnd(prefix), func(k, v []byte) error {
		if len(contextIDs) == limit {
			next = bytes.Clone(k)
			return engine.ErrStop
		}
		id, err := rows.DecodeID(v)
		if err != nil {
			return err
		}
		rec, _, err := ReadRecord(t.Batch, id)
		contextIDs = append(contextIDs, rec.ContextID)
		return err
	})
	return contextIDs, next, err
}

// HasItem reports whether a record has the item with the record ID id.
func HasItem(r engine.Reader, id uint64) (bool, error) {
	_, _, found, err := resolveID(r, id)
	return found, err
}

// BodyOfItem returns the provider, the context ID and the metadata of the record that has the item with the record ID id.
func BodyOfItem(s *state.State, r engine.Reader, id uint64) (facts.Body, error) {
	_, rec, err := readRecordOfItem(r, id)
	if err != nil {
		return facts.Body{}, err
	}
	provider, err := s.Peers.Name(r, rec.Provider)
	return facts.Body{Provider: provider, ContextID: rec.ContextID, Metadata: rec.Metadata}, err
}

func recordOfItem(t *state.Tx, id uint64) (recID uint64, rec rows.Record, err error) {
	if recID, rec, err = readRecordOfItem(t.Batch, id); err == nil {
		rec.Publisher, err = t.State.Peers.Name(t.Batch, rec.Writer)
	}
	return recID, rec, err
}

func readRecordOfItem(r engine.Reader, id uint64) (recID uint64, rec rows.Record, err error) {
	recID, rec, found, err := resolveID(r, id)
	if err == nil && !found {
		err = fmt.Errorf("no record has the item with the ID %d: %w", id, rows.ErrCorrupt)
	}
	return recID, rec, err
}

func itemGeneration(t *state.Tx, recID uint64, pub uint32, id uint64) (gen rows.Generation, found bool, err error) {
	gen, found, err = engine.GetRow(t.Batch, rows.GenerationKey(recID, pub, rows.Position(id)), rows.Decode[rows.Generation])
	gen.Publisher, gen.First = pub, rows.Position(id)
	return gen, found, err
}
