package convert

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// convertGeneration converts a generation that has a row of its own. Relayed records have none.
func (t *step) convertGeneration(k, v []byte) error {
	recID, gen, err := rows.DecodeGenerationRow(k, v)
	if err != nil {
		return err
	}
	rec, found, err := records.ReadRecord(t.Batch, recID)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("record %d is missing: %w", recID, rows.ErrCorrupt)
	}
	isItem, err := t.addItem(rec, gen)
	if err != nil {
		return err
	}
	if !isItem {
		return records.DropGeneration(t.Tx, recID, gen)
	}
	gen.Last = rows.Position(gen.ID) // as in records.AddItem
	return errors.Join(t.Delete(k), t.Set(rows.MovedGenerationKey(recID, gen), rows.Encode(&gen)))
}

func (t *step) rekeyGeneration(k, v []byte) error { return t.Set(k[1:], v) }

func (t *step) deleteMovedGenerations() error {
	return t.DeletePrefix([]byte(rows.PrefixMovedGeneration))
}

// convertRecord converts a record and the generation that has its ID.
func (t *step) convertRecord(k, v []byte) error {
	id, err := rows.ParseIDKey(rows.PrefixRecord, k)
	if err != nil || rows.IsForward(v) {
		return err
	}
	rec, err := rows.DecodeRecord(id, v)
	if err != nil {
		return err
	}
	provider, err := t.peerOf(rec.Provider)
	if _, isRelayed := rows.CutRelayed(provider); err != nil || isRelayed {
		return err
	}
	isItem := false
	if rec.Own.ID != 0 {
		if isItem, err = t.addItem(rec, rec.Own); err != nil {
			return err
		}
	}
	return records.NormalizeRecord(t.Tx, id, rec, isItem)
}

// addItem makes a generation an item, which in a pool gets its name later, and reports whether it has. It does not if lookups ignore the
// generation, because its record has no metadata, or if it has only the postings of an unfinished advertisement. Nor does it if
// the old store has released the publisher, and had yet to delete its content.
func (t *step) addItem(rec rows.Record, gen rows.Generation) (bool, error) {
	provider, providerErr := t.peerOf(rec.Provider)
	publisher, err := t.peerOf(gen.Publisher)
	if err := errors.Join(providerErr, err); err != nil || !rec.Held() || t.Publisher(publisher).IsReleased() {
		return false, err
	}
	if uncommitted, err := t.isUncommitted(publisher, gen); err != nil || uncommitted {
		return false, err
	}
	context, position := t.State.KeySecret.ContextKey(provider, rec.ContextID), t.c.position(gen.Last)
	if t.c.isPoolMember() {
		item := rows.OldItem{Publisher: gen.Publisher, Context: context, Record: gen.ID, Position: position}
		item.Metadata = crc32.ChecksumIEEE(rec.Metadata)
		if top := t.c.plans[publisher].CopyTop; top != 0 && gen.First == top && gen.Last == top {
			item.Expected = gen.Postings
		}
		if rec.Others > 0 && gen.Last > t.c.plans[publisher].Checkpoint.Pos {
			// Another store may have the same multihashes from before a removal. If this item got that older position, a walk would take
			// a later item of the context for it, and the removal would kill it. It therefore gets a digest that matches nothing.
			item.Digest.Sum = t.c.progress.Salt
		}
		err = t.Set(item.UnscannedKey(), rows.Encode(&item))
		t.write(publisher, func(log *factlog.Tx) { log.Head.IsConverted = true }) // the log must exist, even without any entries
	} else {
		e := storedEntry(t.c.progress.Salt+gen.ID, context, position, gen.Postings)
		t.write(publisher, func(log *factlog.Tx) { log.WriteItem(e, gen.ID) })
	}
	return true, errors.Join(err, t.shareProvider(publisher, provider))
}

// storedEntry returns the entry of a migrated item. serial becomes its advertisement ID, of which facts.AdID.Synthetic keeps seven bytes.
// Consecutive items should have consecutive serials from a random start, which makes their index rows cheap to write and store.
func storedEntry(serial uint64, context facts.ContextKey, position facts.Position, multihashes uint64) facts.Entry {
	var id facts.AdID
	binary.BigEndian.PutUint64(id[facts.HashBytes-8:], serial)
	id = id.Synthetic()
	return facts.Entry{Op: facts.Stored, Migrated: true, Ad: id, Source: id, Context: context, Position: position, Multihashes: multihashes}
}

// isUncommitted reports whether a generation was created for an advertisement that is still unfinished. Only a commit counts postings,
// but a count of zero is no proof, because a bulk load counts them when it ends.
func (t *step) isUncommitted(publisher peer.ID, gen rows.Generation) (bool, error) {
	if gen.Postings > 0 {
		return false, nil
	}
	if isPassed(t.Progress(publisher), gen.First) {
		return t.Has(rows.PeerPosKey(rows.PrefixAgain, publisher, gen.First))
	}
	isDone, err := t.Has(rows.PeerPosKey(rows.PrefixAbove, publisher, gen.First))
	return !isDone, err
}

func (t *step) peerOf(number uint32) (peer.ID, error) { return t.State.Peers.Name(t.Batch, number) }
