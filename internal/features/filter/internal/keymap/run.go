package keymap

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
)

// ErrDamaged means that a run file is corrupt or unreadable.
var ErrDamaged = errors.New("filter file is corrupt")

var errOtherParameters = fmt.Errorf("%w: the file's index does not match the filter's parameters", ErrDamaged)

// perBlock is the minimum average number of entries per block. The actual average is less than 2*perBlock. A lookup
// decodes half a block on average, and the in-memory index takes 0.009 to 0.018 bytes per entry.
const perBlock = 128

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// run is a file of sorted entries. It is immutable except for mem.
type run struct {
	name      string
	n         uint64 // number of entries
	shift     uint8  // a value is in block number value>>shift
	nodeWidth uint8  // bits used for a node number in this run
	index     blockIndex
	file      *os.File               // closed when the run is garbage collected
	mem       atomic.Pointer[[]byte] // all blocks, or nil if they are read from the file
}

// runWriter writes a run (a file of sorted entries). The file survives a restart only if the manifest lists it.
type runWriter struct {
	*run
	buf    *bufio.Writer // write errors are sticky; runWriter.end checks for them
	blocks uint64        // total number of blocks in the run
	block  []byte        // the current block: space for the checksum, then entries
	last   uint64        // the previous entry in packed form, the base of the next delta
}

// newRun creates a run for up to n entries. Each value has valueBits bits, and each node number has nodeWidth bits.
func newRun(dir string, valueBits, nodeWidth uint8, n uint64) (*runWriter, error) {
	f, err := os.CreateTemp(dir, "keys-*.signpost")
	if err != nil {
		return nil, err
	}
	more := min(uint8(max(bits.Len64(n/perBlock), 1)-1), valueBits) // bits in a block number
	r := &run{name: filepath.Base(f.Name()), shift: valueBits - more, nodeWidth: nodeWidth, index: newBlockIndex(1 << more), file: f}
	return &runWriter{run: r, buf: bufio.NewWriterSize(f, 1<<20), blocks: 1 << more, block: make([]byte, 4)}, nil
}

// add writes entries, which must be sorted and greater than all earlier ones.
func (w *runWriter) add(entries []uint64) {
	w.n += uint64(len(entries))
	for _, e := range entries {
		for value := e >> nodeBits; value>>w.shift > w.index.blocks; {
			w.endBlock()
		}
		packed := e>>nodeBits<<w.nodeWidth | e%MaxNodes
		w.block = binary.AppendUvarint(w.block, packed-w.last)
		w.last = packed
	}
}

// endBlock writes the current block, unless it is empty, and starts the next one.
func (w *runWriter) endBlock() {
	length := 0
	if len(w.block) > 4 {
		binary.LittleEndian.PutUint32(w.block, crc32.Checksum(w.block[4:], castagnoli))
		_, _ = w.buf.Write(w.block)
		length = len(w.block)
	}
	w.index.add(uint64(length))
	w.block = w.block[:4]
	w.last = w.index.blocks << w.shift << w.nodeWidth
}

// end writes the block index, syncs the file and returns the finished run.
func (w *runWriter) end() (*run, error) {
	for w.index.blocks < w.blocks {
		w.endBlock()
	}
	index := append(binary.AppendUvarint(nil, w.n), w.shift, w.nodeWidth)
	index = append(index, w.index.lengths...)
	index = binary.LittleEndian.AppendUint32(index, crc32.Checksum(index, castagnoli))
	_, _ = w.buf.Write(binary.LittleEndian.AppendUint64(index, w.index.size))
	err := w.buf.Flush()
	if err == nil {
		err = w.file.Sync()
	}
	if err != nil {
		w.discard()
		return nil, err
	}
	return w.run, nil
}

func (w *runWriter) discard() {
	_ = w.file.Close()
	_ = os.Remove(w.file.Name())
}

var runName = regexp.MustCompile(`^keys-[0-9]+(\.signpost)?$`)

// isRunFile reports whether this package has written the file. The names of earlier releases lack the extension and
// prove nothing, so such a file must have a valid checksum.
func isRunFile(path string) bool {
	match := runName.FindStringSubmatch(filepath.Base(path))
	if match == nil || match[1] != "" {
		return match != nil
	}
	r, err := openRun(path, mostBits)
	if err == nil {
		_ = r.file.Close()
	}
	return err == nil || errors.Is(err, errOtherParameters)
}

// openRun opens a run whose values have valueBits bits, and reads its block index.
func openRun(path string, valueBits uint8) (*run, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	r := &run{name: filepath.Base(path), file: f}
	if err := r.readIndex(valueBits); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

func (r *run) readIndex(valueBits uint8) error {
	const tail = 12 // size of the index checksum and the index offset
	size, err := r.file.Seek(0, io.SeekEnd)
	if err != nil || size < tail {
		return errors.Join(ErrDamaged, err)
	}
	last, err := r.read(nil, uint64(size)-8, uint64(size))
	if err != nil {
		return err
	}
	begin := binary.LittleEndian.Uint64(last)
	if begin > uint64(size)-tail {
		return ErrDamaged
	}
	index, err := r.read(nil, begin, uint64(size)-8)
	if err != nil {
		return err
	}
	body := index[:len(index)-4]
	if crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(index[len(body):]) {
		return fmt.Errorf("%w: index checksum mismatch", ErrDamaged)
	}
	// The index is intact, but may belong to a map with different parameters.
	n, read := binary.Uvarint(body)
	body = body[max(read, 0):]
	if len(body) < 2 || body[0] > valueBits || body[1] > nodeBits || uint64(len(body)-2) < 1<<(valueBits-body[0]) {
		return errOtherParameters
	}
	r.n, r.shift, r.nodeWidth, body = n, body[0], body[1], body[2:]
	blocks := uint64(1) << (valueBits - r.shift)
	r.index = newBlockIndex(blocks)
	for range blocks {
		length, read := binary.Uvarint(body)
		body = body[max(read, 0):]
		r.index.add(length)
	}
	if len(body) > 0 || r.index.size != begin {
		return fmt.Errorf("%w: the file's index does not match the filter's parameters", ErrDamaged)
	}
	return nil
}

// size returns the total size of the blocks in bytes.
func (r *run) size() int64 { return int64(r.index.size) }

// read returns the bytes of the file between two offsets, excluding the end offset. It reuses buf if buf is large
// enough.
func (r *run) read(buf []byte, begin, end uint64) ([]byte, error) {
	b := slices.Grow(buf[:0], int(end-begin))[:end-begin]
	if n, err := r.file.ReadAt(b, int64(begin)); n < len(b) {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return b, nil
}

func check(block []byte) error {
	if len(block) < 4 || crc32.Checksum(block[4:], castagnoli) != binary.LittleEndian.Uint32(block) {
		return fmt.Errorf("%w: checksum mismatch", ErrDamaged)
	}
	return nil
}

// load reads all blocks into memory and verifies their checksums.
func (r *run) load() error {
	if r.mem.Load() != nil {
		return nil
	}
	blocks, err := r.read(nil, 0, uint64(r.size()))
	if err != nil {
		return err
	}
	for b := range r.index.blocks {
		if begin, end := r.index.span(b); begin < end {
			if err := check(blocks[begin:end]); err != nil {
				return err
			}
		}
	}
	r.mem.Store(&blocks)
	return nil
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// appendNodes appends to dst the nodes that have an entry for value.
func (r *run) appendNodes(dst []uint16, value uint64) ([]uint16, error) {
	b := value >> r.shift
	begin, end := r.index.span(b)
	if begin == end {
		return dst, nil
	}
	var block []byte
	if mem := r.mem.Load(); mem != nil {
		block = (*mem)[begin:end]
	} else {
		buf := buffers.Get().(*[]byte)
		defer buffers.Put(buf)
		var err error
		if block, err = r.read(*buf, begin, end); err == nil {
			*buf, err = block, check(block)
		}
		if err != nil {
			return dst, err
		}
	}
	at := b << r.shift << r.nodeWidth
	low, high := value<<r.nodeWidth, (value+1)<<r.nodeWidth
	for block = block[4:]; len(block) > 0; {
		d, n := uint64(block[0]), 1
		if d >= 0x80 {
			if len(block) > 1 && block[1] < 0x80 { // fast path: most deltas take two bytes
				d, n = d&0x7f|uint64(block[1])<<7, 2
			} else {
				d, n = binary.Uvarint(block)
				if n <= 0 {
					return dst, fmt.Errorf("%w: invalid varint", ErrDamaged)
				}
			}
		}
		at += d
		if at >= high {
			break
		}
		if at >= low {
			dst = append(dst, uint16(at-low))
		}
		block = block[n:]
	}
	return dst, nil
}

// entries returns the entries whose values are in [from, to).
func (r *run) entries(from, to uint64) ([]uint64, error) {
	first, last := from>>r.shift, (to-1)>>r.shift
	begin, _ := r.index.span(first)
	_, limit := r.index.span(last)
	blocks, err := r.read(nil, begin, limit)
	if err != nil {
		return nil, err
	}
	all := make([]uint64, 0, len(blocks)/2)
	for b := first; b <= last; b++ {
		start, end := r.index.span(b)
		if start == end {
			continue
		}
		block := blocks[start-begin : end-begin]
		if err := check(block); err != nil {
			return nil, err
		}
		at := b << r.shift << r.nodeWidth
		for block = block[4:]; len(block) > 0; {
			d, n := binary.Uvarint(block)
			if n <= 0 {
				return nil, fmt.Errorf("%w: invalid varint", ErrDamaged)
			}
			block = block[n:]
			at += d
			if value := at >> r.nodeWidth; from <= value && value < to {
				all = append(all, value<<nodeBits|at&(1<<r.nodeWidth-1))
			}
		}
	}
	return all, nil
}
