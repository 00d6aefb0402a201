package convert

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Loader loads the records of an import, and their postings. Call Add for records and then Put for their postings, as often
// as needed and in any order of records, and finally call End. A Loader is not safe for concurrent use.
//
// A call that fails with ErrNoSpace can be retried later, even if it was partly applied. After ErrFailed, the caller must restart the load.
//
// Postings bypass the write-ahead log: they go directly to the index's memtable, and
// reach the disk with its next flush. The cursor that is passed to Put is stored only after the postings of that call
// are durable. After a crash, the load can therefore resume from the last stored cursor.
type Loader struct {
	s           *state.State
	incarnation uint64        // value of DB.Incarnation when the loader was created
	cursor      []byte        // the cursor that is currently stored
	next        pendingCursor // the cursor to store next
	newest      pendingCursor
}

// pendingCursor is a cursor that is waiting for its postings to become durable. The cursor may be stored once
// Index.Loaded returns at least pendingCursor.number.
type pendingCursor struct {
	number uint64
	cursor []byte // nil if there is none
}

// Loader starts the load, or resumes an unfinished one. At most one Loader may be in use at a time.
func (im *Import) Loader() (*Loader, error) {
	l := &Loader{s: im.s}
	err := im.s.ReadSnapshot("read the progress of the import", nil, func(r engine.Reader) error {
		row, _, err := engine.GetRow(r, l.key(0), rows.Decode[rows.Cursor])
		l.incarnation, l.cursor = im.s.Incarnation, row.Cursor
		return err
	})
	return l, err
}

// key returns the key of a row that tracks this load. The row with id 0 holds the caller's cursor. Every other row
// describes a range of new record IDs, starting at id, whose postings still have to be counted.
func (l *Loader) key(id uint64) []byte {
	return rows.PeerPosKey(rows.PrefixCursor, rows.ImportCursors, rows.Position(id))
}

// loadAd is a placeholder CID for the load's cursor rows, whose encoding requires an ad.
var loadAd = cid.NewCidV1(cid.Raw, multihash.Multihash{multihash.IDENTITY, 0})

func (l *Loader) set(t *state.Tx, id uint64, row rows.Cursor) error {
	row.Ad = loadAd
	return t.Set(l.key(id), rows.Encode(&row))
}

// runWrite runs fn as a write operation. It returns ErrFailed if the store has recovered from a disk failure since
// the loader was created, because loaded postings may have been lost.
func (l *Loader) runWrite(operation string, fn func() error) error {
	return l.s.Write(operation+" the import", nil, func() error {
		if l.incarnation != l.s.Incarnation {
			return fmt.Errorf("the store recovered from a failure during the import: %w", engine.ErrFailed)
		}
		if err := fn(); err != nil {
			return cmp.Or(l.s.Disk.Err(), err)
		}
		return nil
	})
}

// Cursor returns the point from which to resume the load. This is the cursor that was passed to the last durable
// Put call; all earlier calls are durable too. It is nil if no call is durable yet.
func (l *Loader) Cursor() []byte { return l.cursor }

// Hash returns the keyed hash of a multihash. It is the same in all stores that share an index secret.
func (l *Loader) Hash(mh multihash.Multihash) postings.Hash { return l.s.Index.HashOf(mh) }

// addRecords is the number of records created per transaction. putPostings is the number of postings added at a time,
// before other writers can run.
const (
	addRecords  = 1024
	putPostings = 1 << 16
	recordBytes = 100 // average size of a record, for the free space check
)

// Record is the content that a publisher has advertised for one provider and context ID. A provider must have only one publisher.
type Record struct {
	Publisher peer.ID
	facts.Body
}

// Add creates records, or finds those that an earlier attempt created. For each record, it returns the ID to use in its postings.
func (l *Loader) Add(rs []Record) (ids []uint64, err error) {
	err = l.runWrite("add records to", func() error {
		for part := range slices.Chunk(rs, addRecords) {
			err := l.s.Admit("", len(part)*recordBytes, func() error {
				_, err := l.s.Update(func(t *state.Tx) error {
					made, err := l.add(t, part)
					ids = append(ids, made...)
					return err
				})
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	return ids, err
}

func (l *Loader) add(t *state.Tx, rs []Record) (ids []uint64, err error) {
	var first, last uint64 // range of new IDs whose postings must be counted later
	for _, r := range rs {
		if err := errors.Join(rows.CheckPeer("publisher", r.Publisher), records.CheckRecord(&r.Body)); err != nil {
			return nil, err
		}
		id, isNew, err := records.Import(t, r.Publisher, &r.Body, max(t.Progress(r.Publisher).Mark.Pos, 1))
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
		if isNew {
			first, last = cmp.Or(first, id), id
		}
	}
	if first == 0 {
		return ids, nil
	}
	return ids, l.set(t, first, rows.Cursor{ID: first, Puts: last - first + 1})
}

// Put writes postings, which may be visible to lookups immediately. They can be in any order, but hash order is
// cheaper. Put also stores cursor, which the Cursor method returns after a crash so that the caller can resume. A
// cursor is limited to MaxCursorBytes. A nil cursor keeps the previous one.
func (l *Loader) Put(ps []postings.Posting, cursor []byte) error {
	if len(cursor) > rows.MaxCursorBytes {
		return fmt.Errorf("cursor of %d bytes: %w", len(cursor), rows.ErrInvalid)
	}
	return l.runWrite("put postings into", func() error {
		for part := range slices.Chunk(ps, min(putPostings, l.s.Quota.StepBytes()/len(postings.Hash{}))) {
			err := l.s.Admit("", len(part)*len(postings.Hash{}), func() error {
				number, err := l.s.LoadPostings(part)
				l.newest.number = max(l.newest.number, number)
				return err
			})
			if err != nil {
				return err
			}
			l.s.Metrics.Puts.Add(float64(len(part)))
		}
		if cursor != nil {
			l.newest.cursor = bytes.Clone(cursor)
		}
		if l.next.cursor == nil {
			l.next, l.newest.cursor = l.newest, nil
		}
		if l.next.cursor == nil || l.next.number > l.s.Index.Loaded() {
			return nil
		}
		return l.storeCursor()
	})
}

// storeCursor stores the next cursor, whose postings must already be durable.
func (l *Loader) storeCursor() error {
	if l.next.cursor == nil {
		return nil
	}
	_, err := l.s.Update(func(t *state.Tx) error { return l.set(t, 0, rows.Cursor{ID: 1, Cursor: l.next.cursor}) })
	if err == nil {
		l.cursor, l.next.cursor = l.next.cursor, nil
	}
	return err
}

// Flush returns when all preceding calls to Add and Put are durable.
func (l *Loader) Flush() error {
	return l.runWrite("flush", func() error {
		if err := l.s.Index.Flush(context.Background()); err != nil {
			return err
		}
		if l.newest.cursor != nil {
			l.next, l.newest.cursor = l.newest, nil
		}
		return errors.Join(l.storeCursor(), l.s.Syncer.Sync())
	})
}

// End flushes the load, counts the postings of its records, and deletes its cursor.
func (l *Loader) End() error {
	if err := l.Flush(); err != nil {
		return err
	}
	return l.runWrite("end", func() error {
		if err := l.countPostings(); err != nil {
			return err
		}
		_, err := l.s.Update(func(t *state.Tx) error { return t.Delete(l.key(0)) })
		return errors.Join(err, l.s.Syncer.Sync())
	})
}

// countPostings counts the postings of the records that have not been counted yet. It scans the whole index
// once, and uses four bytes of memory per record.
func (l *Loader) countPostings() error {
	var parts []rows.Cursor
	err := engine.Scan(l.s.Rows, l.key(1), rows.KeyEnd(rows.PeerKey(rows.PrefixCursor, rows.ImportCursors)), func(_, v []byte) error {
		row, err := rows.Decode[rows.Cursor](v)
		parts = append(parts, row)
		return err
	})
	if err != nil || len(parts) == 0 {
		return err
	}
	first, last := parts[0].ID, parts[len(parts)-1]
	counts := make([]uint32, last.ID+last.Puts-first)
	ours := func(id uint64) bool { return id-first < uint64(len(counts)) }
	var ps []postings.Posting
	for from, more := (postings.Hash{}), true; more; more = from != (postings.Hash{}) {
		if ps, from, err = l.s.Index.AppendRecent(ps[:0], from, putPostings, first, ours); err == nil {
			err = l.s.Disk.Err()
		}
		if err != nil {
			return err
		}
		for _, p := range ps {
			counts[p.ID-first]++
		}
	}
	for _, part := range parts {
		_, err := l.s.Update(func(t *state.Tx) error {
			for id := part.ID; id < part.ID+part.Puts; id++ {
				if n := counts[id-first]; n > 0 {
					if err := records.CountImported(t, id, uint64(n)); err != nil {
						return err
					}
				}
			}
			return t.Delete(l.key(part.ID))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
