package publish

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/lanrat/extsort"
	"github.com/multiformats/go-multihash"
)

// sorterChunk is the number of keys that are sorted in memory at a time. The sorted chunks are written to a file and
// then merged. Including the chunks in flight, a sorter of sha2-256 multihashes uses less than 40 MiB for any input
// size.
const sorterChunk = 64 << 10

// A sorter is an external sort of (multihash, offset) pairs into the order of the CARv2 index: by hash code, then
// digest length, then digest. Each pair is encoded as a key that sorts correctly when it is compared bytewise:
//
//	[8 code][2 digest length][digest][8 offset]   integers big-endian
//
// A sorter stops when its context is done. It is not safe for concurrent use.
type sorter struct {
	keys   chan string
	sorted <-chan string
	failed <-chan error
}

// newSorter returns a sorter that keeps its temporary file in dir. The caller must cancel ctx when it is finished.
func newSorter(ctx context.Context, dir string) *sorter {
	s := &sorter{keys: make(chan string, 1000)}
	var x *extsort.OrderedSorter[string]
	x, s.sorted, s.failed = extsort.Ordered(s.keys,
		&extsort.Config{ChunkSize: sorterChunk, NumWorkers: 1, SortedChanBuffSize: 1000, TempFilesDir: dir})
	go x.Sort(ctx)
	return s
}

// add adds a multihash and its offset. It does not retain mh.
func (s *sorter) add(mh multihash.Multihash, offset int64) error {
	dec, err := multihash.Decode(mh)
	if err != nil {
		return fmt.Errorf("multihash of block at offset %d: %w", offset, err)
	}
	key := binary.BigEndian.AppendUint64(make([]byte, 0, 18+len(dec.Digest)), dec.Code)
	key = binary.BigEndian.AppendUint16(key, uint16(len(dec.Digest)))
	key = append(key, dec.Digest...)
	select {
	case s.keys <- string(binary.BigEndian.AppendUint64(key, uint64(offset))):
		return nil
	case err := <-s.failed:
		return fmt.Errorf("sort multihashes: %w", err)
	}
}

// forEach calls fn once for every distinct multihash, in order, with its lowest offset. The sorter cannot be used
// afterwards.
func (s *sorter) forEach(fn func(code uint64, digest []byte, offset uint64) error) error {
	close(s.keys)
	last := ""
	for key := range s.sorted {
		end := len(key) - 8
		if key[:end] == last {
			continue
		}
		last = key[:end]
		if err := fn(binary.BigEndian.Uint64([]byte(key)), []byte(key[10:end]), binary.BigEndian.Uint64([]byte(key[end:]))); err != nil {
			return err
		}
	}
	return <-s.failed // the channel is closed on success, which yields nil
}

// forEachGroup calls fn once for every distinct multihash, with all its offsets in ascending order. The slice is valid only during
// the call. The sorter cannot be used afterwards.
func (s *sorter) forEachGroup(fn func(offsets []int)) error {
	close(s.keys)
	var last string
	var offsets []int
	for key := range s.sorted {
		end := len(key) - 8
		if key[:end] != last && len(offsets) > 0 {
			fn(offsets)
			offsets = offsets[:0]
		}
		last = key[:end]
		offsets = append(offsets, int(binary.BigEndian.Uint64([]byte(key[end:]))))
	}
	if len(offsets) > 0 {
		fn(offsets)
	}
	return <-s.failed
}
