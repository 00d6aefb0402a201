package mirror

import (
	"bufio"
	"fmt"
	"io"
	"strings"

	"github.com/ipfs/go-cid"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/klauspost/compress/gzip"

	"github.com/signpost-index/signpost/ingest/schema"
)

const (
	// maxCIDBytes is large enough for any CID with a full-length hash.
	maxCIDBytes = 128
	// maxHeader is the maximum size in bytes of the CARv1 header, which has one or two roots.
	maxHeader  = 1 << 10
	readBuffer = 32 << 10
)

// start reads the CAR header and the advertisement block, and verifies both against the expected CID.
func (e *Entries) start(ad cid.Cid, maxBytes int64) error {
	plain := io.Reader(e.raw)
	if strings.HasSuffix(e.name, gzipSuffix) {
		e.zip = gzipReaders.Get().(*gzip.Reader)
		if err := e.zip.Reset(bufio.NewReaderSize(e.raw, readBuffer)); err != nil {
			return e.classifyError(err)
		}
		plain = e.zip
	}
	e.left = &io.LimitedReader{R: plain, N: maxBytes}
	buffer := bufio.NewReaderSize(e.left, readBuffer)
	blocks, err := carv2.NewBlockReader(buffer, carv2.WithTrustedCAR(true), // checkBlock verifies the blocks
		carv2.MaxAllowedHeaderSize(maxHeader), carv2.MaxAllowedSectionSize(schema.MaxBlockBytes+maxCIDBytes))
	if err != nil {
		return e.classifyError(err)
	}
	if len(blocks.Roots) == 0 || blocks.Roots[0] != ad {
		return fmt.Errorf("%w: roots %v", ErrCorrupt, blocks.Roots)
	}
	e.blocks = blocks
	c, block, err := e.next()
	switch {
	case err == io.EOF:
		return e.classifyError(err)
	case err != nil:
		return err
	case c != ad:
		return fmt.Errorf("%w: first block is %s", ErrCorrupt, c)
	}
	e.ad = block
	return checkBlock(c, block)
}

// next reads the next block and checks its size, but not its hash. It returns io.EOF after the last block.
func (e *Entries) next() (cid.Cid, []byte, error) {
	if e.read == maxBlocks {
		return cid.Undef, nil, fmt.Errorf("%w: more than %d blocks", ErrCorrupt, maxBlocks)
	}
	b, err := e.blocks.Next()
	if err == io.EOF && e.left.N > 0 {
		return cid.Undef, nil, err
	}
	if err != nil {
		return cid.Undef, nil, e.classifyError(err)
	}
	if n := len(b.RawData()); n > maxBlockBytes(e.read) {
		return cid.Undef, nil, fmt.Errorf("%w: block %s of %d bytes", ErrCorrupt, b.Cid(), n)
	}
	e.read++
	return b.Cid(), b.RawData(), nil
}

// classifyError converts a decoding error to the error to report. If reading the underlying file failed, that I/O error
// is the real cause. Otherwise the result matches ErrCorrupt.
func (e *Entries) classifyError(err error) error {
	if e.raw.err != nil {
		return e.raw.err
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return corrupt(err)
}

func corrupt(err error) error { return fmt.Errorf("%w: %w", ErrCorrupt, err) }

func checkBlock(c cid.Cid, block []byte) error {
	if err := schema.CheckBlock(c, block); err != nil {
		return corrupt(err)
	}
	return nil
}

// source wraps the raw file and records its read error, so that I/O failures can be distinguished from corruption.
type source struct {
	r   io.ReadCloser
	err error // the last read error other than io.EOF
}

func (s *source) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		s.err = err
	}
	return n, err
}
