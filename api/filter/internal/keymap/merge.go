package keymap

import (
	"errors"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
)

// diskRatio is how many times larger than all smaller runs together a run must be to stay unmerged, if it is not in
// memory. Each such run costs every lookup a read. With 0.03 bytes of memory per entry, a ratio of 4 leaves 2.6 of
// them on average. A ratio of 1 would leave 4.3, and write half as much.
const diskRatio = 4

// due returns the runs to merge next: the longest prefix of the size-ordered runs whose last run is no larger than
// the others combined, or than diskRatio times that if it is not in memory. With this policy, a map of 2^n flushed
// tables has at most n runs.
func (m *Map) due() []*run {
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

// merge merges runs until none are due. It runs in the background.
func (m *Map) merge() {
	for {
		m.warm()
		m.mu.Lock()
		due, live := m.due(), m.live
		if len(due) < 2 || m.closing.Load() || m.Err() != nil {
			m.merging = false
			m.mu.Unlock()
			return
		}
		m.mu.Unlock()
		err := m.unite(due, live)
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

// atOnce is the approximate number of entries that a merge holds in memory at a time.
const atOnce = 1 << 19

// unite merges runs into one. It drops the entries of nodes that are needed neither now nor by the saved state,
// whose nodes are given by live.
func (m *Map) unite(runs []*run, live []bool) error {
	n, wide := uint64(0), uint8(0)
	for _, r := range runs {
		n, wide = n+r.n, max(wide, r.wide)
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
	step := uint64(m.Space()) >> bits.Len64(n/atOnce)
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
