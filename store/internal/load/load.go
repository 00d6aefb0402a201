package load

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

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Loader loads records and their postings into a store. Call Add for records and then Put for their postings, as often
// as needed and in any order of records, and finally call End. A Loader is not safe for concurrent use.
//
// A call that fails with ErrFrozen or ErrNoSpace can be retried later, even if it was partly applied. After ErrFailed,
// the caller must restart the load.
//
// A load is not atomic. After a crash, a record can have the metadata that Add has written, and lack the postings. The
// caller must therefore claim the content, for example with [Bulk.Filled], only after Flush or End has returned.
//
// Postings bypass the write-ahead log: they go directly to the index's memtable, and
// reach the disk with its next flush. The cursor that is passed to Put is stored only after the postings of that call
// are durable. After a crash, the load can therefore resume from the last stored cursor.
type Loader struct {
	s           *state.State
	name        string
	incarnation uint64        // value of DB.Incarnation when the loader was created
	peers       uint32        // first unallocated peer number when the load started; 0 if unknown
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

// Loader starts a bulk load, or resumes the unfinished load with the same name. At most one Loader per name may be
// in use at a time.
//
// The store treats a publisher's loaded content as if it came from a single old advertisement. That is the newest
// advertisement of the requested backfill (Revisit.Fill), or the publisher's checkpoint if no backfill was
// requested. Removals and updates in newer advertisements therefore take precedence, whether they arrive before or
// after the load. To load while the publisher's advertisements are being applied, request the backfill first, so
// that the store remembers the removals in those advertisements.
//
// Loading is idempotent. Content that an operator has removed since the load started stays removed.
func (c Store) Loader(name string) (*Loader, error) {
	if err := c.s.CheckRanges(); err != nil {
		return nil, err
	}
	if name == "" || len(name) > rows.MaxLoadName {
		return nil, fmt.Errorf("the name of the bulk load has %d bytes, want 1 to %d: %w", len(name), rows.MaxLoadName, rows.ErrInvalid)
	}
	l := &Loader{s: c.s, name: name}
	begin := func(t *state.Tx) error {
		c.s.Dead.SetLoading(name, true)
		l.incarnation = c.s.Incarnation
		row, known, err := engine.GetRow(t.Batch, l.key(0), rows.Decode[rows.Cursor])
		l.cursor = row.Cursor
		l.peers = uint32(row.Puts)
		if err != nil || known {
			return err
		}
		l.peers = t.Totals.LastPeer + 1
		return l.setCursor(t, nil)
	}
	if err := c.s.Write("begin load "+name, nil, func() error { _, err := c.s.Update(begin); return err }); err != nil {
		return nil, err
	}
	return l, nil
}

// key returns the key of a row that tracks this load. The row with id 0 holds the caller's cursor. Every other row
// describes a range of new record IDs, starting at id, whose postings still have to be counted.
func (l *Loader) key(id uint64) []byte {
	return rows.PeerPosKey(rows.PrefixCursor, rows.Load(l.name), rows.Position(id))
}

// loadAd is a placeholder CID for the load's cursor rows, whose encoding requires an ad.
var loadAd = cid.NewCidV1(cid.Raw, multihash.Multihash{multihash.IDENTITY, 0})

func (l *Loader) set(t *state.Tx, id uint64, row rows.Cursor) error {
	row.Ad = loadAd
	_, err := chains.SetCursor(t, rows.Load(l.name), rows.Position(id), row)
	return err
}

// setCursor writes the row that holds the caller's cursor.
func (l *Loader) setCursor(t *state.Tx, cursor []byte) error {
	return l.set(t, 0, rows.Cursor{ID: 1, Puts: uint64(l.peers), Cursor: cursor})
}

func (l *Loader) drop(t *state.Tx, id uint64) error {
	_, err := chains.DropCursor(t, rows.Load(l.name), rows.Position(id))
	return err
}

// runWrite runs fn as a write operation. It returns ErrFailed if the store has recovered from a disk failure since
// the loader was created, because loaded postings may have been lost.
func (l *Loader) runWrite(operation string, fn func() error) error {
	return l.s.Write(operation+" load "+l.name, nil, func() error {
		if l.incarnation != l.s.Incarnation {
			return fmt.Errorf("the store recovered from a failure during the bulk load; start the load again: %w", engine.ErrFailed)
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

// Add creates records, or finds the records that an earlier attempt created. For each record, it returns the ID to
// use in that record's postings. An ID of 0 means that the record has been removed, and Put skips its postings. The
// IDs are valid only for this Loader, so a resumed load must add its records again.
func (l *Loader) Add(rs []exchange.LoadRecord) (ids []uint64, err error) {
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

func (l *Loader) add(t *state.Tx, rs []exchange.LoadRecord) (ids []uint64, err error) {
	var first, last uint64 // range of new IDs whose postings must be counted later
	for _, r := range rs {
		removed, err := l.wasRemoved(t, r.Provider)
		id, made := uint64(0), false
		if err == nil && !removed {
			id, made, err = records.Load(t, r)
		}
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
		if made && r.Multihashes == 0 {
			first, last = cmp.Or(first, id), id
		}
	}
	if first == 0 {
		return ids, nil
	}
	return ids, l.set(t, first, rows.Cursor{ID: first, Puts: last - first + 1})
}

// Removed reports whether an operator has removed the provider since the load started.
func (l *Loader) Removed(provider peer.ID) (removed bool, err error) {
	err = l.runWrite("look for a removed provider of", func() error {
		return l.s.Read(func(t *state.Tx) (err error) {
			removed, err = l.wasRemoved(t, provider)
			return err
		})
	})
	return removed, err
}

// wasRemoved reports whether a provider has been removed since the load started. A removal gives the provider a new peer number, and
// numbers are allocated in ascending order. The removal therefore happened during the load if the provider's current number differs from
// its original one, and was not yet allocated when the load started (l.peers).
func (l *Loader) wasRemoved(t *state.Tx, provider peer.ID) (bool, error) {
	first, err := t.Number(provider)
	now, nowErr := t.ProviderNumber(provider)
	return now != first && now >= l.peers && l.peers > 0, errors.Join(err, nowErr)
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
			l.s.AwaitFollowers()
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
		return l.s.TryWithoutTruncation(l.storeCursor)
	})
}

// storeCursor stores the next cursor, whose postings must already be durable. It must run within WithoutTruncation, so that the
// store's Checkpoint method cannot run concurrently and copy the cursor without its postings.
func (l *Loader) storeCursor() error {
	if l.next.cursor == nil {
		return nil
	}
	err := l.s.UpdateWithoutWaiting(func(t *state.Tx) error { return l.setCursor(t, l.next.cursor) })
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
		return l.s.WithoutTruncation(func() error {
			if l.newest.cursor != nil {
				l.next, l.newest.cursor = l.newest, nil
			}
			return errors.Join(l.storeCursor(), l.s.Syncer.Sync())
		})
	})
}

// End flushes the load, counts the postings of records that were added without a count, and deletes the load's name
// and cursor.
func (l *Loader) End() error {
	if err := l.Flush(); err != nil {
		return err
	}
	return l.runWrite("end", func() error {
		l.s.Dead.SetLoading(l.name, false)
		if err := l.countPostings(); err != nil {
			return err
		}
		_, err := l.s.Update(func(t *state.Tx) error { return l.drop(t, 0) })
		return errors.Join(err, l.s.Syncer.Sync())
	})
}

// countPostings counts the postings of the records that were added without a multihash count. It scans the whole index
// once, and uses four bytes of memory per record.
func (l *Loader) countPostings() error {
	var parts []rows.Cursor
	err := engine.Scan(l.s.Rows, l.key(1), rows.KeyEnd(rows.PeerKey(rows.PrefixCursor, rows.Load(l.name))), func(_, v []byte) error {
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
					if err := records.CountLoaded(t, id, uint64(n)); err != nil {
						return err
					}
				}
			}
			return l.drop(t, part.ID)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
