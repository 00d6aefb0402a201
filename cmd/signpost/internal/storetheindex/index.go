package storetheindex

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	_ "github.com/multiformats/go-multihash/register/blake3" // the hash function of record IDs
)

// The first byte of an index key identifies its type.
const (
	keyMultihash = 1 // multihash → log of record IDs; see idsOf
	keyRecord    = 2 // ID → provider, context ID and metadata
	keyContext   = 6 // hashes of provider and context ID → token (see ID)
)

// halfID is the length in bytes of each half of an ID.
const halfID = 10

// ID identifies a record. Its first half is a hash of the provider. Its second half, the token, stands for the context
// ID. The token is a hash of the context ID, unless a keyContext entry holds a different one.
type ID [2 * halfID]byte

// Record is the index entry for one provider and context ID.
type Record struct {
	ID                  ID
	Provider            peer.ID
	ContextID, Metadata []byte
}

// Records calls fn for each live record, in ID order. fn must not retain the slices.
func (d *Dir) Records(fn func(Record) error) error {
	return d.scanRange(Key{keyRecord}, Key{keyRecord + 1}, func(key Key, value []byte) error {
		r, ok := decodeRecord(key[1:], value)
		if !ok {
			d.UndecodedRecords.Add(1)
			return nil
		}
		// Newer versions of storetheindex give a record a new token (the second half of its ID) if its context ID is
		// removed and then added again. Only the record with the current token is live.
		id := idOf(r.Provider, r.ContextID)
		token, err := d.get(keyContext, id[:])
		if token != nil {
			copy(id[halfID:], token)
		}
		if err != nil || r.ID != id {
			return err
		}
		return fn(r)
	})
}

// scanRange calls fn with each index key in the range [from, end), and with its value. The callback must not retain
// either slice.
func (d *Dir) scanRange(from, end Key, fn func(key Key, value []byte) error) error {
	it, err := d.index.iterate(from, end)
	if err != nil {
		return explain(d.paths[1], err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return explain(d.paths[1], errors.Join(err, it.Close()))
		}
		if err := fn(it.Key(), value); err != nil {
			return errors.Join(err, it.Close())
		}
	}
	return explain(d.paths[1], errors.Join(it.Error(), it.Close()))
}

// get returns the value of an index key, or nil if the key does not exist.
func (d *Dir) get(kind byte, key []byte) ([]byte, error) {
	value, closer, err := d.index.Get(append([]byte{kind}, key...))
	if notFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, explain(d.paths[1], err)
	}
	return append([]byte{}, value...), closer.Close()
}

func decodeRecord(id, value []byte) (r Record, ok bool) {
	fields := [3][]byte{}
	for i := range fields {
		n, size := binary.Uvarint(value)
		if size <= 0 || n > uint64(len(value)-size) {
			return r, false
		}
		fields[i], value = value[size:size+int(n)], value[size+int(n):]
	}
	provider, err := peer.IDFromBytes(fields[0])
	if err != nil || len(id) != len(r.ID) || len(value) > 0 {
		return r, false
	}
	return Record{ID(id), provider, fields[1], fields[2]}, true
}

// idOf returns the record ID for a provider and context ID, assuming that the context was never removed.
func idOf(provider peer.ID, contextID []byte) ID {
	return ID(append(hash([]byte(provider)), hash(contextID)...))
}

func hash(b []byte) []byte {
	mh, err := multihash.Sum(b, multihash.BLAKE3, halfID)
	if err != nil {
		panic(err) // unreachable: BLAKE3 is registered
	}
	return mh[len(mh)-halfID:]
}

// Multihashes calls fn for each multihash in [from, end), with the IDs of its records. The records may no longer
// exist. If the IDs cannot be decoded, it calls undecoded instead. The functions must not retain the slices.
func (d *Dir) Multihashes(from, end Key, undecoded func(mh Key), fn func(mh Key, ids []ID) error) error {
	var ids []ID
	return d.scanRange(from, end, func(key Key, value []byte) error {
		if !key.valid() {
			return nil // not a multihash; storetheindex's health check writes such keys
		}
		ok := false
		if ids, ok = idsOf(value, ids[:0]); !ok {
			undecoded(key)
			return nil
		}
		return fn(key, ids)
	})
}

// idsOf decodes the value that is stored for a multihash, and appends the IDs of the multihash's current records to
// ids. It reports whether the value is valid. The value is a log with one entry for each time that the multihash was
// added to or removed from a record:
//
//	02 ID      added
//	05 ID      removed
//	03 02 ID   removed (older encoding)
//
// An entry may be preceded by a varint, which is the length of one or more entries and is ignored. The last entry for
// an ID wins.
func idsOf(value []byte, ids []ID) ([]ID, bool) {
	type piece struct {
		id ID
		in bool
	}
	var few [4]piece
	all := few[:0]
	for len(value) > 0 {
		kind, skip := value[0], 1
		if kind == 3 {
			skip = 2
		} else if kind >= 1+byte(len(ID{})) {
			_, size := binary.Uvarint(value)
			if size <= 0 {
				return ids, false
			}
			value = value[size:]
			continue
		}
		if (kind != 2 && kind != 3 && kind != 5) || len(value) < skip+len(ID{}) {
			return ids, false
		}
		all = append(all, piece{ID(value[skip:]), kind == 2})
		value = value[skip+len(ID{}):]
	}
	slices.SortStableFunc(all, func(a, b piece) int { return bytes.Compare(a.id[:], b.id[:]) })
	for i, p := range all {
		if p.in && (i+1 == len(all) || all[i+1].id != p.id) {
			ids = append(ids, p.id)
		}
	}
	return ids, true
}

// RecordsOf returns the records for a multihash, in the same way as a lookup in storetheindex.
func (d *Dir) RecordsOf(mh multihash.Multihash) (all []Record, err error) {
	value, err := d.get(keyMultihash, mh)
	if err != nil {
		return nil, err
	}
	ids, _ := idsOf(value, nil)
	for _, id := range ids {
		value, err := d.get(keyRecord, id[:])
		if err != nil {
			return nil, err
		}
		if r, ok := decodeRecord(id[:], value); ok {
			all = append(all, r)
		}
	}
	return all, nil
}

// Key is a key in the multihash part of the index. It is either the key of a multihash or the bound of a key range.
type Key []byte

// Multihash returns the multihash in k. The result aliases k.
func (k Key) Multihash() multihash.Multihash { return multihash.Multihash(k[1:]) }

func (k Key) valid() bool {
	n, _, err := multihash.MHFromBytes(k[1:])
	return err == nil && n == len(k)-1
}

// Places returns the 17 boundaries that divide the multihash keys into 16 partitions. Nearly all multihashes are
// SHA-256, so splitting on the first hex digit of the digest gives partitions of similar size.
func Places() []Key {
	places := []Key{{keyMultihash}}
	for digit := byte(1); digit < 16; digit++ {
		places = append(places, Key{keyMultihash, multihash.SHA2_256, 32, digit << 4})
	}
	return append(places, Key{keyMultihash + 1})
}

// Left estimates the bytes on disk that remain to be read, given the current position in each partition.
func (d *Dir) Left(places []Key) (left uint64) {
	for n, end := range Places()[1:] {
		if bytes.Compare(places[n], end) < 0 {
			bytes, _ := d.index.EstimateDiskUsage(places[n], end) // fails only if the store is closed
			left += bytes
		}
	}
	return left
}

// Sample returns up to n distinct multihashes, chosen at random.
func (d *Dir) Sample(n int) (sample [][]byte, err error) {
	it, err := d.index.iterate(Key{keyMultihash}, Key{keyMultihash + 1})
	if err != nil {
		return nil, explain(d.paths[1], err)
	}
	for range n {
		key := binary.BigEndian.AppendUint64(Key{keyMultihash, multihash.SHA2_256, 32}, rand.Uint64())
		if it.SeekGE(key) && Key(it.Key()).valid() {
			sample = append(sample, bytes.Clone(it.Key()[1:]))
		}
	}
	slices.SortFunc(sample, bytes.Compare)
	return slices.CompactFunc(sample, bytes.Equal), explain(d.paths[1], errors.Join(it.Error(), it.Close()))
}
