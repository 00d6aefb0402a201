package publish

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sort"

	"github.com/ipfs/bbloom"
	"github.com/multiformats/go-multihash"
	"github.com/multiformats/go-varint"
)

// indexCodec is the multicodec of a CARv2 MultihashIndexSorted.
const indexCodec = 0x0401

// maxDigest is the maximum length in bytes of an indexed digest. It matches the longest digest that boxo accepts
// (verifcid.DefaultMaxDigestSize).
const maxDigest = 128

// maxBuckets is a sanity limit on the number of buckets in an index. An index has one bucket per combination of hash
// function and digest length, and far fewer combinations are in use.
const maxBuckets = 1000

// falsePositiveRate is the false-positive rate of the Bloom filter.
const falsePositiveRate = 0.01

// An index maps each multihash to its offset in a CAR's data payload. A CAR that this package builds embeds its index.
// A CAR that the user provides gets a separate index file, because its own index is not trusted. Both use the CARv2
// format MultihashIndexSorted:
//
//	uvarint 0x0401
//	int32 codes                      integers little-endian
//	  uint64 hash code, int32 widths
//	    uint32 width, int64 bytes    width = digest length + 8
//	      [digest][uint64 offset] ...  sorted by digest
//
// Records are grouped into buckets, one for each hash function and digest length. Memory holds only the locations of
// the buckets and a Bloom filter of ten to twenty bits per multihash. A lookup is a binary search in the file. An index
// is immutable and safe for concurrent use.
type index struct {
	buckets []bucket
	filter  *bbloom.Bloom // contains all multihashes in the index
	count   int           // number of multihashes
	end     int64         // file offset of the end of the index
}

// A bucket is a sorted array of fixed-width records in the index file.
type bucket struct {
	code  uint64
	width uint32 // record size: digest length + 8
	pos   int64  // file offset of the first record
	n     int64  // number of records
}

func (b bucket) digestLen() int { return int(b.width) - 8 }

// The header sizes in bytes: indexHead for the whole index, codeHead for the group of buckets with one hash function,
// and bucketHead for one bucket.
const (
	indexHead  = 2 + 4
	codeHead   = 8 + 4
	bucketHead = 4 + 8
)

// writeIndex drains the sorter and writes its multihashes as an index at offset pos of f. It also sets c.Multihashes,
// and sets c.ContextID to the sha2-256 multihash of the concatenated, sorted multihashes.
func writeIndex(f *os.File, pos int64, s *sorter, c *content) error {
	var buckets []bucket
	digest := sha256.New()
	w := bufio.NewWriterSize(io.NewOffsetWriter(f, pos), writeBuffer)
	at := pos + indexHead
	w.Write(make([]byte, indexHead)) // placeholder; writeHeads fills in all headers at the end
	err := s.forEach(func(code uint64, hash []byte, offset uint64) error {
		b := len(buckets) - 1
		if b < 0 || buckets[b].code != code || buckets[b].digestLen() != len(hash) {
			head := bucketHead
			if b < 0 || buckets[b].code != code {
				head += codeHead
			}
			w.Write(make([]byte, head))
			at += int64(head)
			buckets = append(buckets, bucket{code: code, width: uint32(len(hash) + 8), pos: at})
			b++
		}
		buckets[b].n++
		at += int64(buckets[b].width)
		c.Multihashes++
		digest.Write(appendMultihash(nil, code, hash))
		w.Write(hash)
		_, err := w.Write(binary.LittleEndian.AppendUint64(w.AvailableBuffer(), offset)) // errors are sticky
		return err
	})
	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = writeHeads(f, pos, buckets)
	}
	if err != nil {
		return fmt.Errorf("write index: %w", err)
	}
	c.ContextID = appendMultihash(nil, multihash.SHA2_256, digest.Sum(nil))
	return nil
}

// writeHeads fills in the headers of the index at offset pos, after its records have been written.
func writeHeads(f *os.File, pos int64, buckets []bucket) (err error) {
	codes, widths := uint32(0), uint32(0)
	for i, b := range slices.Backward(buckets) {
		head := binary.LittleEndian.AppendUint32(nil, b.width)
		head = binary.LittleEndian.AppendUint64(head, uint64(b.n)*uint64(b.width))
		widths++
		if i == 0 || buckets[i-1].code != b.code {
			first := binary.LittleEndian.AppendUint64(nil, b.code)
			head = append(binary.LittleEndian.AppendUint32(first, widths), head...)
			codes, widths = codes+1, 0
		}
		if _, err := f.WriteAt(head, b.pos-int64(len(head))); err != nil {
			return err
		}
	}
	_, err = f.WriteAt(binary.LittleEndian.AppendUint32(varint.ToUvarint(indexCodec), codes), pos)
	return err
}

// appendMultihash appends the multihash of code and digest to b.
func appendMultihash(b []byte, code uint64, digest []byte) []byte {
	b = binary.AppendUvarint(b, code)
	b = binary.AppendUvarint(b, uint64(len(digest)))
	return append(b, digest...)
}

var errDamagedIndex = errors.New("index is damaged")

// readIndex loads the index at offset pos of f. It reads the bucket headers, and then scans all records to build the
// Bloom filter.
func readIndex(f *os.File, pos int64) (*index, error) {
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	x := &index{}
	if err := x.readBuckets(f, pos, st.Size()); err != nil {
		return nil, err
	}
	if x.filter, err = bbloom.New(float64(x.count), falsePositiveRate); err != nil {
		return nil, err
	}
	err = x.forEach(f, func(mh multihash.Multihash) error {
		x.filter.Add(mh)
		return nil
	})
	return x, err
}

func (x *index) readBuckets(f *os.File, pos, size int64) error {
	r := io.NewSectionReader(f, pos, size-pos)
	var err error
	read := func(v any) {
		if err == nil {
			err = binary.Read(r, binary.LittleEndian, v)
		}
	}
	var codec [2]byte
	var codes uint32
	read(&codec)
	read(&codes)
	if !bytes.Equal(codec[:], varint.ToUvarint(indexCodec)) {
		return errDamagedIndex
	}
	for ; codes > 0 && err == nil; codes-- {
		var code struct {
			Code   uint64
			Widths uint32
		}
		read(&code)
		for ; code.Widths > 0 && err == nil; code.Widths-- {
			var b struct {
				Width  uint32
				Length uint64
			}
			read(&b)
			at, _ := r.Seek(0, io.SeekCurrent)
			if err != nil || len(x.buckets) == maxBuckets || b.Width < 8 || b.Width > maxDigest+8 ||
				b.Length%uint64(b.Width) != 0 || b.Length > uint64(r.Size()-at) {
				return errDamagedIndex
			}
			x.buckets = append(x.buckets, bucket{code.Code, b.Width, pos + at, int64(b.Length / uint64(b.Width))})
			x.count += int(b.Length / uint64(b.Width))
			x.end, err = r.Seek(int64(b.Length), io.SeekCurrent)
		}
	}
	if err != nil {
		return errDamagedIndex
	}
	x.end += pos
	return nil
}

// forEach calls fn for every multihash in order. The multihash is valid only during the call.
func (x *index) forEach(f *os.File, fn func(multihash.Multihash) error) error {
	var mh []byte
	for _, b := range x.buckets {
		size := b.n * int64(b.width)
		r := bufio.NewReaderSize(io.NewSectionReader(f, b.pos, size), int(min(size, 256<<10)))
		rec := make([]byte, b.width)
		for range b.n {
			if _, err := io.ReadFull(r, rec); err != nil {
				return fmt.Errorf("read index: %w", err)
			}
			mh = appendMultihash(mh[:0], b.code, rec[:b.digestLen()])
			if err := fn(mh); err != nil {
				return err
			}
		}
	}
	return nil
}

// find returns the offset of mh in the CAR's data payload. f is the file the
// index was read from.
func (x *index) find(f *os.File, mh multihash.Multihash) (offset uint64, found bool, err error) {
	dec, err := multihash.Decode(mh)
	if err != nil {
		return 0, false, nil
	}
	for _, b := range x.buckets {
		if b.code == dec.Code && b.digestLen() == len(dec.Digest) {
			return b.find(f, dec.Digest)
		}
	}
	return 0, false, nil
}

func (b bucket) find(f *os.File, digest []byte) (offset uint64, found bool, err error) {
	rec := make([]byte, b.width)
	_, found = sort.Find(int(b.n), func(i int) int {
		if err == nil {
			_, err = f.ReadAt(rec, b.pos+int64(i)*int64(b.width))
		}
		order := bytes.Compare(digest, rec[:len(digest)])
		if order == 0 {
			offset = binary.LittleEndian.Uint64(rec[len(digest):])
		}
		return order
	})
	if err != nil {
		return 0, false, fmt.Errorf("read index: %w", err)
	}
	return offset, found, nil
}
