package records

import (
	"encoding/binary"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// setGeneration stores a generation. The generation that uses the record's own ID is stored in the record's row. Any
// other generation has a separate row.
func setGeneration(t *state.Tx, recID uint64, rec *rows.Record, gen rows.Generation) error {
	if gen.ID == recID {
		rec.Own = gen
		return writeRecord(t, recID, *rec)
	}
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
