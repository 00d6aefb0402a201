package engine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/wal"
)

// The two databases share one write-ahead log, which orders rows and postings relative to each other. A crash leaves a
// prefix of the log, so if a publisher's checkpoint (progress mark) survives, the postings of the ads up to that
// checkpoint survive too. There are two kinds of frame:
//
//	KindRows      8-byte sequence number, Pebble batch
//	kindPostings  8-byte record ID, hashes of 10 bytes each
//
// The row database has no log of its own. Each batch stores its sequence number under KeyLogSeq, which tells
// replay where to resume. The index tracks the log position up to which it has flushed
// (postings.Index.Flushed).

const (
	KindRows     = 1
	kindPostings = 2

	// hashesPerFrame limits a frame of postings to about 2.5 MiB.
	hashesPerFrame = 1 << 18
)

// errLogIncomplete means that the log cannot be replayed on top of the sstables, because it starts too late or ends too
// early.
var errLogIncomplete = fmt.Errorf("files are missing or truncated: %w", rows.ErrCorrupt)

func (s *DB) logConfig() wal.Config {
	cfg := wal.Config{FS: s.Disk, Dir: s.Disk.PathJoin(s.Config.Dir, logDir), Before: wal.Pos(s.durablePos.Load()),
		SegmentBytes: min(s.Config.LogBytes/logSegments, 64<<20), Logger: s.Config.Logger}
	if s.damaged != nil {
		cfg.Dir += newLog
	}
	return cfg
}

// CorruptFrame returns the error for a malformed log frame at pos.
func CorruptFrame(pos wal.Pos) error { return fmt.Errorf("log frame at %d: %w", pos, rows.ErrCorrupt) }

// logRows appends a batch to the log and applies it to the row database. The caller must hold s.txMu, so that
// batches are logged in the order in which they are applied.
func (s *DB) logRows(b *pebble.Batch) error {
	seq := s.rowSeq + 1
	if err := b.Set([]byte(rows.KeyLogSeq), binary.BigEndian.AppendUint64(nil, seq), nil); err != nil {
		return err
	}
	var head [8]byte
	binary.BigEndian.PutUint64(head[:], seq)
	if _, err := s.Log.Append(KindRows, head[:], b.Repr()); err != nil {
		return err
	}
	s.Quota.written.Add(int64(b.Len()))
	s.rowSeq = seq
	return s.Rows.Apply(b, pebble.NoSync)
}

// LastBatch returns the number of the last batch that has been applied to the rows. The numbers rise until the databases are reopened.
// The caller must hold the transaction lock, unless no transaction can run.
func (s *DB) LastBatch() uint64 { return s.rowSeq }

// LastBatchIn returns the result that LastBatch had when a snapshot was taken.
func LastBatchIn(snapshot Reader) (uint64, error) {
	batch, _, err := GetRow(snapshot, []byte(rows.KeyLogSeq), rows.DecodeSeq)
	return batch, err
}

// LogPostings appends the hashes for one record ID to the log and adds them to the index. It blocks while the
// index's memtables are full. If the quota has room for only some of the hashes, it returns ErrFrozen.
func (s *DB) LogPostings(id uint64, hs []postings.Hash) error {
	var head [8]byte
	binary.BigEndian.PutUint64(head[:], id)
	for frame := range slices.Chunk(hs, min(hashesPerFrame, s.Quota.StepBytes()/len(postings.Hash{}))) {
		if err := s.Quota.PutContent(func() error { return s.putLogged(id, head[:], frame) }); err != nil {
			return err
		}
		s.Syncer.noteWrite(len(frame) * len(postings.Hash{}))
	}
	return nil
}

func (s *DB) putLogged(id uint64, head []byte, hs []postings.Hash) error {
	s.posting.Lock()
	defer s.posting.Unlock()
	pos, err := s.Log.Append(kindPostings, head, postings.HashBytes(hs))
	if err != nil {
		return err
	}
	s.Quota.written.Add(int64(len(hs) * len(postings.Hash{})))
	err = s.Index.Put(uint64(pos), id, hs)
	s.Watches.countPostings(hs) // even a failed Index.Put may have added some postings
	if err != nil {
		return err
	}
	s.tail.add(hs)
	return nil
}

// LoadPostings adds postings to the index without logging them, skipping those of removed records. They are
// durable once Index.Loaded reaches the returned number. LoadPostings blocks while the index's memtables are
// full. The caller must call AwaitFollowers first.
func (s *DB) LoadPostings(ps []postings.Posting) (number uint64, err error) {
	gone := func(p postings.Posting) bool { return p.ID == 0 || s.Dead.has(p.ID) }
	if slices.ContainsFunc(ps, gone) {
		ps = slices.DeleteFunc(slices.Clone(ps), gone)
	}
	if number, err = s.Index.Load(ps); err != nil {
		return 0, err
	}
	bytes := int64(len(ps) * len(postings.Hash{}))
	s.Quota.loaded.Add(bytes)
	s.Quota.written.Add(bytes)
	var buffer [1024]postings.Hash
	for part := range slices.Chunk(ps, len(buffer)) {
		hs := buffer[:len(part)]
		for i := range part {
			hs[i] = part[i].Hash
		}
		s.Watches.countPostings(hs)
		s.tail.add(hs)
	}
	return number, s.Disk.Err()
}

// replayRows applies the logged batches that are missing from the row database.
func (s *DB) replayRows() (err error) {
	if s.rowSeq, _, err = GetRow(s.Rows, []byte(rows.KeyLogSeq), rows.DecodeSeq); err != nil {
		return inPart("rows", err)
	}
	inTables, last, from := s.rowSeq, uint64(0), wal.Pos(0)
	if inTables == 0 {
		from = 1 // no rows were flushed to sstables, so the log must be complete from its first position
	}
	err = s.replay(from, func(pos wal.Pos, kind byte, payload []byte) error {
		if kind != KindRows {
			return nil
		}
		if len(payload) < 8 {
			return CorruptFrame(pos)
		}
		seq := binary.BigEndian.Uint64(payload)
		last = seq
		if seq <= s.rowSeq {
			return nil
		}
		if seq != s.rowSeq+1 {
			return fmt.Errorf("rows %d after %d: %w", seq, s.rowSeq, CorruptFrame(pos))
		}
		b := s.Rows.NewBatch()
		if err := b.SetRepr(append([]byte(nil), payload[8:]...)); err != nil {
			return errors.Join(CorruptFrame(pos), err, b.Close())
		}
		if err := s.Rows.Apply(b, pebble.NoSync); err != nil {
			return err
		}
		s.rowSeq = seq
		return b.Close()
	})
	missing := last < inTables && (last > 0 || s.Log.Next() == 1)
	switch {
	case inTables == 0 && errors.Is(err, wal.ErrMissing), s.rowSeq == 0 && s.damaged != nil:
		return inPart("rows", fmt.Errorf("all tables are missing: %w", rows.ErrCorrupt))
	case err == nil && missing && s.damaged == nil:
		return inPart("log", errLogIncomplete)
	}
	return err
}

// replayPostings adds the logged postings that the index had not flushed.
func (s *DB) replayPostings() error {
	var hs []postings.Hash
	return s.replay(wal.Pos(s.Index.Flushed()+1), func(pos wal.Pos, kind byte, payload []byte) error {
		if kind != kindPostings || uint64(pos) <= s.Index.Flushed() {
			return nil
		}
		if len(payload) < 8 || (len(payload)-8)%len(postings.Hash{}) != 0 {
			return CorruptFrame(pos)
		}
		id := binary.BigEndian.Uint64(payload)
		hs = hs[:0]
		for raw := payload[8:]; len(raw) > 0; raw = raw[len(postings.Hash{}):] {
			hs = append(hs, postings.Hash(raw))
		}
		return s.Index.Put(uint64(pos), id, hs)
	})
}

// replay calls fn for each log frame, starting at the given position. It fails if the log no longer contains that
// position. If the position is 0, it replays all frames that remain in the log.
func (s *DB) replay(from wal.Pos, fn func(pos wal.Pos, kind byte, payload []byte) error) error {
	if s.damaged != nil {
		return s.replayDamaged(fn)
	}
	err := s.Log.Replay(from, fn)
	if errors.Is(err, wal.ErrMissing) {
		err = errors.Join(errLogIncomplete, err)
	}
	return inPart("log", err)
}
