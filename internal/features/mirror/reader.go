package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/ipfs/go-cid"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/klauspost/compress/gzip"
)

// adWindow is the number of bytes that Mirror.Ad initially fetches from the start of a file. It is enough for an
// advertisement with a few extended providers.
const adWindow = 16 << 10

// Ad returns the advertisement's block, verified against its CID. The caller may retain it. Errors are [ErrNotFound],
// [ErrCorrupt] or an error from the disk or bucket.
func (m *Mirror) Ad(ctx context.Context, ad cid.Cid) ([]byte, error) {
	f, err := m.openAd(ctx, ad)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.ad, nil
}

// openAd is like open, but usually fetches little more than the advertisement.
func (m *Mirror) openAd(ctx context.Context, ad cid.Cid) (*Entries, error) {
	f, err := m.open(ctx, ad, adWindow)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return m.open(ctx, ad, 0)
	}
	return f, err
}

// Entries opens the advertisement's file for reading the blocks that follow the advertisement. The result is valid only
// until ctx is done. The errors are the same as for [Mirror.Ad]. A file without entries is not an error.
func (m *Mirror) Entries(ctx context.Context, ad cid.Cid) (*Entries, error) {
	return m.open(ctx, ad, 0)
}

// Entries reads the blocks of an advertisement's entries sequentially, in file order. It cannot seek backward.
type Entries struct {
	name   string
	ad     []byte            // the advertisement's block
	raw    *source           // nil when closed
	left   *io.LimitedReader // the decompressed stream; a file that reaches the limit is too large
	zip    *gzip.Reader      // nil if the file is uncompressed
	blocks *carv2.BlockReader
	read   int   // blocks read so far, including the advertisement
	err    error // sticky error; io.EOF at the end of the file
}

// Next returns the next block, verified against its CID, or io.EOF after the last block. The caller may retain the
// block. Other errors are the same as for [Mirror.Ad]. After an error, all further calls fail.
func (e *Entries) Next() (cid.Cid, []byte, error) { return e.seek(func(cid.Cid) bool { return true }) }

// Block advances to block c and returns it, skipping any earlier blocks without verifying them. If the caller follows
// the links of the entries in order, c is always the next block. If c is not in the rest of the file, this call and all
// further calls return an error that matches [ErrNotFound].
func (e *Entries) Block(c cid.Cid) ([]byte, error) {
	_, block, err := e.seek(c.Equals)
	if err == io.EOF {
		err = fmt.Errorf("entries %s in %s: %w", c, e.name, ErrNotFound)
	}
	return block, err
}

// seek advances to the first block whose CID satisfies the predicate, and verifies that block.
func (e *Entries) seek(wanted func(cid.Cid) bool) (cid.Cid, []byte, error) {
	for e.err == nil {
		c, block, err := e.next()
		if err == nil && wanted(c) {
			if err = checkBlock(c, block); err == nil {
				return c, block, nil
			}
		}
		e.err = err
		if err != nil && err != io.EOF {
			e.err = fmt.Errorf("read %s: %w", e.name, err)
		}
	}
	return cid.Undef, nil, e.err
}

// Close closes the file. It may be called more than once.
func (e *Entries) Close() error {
	if e.raw == nil {
		return nil
	}
	if e.zip != nil {
		gzipReaders.Put(e.zip)
	}
	r := e.raw.r
	*e = Entries{name: e.name, err: fmt.Errorf("read %s: closed", e.name)}
	return r.Close()
}

// open opens an advertisement's file, trying both possible names, and reads the advertisement. It fetches only the
// first windowBytes of the file, or the entire file if windowBytes is 0.
func (m *Mirror) open(ctx context.Context, ad cid.Cid, windowBytes int64) (*Entries, error) {
	names, err := m.names(ad)
	if err != nil {
		return nil, err
	}
	if m.knownMissing(ad) {
		return nil, fmt.Errorf("ad %s: %w", ad, ErrNotFound)
	}
	if m.readsPaused() {
		return nil, fmt.Errorf("ad %s: %w: %w", ad, ErrSuspended, ErrNotFound)
	}
	start := m.now()
	for _, name := range names {
		r, err := m.files.Get(ctx, name, windowBytes)
		if err == nil {
			e := &Entries{name: name, raw: &source{r: r}}
			if err = e.start(ad, m.cfg.MaxFileBytes); err == nil {
				return e, nil
			}
			_ = e.Close()
		}
		if errors.Is(err, ErrNotFound) {
			continue
		}
		if isDown(err) && ctx.Err() == nil {
			m.pauseReads(start)
		}
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	m.missing.Add(ad, m.now())
	return nil, fmt.Errorf("ad %s: %w", ad, ErrNotFound)
}
