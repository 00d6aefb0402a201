package publish

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// chain stores the blocks of the advertisement chain, one per file, at dir/<last two characters of the CID>/<CID>.
//
// The blocks of a change are synced together when the change commits. A power failure before the commit may leave an
// incomplete file. Such a file is harmless: nothing refers to it, and it is never served because it does not match its
// CID. It is replaced if the block is written again.
type chain struct{ dir string }

func (c chain) path(k cid.Cid) string {
	name := k.String()
	return filepath.Join(c.dir, name[len(name)-2:], name)
}

// isChainLink reports whether k has the form of the CIDs that this package creates. The check keeps arbitrary input out
// of file paths.
func isChainLink(k cid.Cid) bool {
	p := k.Prefix()
	return p.Version == 1 && (p.Codec == cid.DagJSON || p.Codec == cid.DagCBOR) &&
		p.MhType == multihash.SHA2_256 && p.MhLength == 32
}

// block reads and verifies a block. It returns ipnihttp.ErrNotFound if the block is not in the chain, and another error
// if its file is unreadable or corrupt.
func (c chain) block(k cid.Cid) ([]byte, error) {
	if !isChainLink(k) {
		return nil, ipnihttp.ErrNotFound
	}
	f, err := os.Open(c.path(k))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ipnihttp.ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, schema.MaxBlockBytes+1))
	if err != nil {
		return nil, err
	}
	if err := schema.CheckBlock(k, b); err != nil {
		return nil, fmt.Errorf("block %s on disk: %w", k, err)
	}
	return b, nil
}

// forEachEntry calls fn for each multihash in the linked lists of entry chunks that start at heads. fn may retain the multihash.
func (c chain) forEachEntry(heads []cid.Cid, fn func(multihash.Multihash) error) error {
	for _, k := range heads {
		for k.Defined() {
			block, err := c.block(k)
			if err != nil {
				return fmt.Errorf("%s is damaged or missing: %w", c.path(k), err)
			}
			chunk, err := schema.DecodeEntryChunk(k, block)
			if err != nil {
				return fmt.Errorf("decode entry chunk %s: %w", k, err)
			}
			for _, mh := range chunk.Entries {
				if err := fn(mh); err != nil {
					return err
				}
			}
			k = chunk.Next
		}
	}
	return nil
}

// checkEntries returns an error if a chunk of the linked lists that start at heads cannot be read.
func (c chain) checkEntries(heads []cid.Cid) error {
	return c.forEachEntry(heads, func(multihash.Multihash) error { return nil })
}

// write writes a block, unless an intact copy exists, and returns its CID. The block becomes durable in draft.commit.
func (d *draft) write(block []byte) (cid.Cid, error) {
	k := schema.LinkOf(d.p.cfg.Codec, block)
	path := d.p.chain.path(k)
	dir := filepath.Dir(path)
	if !d.unsynced[dir] {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return cid.Undef, err
		}
		d.unsynced[dir] = true
	}
	d.unsynced[path] = true // even if the file exists: an interrupted change may not have synced it
	if _, err := d.p.chain.block(k); err == nil {
		return k, nil
	}
	tmp := filepath.Join(d.p.tmp, "block")
	if err := os.WriteFile(tmp, block, 0o644); err != nil {
		return cid.Undef, fmt.Errorf("write block %s: %w", k, err)
	}
	d.p.step("block written")
	if err := os.Rename(tmp, path); err != nil {
		return cid.Undef, fmt.Errorf("write block %s: %w", k, err)
	}
	d.p.step("block in place")
	return k, nil
}

// entries writes entry chunks for the multihashes from the given iterator. It starts a new linked list of chunks after
// every Config.MaxAdEntries multihashes. It returns the head of each list, one per advertisement.
//
// A chunk is written as soon as it is full and links to the chunk written before it, so only one chunk is in memory at
// a time. As a result, the head of a list is its last-written chunk, and is the only one that may be partly full.
func (d *draft) entries(
	ctx context.Context, each func(func(multihash.Multihash) error) error, progress func(mhs int),
) (heads []cid.Cid, err error) {
	var chunk schema.EntryChunk
	total := 0
	flush := func() error {
		if len(chunk.Entries) == 0 {
			return nil
		}
		block, err := chunk.Encode(d.p.cfg.Codec)
		if err != nil {
			return fmt.Errorf("encode entry chunk: %w", err)
		}
		chunk.Entries = chunk.Entries[:0]
		chunk.Next, err = d.write(block)
		progress(total)
		return errors.Join(err, ctx.Err())
	}
	endAd := func() error {
		err := flush()
		if chunk.Next.Defined() {
			heads = append(heads, chunk.Next)
		}
		chunk.Next = cid.Undef
		return err
	}
	err = each(func(mh multihash.Multihash) error {
		chunk.Entries = append(chunk.Entries, slices.Clone(mh))
		total++
		switch {
		case total%d.p.cfg.MaxAdEntries == 0:
			return endAd()
		case len(chunk.Entries) == d.p.cfg.ChunkSize:
			return flush()
		}
		return nil
	})
	if err == nil {
		err = endAd()
	}
	return heads, err
}
