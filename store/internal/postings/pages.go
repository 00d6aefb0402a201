package postings

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sort"
	"sync"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/pagecache"
)

const (
	// pageBytes is the size of a page, the unit in which lookups read a page file.
	pageBytes = 4 << 10
	sumBytes  = 4
	runHeader = 4 + 1 + 2
	// runEntries is the usual maximum number of postings in a run, the unit in which a page's postings are encoded. A
	// lookup decodes half a run on average. Another run is added to a page only if at least minFreeBytes are free.
	runEntries   = 128
	minFreeBytes = 128
	// aheadPages is the number of pages that a scan prefetches at a time. The kernel does no readahead, because the
	// files are opened for random reads.
	aheadPages = 32
	// minMappedPages is the number of pages from which the index of a file is allocated outside the Go heap.
	minMappedPages = 1024
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// pageFile is a page file. The package comment describes its format.
type pageFile struct {
	inUse   sync.RWMutex // read-locked by readers; write-locked permanently when the file is closed
	name    string
	number  uint64
	file    vfs.File // nil if the file could not be opened
	cache   pagecache.Reader
	bytes   uint64
	starts  []uint32 // the first 32 bits of the first hash in each page
	unmap   func()   // frees starts; nil if they are on the Go heap
	fileErr error    // set if the file is missing or its page index is corrupt

	highestID uint64 // 0 if it is unknown; see highest.go
}

func pagesName(number uint64) string { return fmt.Sprintf("pages-%06d.sst", number) }

// open opens the file for lookups. If the page index is corrupt, it is rebuilt in memory, so that all intact pages
// remain readable.
func (p *pageFile) open(fs vfs.FS, dir string) error {
	err := p.readStarts(fs, dir)
	if !isDamage(err) {
		return err
	}
	p.fileErr, p.starts = wrapCorruption(err), nil
	if p.file == nil {
		p.starts = []uint32{0}
		return nil
	}
	return p.findStarts()
}

// count returns the number of pages according to the file size, and whether the size is valid for a page file.
func (p *pageFile) count() (n int, whole bool) {
	n = (int(p.bytes) - sumBytes) / (pageBytes + 4)
	return n, int(p.bytes) == n*(pageBytes+4)+sumBytes
}

func (p *pageFile) readStarts(fs vfs.FS, dir string) error {
	file, err := fs.Open(fs.PathJoin(dir, p.name), vfs.RandomReadsOption)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	p.file, p.bytes = file, uint64(info.Size())
	count, whole := p.count()
	if !whole {
		return corrupt("length of pages")
	}
	b := make([]byte, 4*count+sumBytes)
	if _, err := p.file.ReadAt(b, int64(count)*pageBytes); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	sum := binary.BigEndian.Uint32(b[4*count:])
	b = b[:4*count]
	if crc32.Checksum(b, castagnoli) != sum {
		return corrupt("index of pages")
	}
	if err := p.allocateStarts(count); err != nil {
		return err
	}
	for i := range p.starts {
		p.starts[i] = binary.BigEndian.Uint32(b[4*i:])
	}
	return nil
}

// allocateStarts allocates the page index. That of a large index takes gigabytes, so it must stay outside the Go heap. It would otherwise
// use up the runtime's memory limit, and keep the garbage collector running.
func (p *pageFile) allocateStarts(count int) error {
	if count < minMappedPages {
		p.starts = make([]uint32, count)
		return nil
	}
	memory, unmap, err := mapMemory(4 * count)
	if err != nil {
		return err
	}
	p.starts, p.unmap = unsafe.Slice((*uint32)(unsafe.Pointer(&memory[0])), count), unmap
	return nil
}

// isPinned reports whether the file has another link, such as that of a checkpoint. Replacing it would then free no space.
func (p *pageFile) isPinned() bool {
	if p == nil || p.file == nil {
		return false
	}
	info, err := p.file.Stat()
	return err == nil && linkCount(info) > 1
}

// findStarts rebuilds the page index, p.starts, by reading every page. It is used if the index stored in the file is
// unusable. A page that is corrupt or truncated gets the same start as the previous page.
func (p *pageFile) findStarts() error {
	count, whole := p.count()
	if !whole {
		count = int(p.bytes)/pageBytes + 1
	}
	start := uint32(0)
	for n := range count {
		runs, err := p.read(new(page), n)
		if err == nil {
			start = binary.BigEndian.Uint32(runs)
		} else if !isDamage(err) {
			return err
		}
		p.starts = append(p.starts, start)
	}
	return nil
}

// close waits for current readers, locks out future ones, and closes the file.
func (p *pageFile) close() error {
	p.inUse.Lock()
	if p.unmap != nil {
		p.starts = nil
		p.unmap()
	}
	if p.file == nil {
		return nil
	}
	return p.file.Close()
}

type page [pageBytes]byte

var pagePool = sync.Pool{New: func() any { return new(page) }}

// read reads a page into the given buffer and verifies its checksum. It returns the bytes that follow the checksum.
func (p *pageFile) read(to *page, number int) ([]byte, error) {
	if p.file == nil {
		return nil, p.fileErr
	}
	n, err := pageBytes, error(nil)
	if at := int64(number) * pageBytes; !p.cache.Read(p.file.Fd(), to[:], at) {
		n, err = p.file.ReadAt(to[:], at)
	}
	if n < pageBytes && errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if n == pageBytes {
		err = nil
		if crc32.Checksum(to[sumBytes:], castagnoli) != binary.BigEndian.Uint32(to[:]) {
			err = corrupt("page checksum mismatch")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s, page %d: %w", p.name, number, err)
	}
	return to[sumBytes:], nil
}

// A run is a group of consecutive postings in a page. The bucket field holds them, in the same encoding as a bucket.
// Each hash is stored as an offset of run.width bits from a base hash. The base hash consists of the 32 bits of
// run.start, followed by zeros.
type run struct {
	start  uint32
	width  uint
	bucket []byte
}

// nextRun decodes the first run (group of postings) in b, and returns it with the remaining bytes. At the end of the
// page, it returns the zero run.
func nextRun(b []byte) (r run, rest []byte, err error) {
	if len(b) < runHeader {
		return r, nil, nil
	}
	n := int(binary.BigEndian.Uint16(b[5:]))
	if n == 0 {
		return r, nil, nil
	}
	if n > len(b)-runHeader || b[4] > 64 {
		return r, nil, corrupt("run")
	}
	return run{binary.BigEndian.Uint32(b), uint(b[4]), b[runHeader : runHeader+n]}, b[runHeader+n:], nil
}

// lastPageBefore returns the number of the last page that starts below the given 32-bit hash prefix, or -1 if there is
// no such page.
func (p *pageFile) lastPageBefore(start uint32) int {
	return sort.Search(len(p.starts), func(i int) bool { return p.starts[i] >= start }) - 1
}

// find appends to dst the IDs of the hash h that the given filter accepts. It reads a single page unless the hash has
// very many IDs.
func (p *pageFile) find(dst []uint64, h *Hash, want filter) (_ []uint64, err error) {
	begin, start := len(dst), uint32(h.Prefix()>>32)
	begins := func(n int) bool { return n < len(p.starts) && p.starts[n] == start }
	n := p.lastPageBefore(start)
	if begins(n + 1) {
		n++
	}
	to := pagePool.Get().(*page)
	defer pagePool.Put(to)
	for more := n >= 0; more && len(dst)-begin < want.limit; more = begins(n) {
		rest, err := p.read(to, n)
		for err == nil && len(rest) > 0 {
			var r run
			if r, rest, err = nextRun(rest); r.start>>16 != start>>16 || r.start > start {
				continue
			}
			if suffix := h.low() - uint64(r.start)<<48; suffix>>r.width == 0 {
				dst, err = find(dst, r.bucket, r.width, suffix, &want)
			}
		}
		n++
		if err != nil {
			return dst, err
		}
	}
	return dst, nil
}
