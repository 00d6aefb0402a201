package engine

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// Tx is a transaction on the row database. It reads its own writes and is applied as one atomic batch. It may
// be used only within DB.Transact.
type Tx struct {
	Batch   *Batch
	ids     idAllocator
	Totals  rows.Totals
	applied []func() // in-memory updates to run after the batch is applied
	Dead    []uint64 // record IDs that the transaction removes
	Records []uint64 // IDs of the record rows that the transaction modifies
	// Peers lists the publishers and providers whose state the transaction changes, for DB.ChangeLog. It may have duplicates.
	Peers []peer.ID

	providers []peer.ID // providers whose registry entry or extended providers the transaction modifies
}

// Batch holds uncommitted writes. Reads see these writes on top of the database.
type Batch struct {
	*pebble.Batch
	db *pebble.DB
}

// NewBatch returns an empty batch.
func (s *DB) NewBatch() *Batch { return &Batch{s.Rows.NewIndexedBatch(), s.Rows} }

// Get reads a row. If the batch is empty, it reads directly from the database, which saves Pebble from creating
// two iterators.
func (b *Batch) Get(key []byte) ([]byte, io.Closer, error) {
	if b.Empty() {
		return b.db.Get(key)
	}
	return b.Batch.Get(key)
}

// Begin starts a transaction. Begin and Commit must be called within one call to Transact.
func (s *DB) Begin(t *Tx) error {
	if err := s.Disk.Err(); err != nil {
		// Refuse to start after a disk failure. DB.quiesce relies on this to wait for the last transaction.
		return err
	}
	t.Batch, t.ids, t.Totals = s.NewBatch(), s.ids, s.totals
	return nil
}

// Commit applies a transaction as one batch and returns its sequence number. The result is visible immediately,
// and becomes durable with the next sync. If err is not nil, Commit discards the transaction and returns err.
func (s *DB) Commit(t *Tx, err error) (Seq, error) {
	if err == nil && t.Totals != s.totals {
		err = t.Set([]byte(rows.KeyTotals), rows.Encode(&t.Totals))
	}
	if err != nil {
		return 0, errors.Join(err, t.Batch.Close())
	}
	s.Changes.Add(1)
	defer s.Changes.Add(1)
	s.RecordLog.add(t.Records)
	err = s.apply(t.Batch.Batch)
	// Invalidate caches even after an error, because the batch may have been applied although the disk has failed.
	s.RecordLog.appliedEnd.Store(s.RecordLog.startedEnd.Load())
	for _, id := range t.providers {
		s.ProviderVersions.invalidate(id)
	}
	if err != nil {
		return 0, err
	}
	s.view.Lock()
	s.ids, s.totals = t.ids, t.Totals
	for _, f := range t.applied {
		f()
	}
	s.view.Unlock()
	s.ChangeLog.Note(t.Peers...)
	return s.Syncer.noteCommit(t.Dead, t.Peers), nil
}

// apply logs, applies and closes a batch. A disk failure may be reported only by the next call. The caller must
// hold s.txMu.
func (s *DB) apply(b *pebble.Batch) error {
	n := b.Len()
	if err := cmp.Or(s.logRows(b), b.Close(), s.Disk.Err()); err != nil {
		return fmt.Errorf("write batch: %w", err)
	}
	s.Syncer.noteWrite(n)
	return nil
}

// After registers f to run after the transaction is applied. f runs with the transaction lock and the view lock held.
func (t *Tx) After(f func()) { t.applied = append(t.applied, f) }

func (t *Tx) Set(key, value []byte) error {
	t.noteModified(key)
	return t.Batch.Set(key, value, nil)
}

func (t *Tx) Delete(key []byte) error {
	t.noteModified(key)
	return t.Batch.Delete(key, nil)
}

// noteModified remembers the record or peer that a modified key belongs to, so that Commit can invalidate caches.
func (t *Tx) noteModified(key []byte) {
	switch key[0] {
	case rows.PrefixRecord:
		id, _ := rows.ParseIDKey(rows.PrefixRecord, key)
		t.Records = append(t.Records, id)
	case rows.PrefixProvider, rows.PrefixExtended:
		t.providers = append(t.providers, rows.PeerOfKey(key))
		t.notePeer(key)
	}
}

// notePeer adds the peer of a key to t.Peers.
func (t *Tx) notePeer(key []byte) {
	if n := len(t.Peers); n == 0 || !rows.KeyHasPeer(key, t.Peers[n-1]) {
		t.Peers = append(t.Peers, rows.PeerOfKey(key))
	}
}

// DeletePrefix deletes all rows whose keys have the given prefix.
func (t *Tx) DeletePrefix(prefix []byte) error {
	t.noteModified(prefix)
	// After each range deletion, the next read sorts all range deletions in the memtable, so avoid needless ones. If the rows are
	// unreadable, they must still be deleted.
	if some, err := HasPrefix(t.Batch, prefix); err == nil && !some {
		return nil
	}
	return t.Batch.DeleteRange(prefix, rows.KeyEnd(prefix), nil)
}

// Put writes a row for peer p.
func (t *Tx) Put(p peer.ID, row rows.PeerRow) error { return t.Set(rows.Key(row, p), rows.Encode(row)) }

func (t *Tx) Has(key []byte) (bool, error) { return Has(t.Batch, key) }

func (t *Tx) SetOrDelete(key []byte, set bool, value []byte) error {
	if set {
		return t.Set(key, value)
	}
	return t.Delete(key)
}
