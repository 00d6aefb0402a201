package postings

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// batchPages is the number of pages that are buffered for one write, and encoded between two renewals of a Turn.
const batchPages = 16

// pagesWriter writes a page file.
type pagesWriter struct {
	x       *Index
	p       *pageFile
	file    vfs.File
	out     *bufio.Writer
	entries [regions]atomic.Uint64 // the number of postings that have been encoded for each region
	mu      sync.Mutex             // guards p.highestID
}

// newPages creates a page file. The caller must hold x.ingesting.
func (x *Index) newPages() (*pagesWriter, error) {
	x.lastPages++
	w := &pagesWriter{x: x, p: &pageFile{name: pagesName(x.lastPages), number: x.lastPages}}
	file, err := x.cfg.FS.Create(x.cfg.FS.PathJoin(x.dbDir(), w.p.name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	// Sync in the background, so that disk writes overlap with encoding.
	w.file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: 1 << 20})
	w.out = bufio.NewWriterSize(w.file, batchPages*pageBytes)
	return w, nil
}

// Write appends complete pages to the file. They must be in hash order.
func (w *pagesWriter) Write(pages []byte) (int, error) {
	for page := range slices.Chunk(pages, pageBytes) {
		w.p.starts = append(w.p.starts, binary.BigEndian.Uint32(page[sumBytes:]))
	}
	return w.out.Write(pages)
}

// encode reads the live postings of a range of prefixes, and writes them to out as pages. It is safe for concurrent use if lost is nil.
func (w *pagesWriter) encode(ctx context.Context, out io.Writer, prefixes prefixRange, lost *losses) error {
	e := pageEncoder{out: out, turn: w.x.pace.maintenanceTurn(), page: make([]byte, sumBytes, pageBytes), bytesPerPosting: 9}
	defer e.turn.End()
	for from := prefixes.from; from < prefixes.to; from = (from>>8 + 1) << 8 {
		err := w.x.forEachGroup(hashOf(uint16(from), 0), lost, func(top uint16, ps []posting, next Hash) error {
			w.entries[top>>8].Add(uint64(len(ps)))
			err := cmp.Or(e.add(top, ps), ctx.Err())
			if err == nil && int(next.top()) == prefixes.to && byte(prefixes.to) != 0 { // the range ends within the region
				return errStopScan
			}
			return err
		})
		if err != nil && !errors.Is(err, errStopScan) {
			return err
		}
	}
	w.mu.Lock()
	w.p.highestID = max(w.p.highestID, e.highestID)
	w.mu.Unlock()
	if len(e.page) == sumBytes {
		return nil
	}
	return e.write()
}

// finish writes the page index, syncs the file and opens it for reading.
func (w *pagesWriter) finish() error {
	var b []byte
	for _, start := range w.p.starts {
		b = binary.BigEndian.AppendUint32(b, start)
	}
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	_, err := w.out.Write(b)
	if err == nil {
		err = w.out.Flush()
	}
	if err == nil {
		err = w.file.Sync()
	}
	if err = errors.Join(err, w.file.Close()); err == nil {
		err = errors.Join(database.SyncDir(w.x.cfg.FS, w.x.dbDir()), w.p.open(w.x.cfg.FS, w.x.dbDir()))
	}
	return errors.Join(err, w.p.fileErr)
}

// pageEncoder packs postings into pages. Postings must be added in hash order.
type pageEncoder struct {
	out             io.Writer
	turn            Turn
	pages           int // the number of pages written
	highestID       uint64
	page            []byte
	bytesPerPosting float64 // estimated encoded bytes per posting
	run             []posting
	value           []byte
	enc             encoder
}

// add writes one group of postings; see forEachGroup.
func (e *pageEncoder) add(top uint16, ps []posting) error {
	for len(ps) > 0 {
		n := e.addRun(top, ps)
		if n == 0 {
			if err := e.write(); err != nil {
				return err
			}
		}
		ps = ps[n:]
	}
	return nil
}

// addRun encodes postings from the start of ps as one group (a run), and adds the group to the current page. It returns
// the number of postings that it added. Postings with the same 32-bit hash prefix stay in one page. If they exceed a
// page, they are spread over consecutive pages that all start with that prefix.
func (e *pageEncoder) addRun(top uint16, ps []posting) int {
	room, fresh := pageBytes-len(e.page)-runHeader, len(e.page) == sumBytes
	if room < minFreeBytes {
		return 0
	}
	for most := int(float64(room) / e.bytesPerPosting); ; {
		n := splitIndex(ps, min(most, runEntries))
		if n == 0 && fresh {
			n = cmp.Or(splitIndex(ps, most), min(most, len(ps)))
		}
		if n == 0 {
			return 0
		}
		base := ps[0].suffix >> 48 << 48
		e.run = e.run[:0]
		for _, p := range ps[:n] {
			e.run = append(e.run, posting{p.suffix - base, p.id})
			e.highestID = max(e.highestID, p.id)
		}
		width := bits.Len64(e.run[n-1].suffix)
		e.value = e.enc.encode(e.value[:0], e.run, uint(width))
		if len(e.value) > room {
			most = max(1, min(n-1, n*room/len(e.value)))
			continue
		}
		if n >= runEntries/4 {
			e.bytesPerPosting = float64(len(e.value)) / float64(n) * 1.003
		}
		e.page = binary.BigEndian.AppendUint32(e.page, uint32(top)<<16|uint32(base>>48))
		e.page = append(e.page, byte(width))
		e.page = binary.BigEndian.AppendUint16(e.page, uint16(len(e.value)))
		e.page = append(e.page, e.value...)
		return n
	}
}

// splitIndex returns the largest index, at most n, at which ps can be split. The split must not separate postings that
// have the same 32-bit hash prefix.
func splitIndex(ps []posting, n int) int {
	for n = min(n, len(ps)); n > 0 && n < len(ps) && ps[n-1].suffix>>48 == ps[n].suffix>>48; {
		n--
	}
	return n
}

// write writes the current page and starts a new one.
func (e *pageEncoder) write() error {
	n := len(e.page)
	e.page = e.page[:pageBytes]
	clear(e.page[n:])
	binary.BigEndian.PutUint32(e.page, crc32.Checksum(e.page[sumBytes:], castagnoli))
	if e.pages%batchPages == 0 {
		e.turn.Take()
	}
	e.pages++
	_, err := e.out.Write(e.page)
	e.page = e.page[:sumBytes]
	return err
}
