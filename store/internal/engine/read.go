package engine

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// These aliases let the layers above avoid importing Pebble.
type (
	// Reader is a view of the rows: the live database, a snapshot, or a transaction's batch.
	Reader = pebble.Reader
	// Snapshot is a point-in-time view of the rows.
	Snapshot = pebble.Snapshot
)

// GetRow reads and decodes one row.
func GetRow[T any](r pebble.Reader, key []byte, decode func([]byte) (T, error)) (row T, ok bool, err error) {
	value, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return row, false, nil
	}
	if err != nil {
		return row, false, err
	}
	row, err = decode(value)
	if err != nil {
		err = fmt.Errorf("row %q: %w", key, err)
	}
	return row, err == nil, errors.Join(err, closer.Close())
}

// Get reads the row of type T that belongs to the peer p. If there is no such row, it returns the zero value and ok is
// false.
func Get[T any, P interface {
	*T
	rows.PeerRow
}](r Reader, p peer.ID) (row T, ok bool, err error) {
	return GetRow(r, rows.Key(P(nil), p), rows.Decode[T, P])
}

// Each calls fn for every row of type T, in key order. fn can return ErrStop to stop early.
func Each[T any, P interface {
	*T
	rows.PeerRow
}](r Reader, fn func(peer.ID, T) error) error {
	prefix := rows.Key(P(nil), "")[0]
	return ScanPrefix(r, []byte{prefix}, func(k, v []byte) error {
		p, err := rows.ParsePeerKey(prefix, k)
		if err != nil {
			return err
		}
		row, err := rows.Decode[T, P](v)
		if err != nil {
			return err
		}
		return fn(p, row)
	})
}

// ErrStop is returned by a callback to stop a scan early. The scan then returns nil.
var ErrStop = errors.New("stop")

// Scan calls fn for each row with start ≤ key < end, in ascending order. The key and value are valid only
// during the call. fn can return ErrStop to stop early.
func Scan(r pebble.Reader, start, end []byte, fn func(key, value []byte) error) error {
	return scan(r, start, end, (*pebble.Iterator).First, (*pebble.Iterator).Next, fn)
}

// ScanBack is like Scan, but iterates in descending order.
func ScanBack(r pebble.Reader, start, end []byte, fn func(key, value []byte) error) error {
	return scan(r, start, end, (*pebble.Iterator).Last, (*pebble.Iterator).Prev, fn)
}

func scan(r pebble.Reader, start, end []byte, first, next func(*pebble.Iterator) bool, fn func(key, value []byte) error) error {
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: end})
	if err != nil {
		return err
	}
	for valid := first(it); valid; valid = err == nil && next(it) {
		var value []byte
		if value, err = it.ValueAndErr(); err == nil {
			err = fn(it.Key(), value)
		}
	}
	if errors.Is(err, ErrStop) {
		err = nil
	}
	return errors.Join(err, it.Close())
}

// ScanPrefix is like Scan, but visits the rows whose keys have the given prefix.
func ScanPrefix(r pebble.Reader, prefix []byte, fn func(key, value []byte) error) error {
	return Scan(r, prefix, rows.KeyEnd(prefix), fn)
}

// HasPrefix reports whether any key has the given prefix.
func HasPrefix(r pebble.Reader, prefix []byte) (some bool, err error) {
	err = ScanPrefix(r, prefix, func(_, _ []byte) error { some = true; return ErrStop })
	return some, err
}

// Has reports whether a row with the given key exists.
func Has(r pebble.Reader, key []byte) (bool, error) {
	_, ok, err := GetRow(r, key, func([]byte) (struct{}, error) { return struct{}{}, nil })
	return ok, err
}

// Cursor reads many rows with the same prefix byte through one iterator. Keys and values that it returns are valid
// until its next call.
type Cursor struct{ it *pebble.Iterator }

// NewCursor returns a cursor, which the caller must close.
func NewCursor(r pebble.Reader, prefix byte) (*Cursor, error) {
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: []byte{prefix}, UpperBound: []byte{prefix + 1}})
	return &Cursor{it}, err
}

// Get returns the value of a row, or nil if it does not exist. If stepForward is true, Get advances the iterator
// instead of seeking. In that case the key must not be less than the key of the previous call.
func (c *Cursor) Get(key []byte, stepForward bool) ([]byte, error) {
	if !stepForward {
		c.it.SeekGE(key)
	}
	for valid := c.it.Valid(); valid; valid = c.it.Next() {
		switch order := bytes.Compare(c.it.Key(), key); {
		case order == 0:
			return c.it.ValueAndErr()
		case order > 0:
			return nil, nil
		}
	}
	return nil, c.it.Error()
}

// KeyFrom returns the first key in the database at or after the given key, or nil if there is none.
func (c *Cursor) KeyFrom(key []byte) ([]byte, error) {
	if !c.it.SeekGE(key) {
		return nil, c.it.Error()
	}
	return c.it.Key(), nil
}

// Close releases the cursor.
func (c *Cursor) Close() error { return c.it.Close() }
