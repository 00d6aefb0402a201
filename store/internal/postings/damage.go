package postings

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// This file handles corruption. The goal is to keep all readable data and never to report lost postings as a plain
// miss. Salvage rewrites the readable part of each affected region into new pages. The same ingestion records in the
// meta row which pieces of the hash space may have lost postings, and a lookup that finds nothing in such a piece
// returns ErrLost.

// Damage describes an unreadable part of a file.
type Damage struct {
	Table string // file name within the buckets directory, if known
	// First and Last are the inclusive bounds of the affected hashes. Any hash in this range may have had postings in
	// the unreadable part of the file.
	First, Last Hash
	None        bool  // true if no postings are affected
	Err         error // wraps ErrCorrupt
}

// losses collects the corruption found during a scan.
type losses struct {
	pieces pieces // the pieces of the hash space in which postings are missing
	found  []Damage
}

// add records that the named file has unreadable postings in one piece of the hash space. Adjacent pieces in the same
// file are reported as one Damage.
func (l *losses) add(piece uint64, table string, err error) {
	l.pieces.add(piece)
	i := slices.IndexFunc(l.found, func(d Damage) bool {
		return d.Table == table && d.First.Prefix()>>pieceShift <= piece && piece <= d.Last.Prefix()>>pieceShift+1
	})
	if i < 0 {
		i, l.found = len(l.found), append(l.found, Damage{Table: table, First: hashAt(piece << pieceShift), Err: wrapCorruption(err)})
	}
	if last := hashAt((piece+1)<<pieceShift - 1); l.found[i].Last.compare(last) < 0 {
		last[8], last[9] = 0xff, 0xff
		l.found[i].Last = last
	}
}

// addPage records a corrupt page. It marks as lost every piece of the hash space that the page may cover, within the
// given region.
func (l *losses) addPage(p *pageFile, number, region int, err error) {
	first, last := p.starts[number], uint32(math.MaxUint32)
	if number+1 < len(p.starts) {
		last = p.starts[number+1]
	}
	for piece := uint64(first >> (32 - pieceBits)); piece <= uint64(last>>(32-pieceBits)); piece++ {
		if piece*regions/pieceCount == uint64(region) {
			l.add(piece, p.name, err)
		}
	}
}

// addFile records damage if the page index of a page file is corrupt. It does nothing if corrupt pages were already
// recorded for that file.
func (l *losses) addFile(p *pageFile) {
	if p.fileErr != nil && !slices.ContainsFunc(l.found, func(d Damage) bool { return d.Table == p.name }) {
		l.found = append(l.found, Damage{Table: p.name, None: true, Err: p.fileErr})
	}
}

// missingTable extracts the table number from Pebble's error message for a missing file.
var missingTable = regexp.MustCompile(`file (\d+) \(type sstable\) unknown`)

// tableOf returns the name of the table that Pebble could not read.
func tableOf(err error) string {
	var file *fs.PathError
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return filepath.Base(info.Path)
	}
	if errors.As(err, &file) {
		return filepath.Base(file.Path)
	}
	if missing := missingTable.FindStringSubmatch(err.Error()); missing != nil {
		return missing[1] + ".sst"
	}
	return "unknown"
}

// Check reads the meta row, all buckets and all pages from disk and calls fn for each corrupt part. It stops if fn returns an error.
// Check does not modify the index, and other operations can run concurrently.
func (x *Index) Check(ctx context.Context, fn func(Damage) error) error {
	if err := x.acquireOpen(); err != nil {
		return err
	}
	defer x.releaseOpen()
	x.forgetBlocks()
	var lost losses
	if err := x.checkMeta(&lost); err != nil {
		return err
	}
	for region := range regions {
		if err := x.readRegion(ctx, region, &lost); err != nil {
			return err
		}
	}
	for _, d := range lost.found {
		if err := fn(d); err != nil {
			return err
		}
	}
	return nil
}

// checkMeta records damage of the table that has the meta row. Nothing else reads that table while the index is open, but the index
// cannot open without it.
func (x *Index) checkMeta(lost *losses) error {
	m, err := readMeta(x.db)
	if err == nil && m != nil {
		err = m.readHighestIDs(x.db)
	}
	if !isDamage(err) {
		return err
	}
	lost.found = append(lost.found, Damage{Table: tableOf(err), None: true, Err: wrapCorruption(err)})
	return nil
}

func (x *Index) readRegion(ctx context.Context, region int, lost *losses) error {
	return x.forEachGroup(Hash{byte(region)}, lost, func(uint16, []posting, Hash) error { return ctx.Err() })
}

// forgetBlocks empties the block cache, so that subsequent reads come from the files.
func (x *Index) forgetBlocks() { x.opts.Cache.Reserve(int(x.opts.Cache.MaxSize()))() }

// Salvage reads all buckets and pages from disk, rewrites the regions that contain corrupt data, and returns what
// was lost.
//
// The index records which hashes may have lost postings. Until MarkWhole is called, a lookup of such a hash returns
// ErrLost if it finds nothing. Postings that are added later are found as usual.
//
// Unless Config.LeaveDamage is set, the index calls Salvage automatically when a compaction, flush or lookup
// encounters corruption.
func (x *Index) Salvage(ctx context.Context) (found []Damage, err error) {
	if err := x.acquireOpen(); err != nil {
		return nil, err
	}
	defer x.releaseOpen()
	var lost losses
	x.forgetBlocks()
	// Rewrite the meta row first, in case the table that contains the meta row is corrupt.
	if err = x.updateLost(func(*pieces) {}); err == nil {
		_, err = x.settleEach(ctx, &lost, func(region int, _ *regionMeta) (bool, error) {
			var here losses
			err := x.readRegion(ctx, region, &here)
			return len(here.found) > 0, err
		})
	}
	found = lost.found
	if len(found) > 0 {
		x.metrics.salvages.Inc()
		x.cfg.Logger.Error(
			"dropping damaged postings", "places", len(found), "first", found[0].Table, "err", found[0].Err, "lostShare", x.LostShare())
	}
	if err != nil {
		return found, fmt.Errorf("salvage postings: %w", err)
	}
	return found, nil
}

// updateLost calls the given function to modify the set of hash ranges with lost postings, and writes the result in a
// new meta row.
func (x *Index) updateLost(change func(lost *pieces)) error {
	x.ingesting.Lock()
	defer x.ingesting.Unlock()
	next := *x.meta.Load()
	change(&next.lost)
	if err := x.ingest(x.newTables(), &next); err != nil {
		return fmt.Errorf("record which postings are lost: %w", err)
	}
	return nil
}

// MarkLost records that postings of any hash may be missing. Until MarkWhole is called, every lookup that finds
// nothing returns ErrLost.
func (x *Index) MarkLost() error {
	if err := x.acquireOpen(); err != nil {
		return err
	}
	defer x.releaseOpen()
	return x.updateLost(func(lost *pieces) {
		x.salvaged++
		lost.addAll()
	})
}

// MarkWhole clears the record of lost postings, so that lookups no longer return ErrLost. Call it after adding all
// postings again, or to accept the loss.
func (x *Index) MarkWhole() error {
	if err := x.acquireOpen(); err != nil {
		return err
	}
	defer x.releaseOpen()
	if x.LostShare() == 0 {
		return nil
	}
	return x.updateLost(func(lost *pieces) { *lost = pieces{} })
}

// salvageEvery is the minimum interval between automatic calls to Salvage, because each call reads all files.
const salvageEvery = time.Minute

// scheduleSalvage schedules a salvage. It returns false if one is already pending.
func (x *Index) scheduleSalvage() bool {
	select {
	case x.damaged <- struct{}{}:
		return true
	default:
		return false
	}
}

// salvageLoop calls Salvage whenever scheduleSalvage has requested it. It runs until the index is halted.
func (x *Index) salvageLoop() {
	for {
		select {
		case <-x.damaged:
		case <-x.halted.Done():
			return
		}
		if _, err := x.Salvage(x.halted); err != nil && x.halted.Err() == nil {
			x.cfg.Logger.Error("damaged postings could not be dropped", "err", err)
		}
		select {
		case <-time.After(salvageEvery):
		case <-x.halted.Done():
			return
		}
	}
}
