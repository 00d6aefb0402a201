package records

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// JoinGeneration finds or creates the generation (group of postings with one record ID) that receives an ad's postings.
// It returns the generation's record ID and first position. The ID is 0 if a newer ad has already removed the record.
func JoinGeneration(t *state.Tx, ad Ad) (id uint64, first rows.Position, err error) {
	recID, rec, err := Record(t, ad.Provider, ad.ContextID)
	if err != nil || ad.Pos <= rec.SeenList.Of(ad.Publisher).Removed {
		return 0, 0, err
	}
	gen, _, err := joinGeneration(t, &recID, &rec, ad)
	return gen.ID, gen.First, err
}

// joinGeneration is like JoinGeneration for a record that the caller has already read. It writes the changed rows, and
// updates recID and rec to match. It also reports whether it created a generation.
func joinGeneration(t *state.Tx, recID *uint64, rec *rows.Record, ad Ad) (gen rows.Generation, created bool, err error) {
	pub, err := t.MakeNumber(ad.Publisher)
	if err != nil {
		return gen, false, err
	}
	gen, ok, err := GenerationAt(t, *recID, *rec, pub, ad.Pos)
	if err != nil || ok && ad.Pos <= gen.Last {
		return gen, false, err
	}
	mark := t.Progress(ad.Publisher).Mark
	followsMark := ad.Prev.Defined() && ad.Prev.Equals(mark.Ad) && ad.Pos > mark.Pos
	if ok && followsMark && !isLarge(t, gen) && !awaitsRemovals(t, ad.Publisher, gen) {
		gen.Last = ad.Pos
		return gen, false, setGeneration(t, *recID, rec, gen)
	}
	gen = rows.Generation{Publisher: pub, First: ad.Pos, Last: ad.Pos}
	if *recID == 0 {
		*recID, err = newRecord(t, rec, ad.Provider, ad.ContextID)
		gen.ID, rec.Own = *recID, gen
	} else {
		gen.ID, err = t.NewID()
		rec.Others++
		err = errors.Join(err, t.Set(rows.IDKey(rows.PrefixRecord, gen.ID), rows.EncodeForward(*recID)), writeRecord(t, *recID, *rec))
	}
	if err != nil {
		return gen, false, err
	}
	return gen, true, setGeneration(t, *recID, rec, gen)
}

// awaitsRemovals reports whether the store may still apply a removal that is newer than a generation, but not newer than the mark. A
// generation is removed as a whole, so it must not be extended past such a removal.
func awaitsRemovals(t *state.Tx, pub peer.ID, gen rows.Generation) bool {
	w := t.Requests(pub)
	isFollowed := w.Follow != nil && gen.Last < w.Follow.Since.Pos
	isBeingFilled := w.Fill != nil && gen.Last <= w.Fill.Top.Pos // the source of a copy may have missed removals
	return isFollowed || isBeingFilled || t.State.Rejections.MayReadmit(pub)
}

// isLarge reports whether a generation must take no further ads. It is copied as a whole, so it must stay small enough for the pool to move
// a part of the store. Multihashes that are advertised again are stored once in each generation, so the limit is high: a 32nd of the store,
// and at least 8 million postings, or what fills up to a tenth of a quota below 4 GiB.
func isLarge(t *state.Tx, gen rows.Generation) bool {
	return gen.Postings >= max(uint64(t.State.Quota.StepBytes())/2, t.Totals.Postings/32)
}

// GenerationAt returns the latest generation (group of postings) that starts at or below pos. It considers only the
// generations that the given publisher has in the given record.
func GenerationAt(t *state.Tx, recID uint64, rec rows.Record, pub uint32, pos rows.Position) (gen rows.Generation, ok bool, err error) {
	if own := rec.Own; own.ID != 0 && own.Publisher == pub && own.First <= pos {
		gen, ok = own, true
	}
	if rec.Others == 0 {
		return gen, ok, nil
	}
	keyEnd := rows.KeyEnd(rows.GenerationKey(recID, pub, pos))
	err = engine.ScanBack(t.Batch, rows.GenerationPrefix(recID, pub), keyEnd, func(k, v []byte) error {
		_, other, err := rows.DecodeGenerationRow(k, v)
		if !ok || other.First > gen.First {
			gen, ok = other, true
		}
		return cmp.Or(err, engine.ErrStop)
	})
	return gen, ok && err == nil, err
}

// Generation returns the generation (group of postings) that starts exactly at the given position. It considers only
// the generations that the given publisher has in the given record.
func Generation(t *state.Tx, recID uint64, rec rows.Record, pub uint32, first rows.Position) (gen rows.Generation, ok bool, err error) {
	gen, ok, err = GenerationAt(t, recID, rec, pub, first)
	return gen, ok && gen.First == first, err
}

// setGeneration stores a generation. The generation that uses the record's own ID is stored in the record's row. Any
// other generation has a separate row.
func setGeneration(t *state.Tx, recID uint64, rec *rows.Record, gen rows.Generation) error {
	if gen.ID == recID {
		rec.Own = gen
		return writeRecord(t, recID, *rec)
	}
	t.NoteAuthor(rec.Provider, gen.Publisher, recID)
	return t.Set(rows.GenerationKey(recID, gen.Publisher, gen.First), rows.Encode(&gen))
}

// endGeneration removes a generation, which invalidates all of its postings. The caller must write the record.
func endGeneration(t *state.Tx, recID uint64, rec *rows.Record, gen rows.Generation) error {
	t.Totals.Postings -= min(gen.Postings, t.Totals.Postings)
	if err := markDead(t, gen.ID, gen.Postings); err != nil {
		return err
	}
	if gen.ID == recID {
		rec.Own = rows.Generation{}
		return nil
	}
	if rec.Others == 0 {
		return fmt.Errorf("record %d has more generations than its stored count: %w", recID, rows.ErrCorrupt)
	}
	rec.Others--
	if err := t.Delete(rows.IDKey(rows.PrefixRecord, gen.ID)); err != nil {
		return err
	}
	return t.Delete(rows.GenerationKey(recID, gen.Publisher, gen.First))
}

// markDead lists a record ID as removed, so that its postings are reclaimed.
func markDead(t *state.Tx, id, postings uint64) error {
	t.Totals.Dead += postings
	t.Dead = append(t.Dead, id)
	t.CountRemoved()
	return t.Set(rows.IDKey(rows.PrefixDead, id), binary.AppendUvarint(nil, postings))
}

// Generations calls fn for every generation (group of postings with one record ID) of a record. fn may call
// endGeneration on its argument.
func Generations(r engine.Reader, recID uint64, rec rows.Record, fn func(rows.Generation) error) error {
	if rec.Own.ID != 0 {
		if err := fn(rec.Own); err != nil {
			return err
		}
	}
	if rec.Others == 0 {
		return nil
	}
	return engine.ScanPrefix(r, rows.IDKey(rows.PrefixGeneration, recID), func(k, v []byte) error {
		_, gen, err := rows.DecodeGenerationRow(k, v)
		if err != nil {
			return err
		}
		return fn(gen)
	})
}
