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

// Where a bucket or a page cannot be read, Salvage settles all else of its region, and the meta row notes which hashes
// may have lost postings.

// Damage is a part of a file that cannot be read.
type Damage struct {
	Table string // name of the file in the directory of the buckets, if it is known
	// First to Last, both included, are the hashes that may have had postings where it is damaged.
	First, Last Hash
	None        bool  // no hash had
	Err         error // an ErrCorrupt
}

// losses are what could not be read.
type losses struct {
	pieces pieces // of which postings are missing
	found  []Damage
}

// add notes that a file with postings of a piece is damaged.
func (l *losses) add(piece uint64, table string, err error) {
	l.pieces.add(piece)
	i := slices.IndexFunc(l.found, func(d Damage) bool {
		return d.Table == table && d.First.Prefix()>>pieceShift <= piece && piece <= d.Last.Prefix()>>pieceShift+1
	})
	if i < 0 {
		i, l.found = len(l.found), append(l.found, Damage{Table: table, First: hashAt(piece << pieceShift), Err: damage(err)})
	}
	if last := hashAt((piece+1)<<pieceShift - 1); l.found[i].Last.compare(last) < 0 {
		last[8], last[9] = 0xff, 0xff
		l.found[i].Last = last
	}
}

// addPage notes what a page may have of a region.
func (l *losses) addPage(p *pages, number, region int, err error) {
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

// addFile notes a file if only its index is damaged.
func (l *losses) addFile(p *pages) {
	if p.broken != nil && !slices.ContainsFunc(l.found, func(d Damage) bool { return d.Table == p.name }) {
		l.found = append(l.found, Damage{Table: p.name, None: true, Err: p.broken})
	}
}

// missingTable finds the number of a table in Pebble's complaint that its file is missing.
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

// Check reads all buckets and pages from disk, and calls fn for each part that is damaged. An error of fn ends
// Check. It changes nothing, and everything goes on meanwhile.
func (x *Index) Check(ctx context.Context, fn func(Damage) error) error {
	if err := x.enter(); err != nil {
		return err
	}
	defer x.leave()
	x.forgetBlocks()
	var lost losses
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

func (x *Index) readRegion(ctx context.Context, region int, lost *losses) error {
	return x.eachTop(uint16(region)<<8, lost, func(uint16, []posting) error { return ctx.Err() })
}

// forgetBlocks has all that is read next come from the files.
func (x *Index) forgetBlocks() { x.opts.Cache.Reserve(int(x.opts.Cache.MaxSize()))() }

// Salvage reads all buckets and pages from disk, and writes the regions anew that have damage. It returns what is lost
// with that.
//
// The index remembers the hashes that may have lost postings. A lookup of one of them that finds
// nothing answers ErrLost, until MarkWhole; what is put from now on is found as usual.
//
// The index calls Salvage by itself when a compaction, a flush or a lookup meets damage.
func (x *Index) Salvage(ctx context.Context) (found []Damage, err error) {
	if err := x.enter(); err != nil {
		return nil, err
	}
	defer x.leave()
	var lost losses
	x.forgetBlocks()
	if err = x.noteLost(func(*pieces) {}); err == nil { // the meta row may be what is damaged
		_, err = x.settleEach(ctx, &lost, func(region int, _ *regionMeta) (bool, error) {
			var here losses
			err := x.readRegion(ctx, region, &here)
			return len(here.found) > 0, err
		})
	}
	if found = lost.found; len(found) > 0 {
		x.metrics.salvages.Inc()
		x.cfg.Logger.Error("damaged postings are taken away", "places", len(found), "first", found[0].Table, "err", found[0].Err, "lostShare", x.LostShare())
	}
	if err != nil {
		return found, fmt.Errorf("salvage postings: %w", err)
	}
	if len(found) > 0 && x.cfg.Salvaged != nil {
		x.cfg.Salvaged(found[0].Err)
	}
	return found, nil
}

// noteLost writes a meta row that says otherwise what is lost.
func (x *Index) noteLost(change func(lost *pieces)) error {
	x.ingesting.Lock()
	defer x.ingesting.Unlock()
	next := *x.meta.Load()
	change(&next.lost)
	if err := x.ingest(x.newTables(), &next); err != nil {
		return fmt.Errorf("note which postings are lost: %w", err)
	}
	return nil
}

// MarkLost notes that postings of any hash may be missing: a lookup that finds
// nothing answers ErrLost, until MarkWhole.
func (x *Index) MarkLost() error {
	if err := x.enter(); err != nil {
		return err
	}
	defer x.leave()
	return x.noteLost(func(lost *pieces) {
		for i := range lost {
			lost[i] = math.MaxUint64
		}
	})
}

// MarkWhole forgets what was lost. The caller has put everything again, or
// lives with misses.
func (x *Index) MarkWhole() error {
	if err := x.enter(); err != nil {
		return err
	}
	defer x.leave()
	if x.LostShare() == 0 {
		return nil
	}
	return x.noteLost(func(lost *pieces) { *lost = pieces{} })
}

// salvageEvery is how often the index reads all files at most while it goes on meeting damage.
const salvageEvery = time.Minute

// metDamage is called when something was met that cannot be read. It tells whether that is news:
// false if a salvage is due already.
func (x *Index) metDamage() bool {
	select {
	case x.damaged <- struct{}{}:
		return true
	default:
		return false
	}
}

// salvageLoop salvages when damage is met, until flushing ends.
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
