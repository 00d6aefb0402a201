package keymap

import (
	"errors"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
)

// diskRatio controls how eagerly runs that are not in memory are merged. Such a run stays unmerged only if it is more
// than diskRatio times as large as all smaller runs together.
//
// Every lookup needs one disk read for each run that is not in memory. With 0.03 bytes of memory per entry, a ratio of
// 4 leaves 2.6 such runs on average. A ratio of 1 would leave 4.3 runs, but write half as much data.
const diskRatio = 4

// runsToMerge selects the runs (files of sorted entries) for the next merge. It finds the largest run that is too small
// to stay unmerged, and returns that run together with all smaller runs.
//
// A run is too small if it has no more entries than all smaller runs combined. For a run that is not in memory, this
// threshold is multiplied by diskRatio. With this policy, a map of 2^n flushed tables has at most n runs.
func (m *Map) runsToMerge() []*run {
	runs := *m.runs.Load()
	n, sum := 0, uint64(0)
	for i, r := range runs {
		limit := sum
		if r.mem.Load() == nil {
			limit *= diskRatio
		}
		if i > 0 && r.n <= limit {
			n = i + 1
		}
		sum += r.n
	}
	return runs[:n]
}

// merge merges runs until runsToMerge selects no more of them. It runs in the background.
func (m *Map) merge() {
	for {
		m.cacheRuns()
		m.mu.Lock()
		due, live := m.runsToMerge(), m.live
		if len(due) < 2 || m.closing.Load() || m.Err() != nil {
			m.merging = false
			m.mu.Unlock()
			return
		}
		m.mu.Unlock()
		err := m.mergeRuns(due, live)
		if err == nil || errors.Is(err, fs.ErrClosed) {
			continue
		}
		if errors.Is(err, ErrDamaged) {
			_ = m.fail(err)
		}
		m.cfg.Logger.Warn("cannot merge the filter files; lookups will become slower", "dir", m.cfg.Dir, "err", err)
		m.mu.Lock()
		m.merging = false // the next new run triggers a retry
		m.mu.Unlock()
		return
	}
}

// mergeBatchSize is the approximate number of entries that a merge holds in memory at a time.
const mergeBatchSize = 1 << 19

// mergeRuns merges the given runs into one, and drops the entries of nodes that are no longer in use. A node is in use
// if Config.State now reports it as live, or if it was live in the last saved state (the live argument).
func (m *Map) mergeRuns(runs []*run, live []bool) error {
	n, wide := uint64(0), uint8(0)
	for _, r := range runs {
		n, wide = n+r.n, max(wide, r.nodeWidth)
	}
	w, err := newRun(m.cfg.Dir, m.bits, wide, n)
	if err != nil {
		return err
	}
	_, now := m.cfg.State()
	gone := func(e uint64) bool {
		node := int(nodeOf(e))
		return (node >= len(now) || !now[node]) && (node >= len(live) || !live[node])
	}
	step := uint64(m.Space()) >> bits.Len64(n/mergeBatchSize)
	for from := uint64(0); from < uint64(m.Space()); from += step {
		var all []uint64
		for _, r := range runs { // smallest first
			next, err := r.entries(from, from+step)
			if err == nil && m.closing.Load() {
				err = fs.ErrClosed
			}
			if err != nil {
				w.discard()
				return err
			}
			all = union(all, next)
		}
		w.add(slices.DeleteFunc(all, gone))
	}
	r, err := w.end()
	if err != nil {
		return err
	}
	m.install(r, runs)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.save(); err != nil {
		return err
	}
	for _, old := range runs {
		_ = os.Remove(filepath.Join(m.cfg.Dir, old.name)) // on failure, the next Open removes it
	}
	return nil
}

// union merges two sorted slices. A number that is in both appears only once.
func union(a, b []uint64) []uint64 {
	if len(a) == 0 {
		return b
	}
	all := make([]uint64, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0] < b[0]:
			all, a = append(all, a[0]), a[1:]
		case a[0] > b[0]:
			all, b = append(all, b[0]), b[1:]
		default:
			all, a, b = append(all, a[0]), a[1:], b[1:]
		}
	}
	return append(append(all, a...), b...)
}
