package convert

import (
	"bytes"
	"context"
	"errors"
	"math/bits"
	"time"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// pagePostings is the number of postings that are read at a time.
const pagePostings = 1 << 16

// Scan computes the digests of the store's old records, in one pass over its postings. It resumes an interrupted scan, and returns
// immediately if none is needed. Lookups continue in the meantime.
func (m *Store) Scan(ctx context.Context) error {
	m.scanning.Lock()
	defer m.scanning.Unlock()
	return m.s.UntilFailure(ctx, "compute the digests of the old records", func(ctx context.Context) error {
		sc := &scanner{s: m.s, blocks: make(map[uint64]block), regions: postings.Regions}
		if err := sc.load(); err != nil || len(sc.digests) == 0 {
			return err
		}
		return sc.run(ctx)
	})
}

// scanner is one run of Scan. It needs about 30 bytes for each item, because the postings are in the order of their hashes.
type scanner struct {
	s *state.State
	// These slices have an element for each item, in the order of the record IDs. saved is rows.OldItem.Regions at the start, which differs
	// between items if a crash has interrupted save.
	digests []rows.Digest
	saved   []uint8
	blocks  map[uint64]block // by record ID / 64
	regions int              // the number of regions that all digests include
	page    []postings.Posting
}

// block locates the items among 64 consecutive record IDs.
type block struct {
	present uint64 // a bit for each ID
	first   int    // the index of the first item
}

// indexOf returns the index of the item with a record ID.
func (sc *scanner) indexOf(record uint64) (index int, found bool) {
	b, bit := sc.blocks[record/64], uint64(1)<<(record%64)
	return b.first + bits.OnesCount64(b.present&(bit-1)), b.present&bit != 0
}

func (sc *scanner) load() error {
	return engine.ScanPrefix(sc.s.Rows, []byte(rows.PrefixUnscanned), func(k, v []byte) error {
		item, err := rows.DecodeOldItem(k, v)
		b, exists := sc.blocks[item.Record/64]
		if !exists {
			b.first = len(sc.digests)
		}
		b.present |= 1 << (item.Record % 64)
		sc.blocks[item.Record/64] = b
		sc.digests, sc.saved = append(sc.digests, item.Digest), append(sc.saved, uint8(item.Regions))
		sc.regions = min(sc.regions, int(item.Regions))
		return err
	})
}

func (sc *scanner) run(ctx context.Context) error {
	log, start := sc.s.Config.Logger, time.Now()
	log.Info("computing the digests of the old records", "items", len(sc.digests), "resumed", sc.regions > 0)
	if err := sc.s.Index.Flush(ctx); err != nil { // a scan reads only what is on disk
		return err
	}
	// Saving writes a row for each item, so it waits until that is a small part of the work. A crash repeats the regions since then.
	saveAfter, unsaved, reported := len(sc.digests)*rowsPerStep(sc.s), 0, start
	for sc.regions < postings.Regions {
		read, err := sc.scanRegion(ctx)
		if err != nil {
			return err
		}
		sc.regions++
		unsaved += read
		if unsaved >= saveAfter || sc.regions == postings.Regions {
			if err := sc.save(ctx); err != nil {
				return err
			}
			unsaved = 0
		}
		if time.Since(reported) >= reportEvery {
			reported = time.Now()
			log.Info("computing the digests of the old records", "percent", 100*sc.regions/postings.Regions)
		}
	}
	log.Info("computed the digests of the old records", "elapsed", time.Since(start))
	return nil
}

// scanRegion adds the postings of the next region to the digests, and returns their number.
func (sc *scanner) scanRegion(ctx context.Context) (read int, err error) {
	region := uint8(sc.regions)
	all := func(uint64) bool { return true }
	for from, more := (postings.Hash{region}), true; more; more = from[0] == region {
		sc.page, from, err = sc.s.Index.AppendFrom(sc.page[:0], from, pagePostings, all)
		if errors.Is(err, postings.ErrLost) {
			// The items that have postings here then differ from intact replicas, which is true.
			sc.s.Config.Logger.Warn("postings are lost, so the pool will store some records twice", "region", region)
			return read, nil
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return read, err
		}
		for i := range sc.page {
			p := &sc.page[i]
			if index, found := sc.indexOf(p.ID); found && sc.saved[index] <= region {
				sc.digests[index].Add(p.Hash.Prefix())
			}
		}
		read += len(sc.page)
	}
	return read, nil
}

// save stores the digests so far. After the last region, it moves the rows to the lists of their publishers instead.
func (sc *scanner) save(ctx context.Context) error {
	for from := []byte(rows.PrefixUnscanned); from != nil; {
		_, err := sc.s.Update(func(t *state.Tx) error {
			items, next, err := readOldItems(sc.s, sc.s.Rows, from, []byte(rows.PrefixUnscanned))
			for i := range items {
				err = errors.Join(err, sc.saveItem(t, &items[i]))
			}
			from = next
			return errors.Join(err, ctx.Err())
		})
		if err != nil {
			return err
		}
	}
	return sc.s.Syncer.Sync()
}

func (sc *scanner) saveItem(t *state.Tx, item *rows.OldItem) error {
	index, _ := sc.indexOf(item.Record)
	item.Digest = sc.digests[index]
	if sc.regions < postings.Regions {
		item.Regions = max(item.Regions, uint32(sc.regions))
		return t.Set(item.UnscannedKey(), rows.Encode(item))
	}
	item.IsScanned = true
	return errors.Join(t.Delete(item.UnscannedKey()), t.Set(item.ScannedKey(), rows.Encode(item)))
}

// readOldItems returns the next rows with a prefix, starting at a key. next is the key of the following row, or nil if there is none.
func readOldItems(s *state.State, r engine.Reader, from, prefix []byte) (items []rows.OldItem, next []byte, err error) {
	err = engine.Scan(r, from, rows.KeyEnd(prefix), func(k, v []byte) error {
		if len(items) == rowsPerStep(s) {
			next = bytes.Clone(k)
			return engine.ErrStop
		}
		item, err := rows.DecodeOldItem(k, v)
		items = append(items, item)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return items, next, nil
}
