package postings

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// maxSublevels is the depth of level 0 at which flushes wait for compaction:
// each sublevel is one more place a lookup reads. It is deepSublevels while there are no lookups.
const (
	maxSublevels  = 8
	deepSublevels = 64
)

// flushing is one memtable on its way to the buckets.
type flushing struct {
	m    *memtable
	mark uint64        // all Puts up to here are in m or in the buckets
	top  uint64        // the largest position in m
	load uint64        // all Loads up to this one are in m or in the buckets
	done chan struct{} // closed when err is set
	err  error
}

// turn makes the active memtable the one to be flushed, when the one before is
// done. The caller holds putting.
func (x *Index) turn(ctx context.Context, mark, top uint64) error {
	if err := x.settle(ctx); err != nil {
		return err
	}
	full := x.view.Load().active
	x.view.Store(&view{active: newMemtable(x.spare, x.partBits), flushing: full})
	x.spare = nil
	x.mu.Lock()
	defer x.mu.Unlock()
	x.startFlush(&flushing{m: full, mark: mark, top: top, load: x.loads})
	return nil
}

// settle waits until no memtable is being flushed. It begins a flush that failed
// again.
func (x *Index) settle(ctx context.Context) error {
	x.mu.Lock()
	f := x.flush
	if f != nil && f.failed() {
		f = x.startFlush(&flushing{m: f.m, mark: f.mark, top: f.top, load: f.load})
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

func (f *flushing) failed() bool {
	select {
	case <-f.done:
		return f.err != nil
	default:
		return false
	}
}

// startFlush flushes a memtable in the background, and gives its arena back. The
// caller holds mu.
func (x *Index) startFlush(f *flushing) *flushing {
	f.done, x.flush = make(chan struct{}), f
	if x.halted.Err() != nil {
		f.err = ErrClosed
		close(f.done)
		return f
	}
	x.running.Go(func() {
		defer close(f.done)
		f.err = x.write(f)
		if isDamage(f.err) && !x.cfg.LeaveDamage {
			if _, err := x.Salvage(x.halted); err == nil { // Puts wait meanwhile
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

// write writes a memtable as tables of buckets and ingests them, together with
// the mark that says so.
func (x *Index) write(f *flushing) error {
	start := time.Now()
	if err := x.waitForCompaction(); err != nil {
		return err
	}
	x.ingesting.Lock()
	defer x.ingesting.Unlock()
	next := *x.meta.Load()
	t := x.newTables()
	err := t.addMemtable(f.m, &next)
	if err == nil && x.cfg.BeforeIngest != nil {
		err = x.cfg.BeforeIngest(f.top)
	}
	if err != nil {
		err = errors.Join(err, t.drop())
	} else {
		next.flushed = max(next.flushed, f.mark)
		err = x.ingest(t, &next)
	}
	if err != nil {
		x.metrics.flushErrors.Inc()
		return fmt.Errorf("flush postings up to %d: %w", f.top, err)
	}
	x.metrics.flushed.Add(float64(f.m.entries))
	x.cfg.Logger.Debug("postings flushed", "entries", f.m.entries, "pos", next.flushed, "elapsed", time.Since(start))
	return nil
}

// waitForCompaction waits while level 0 is deep. It may become deeper while no compaction runs: Pebble (v2.1.7)
// puts off for minutes what one could not read once (problemSpans), and allows more of them only after a flush.
func (x *Index) waitForCompaction() error {
	start := time.Now()
	defer func() { x.metrics.throttled.Add(time.Since(start).Seconds()) }()
	for {
		m, most := x.db.Metrics(), int32(maxSublevels)
		if m.Compact.NumInProgress == 0 || x.pace.alone() {
			most = deepSublevels
		}
		if m.Levels[0].Sublevels < most {
			return nil
		}
		if m.Compact.NumInProgress == 0 {
			// Pebble does not look again by itself at what it put off, but does so when a snapshot ends.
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

// ingest makes tables and a meta row part of the database, all or nothing,
// durable on return. The caller holds ingesting.
//
// Pebble (v2.1.7, ingest.go) makes the tables part of the database a moment before
// lookups see what is in them. A compaction in between would merge old entries with
// new ones, and lookups would miss the old ones too. The snapshot has compactions
// keep them.
func (x *Index) ingest(t *tables, m *meta) error {
	paths, err := t.finish(m)
	if err != nil {
		return errors.Join(err, t.drop())
	}
	before := x.db.NewSnapshot()
	x.next.Store(m)
	if _, err = x.db.IngestAndExcise(context.Background(), paths, nil, nil, t.moved); err == nil {
		x.meta.Store(m)
	} else {
		x.next.Store(x.meta.Load())
		err = errors.Join(fmt.Errorf("ingest: %w", damage(err)), t.drop())
	}
	return errors.Join(err, before.Close())
}

// addMemtable writes the buckets of a memtable at the widths of its regions
// and counts the entries there.
func (t *tables) addMemtable(m *memtable, next *meta) error {
	return m.eachTop(func(top uint16, ps []posting) error {
		r := &next.regions[top>>8]
		r.entries += uint64(len(ps))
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

// readMeta returns the meta row, nil if there is none yet.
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
