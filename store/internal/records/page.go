package records

import (
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A Visitor is called with a record, and with the snapshot from which it was read.
type Visitor func(r engine.Reader, id uint64, rec rows.Record) error

// ScanPage reads up to limit rows from one snapshot, starting at a record ID. It calls visit for each record among them, except those of
// removed providers. If visit returns engine.ErrStop, the page ends before that record. next is the ID at which to continue, or 0 after
// the last record.
func ScanPage(s *state.State, from uint64, limit int, visit Visitor) (next uint64, err error) {
	err = s.ReadSnapshot("read records", nil, func(r engine.Reader) error {
		read := 0
		return engine.Scan(r, rows.IDKey(rows.PrefixRecord, from), []byte{rows.PrefixRecord + 1}, func(key, value []byte) error {
			id, err := rows.ParseIDKey(rows.PrefixRecord, key)
			if err != nil {
				return err
			}
			read++
			if read > limit {
				next = id
				return engine.ErrStop
			}
			if rows.IsForward(value) {
				return nil
			}
			rec, err := rows.DecodeRecord(id, value)
			if err != nil || (*s.Peers.Removed.Load())[rec.Provider] {
				return err
			}
			if err = visit(r, id, rec); err == engine.ErrStop {
				next = id
			}
			return err
		})
	})
	return next, err
}
