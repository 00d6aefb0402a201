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

// adWindow is how much of a file is fetched for the ad alone. An ad with a few
// extended providers fits.
const adWindow = 16 << 10

// Ad returns the block of the ad. It is what the CID names; the caller may keep
// it. Errors: [ErrNotFound], [ErrCorrupt], those of the disk or the bucket.
func (m *Mirror) Ad(ctx context.Context, ad cid.Cid) ([]byte, error) {
	f, err := m.open(ctx, ad, adWindow)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		f, err = m.open(ctx, ad, 0)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return []byte(f.ad), nil
}

// Entries opens the file of the ad behind its first block. Its stream lives no
// longer than ctx. Errors as of [Mirror.Ad]; a file without entries is not one.
func (m *Mirror) Entries(ctx context.Context, ad cid.Cid) (*Entries, error) {
	return m.open(ctx, ad, 0)
}

// Entries are the blocks of an ad's entries, in the order of the file. They are
// read once, from front to back.
type Entries struct {
	name   string
	ad     string            // the block of the advertisement; a string keeps Entries comparable
	raw    *source           // nil when closed
	left   *io.LimitedReader // decompressed; a file that reaches the bound is too long
	zip    *gzip.Reader      // nil: uncompressed
	blocks *carv2.BlockReader
	read   int   // blocks so far, the ad included
	err    error // ends the stream; io.EOF at the end
}

// Next returns the next block, and io.EOF behind the last one. It is what its
// CID names; the caller may keep it. Other errors are those of [Mirror.Ad] and
// stay.
func (e *Entries) Next() (cid.Cid, []byte, error) { return e.seek(func(cid.Cid) bool { return true }) }

// Block reads on to the block c, which is the next one for a caller that
// follows the chain from its start, and returns it. Blocks before it are passed
// over unchecked. The error matches [ErrNotFound] if there is no c from here on;
// then every later call says so too.
func (e *Entries) Block(c cid.Cid) ([]byte, error) {
	_, block, err := e.seek(c.Equals)
	if err == io.EOF {
		err = fmt.Errorf("entries %s in %s: %w", c, e.name, ErrNotFound)
	}
	return block, err
}

// seek reads on to the first block that is wanted, and checks that block.
func (e *Entries) seek(wanted func(cid.Cid) bool) (cid.Cid, []byte, error) {
	for e.err == nil {
		c, block, err := e.next()
		if err == nil && wanted(c) {
			if err = checkBlock(c, block); err == nil {
				return c, block, nil
			}
		}
		if e.err = err; err != nil && err != io.EOF {
			e.err = fmt.Errorf("read %s: %w", e.name, err)
		}
	}
	return cid.Undef, nil, e.err
}

// Close frees the stream. It is safe twice.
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

// open opens the first windowBytes of an ad's file, 0 for all, and reads the ad. The file has one of two names.
func (m *Mirror) open(ctx context.Context, ad cid.Cid, windowBytes int64) (*Entries, error) {
	names, err := m.names(ad)
	if err != nil {
		return nil, err
	}
	if m.knownMissing(ad) {
		return nil, fmt.Errorf("ad %s: %w", ad, ErrNotFound)
	}
	if m.rests() {
		return nil, fmt.Errorf("ad %s: the mirror was down a moment ago: %w", ad, ErrNotFound)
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
			m.rest(start)
		}
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	m.missing.Add(ad, m.now())
	return nil, fmt.Errorf("ad %s: %w", ad, ErrNotFound)
}
