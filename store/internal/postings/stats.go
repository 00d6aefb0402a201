package postings

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
)

// Stats holds index statistics that are cheap to compute.
type Stats struct {
	Flushed uint64 // see Index.Flushed
	// Entries is the number of entries on disk, including duplicates and the entries of removed records. If one of
	// Pebble's compactions drops an entry, the entry is still counted until its region is compacted into pages.
	Entries uint64
	// InMemory is the number of entries in the memtables.
	InMemory uint64
	// Living is the number of entries whose record has not been removed. Hashes is the number of distinct hashes among
	// those entries. Both are estimated from a sample. Stats.Error is the relative standard error of Hashes. The
	// estimate of Living is less accurate if some hashes have very many entries.
	Living, Hashes uint64
	Error          float64
	Bytes          uint64 // total size of the files
	ObsoleteBytes  uint64 // size of the files that await deletion; included in Bytes
	Sublevels      int    // sublevels in level 0, a measure of the compaction backlog
	MinWidth       uint   // smallest and largest number of hash bits in bucket keys
	MaxWidth       uint
	// LostSpans is the number of hash ranges in which postings were lost to corruption. LostShare is the fraction
	// of the hash space that they cover, from 0 to 1. See Index.Salvage.
	LostSpans int
	LostShare float64
}

// Stats returns statistics about the index. For its estimates, it reads up to maxSamples random parts of the hash
// space. It stops early once the standard error is below 0.5%. Corrupt parts are left out of the sample. If maxSamples
// is 0, nothing is read, and Stats.Living, Stats.Hashes and Stats.Error are 0.
func (x *Index) Stats(maxSamples int) (Stats, error) {
	if err := x.acquireOpen(); err != nil {
		return Stats{}, err
	}
	defer x.releaseOpen()
	m, db := x.meta.Load(), x.db.Metrics()
	s := Stats{
		Flushed:       m.flushed,
		Bytes:         x.diskBytes(db),
		ObsoleteBytes: db.Table.ObsoleteSize + db.Table.ZombieSize,
		Sublevels:     int(db.Levels[0].Sublevels),
		MinWidth:      maxWidth,
		LostSpans:     len(m.lost.spans()),
		LostShare:     m.lost.share(),
	}
	for _, r := range m.regions {
		s.Entries += r.entries
		s.MinWidth, s.MaxWidth = min(s.MinWidth, r.width), max(s.MaxWidth, r.width)
	}
	x.putting.Lock()
	s.InMemory = uint64(x.view.Load().active.entries)
	if f := x.view.Load().flushing; f != nil {
		s.InMemory += uint64(f.entries)
	}
	x.putting.Unlock()
	return s, x.estimate(&s, maxSamples)
}

// estimate sets s.Living, s.Hashes and s.Error by sampling random parts of the hash space. Each part is 1/65,536 of
// that space, or a fraction of that in a large index.
func (x *Index) estimate(s *Stats, sample int) error {
	var parts, living, hashes float64
	for ; sample > 0 && hashes < 1<<16; sample-- {
		from := hashOf(uint16(rand.Uint32()), 0)
		err := x.forEachGroup(from, nil, func(_ uint16, ps []posting, next Hash) error {
			parts += float64(next.Prefix()-from.Prefix()) / (1 << 48)
			living += float64(len(ps))
			hashes += float64(len(slices.CompactFunc(ps, func(p, q posting) bool { return p.suffix == q.suffix })))
			return errStopScan
		})
		if !errors.Is(err, errStopScan) && !isDamage(err) {
			return err
		}
	}
	if hashes > 0 {
		s.Living, s.Hashes, s.Error = uint64(living/parts*(1<<16)), uint64(hashes/parts*(1<<16)), 1/math.Sqrt(hashes)
	}
	return nil
}
