package keymap

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/durable"
	"github.com/signpost-index/signpost/internal/hashset"
	"github.com/signpost-index/signpost/store/keyset"
)

// ErrOutgrown: the map has far more entries than it was made for, and finds nodes for too
// many keys that they do not have. Discard it, and open one for more entries.
var ErrOutgrown = errors.New("there are too many keys for this map")

const manifestName = "manifest.json"

// Config is what a map is made of.
type Config struct {
	Dir string // of this map alone
	// MemoryBytes is what the map takes: an eighth for new entries, the rest for blocks.
	MemoryBytes int64
	// Entries is about how many entries a new map will have.
	Entries uint64
	// State returns what is saved together with all entries that were added before the
	// call, and, by node, whether its entries are needed: now or with that state. It must not
	// call the map.
	State  func() (state []byte, live []bool)
	Logger *slog.Logger
}

// manifest says which files count.
type manifest struct {
	Format int
	Bits   uint8 // of a key that are kept
	Runs   []string
	State  []byte
}

// format is that of the files. Those of other formats are removed.
const format = 3

// Map tells which nodes have a key. It is safe for concurrent use.
type Map struct {
	cfg   Config
	bits  uint8 // of a key that are kept
	lock  *os.File
	table atomic.Pointer[hashset.Set]
	runs  atomic.Pointer[[]*run] // the smallest first
	err   atomic.Pointer[error]  // a file cannot be read

	adding sync.Mutex // held while the table changes

	mu      sync.Mutex // held while runs and files change; taken after adding
	state   []byte     // saved with the last table
	live    []bool     // nodes that it is about
	merging bool
	closing atomic.Bool
	merges  sync.WaitGroup
}

// Open opens the map of a directory and returns the state that was saved with it. Both are
// new if there is none, or none that can be used.
func Open(cfg Config) (*Map, []byte, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, nil, err
	}
	lock, err := durable.Lock(filepath.Join(cfg.Dir, "lock"))
	if errors.Is(err, durable.ErrLocked) {
		err = fmt.Errorf("%w: give each frontend a directory of its own", err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", cfg.Dir, err)
	}
	m := &Map{cfg: cfg, lock: lock, bits: uint8(min(max(bits.Len64(cfg.Entries)+spareBits, leastBits), mostBits))}
	m.runs.Store(new([]*run))
	m.table.Store(m.newTable())
	if err := m.load(); err != nil {
		cfg.Logger.Warn("keys are read from the indexers again: those on disk cannot be used", "err", err)
	}
	m.sweep()
	m.warm()
	return m, m.state, nil
}

// load reads the manifest and opens its runs. The map stays as it is if there is none, and after an error.
func (m *Map) load() error {
	var f *manifest
	if err := durable.ReadJSON(filepath.Join(m.cfg.Dir, manifestName), &f); err != nil || f == nil {
		return err
	}
	if f.Format != format || f.Bits < leastBits || f.Bits > mostBits || outgrown(f.Bits, m.cfg.Entries) {
		return fmt.Errorf("format %d, %d bits for %d keys", f.Format, f.Bits, m.cfg.Entries)
	}
	var runs []*run
	for _, name := range f.Runs {
		r, err := openRun(filepath.Join(m.cfg.Dir, filepath.Base(name)), f.Bits)
		if err != nil {
			return err
		}
		runs = append(runs, r)
	}
	m.bits, m.state = f.Bits, f.State
	m.runs.Store(&runs)
	return nil
}

// sweep removes files that do not count.
func (m *Map) sweep() {
	files, _ := os.ReadDir(m.cfg.Dir)
	for _, f := range files {
		counts := slices.ContainsFunc(*m.runs.Load(), func(r *run) bool { return r.name == f.Name() })
		if strings.HasPrefix(f.Name(), "keys-") && !counts {
			_ = os.Remove(filepath.Join(m.cfg.Dir, f.Name()))
		}
	}
}

// newTable takes an eighth of the memory at most.
func (m *Map) newTable() *hashset.Set {
	return hashset.New(1<<min(max(bits.Len64(uint64(m.cfg.MemoryBytes)/64)-2, 11), 20), nodeBits)
}

// Fits tells whether the map tells enough keys apart for so many entries.
func (m *Map) Fits(entries uint64) bool { return !outgrown(m.bits, entries) }

// Space is how many values the map tells apart: those of package keyset.
func (m *Map) Space() keyset.Space { return 1 << m.bits }

// Err is why the map cannot be used any more; nil: it can.
func (m *Map) Err() error {
	if err := m.err.Load(); err != nil {
		return *err
	}
	return nil
}

func (m *Map) fail(err error) error {
	m.err.CompareAndSwap(nil, &err)
	return err
}

// AppendNodes appends the nodes that may have a key to dst, some of them several times.
func (m *Map) AppendNodes(dst []uint16, key uint64) ([]uint16, error) {
	if err := m.Err(); err != nil {
		return dst, err
	}
	value := m.value(key)
	dst = m.table.Load().AppendTags(dst, value<<nodeBits) // before the runs: what leaves it is there first
	for _, r := range *m.runs.Load() {
		var err error
		if dst, err = r.appendNodes(dst, value); err != nil {
			return dst, m.fail(err)
		}
	}
	return dst, nil
}

// Add adds keys of a node.
func (m *Map) Add(node uint16, keys []uint64) error {
	m.adding.Lock()
	defer m.adding.Unlock()
	if err := m.Err(); err != nil {
		return err
	}
	t := m.table.Load()
	for _, key := range keys {
		if t.Full() {
			if err := m.flush(); err != nil {
				return err
			}
			t = m.table.Load()
		}
		t.Add(m.value(key)<<nodeBits | uint64(node))
	}
	return nil
}

// AppendPart appends the entries of a node in one region, of a set of Space, to dst.
func (m *Map) AppendPart(dst []uint64, node uint16, region int, p *keyset.Part) []uint64 {
	from, first := len(dst), uint64(region)*m.Space().Width()
	dst = p.AppendValues(dst)
	for n, v := range dst[from:] {
		dst[from+n] = (first+v)<<nodeBits | uint64(node)
	}
	return dst
}

// AddEntries adds many entries at once, and changes their order.
func (m *Map) AddEntries(entries []uint64) error {
	if err := m.Err(); err != nil { // another map may have the directory by now
		return err
	}
	slices.Sort(entries)
	return m.write(slices.Compact(entries))
}

// Save makes all that was added durable, and the state.
func (m *Map) Save() error {
	m.adding.Lock()
	defer m.adding.Unlock()
	if err := m.Err(); err != nil {
		return err
	}
	return m.flush()
}

// flush writes the table to disk as a run. The caller holds adding.
func (m *Map) flush() error {
	state, live := m.cfg.State()
	if t := m.table.Load(); t.Len() > 0 {
		if err := m.write(t.All()); err != nil {
			return err
		}
		m.table.Store(m.newTable())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state, m.live = state, live
	if err := m.save(); err != nil {
		return err
	}
	if outgrown(m.bits, m.entries()) {
		return m.fail(ErrOutgrown)
	}
	return nil
}

// write makes a run of entries, which ascend.
func (m *Map) write(entries []uint64) error {
	top := uint16(0)
	for _, e := range entries {
		top = max(top, nodeOf(e))
	}
	w, err := newRun(m.cfg.Dir, m.bits, uint8(bits.Len16(top)), uint64(len(entries)))
	if err != nil {
		return err
	}
	w.add(entries)
	r, err := w.end()
	if err != nil {
		return err
	}
	m.install(r, nil)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.merging && !m.closing.Load() {
		m.merging = true
		m.merges.Go(m.merge)
	}
	return nil
}

// install makes a run part of the map, in place of others.
func (m *Map) install(r *run, instead []*run) {
	m.mu.Lock()
	defer m.mu.Unlock()
	runs := slices.DeleteFunc(slices.Clone(*m.runs.Load()), func(r *run) bool { return slices.Contains(instead, r) })
	runs = append(runs, r)
	slices.SortStableFunc(runs, func(a, b *run) int { return cmp.Compare(a.n, b.n) })
	m.runs.Store(&runs)
}

// save writes the manifest. The caller holds mu.
func (m *Map) save() error {
	f := manifest{Format: format, Bits: m.bits, State: m.state}
	for _, r := range *m.runs.Load() {
		f.Runs = append(f.Runs, r.name)
	}
	return durable.ReplaceJSON(filepath.Join(m.cfg.Dir, manifestName), f)
}

// warm has the blocks of runs in memory as far as they fit, the smallest runs first. The system's cache may have
// the others, and those that would take more than half: while a run is replaced, memory has it twice.
func (m *Map) warm() {
	limit := m.cfg.MemoryBytes / 8 * 7
	left := limit
	for _, r := range *m.runs.Load() {
		if left -= r.indexBytes() + r.size(); left < 0 || r.size() > limit/2 {
			r.mem.Store(nil)
		} else if err := r.load(); err != nil {
			_ = m.fail(err)
			return
		}
	}
}

func (m *Map) entries() (n uint64) {
	for _, r := range *m.runs.Load() {
		n += r.n
	}
	return n
}

// Stats are about how many entries there are, the bytes that they take in memory, and on disk.
func (m *Map) Stats() (entries uint64, memory, disk int64) {
	memory = int64(m.table.Load().Bytes())
	for _, r := range *m.runs.Load() {
		disk += r.size()
		memory += r.indexBytes()
		if r.mem.Load() != nil {
			memory += r.size()
		}
	}
	return m.entries(), memory, disk
}

// Close saves what was added and gives the directory back.
func (m *Map) Close() error {
	m.stop()
	var err error
	if m.Err() == nil {
		err = m.Save()
	}
	_ = m.fail(fs.ErrClosed)
	return errors.Join(err, m.lock.Close())
}

// stop lets no merge go on or begin.
func (m *Map) stop() {
	m.mu.Lock()
	m.closing.Store(true)
	m.mu.Unlock()
	m.merges.Wait()
}

// Discard gives the directory back without its map.
func (m *Map) Discard() error {
	m.stop()
	_ = m.fail(fs.ErrClosed)
	m.adding.Lock()
	defer m.adding.Unlock()
	return errors.Join(os.RemoveAll(filepath.Join(m.cfg.Dir, manifestName)), m.lock.Close())
}

// nodeBits of an entry are the number of its node, the others its value.
const nodeBits = 12

// MaxNodes is how many nodes there can be. Their numbers are below it.
const MaxNodes = 1 << nodeBits

func nodeOf(entry uint64) uint16 { return uint16(entry % MaxNodes) }

const (
	// spareBits make a map find a node for one of 256 other keys at most when it has the
	// entries that it was made for, and outgrown for one of 16.
	spareBits    = 8
	outgrownBits = 4
	leastBits    = 28
	mostBits     = 51
)

// outgrown tells whether a map that keeps so many bits is too coarse for so many entries.
func outgrown(bits uint8, entries uint64) bool {
	return bits < mostBits && entries>>(bits-outgrownBits) > 0
}

func (m *Map) value(key uint64) uint64 { return key >> (64 - m.bits) }
