package mirror

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/ipfs/go-cid"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/ipld/go-car/v2/storage"
	"github.com/klauspost/compress/gzip"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
)

const (
	// maxBlocks is the maximum number of blocks in one file: the advertisement, plus the largest number of HAMT nodes
	// that schema.DefaultHAMTLimits allows.
	maxBlocks = 1 + 1<<20
	// spoolBuffer is the size of the write buffer of a spool file.
	spoolBuffer = 32 << 10
)

// Writer writes the file of one advertisement. After any error, the file never becomes visible and the caller should
// call Abort.
type Writer struct {
	m       *Mirror
	ad      cid.Cid
	name    string  // file name in the mirror
	entries cid.Cid // undefined if the file has no entries
	spool   *spoolFile
	buffer  *bufio.Writer
	gzip    *gzip.Writer // nil if the file is uncompressed
	car     storage.WritableCar
	blocks  int
	err     error // the first error; errEnded after Commit or Abort
}

// Create starts writing the file for an advertisement, given its CID and the CID of its first entries block. If the
// second CID is [schema.NoEntries] or undefined, the file contains only the advertisement.
//
// Other implementations interpret a file without entries to mean that the entries are not available anywhere. Write
// such a file only if the advertisement has no entries or its context ID was later removed. If the entries were skipped
// for any other reason, do not write the advertisement at all.
func (m *Mirror) Create(ad, entries cid.Cid) (*Writer, error) { return m.create(ad, entries, "") }

// create implements Create. name is one of the advertisement's file names, or empty for the one that this mirror writes.
func (m *Mirror) create(ad, entries cid.Cid, name string) (*Writer, error) {
	if m.spool == nil {
		return nil, cmp.Or(m.spoolErr, ErrReadOnly)
	}
	names, err := m.names(ad)
	if err != nil {
		return nil, err
	}
	if entries == schema.NoEntries {
		entries = cid.Undef
	}
	f, err := m.spool.create()
	if err != nil {
		return nil, fmt.Errorf("mirror ad %s: %w", ad, err)
	}
	w := &Writer{m: m, ad: ad, name: cmp.Or(name, names[0]), entries: entries, spool: f}
	if err := w.start(); err != nil {
		w.Abort()
		return nil, fmt.Errorf("mirror ad %s: %w", ad, err)
	}
	return w, nil
}

func (w *Writer) start() (err error) {
	w.buffer = bufio.NewWriterSize(w.spool, spoolBuffer)
	to := io.Writer(w.buffer)
	if strings.HasSuffix(w.name, gzipSuffix) {
		w.gzip = gzipWriters.Get().(*gzip.Writer)
		w.gzip.Reset(w.buffer)
		to = w.gzip
	}
	limited := &payload{w: to, left: w.m.cfg.MaxFileBytes - 1} // readers reject a file of exactly MaxFileBytes
	roots := []cid.Cid{w.ad}
	if w.entries.Defined() {
		roots = append(roots, w.entries)
	}
	// Keep duplicates, because a HAMT may contain the same node twice and readers cannot seek backward.
	w.car, err = storage.NewWritable(limited, roots, carv2.WriteAsCarV1(true), carv2.AllowDuplicatePuts(true))
	return err
}

// Block appends a block to the file. The first block must be the advertisement. The entries must follow in the order in
// which readers request them: along the Next links for entry chunks, or in traversal order for a HAMT. The caller must
// have verified that block matches c. Block does not retain the slice.
//
// It returns [ErrTooLarge], [ErrSpoolFull] or an error from the disk.
func (w *Writer) Block(c cid.Cid, block []byte) error {
	if w.err == nil {
		w.err = w.block(c, block)
	}
	if w.err != nil {
		return fmt.Errorf("mirror ad %s: %w", w.ad, w.err)
	}
	return nil
}

func (w *Writer) block(c cid.Cid, block []byte) error {
	switch {
	case w.blocks == 0 && c != w.ad:
		return fmt.Errorf("first block is %s", c)
	case w.blocks == 1 && c != w.entries:
		return fmt.Errorf("second block is %s, want the ad's entries block %s", c, w.entries)
	case w.blocks == maxBlocks:
		return fmt.Errorf("%w: more than %d blocks", ErrTooLarge, maxBlocks)
	case len(block) > maxBlockBytes(w.blocks):
		return fmt.Errorf("%w: block %s of %d bytes", ErrTooLarge, c, len(block))
	}
	w.blocks++
	return w.car.Put(context.Background(), c.KeyString(), block)
}

var errEnded = errors.New("writer is closed")

// maxBlockBytes returns the maximum size of the block at index n of a file. Index 0 is the advertisement.
func maxBlockBytes(n int) int {
	if n == 0 {
		return schema.MaxAdBytes
	}
	return schema.MaxBlockBytes
}

// Commit makes the file visible and closes the writer. It replaces an existing file for the advertisement, unless the
// new file has no entries.
//
// On error, the mirror is normally unchanged. However, a bucket may report an error although it has stored the file.
func (w *Writer) Commit(ctx context.Context) error {
	u, err := w.finish()
	if err == nil {
		err = u.run(ctx, w.m)
	}
	w.Abort()
	if err != nil {
		return fmt.Errorf("mirror ad %s: %w", w.ad, err)
	}
	return nil
}

// Enqueue is like Commit, but does not wait for the mirror. The file stays in the spool until it is written, even across
// a restart. If it has to be discarded, that is recorded with [Mirror.Missed].
func (w *Writer) Enqueue(publisher peer.ID) {
	defer w.Abort()
	path := filepath.Join(w.m.spool.dir, fmt.Sprintf("queued-%x-%d-%s-%s", rand.Uint64(), w.blocks, publisher, w.name))
	u, err := w.finish()
	if err == nil {
		err = os.Rename(u.file.path, path)
	}
	if err != nil {
		w.m.Missed(publisher, w.ad, err)
		return
	}
	w.spool = nil
	u.publisher = publisher
	u.file.f, u.file.path = nil, path
	u.file.chargeBlocks(u.file.sizeBytes)
	w.m.queue.addFile(u)
}

// finish completes and closes the spool file.
func (w *Writer) finish() (*upload, error) {
	switch {
	case w.err != nil:
		return nil, w.err
	case w.blocks == 0:
		return nil, errors.New("no block")
	case w.blocks == 1 && w.entries.Defined():
		return nil, errors.New("no entries")
	}
	if w.gzip != nil {
		if err := w.gzip.Close(); err != nil {
			return nil, err
		}
	}
	if err := w.buffer.Flush(); err != nil {
		return nil, err
	}
	return &upload{ad: w.ad, file: w.spool, name: w.name, blocks: w.blocks}, w.spool.f.Close()
}

// Abort closes the writer and discards the file. It does nothing after Commit, Enqueue or an earlier Abort.
func (w *Writer) Abort() {
	if w.err == errEnded {
		return
	}
	w.err = errEnded
	if w.spool != nil { // otherwise the queue owns the file
		w.spool.release()
	}
	if w.gzip != nil {
		w.gzip.Reset(io.Discard)
		gzipWriters.Put(w.gzip)
	}
}

// payload is a writer that limits the uncompressed size of a file.
type payload struct {
	w    io.Writer
	left int64
}

func (p *payload) Write(b []byte) (int, error) {
	p.left -= int64(len(b))
	if p.left < 0 {
		return 0, fmt.Errorf("%w: %d bytes too many", ErrTooLarge, -p.left)
	}
	return p.w.Write(b)
}
