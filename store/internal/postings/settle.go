package postings

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// This file compacts the buckets of regions into page files. Identifiers call this "settling". A lookup in buckets
// reads one block per Pebble level, whereas a lookup in a page file reads only one page. The goal is therefore to keep
// most postings in pages without rewriting them too often.
//
// A region is rewritten when its buckets are full (settleFull), when the index is idle (settleLoop), and on request
// (Compact, Reclaim, Salvage). The region's buckets and old pages are merged into a new page file, without dead entries
// and duplicates. One ingestion then deletes the buckets and installs a meta row that refers to the new file. A crash
// leaves either the old or the new state, and Open deletes page files that the meta row does not refer to.

const (
	// bucketFill is the target size of a bucket, in entries. The buckets of a region are full when they reach this size
	// on average.
	bucketFill = 400
	widthStep  = 2
	// firstFlushEntries is the preferred minimum number of entries that one flush adds to each bucket; see widthFor.
	firstFlushEntries = 24
	// minFlushEntries is the absolute minimum number of entries that one flush adds to each bucket. A large index needs
	// many buckets, so widthFor may go below firstFlushEntries, down to this limit. Below it, the overhead of writing
	// separate buckets would outweigh their benefit.
	minFlushEntries = 2
	// fileEntries is the target number of entries in a page file. Writing that many takes about 0.1 s. postingBytes
	// is an upper bound for the size of one entry.
	fileEntries  = 4 << 20
	postingBytes = 16

	// These constants control when an idle index moves postings from buckets to page files. The files must have been
	// unchanged for quietTime, and must have more than quietEntries entries. A region is then rewritten if its buckets
	// hold about 1/quietShare as many entries as its page file, or 1/pinnedShare as many if a checkpoint would keep that file.
	quietTime    = 10 * time.Second
	quietShare   = 16
	pinnedShare  = 4
	quietEntries = 1 << 17
	// backlogRate is the number of new postings per second from which an index is not idle, even between two flushes. It is well
	// above the rate of a public index that has caught up. Without it, a first sync would rewrite the index for every sixteenth of growth.
	backlogRate = 150_000
)

// flushEntries returns the number of entries in a full memtable.
func (x *Index) flushEntries() uint64 {
	return uint64(min(x.cfg.MemoryBytes/4, maxArenaBytes)) / 12
}

// widthFor chooses the bucket width (the number of hash bits in a bucket key) for a region that has no buckets.
// pageEntries is the number of entries in the region's page file.
//
// Each additional bit doubles the number of buckets. The aim is to have enough buckets that, when full, they hold half
// of pageEntries. firstFlushEntries and minFlushEntries limit the width, so that a flush does not write many tiny
// buckets.
func (x *Index) widthFor(pageEntries uint64) uint {
	width := uint(minWidth)
	for ; width+widthStep <= maxWidth; width += widthStep {
		each := x.flushEntries() >> (width + widthStep)
		if each < firstFlushEntries && (each < minFlushEntries || pageEntries/2 <= x.cfg.fill<<(width-8)) {
			break
		}
	}
	return width
}

// settleFull runs after a flush and compacts full buckets into pages, region by region. It stops after writing the
// equivalent of about four flushes, which bounds how long writers are blocked.
//
// It takes x.ingesting only for full regions. During a rewrite of the whole index, each acquisition waits for one of its page files.
func (x *Index) settleFull() {
	isFull := func(region int, r *regionMeta) (bool, error) { return x.isFull(region, r), nil }
	written := uint64(0)
	for region := 0; region < regions && written <= 4*x.flushEntries(); region++ {
		r := &x.meta.Load().regions[region]
		if !x.isFull(region, r) {
			continue
		}
		written += r.entries
		if _, _, err := x.settleIf(x.halted, region, nil, isFull); err != nil {
			x.logSettleError(err)
			return
		}
	}
}

// isFull reports whether the buckets of a region must be compacted into pages even during a backlog.
func (x *Index) isFull(region int, r *regionMeta) bool {
	// All regions fill at the same rate, so stagger their thresholds by up to 50%. Otherwise all regions would need
	// compaction at the same time.
	return r.bucketEntries() > max(x.cfg.fill<<(r.width-8), r.pageEntries/2)/regions*uint64(regions+region/2)
}

// settleLoop compacts buckets into pages whenever the index is idle. It runs until the index is halted.
func (x *Index) settleLoop() {
	for seen := x.meta.Load(); ; seen = x.meta.Load() {
		since, added := time.Now(), x.added.Load()
		select {
		case <-time.After(quietTime):
		case <-x.halted.Done():
			return
		}
		if x.meta.Load() == seen && x.Entries() > quietEntries {
			_, err := x.settleEach(x.halted, nil, func(region int, r *regionMeta) (bool, error) {
				// An unfinished flush throttles the writers, so their rate does not show whether they have a backlog.
				rate := float64(x.added.Load()-added) / time.Since(since).Seconds()
				return rate < backlogRate && !x.pace.flushing.Load() && r.isDueWhenIdle(region), nil
			})
			x.logSettleError(err)
		}
		if x.db.Metrics().Levels[0].Sublevels > maxSublevels && !x.pace.noRecentLookups() {
			// Rewriting the unchanged meta row makes Pebble re-evaluate how many compactions may run.
			_ = x.updateLost(func(*pieces) {})
		}
	}
}

// isDueWhenIdle reports whether an idle index should rewrite a region.
func (r *regionMeta) isDueWhenIdle(region int) bool {
	threshold := r.pageEntries / quietShare
	if r.pageEntries >= fileEntries {
		// All regions fill at the same rate. Thresholds from two to four thirds of the average spread their rewrites over time.
		threshold = threshold * uint64(regions+region) / (regions * 3 / 2)
	}
	if r.bucketEntries() <= threshold {
		return false
	}
	return r.bucketEntries() > r.pageEntries/pinnedShare || !r.pages.isPinned()
}

// logSettleError reports the failure of a compaction into pages that no caller waits for. err may be nil.
func (x *Index) logSettleError(err error) {
	if err != nil && x.halted.Err() == nil && !errors.Is(err, errNoRoom) {
		x.metrics.flushErrors.Inc()
		x.cfg.Logger.Warn("cannot compact postings into page files; will retry", "err", err)
	}
}

// errNoRoom means that a compaction into pages is postponed until there is enough disk space. The compaction is not
// attempted, because a failed write would stop the store.
var errNoRoom = fmt.Errorf("not enough free space to rewrite a part of the index: %w", syscall.ENOSPC)

// checkRoom returns errNoRoom if the disk might not have room for a new page file that starts at the given region.
func (x *Index) checkRoom(region int) error {
	usage, err := x.cfg.FS.GetDiskUsage(x.cfg.Dir)
	if need := min(x.Entries(), x.meta.Load().regions[region].entries+fileEntries) * postingBytes; err == nil && usage.AvailBytes < need {
		return errNoRoom
	}
	return nil // a file system that does not report its free space is assumed to have room
}

// settleEach compacts into pages each region for which shouldCompact returns true. It returns the number of removed and
// duplicate entries that it dropped. If damageLog is not nil, corrupt data is recorded there and skipped.
func (x *Index) settleEach(
	ctx context.Context, damageLog *losses, shouldCompact func(region int, r *regionMeta) (bool, error),
) (dropped uint64, err error) {
	for region := 0; region < regions && err == nil; {
		var n uint64
		region, n, err = x.settleIf(ctx, region, damageLog, shouldCompact)
		dropped += n
	}
	return dropped, err
}

// settleIf is like settleEach, but writes at most one page file, if shouldCompact selects the given region. It also returns the next
// region to consider.
func (x *Index) settleIf(
	ctx context.Context, region int, damageLog *losses, shouldCompact func(region int, r *regionMeta) (bool, error),
) (end int, dropped uint64, err error) {
	x.ingesting.Lock()
	end, before := region+1, x.Entries()
	yes, err := shouldCompact(region, &x.meta.Load().regions[region])
	if err = errors.Join(err, ctx.Err()); yes && err == nil {
		// The earlier regions in the same page file would otherwise keep all of that file on disk.
		region = x.meta.Load().firstInFile(region)
		err = x.checkRoom(region)
	}
	if yes && err == nil {
		end, err = x.settleFrom(ctx, region, damageLog)
		dropped = before - x.Entries()
	}
	x.ingesting.Unlock()
	if err = wrapCorruption(err); isDamage(err) {
		x.scheduleSalvage()
	}
	return end, dropped, err
}

// settleFrom rewrites a region into a new page file and atomically deletes its buckets. It adds subsequent regions to
// the same file until they have fileEntries entries, and returns the first region that it did not include. The
// caller must hold x.ingesting.
func (x *Index) settleFrom(ctx context.Context, region int, lost *losses) (end int, err error) {
	old := x.meta.Load()
	next, t := *old, x.newTables()
	w, err := x.newPages()
	if err != nil {
		return region, err
	}
	entries := uint64(0)
	// When salvaging, also include the next region if its first block is corrupt. Pebble can safely delete a range of
	// buckets only if the blocks next to the range are readable (see checkAdjacentBuckets).
	for end = region; end < regions &&
		(entries < fileEntries || lost != nil && x.checkAdjacentBuckets(bucketsOf(region, end)) != nil); end++ {
		entries += old.regions[end].entries
	}
	err = w.addRegions(ctx, prefixRange{region << 8, end << 8}, entries, lost)
	for n := region; n < end; n++ {
		written := w.entries[n].Load()
		next.regions[n] = regionMeta{width: x.widthFor(written), entries: written, pageEntries: written, pages: w.p}
	}
	if lost != nil {
		next.lost.unite(&lost.pieces)
		x.salvaged++
	}
	if err = errors.Join(err, w.finish()); err == nil {
		t.excised = bucketsOf(region, end)
		if err = x.checkAdjacentBuckets(t.excised); err == nil {
			err = x.ingest(t, &next)
		}
	}
	if err == nil {
		x.metrics.splits.Inc()
		x.cfg.Logger.Debug("postings compacted into page files", "region", region, "end", end, "entries", entries)
	}
	x.deleteUnusedPages(old, &next)
	return end, err
}

// bucketsOf returns the key range of the buckets in the regions [region, end).
func bucketsOf(region, end int) pebble.KeyRange {
	return pebble.KeyRange{Start: []byte{prefixBucket, byte(region)}, End: []byte{prefixBucket, byte(end - 1), maxWidth + 1}}
}

// checkAdjacentBuckets returns an error if the buckets immediately before or after a key range are unreadable. Pebble
// v2.1.7 (excise.go) reads those buckets when it excises the range from a table. Pebble ignores read errors there, and
// would drop all of the table's keys on that side of the range.
func (x *Index) checkAdjacentBuckets(moved pebble.KeyRange) error {
	it, err := x.db.NewIter(nil)
	if err != nil {
		return err
	}
	it.SeekLT(moved.Start)
	err = it.Error()
	it.SeekGE(moved.End)
	return errors.Join(err, it.Error(), it.Close())
}

// deleteUnusedPages closes and deletes unused page files. It checks the files of the given meta rows, and keeps those
// that the current meta row refers to. An unused file has either been replaced, or is the output of a failed
// compaction. If a file cannot be deleted, the next Open deletes it.
func (x *Index) deleteUnusedPages(metas ...*meta) {
	used := x.meta.Load().files()
	for _, m := range metas {
		for _, p := range m.files() {
			if !slices.Contains(used, p) {
				_ = errors.Join(x.cfg.FS.Remove(x.cfg.FS.PathJoin(x.dbDir(), p.name)), p.close())
				used = append(used, p)
			}
		}
	}
}

// files returns the distinct page files of all regions.
func (m *meta) files() (ps []*pageFile) {
	for i := range m.regions {
		if p := m.regions[i].pages; p != nil && !slices.Contains(ps, p) {
			ps = append(ps, p)
		}
	}
	return ps
}

// firstInFile returns the first of the regions that share a page file with the given one.
func (m *meta) firstInFile(region int) int {
	file := m.regions[region].pages
	for file != nil && region > 0 && m.regions[region-1].pages == file {
		region--
	}
	return region
}

// openPages opens the page files that the meta row m refers to. It deletes all other page files, which a crash may have
// left behind.
func (x *Index) openPages(m *meta) error {
	named := make(map[string]bool)
	for _, p := range m.files() {
		if err := p.open(x.cfg.FS, x.dbDir()); err != nil {
			return fmt.Errorf("open %s: %w", p.name, err)
		}
		if p.fileErr != nil {
			x.sawDamage(fmt.Errorf("%s: %w", p.name, p.fileErr))
		}
		named[p.name] = true
		x.lastPages = max(x.lastPages, p.number)
	}
	names, err := x.cfg.FS.List(x.dbDir())
	for _, name := range names {
		if strings.HasPrefix(name, "pages-") && !named[name] {
			_ = x.cfg.FS.Remove(x.cfg.FS.PathJoin(x.dbDir(), name)) // on failure, the next Open retries
		}
	}
	return err
}
