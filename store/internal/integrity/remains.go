package integrity

import (
	"bytes"
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/wal"
)

// salvagedRows is the set of rows salvaged from a damaged store, indexed by key. It covers publishers, their addresses
// and roles, and the policy.
type salvagedRows map[string]rowVersion

// rowVersion is the newest known value of a key.
type rowVersion struct {
	seq   uint64
	value []byte // nil if the row was deleted
}

func (r salvagedRows) peerRow(prefix byte, p peer.ID) []byte {
	return r[string(rows.PeerKey(prefix, p))].value
}

// publishers returns the set of publishers that appear in any salvaged row.
func (r salvagedRows) publishers() map[peer.ID]bool {
	ps := make(map[peer.ID]bool)
	for key, v := range r {
		if p, err := rows.ParsePeerKey(key[0], []byte(key)); v.value != nil && err == nil && rows.CheckPeer("publisher", p) == nil {
			ps[p] = true
		}
	}
	return ps
}

// keepIfNewer stores a version of a row, unless a newer version is already known.
func (r salvagedRows) keepIfNewer(key []byte, seq uint64, kind pebble.InternalKeyKind, value []byte) {
	if seq < r[string(key)].seq {
		return
	}
	v := rowVersion{seq: seq}
	if kind == pebble.InternalKeyKindSet {
		v.value = append([]byte{}, value...)
	}
	r[string(key)] = v
}

// salvagedPrefixes lists the prefixes of the rows that are salvaged.
var salvagedPrefixes = []byte{rows.PrefixPublisher, rows.PrefixProgress, rows.PrefixAssignment, rows.KeyPolicy[0]}

// salvageRows salvages rows from a damaged store without opening the database. It reads each sstable directly, and then
// reads the log. It skips anything that is unreadable.
func salvageRows(c engine.Config) (salvagedRows, error) {
	s := engine.New(c)
	s.Disk = s.NewDisk()
	left := make(salvagedRows)
	dir := c.FS.PathJoin(c.Dir, "rows")
	names, err := c.FS.List(dir)
	if err != nil && !database.IsDamage(err) {
		return nil, err
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".sst") {
			continue
		}
		if err := readTable(s, c.FS.PathJoin(dir, name), left); err != nil {
			c.Logger.Warn("skipping all or part of a table", "table", name, "err", err)
		}
	}
	if err := readLog(c, left); err != nil {
		c.Logger.Warn("skipping all or part of the log", "err", err)
	}
	return left, nil
}

func readTable(s *engine.DB, path string, left salvagedRows) (err error) {
	r, err := database.OpenTable(s.PebbleOptions(), path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for _, prefix := range salvagedPrefixes {
		for kv := it.SeekGE([]byte{prefix}, 0); kv != nil && kv.K.UserKey[0] == prefix; kv = it.Next() {
			value, _, err := kv.Value(nil)
			if err != nil {
				break // the iterator's Error method returns this error at the end of the function
			}
			left.keepIfNewer(kv.K.UserKey, uint64(kv.K.SeqNum()), kv.K.Kind(), value)
		}
	}
	return it.Error()
}

func readLog(c engine.Config, left salvagedRows) error {
	seq := uint64(1) << 60 // higher than any sequence number in an sstable
	logConfig := wal.Config{FS: c.FS, Dir: c.FS.PathJoin(c.Dir, "log"), Logger: c.Logger}
	return wal.Salvage(logConfig, func(pos wal.Pos, kind byte, payload []byte) error {
		if kind != engine.KindRows || len(payload) < 8 {
			return nil
		}
		var b pebble.Batch
		if err := b.SetRepr(bytes.Clone(payload[8:])); err != nil {
			return engine.CorruptFrame(pos)
		}
		for r := b.Reader(); ; {
			kind, key, value, ok, err := r.Next()
			if err != nil || !ok {
				return err
			}
			seq++
			if len(key) > 0 && bytes.IndexByte(salvagedPrefixes, key[0]) >= 0 {
				left.keepIfNewer(key, seq, kind, value)
			}
		}
	})
}
