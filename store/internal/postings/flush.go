package postings

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Flushes wait for compaction when level 0 has maxSublevels sublevels, because each sublevel costs a lookup one
// more read. While there are no lookups, the limit is deepSublevels.
const (
	maxSublevels  = 8
	deepSublevels = 64
)

// flushJob describes the flush of one memtable.
type flushJob struct {
	m           *memtable
	completePos uint64        // all Puts up to this log position are in this memtable or on disk
	highestPos  uint64        // the highest log position of any Put in this memtable
	load        uint64        // all Load calls up to this sequence number are in this memtable or on disk
	done        chan struct{} // closed when the flush has ended and f.err is set
	err         error
}

// rotateMemtables waits for the previous flush, installs an empty active memtable and starts flushing the old one. The
// caller must hold x.putting.
func (x *Index) rotateMemtables(ctx context.Context) error {
	if err := x.awaitFlush(ctx); err != nil {
		return err
	}
	full := x.view.Load().active
	x.view.Store(&view{active: newMemtable(x.spare, x.partBits), flushing: full})
	x.spare = nil
	x.pace.memtablePercent.Store(0)
	x.mu.Lock()
	defer x.mu.Unlock()
	// Unless the last position is sealed, more postings may follow at that position.
	complete := max(max(x.lastPos, 1)-1, x.sealed)
	x.startFlush(&flushJob{m: full, completePos: complete, highestPos: x.lastPos, load: x.loads})
	return nil
}

// awaitFlush waits for the most recent flush and returns its error. If that flush had already failed, awaitFlush
// retries it.
func (x *Index) awaitFlush(ctx context.Context) error {
	x.mu.Lock()
	f := x.flush
	if f != nil && f.failed() {
		f = x.startFlush(&flushJob{m: f.m, completePos: f.completePos, highestPos: f.highestPos, load: f.load})
	}
	x.mu.Unlock()
	if f == nil {
		return nil
	}
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *flushJob) failed() bool {
	select {
	case <-f.done:
		return f.err != nil
	default:
		return false
	}
}

// startFlush flushes f.m in the background and then recycles its arena. The caller must hold x.mu.
func (x *Index) startFlush(f *flushJob) *flushJob {
	f.done, x.flush = make(chan struct{}), f
	if x.halted.Err() != nil {
		f.err = ErrClosed
		close(f.done)
		return f
	}
	x.running.Go(func() {
		defer close(f.done)
		x.pace.flushing.Store(true)
		defer x.pace.flushing.Store(false)
		f.err = x.write(f)
		if isDamage(f.err) && !x.cfg.LeaveDamage {
			if _, err := x.Salvage(x.halted); err == nil { // Puts block during the salvage
				f.err = x.write(f)
			}
		}
		if f.err != nil {
			return
		}
		x.loaded.Store(f.load)
		x.view.Store(&view{active: x.view.Load().active})
		f.m.drain()
		x.spare = f.m.arena
		x.settleFull()
	})
	return f
}

// write encodes a memtable as tables of buckets, and ingests them atomically with a meta row that records the new
// flushed position.
func (x *Index) write(f *flushJob) error {
	start := time.Now()
	if err := x.waitForCompaction(); err != nil {
		return err
	}
	x.ingesting.Lock()
	defer x.ingesting.Unlock()
	next := *x.meta.Load()
	if !x.pace.noRecentLookups() {
		x.startFilters(&next, f.m)
	}
	t := x.newTables()
	err := t.addMemtable(f.m, &next)
	if err == nil && x.cfg.BeforeIngest != nil {
		err = x.cfg.BeforeIngest(f.highestPos)
	}
	if err != nil {
		err = errors.Join(err, t.drop())
	} else {
		next.flushed = max(next.flushed, f.completePos)
		err = x.ingest(t, &next)
	}
	if err != nil {
		x.metrics.flushErrors.Inc()
		return fmt.Errorf("flush postings up to %d: %w", f.highestPos, err)
	}
	x.metrics.flushed.Add(float64(f.m.entries))
	x.cfg.Logger.Debug("postings flushed", "entries", f.m.entries, "pos", next.flushed, "elapsed", time.Since(start))
	return nil
}

// waitForCompaction blocks while level 0 has too many sublevels. The limit is maxSublevels while lookups are arriving
// and a compaction is running. Otherwise it is the higher deepSublevels.
//
// The lower limit does not apply if no compaction is running, because flushes might then wait for a long time. Pebble
// v2.1.7 can be slow to start a compaction for two reasons. It postpones compactions for minutes after a read error
// (problemSpans). And if the allowed number of compactions rises, Pebble does not notice until the next flush.
func (x *Index) waitForCompaction() error {
	start := time.Now()
	defer func() { x.metrics.throttled.Add(time.Since(start).Seconds()) }()
	for {
		m, most := x.db.Metrics(), int32(maxSublevels)
		if m.Compact.NumInProgress == 0 || x.pace.noRecentLookups() {
			most = deepSublevels
		}
		if m.Levels[0].Sublevels < most {
			return nil
		}
		if m.Compact.NumInProgress == 0 {
			// Pebble does not reconsider postponed compactions on its own. Closing a snapshot forces it to schedule
			// compactions.
			if err := x.db.NewSnapshot().Close(); err != nil {
				return err
			}
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-x.halted.Done():
			return ErrClosed
		}
	}
}

// ingest atomically and durably adds the tables and the meta row m to the database. The caller must hold
// x.ingesting.
//
// Pebble v2.1.7 (ingest.go) adds the tables to the database slightly before their contents become visible to reads. A
// compaction in that window would merge old entries with new ones, and the old entries would then be invisible to
// lookups as well. Holding a snapshot forces compactions to preserve the old entries.
func (x *Index) ingest(t *tables, m *meta) error {
	paths, err := t.finish(m)
	if err != nil {
		return errors.Join(err, t.drop())
	}
	before := x.db.NewSnapshot()
	x.next.Store(m)
	if _, err = x.db.IngestAndExcise(context.Background(), paths, nil, nil, t.excised); err == nil {
		x.meta.Store(m)
	} else {
		x.next.Store(x.meta.Load())
		err = errors.Join(fmt.Errorf("ingest: %w", wrapCorruption(err)), t.drop())
	}
	return errors.Join(err, before.Close())
}

// addPrefixes is like addMemtable, for a range of prefixes. It uses each region's bucket width.
func (t *tables) addPrefixes(m *memtable, prefixes prefixRange, next *meta) error {
	return m.forEachPrefix(prefixes, func(top uint16, ps []posting) error {
		r := &next.regions[top>>8]
		r.entries += uint64(len(ps))
		t.x.addToFilter(r, top, ps)
		for mask := suffixMask(HashBits - r.width); len(ps) > 0; {
			first, n := hashOf(top, ps[0].suffix), 0
			for bucket := ps[0].suffix &^ mask; n < len(ps) && ps[n].suffix&^mask == bucket; n++ {
				ps[n].suffix &= mask
			}
			if err := t.addBucket(&first, r.width, ps[:n]); err != nil {
				return err
			}
			ps = ps[n:]
		}
		return nil
	})
}

// readMeta returns the meta row, or nil if the database has none yet.
func readMeta(r pebble.Reader) (*meta, error) {
	b, closer, err := r.Get(metaKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read meta row: %w", err)
	}
	m, err := decodeMeta(b)
	return m, errors.Join(err, closer.Close())
}
