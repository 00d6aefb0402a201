package ingest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

// entriesCursor is a position between two chunks of an ad's entries.
type entriesCursor struct {
	chunks uint64  // number of chunks before the position
	next   cid.Cid // the next chunk; undefined at the end
}

func (c entriesCursor) encode() []byte {
	return append(binary.AppendUvarint(nil, c.chunks), c.next.Bytes()...)
}

// decodeEntriesCursor decodes a stored cursor. It returns the start of the entries if b is empty or invalid.
func decodeEntriesCursor(b []byte, root cid.Cid) entriesCursor {
	start := entriesCursor{next: root}
	chunks, n := binary.Uvarint(b)
	if n <= 0 || chunks == 0 {
		return start
	}
	if n == len(b) {
		return entriesCursor{chunks: chunks}
	}
	next, err := cid.Cast(b[n:])
	if err != nil {
		return start
	}
	return entriesCursor{chunks: chunks, next: next}
}

// fetchEntries fetches an ad's entries, starting at the given cursor, and passes each chunk to the callback. A
// *rejection means that the entries can never be read; any other error may be transient.
func (l *lane) fetchEntries(ctx context.Context, upload *store.Upload, from entriesCursor, put putFunc) error {
	for at := from; at.next.Defined(); {
		if at.chunks >= maxEntryChunks {
			return &rejection{fmt.Errorf("more than %d entry chunks", maxEntryChunks)}
		}
		l.express = l.express && at.chunks < expressChunks
		if err := l.awaitFollowers(ctx, upload); err != nil {
			return err
		}
		next, err := l.fetchChunk(ctx, at, put)
		if err != nil {
			return err
		}
		at = next
	}
	return nil
}

// awaitFollowers keeps a backlog from running ahead of the publisher's other owners. An express lane does not wait.
func (l *lane) awaitFollowers(ctx context.Context, upload *store.Upload) error {
	if l.express || !upload.IsAhead() {
		return nil
	}
	l.releaseCPU()
	return upload.AwaitFollowers(ctx)
}

// putFunc receives a chunk's multihashes and the cursor that points after the chunk. The cursor is nil if the entries
// are a HAMT, because reading a HAMT cannot be resumed. The slice and its elements are valid only during the call.
type putFunc func([]multihash.Multihash, *entriesCursor) error

// chunkBuffers holds the buffers for decoding one chunk. They come from a pool and are used only while a CPU slot is
// held, so about one chunkBuffers exists per CPU. To limit memory, the buffers are discarded after decoding a block of
// at least maxPooled bytes, which is twice the size of a typical chunk.
type chunkBuffers struct {
	decoder *schema.ChunkDecoder
	mhs     []multihash.Multihash
}

const maxPooled = 2 << 20

// fetchChunk fetches, decodes and stores one chunk, and returns the cursor after it. The block is charged to the memory
// budget throughout, including during the wait for a CPU slot.
func (l *lane) fetchChunk(ctx context.Context, at entriesCursor, put putFunc) (behind entriesCursor, err error) {
	var block ipnihttp.Block
	if l.entries != nil && at.chunks == 0 {
		block.Bytes = l.entries
	} else {
		l.entries = nil
		l.releaseCPU()
		if block, err = l.entryBlock(ctx, at.next); err != nil {
			return behind, fmt.Errorf("entries: %w", err)
		}
	}
	defer block.Release()
	if err := l.acquireCPU(ctx); err != nil {
		return behind, err
	}
	defer l.yieldCPU()
	b := l.i.buffers.Get().(*chunkBuffers)
	if len(block.Bytes) < maxPooled { // larger buffers would stay in the pool, outside any memory budget
		defer l.i.buffers.Put(b)
	}
	chunk, err := b.decoder.Decode(at.next, block.Bytes)
	if err != nil && at.chunks == 0 && errors.Is(err, schema.ErrMalformed) {
		l.releaseCPU() // the HAMT walk acquires its own CPU slots
		return behind, l.fetchHAMT(ctx, at.next, block, err, put)
	}
	if err != nil {
		return behind, entryError(err)
	}
	b.mhs = b.mhs[:0]
	for mh := range chunk.All() {
		b.mhs = append(b.mhs, mh)
	}
	l.file.appendBlock(at.next, block.Bytes)
	l.i.metrics.multihashesSkipped.Add(float64(chunk.Skipped))
	l.st.recordDownload(len(block.Bytes), len(b.mhs))
	behind = entriesCursor{chunks: at.chunks + 1, next: chunk.Next}
	defer block.Recycle()
	return behind, put(b.mhs, &behind)
}

// fetchHAMT handles an ad whose first entries block is not an entry chunk. If the block is the root of a HAMT,
// fetchHAMT reads the HAMT. Otherwise it returns notChunk, the error from decoding the block as a chunk.
func (l *lane) fetchHAMT(ctx context.Context, root cid.Cid, first ipnihttp.Block, notChunk error, put putFunc) error {
	kind, err := schema.Classify(root, first.Bytes)
	if err != nil || kind != schema.KindHAMT {
		return entryError(notChunk)
	}
	l.express = false // the size of a HAMT is unknown

	last := ipnihttp.Block{} // released when the walk requests the next block
	defer func() { last.Release() }()
	fetch := func(ctx context.Context, c cid.Cid, _ []cid.Cid) ([]byte, error) {
		last.Release()
		last = first
		if c != root {
			var err error
			if last, err = l.entryBlock(ctx, c); err != nil {
				return nil, err
			}
		}
		if l.i.cfg.Mirror != nil && schema.CheckBlock(c, last.Bytes) == nil { // WalkHAMT reports a hash mismatch
			l.file.appendBlock(c, last.Bytes)
		}
		return last.Bytes, nil
	}
	counted := func(mhs []multihash.Multihash) error {
		if err := l.acquireCPU(ctx); err != nil {
			return err
		}
		defer l.releaseCPU()
		l.st.recordDownload(0, len(mhs))
		return put(mhs, nil)
	}
	err = schema.WalkHAMT(ctx, root, fetch, schema.DefaultHAMTLimits, schema.DefaultLimits, counted)
	if err != nil {
		return entryError(err)
	}
	return nil
}

// entryBlock fetches an entries block from the mirror or the publisher. The caller must release it.
func (l *lane) entryBlock(ctx context.Context, c cid.Cid) (ipnihttp.Block, error) {
	shared, _ := l.share()
	return l.fetchMirrored(ctx, c, ipnihttp.HintEntryChunk, shared.memory, l.file.entryBlock)
}

// entryError turns permanent decoding errors into rejections. If a block matches its CID but cannot be decoded,
// fetching it again cannot help. A hash mismatch is not permanent, because it may be a transport error.
func entryError(err error) error {
	for _, never := range []error{schema.ErrMalformed, schema.ErrUnsupported, schema.ErrTooLarge} {
		if errors.Is(err, never) {
			return &rejection{err}
		}
	}
	return err
}
