package copies

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/bits"
	"runtime"
	"slices"
	"sync"

	"github.com/signpost-index/signpost/store"
)

// This file scans the source's postings. A large index is divided into equal ranges of hashes, which several workers take in rotation. The
// frames of all workers are sent in hash order, so that a single hash tells the target where to resume. The store throttles the workers
// while lookups arrive.

const (
	// minParallelPostings is the size of the smallest index that is scanned by several workers.
	minParallelPostings = 1 << 28
	// Each range of hashes contains between rangePostings/2 and rangePostings postings. A worker buffers up to rangeFrames frames, which
	// is enough for about one range.
	rangePostings = 1 << 19
	rangeFrames   = rangePostings/postingsAtOnce + 1
	// maxScanWorkers limits the memory of the buffers to about 80 MiB.
	maxScanWorkers = 8
	// maxRangeBits is the length in bits of the longest hash prefix at which the store can start a scan efficiently.
	maxRangeBits = 32
)

// sendPostings sends the postings of the records in ids, in hash order from the given hash onward. It uses up to maxWorkers CPUs.
func (h *Handler) sendPostings(from store.Hash, ids *idSet, maxWorkers int, p *Progress, send func(frame) error) error {
	s := scanner{bulk: h.Store.Bulk, ids: ids}
	// The scan must see all earlier writes, which PostingsFrom guarantees only if it starts at the zero hash. A resumed scan starts
	// elsewhere, so first make one call at the zero hash, and discard its result.
	if _, _, err := s.read(nil, store.Hash{}, 0); err != nil {
		return err
	}
	counts, err := h.Store.Counts()
	if err != nil {
		return err
	}
	emit := func(f frame) error {
		p.add(len(f.Postings)/postingBytes, store.Hash(f.Next))
		return send(f)
	}
	size := counts.Postings + counts.Garbage
	workers := min(runtime.NumCPU()/2, runtime.GOMAXPROCS(0)/2, maxWorkers)
	if size < minParallelPostings || workers < 2 {
		return s.scan(from, emit)
	}
	return s.scanInParallel(from, workers, min(bits.Len64(size/rangePostings), maxRangeBits), emit)
}

// scanner reads the selected postings of a store. It is safe for concurrent use.
type scanner struct {
	bulk store.Bulk
	ids  *idSet
}

func (s scanner) read(dst []store.Posting, from store.Hash, limit int) ([]store.Posting, store.Hash, error) {
	// One call of PostingsFrom reads only one page and returns quickly, so it needs no cancelable context.
	return s.bulk.PostingsFrom(context.Background(), dst, from, limit, s.ids.lowest, s.ids.has)
}

// scan passes the frames from the given hash onward to emit, which must not retain them.
func (s scanner) scan(from store.Hash, emit func(frame) error) (err error) {
	var ps []store.Posting
	var encoded []byte
	for more := true; more && err == nil; more = from != (store.Hash{}) {
		if ps, from, err = s.read(ps[:0], from, postingsAtOnce); err != nil {
			return err
		}
		encoded = appendEncoded(encoded[:0], ps)
		err = emit(frame{Next: from[:], Postings: encoded})
	}
	return err
}

// appendEncoded appends postings in the format of frame.Postings.
func appendEncoded(dst []byte, ps []store.Posting) []byte {
	dst = slices.Grow(dst, len(ps)*postingBytes)
	for i := range ps {
		dst = binary.BigEndian.AppendUint64(append(dst, ps[i].Hash[:]...), ps[i].ID)
	}
	return dst
}

// scanInParallel is like scan, but divides the hashes into ranges, which the workers read in rotation. Each range consists of the hashes
// that have the same first rangeBits bits.
func (s scanner) scanInParallel(from store.Hash, workers, rangeBits int, emit func(frame) error) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)

	first, ranges := from.Prefix()>>(64-rangeBits), uint64(1)<<rangeBits
	// startOf returns the first hash to scan in range number n. If n is one past the last range, the result is the zero hash.
	startOf := func(n uint64) (start store.Hash) {
		if n == first {
			return from
		}
		binary.BigEndian.PutUint64(start[:], n<<(64-rangeBits))
		return start
	}
	outputs := make([]chan frame, workers)
	for worker := range workers {
		out := make(chan frame, rangeFrames)
		outputs[worker] = out
		running.Go(func() {
			for n := first + uint64(worker); n < ranges && ctx.Err() == nil; n += uint64(workers) {
				if err := s.scanRange(ctx, startOf(n), startOf(n+1), out); err != nil {
					cancel(err)
				}
			}
		})
	}
	for n := first; n < ranges; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case f := <-outputs[(n-first)%uint64(workers)]:
			if err := emit(f); err != nil {
				return err
			}
			if store.Hash(f.Next) == startOf(n+1) {
				n++
			}
		}
	}
	return nil
}

// scanRange sends the frames of the hashes [from, end) to out. In the last frame, Next equals the argument end. If end is the zero hash,
// the range extends to the end of the index.
func (s scanner) scanRange(ctx context.Context, from, end store.Hash, out chan<- frame) (err error) {
	isBeyond := func(h store.Hash) bool { return end != store.Hash{} && bytes.Compare(h[:], end[:]) >= 0 }
	var ps []store.Posting
	for done := false; !done; {
		if ps, from, err = s.read(ps, from, 0); err != nil {
			return err
		}
		done = from == store.Hash{} || isBeyond(from)
		if done {
			ps, from = slices.DeleteFunc(ps, func(p store.Posting) bool { return isBeyond(p.Hash) }), end
		} else if len(ps) < postingsAtOnce {
			continue
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case out <- frame{Next: bytes.Clone(from[:]), Postings: appendEncoded(nil, ps)}:
			ps = ps[:0]
		}
	}
	return nil
}
