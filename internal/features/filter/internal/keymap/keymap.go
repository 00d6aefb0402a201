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
	"sync"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/hashset"
	"github.com/signpost-index/signpost/internal/content/keyset"
)

// ErrOutgrown means that the map has far more entries than it was sized for, so its false-positive rate is too
// high. The caller should discard it and open a larger one.
var ErrOutgrown = errors.New("there are too many fingerprints for the on-disk filter")

const manifestName = "manifest.json"

// Config configures a Map.
type Config struct {
	Dir string // must not be shared with anything else
	// MemoryBytes is the memory budget: up to an eighth for the hash table, and the rest for the indexes and blocks of
	// runs. The indexes are kept in memory even if they exceed the budget. A budget of 0.03 bytes per entry is enough.
	MemoryBytes int64
	// Entries is the expected number of entries, which determines the size of a new map.
	Entries uint64
	// State returns the caller's state, which is saved atomically with all entries added before the call. live[n] must
	// be true if the caller still uses node n, or if the returned state refers to node n. Merges drop the entries of
	// all other nodes. State must not call the map.
	State  func() (state []byte, live []bool)
	Logger *slog.Logger
}

// manifest lists the runs that make up the map on disk, and holds the caller's state.
type manifest struct {
	Format int
	Bits   uint8 // number of leading key bits that are stored
	Runs   []string
	State  []byte
}

// format is the version of the file format. Open deletes a map with any other version.
const format = 3

// Map maps keys to the nodes that may have them. It is safe for concurrent use.
type Map struct {
	cfg   Config
	bits  uint8 // number of leading key bits that are stored
	lock  *os.File
	table atomic.Pointer[hashset.Set]
	runs  atomic.Pointer[[]*run] // smallest first
	err   atomic.Pointer[error]  // the first error that made the map unusable

	adding sync.Mutex // serializes changes to the table

	mu      sync.Mutex // guards changes to runs and the manifest; lock order: m.adding, then m.mu
	state   []byte     // Config.State's result at the last flush
	live    []bool     // by node number: whether the node was in use when m.state was saved
	merging bool
	closing atomic.Bool
	merges  sync.WaitGroup
}

// Open opens the map in cfg.Dir and returns the state that was saved with it. If the directory has no usable map,
// Open returns an empty map and a nil state.
func Open(cfg Config) (*Map, []byte, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, nil, err
	}
	if err := checkOwnManifest(cfg.Dir); err != nil {
		return nil, nil, err
	}
	lock, err := durable.Lock(filepath.Join(cfg.Dir, "lock"))
	if errors.Is(err, durable.ErrLocked) {
		err = fmt.Errorf("%w: give each frontend its own directory", err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", cfg.Dir, err)
	}
	m := &Map{cfg: cfg, lock: lock, bits: uint8(min(max(bits.Len64(cfg.Entries)+spareBits, leastBits), mostBits))}
	m.runs.Store(new([]*run))
	m.table.Store(m.newTable())
	if err := m.load(); err != nil {
		cfg.Logger.Warn("the filters on disk cannot be used; reloading them from the indexers", "err", err)
	}
	m.removeOrphans()
	m.cacheRuns()
	return m, m.state, nil
}

// checkOwnManifest returns an error if another program's file has the name of the manifest.
func checkOwnManifest(dir string) error {
	path := filepath.Join(dir, manifestName)
	if _, err := os.Stat(filepath.Join(dir, "lock")); err != nil {
		// No map has been opened here, so an unreadable file is not a corrupt manifest.
		if err := durable.ReadJSON(path, new(manifest)); err != nil {
			return fmt.Errorf("%w; move the file away, or use another directory", err)
		}
	}
	return durable.CheckOwnJSON(path, "Runs")
}

// load reads the manifest and opens its runs. If there is no manifest, or on error, the map is left unchanged.
func (m *Map) load() error {
	var f *manifest
	if err := durable.ReadJSON(filepath.Join(m.cfg.Dir, manifestName), &f); err != nil || f == nil {
		return err
	}
	if f.Format != format || f.Bits < leastBits || f.Bits > mostBits || outgrown(f.Bits, m.cfg.Entries) {
		return fmt.Errorf("unsupported format or size: format %d, %d bits, %d fingerprints expected", f.Format, f.Bits, m.cfg.Entries)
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

// removeOrphans deletes the run files in the directory that are not part of the map.
func (m *Map) removeOrphans() {
	files, _ := os.ReadDir(m.cfg.Dir)
	for _, f := range files {
		counts := slices.ContainsFunc(*m.runs.Load(), func(r *run) bool { return r.name == f.Name() })
		if !counts && f.Type().IsRegular() && isRunFile(filepath.Join(m.cfg.Dir, f.Name())) {
			_ = os.Remove(filepath.Join(m.cfg.Dir, f.Name()))
		}
	}
}

// newTable returns an empty hash table, sized to use at most an eighth of the memory budget.
func (m *Map) newTable() *hashset.Set {
	return hashset.New(1<<min(max(bits.Len64(uint64(m.cfg.MemoryBytes)/64)-2, 11), 20), nodeBits)
}

// Fits reports whether the map's false-positive rate would be acceptable with the given number of entries.
func (m *Map) Fits(entries uint64) bool { return !outgrown(m.bits, entries) }

// Space returns the keyset.Space that corresponds to the map's values.
func (m *Map) Space() keyset.Space { return 1 << m.bits }

// Err returns the error that made the map unusable, or nil if it is usable.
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

// AppendNodes appends the nodes that may have key to dst. A node may be appended more than once.
func (m *Map) AppendNodes(dst []uint16, key uint64) ([]uint16, error) {
	if err := m.Err(); err != nil {
		return dst, err
	}
	value := m.value(key)
	// Read the table before the runs. A flush installs the new run before it replaces the table, so in this order a
	// concurrent flush cannot hide an entry.
	dst = m.table.Load().AppendTags(dst, value<<nodeBits)
	for _, r := range *m.runs.Load() {
		var err error
		if dst, err = r.appendNodes(dst, value); err != nil {
			return dst, m.fail(err)
		}
	}
	return dst, nil
}

// Add records that node has the given keys.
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

// AppendPart converts p, which holds a node's keys in one region of the key space, to the entries that AddEntries
// accepts. It appends the entries to dst. p must be encoded in the map's Space.
func (m *Map) AppendPart(dst []uint64, node uint16, region int, p *keyset.Part) []uint64 {
	from, first := len(dst), uint64(region)*m.Space().Width()
	dst = p.AppendValues(dst)
	for n, v := range dst[from:] {
		dst[from+n] = (first+v)<<nodeBits | uint64(node)
	}
	return dst
}

// AddEntries writes entries directly to a new run. It modifies the slice.
func (m *Map) AddEntries(entries []uint64) error {
	if err := m.Err(); err != nil { // after Close or Discard, another map may own the directory
		return err
	}
	slices.Sort(entries)
	return m.write(slices.Compact(entries))
}

// Save makes all added entries durable, together with the caller's state.
func (m *Map) Save() error {
	m.adding.Lock()
	defer m.adding.Unlock()
	if err := m.Err(); err != nil {
		return err
	}
	return m.flush()
}

// flush writes the table as a run and saves the manifest. The caller must hold m.adding.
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

// write adds a run with the given sorted entries, and starts a background merge unless one is running.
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

// install atomically adds the run r to the map and removes the listed runs, which r replaces.
func (m *Map) install(r *run, instead []*run) {
	m.mu.Lock()
	defer m.mu.Unlock()
	runs := slices.DeleteFunc(slices.Clone(*m.runs.Load()), func(r *run) bool { return slices.Contains(instead, r) })
	runs = append(runs, r)
	slices.SortStableFunc(runs, func(a, b *run) int { return cmp.Compare(a.n, b.n) })
	m.runs.Store(&runs)
}

// save writes the manifest. The caller must hold m.mu.
func (m *Map) save() error {
	f := manifest{Format: format, Bits: m.bits, State: m.state}
	for _, r := range *m.runs.Load() {
		f.Runs = append(f.Runs, r.name)
	}
	return durable.ReplaceJSON(filepath.Join(m.cfg.Dir, manifestName), f)
}

// cacheRuns loads the blocks of runs into memory, smallest run first, until the memory budget is used up. The indexes
// of all runs count toward the budget. The remaining runs are left to the page cache. A run larger than half the budget
// is never loaded, because its entries would be in memory twice while the run is being replaced.
func (m *Map) cacheRuns() {
	runs := *m.runs.Load()
	limit := m.cfg.MemoryBytes - int64(m.table.Load().Bytes())
	left := limit
	for _, r := range runs {
		left -= r.index.memoryBytes()
	}
	for _, r := range runs {
		left -= r.size()
		if left < 0 || r.size() > limit/2 {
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

// Stats returns the number of entries in runs, and the bytes used in memory and on disk.
func (m *Map) Stats() (entries uint64, memory, disk int64) {
	memory = int64(m.table.Load().Bytes())
	for _, r := range *m.runs.Load() {
		disk += r.size()
		memory += r.index.memoryBytes()
		if r.mem.Load() != nil {
			memory += r.size()
		}
	}
	return m.entries(), memory, disk
}

// Close saves the map and unlocks its directory.
func (m *Map) Close() error {
	m.stop()
	var err error
	if m.Err() == nil {
		err = m.Save()
	}
	_ = m.fail(fs.ErrClosed)
	return errors.Join(err, m.lock.Close())
}

// stop aborts any running merge, waits for it, and prevents new ones.
func (m *Map) stop() {
	m.mu.Lock()
	m.closing.Store(true)
	m.mu.Unlock()
	m.merges.Wait()
}

// Discard closes the map, deletes its manifest and unlocks the directory. The next Open deletes the runs.
func (m *Map) Discard() error {
	m.stop()
	_ = m.fail(fs.ErrClosed)
	m.adding.Lock()
	defer m.adding.Unlock()
	return errors.Join(os.RemoveAll(filepath.Join(m.cfg.Dir, manifestName)), m.lock.Close())
}

// nodeBits is the number of low bits of an entry that hold the node number. The higher bits hold the value.
const nodeBits = 12

// MaxNodes is the maximum number of nodes. Node numbers must be less than MaxNodes.
const MaxNodes = 1 << nodeBits

func nodeOf(entry uint64) uint16 { return uint16(entry % MaxNodes) }

const (
	// With the expected number of entries, the false-positive rate is at most 1 in 2^spareBits. The map is too small
	// (ErrOutgrown) when the rate reaches 1 in 2^outgrownBits.
	spareBits    = 8
	outgrownBits = 4
	leastBits    = 28
	mostBits     = 51
)

// outgrown reports whether a map that stores the given number of bits per key would have too many false positives with
// the given number of entries.
func outgrown(bits uint8, entries uint64) bool {
	return bits < mostBits && entries>>(bits-outgrownBits) > 0
}

func (m *Map) value(key uint64) uint64 { return key >> (64 - m.bits) }
