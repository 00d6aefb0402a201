package filter

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/features/filter/internal/keymap"
)

// directory manages the on-disk map of all indexers' fingerprints. It assigns each indexer a number that identifies the
// indexer in the map, and tracks the position up to which the indexer's fingerprints have been received. The numbers
// and positions are saved with the map, so that a restarted frontend can resume its subscriptions.
type directory struct {
	path   string
	memory int64
	log    *slog.Logger

	opening sync.Mutex // held while the map is opened, replaced or closed

	m atomic.Pointer[keymap.Map] // nil until the map has been opened successfully

	mu    sync.Mutex // guards the fields below, and changes to m
	nodes map[string]*member
	until time.Time // end of the keepUnfollowed grace period
}

// member is the state of one indexer in the on-disk map. The map's entries identify the indexer by the Number field.
//
// All member values are recreated when the map is replaced. An indexer that leaves the pool and returns also gets a new
// member value, possibly with a different Number.
type member struct {
	URL      string
	Number   uint16
	Reached  streamPosition // the map has all fingerprints in Regions up to this position
	Regions  regions
	followed bool
}

// keepUnfollowed is a grace period after startup. During this period, the directory keeps the saved state of indexers
// that are not in the pool's current list. It equals the time for which indexers retain new fingerprints for a
// disconnected frontend.
const keepUnfollowed = 10 * time.Minute

func newDirectory(path string, memory int64, log *slog.Logger) *directory {
	return &directory{path: path, memory: memory, log: log, nodes: make(map[string]*member), until: time.Now().Add(keepUnfollowed)}
}

// join marks an indexer as being in the pool's current list, and adds it to the directory if necessary.
func (d *directory) join(url string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ensureMember(url).followed = true
}

// ensureMember returns the state of the indexer at url. If there is none, it creates the state, with the lowest unused
// indexer number. The caller must hold d.mu.
func (d *directory) ensureMember(url string) *member {
	if m := d.nodes[url]; m != nil {
		return m
	}
	used, free := make(map[int]bool), 0
	for _, m := range d.nodes {
		used[int(m.Number)] = true
	}
	for used[free] {
		free++
	}
	d.nodes[url] = &member{URL: url, Number: uint16(free)}
	return d.nodes[url]
}

// leave removes an indexer. Its entries are dropped later, when the map merges the files that contain them.
func (d *directory) leave(url string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.nodes, url)
}

// progressOf returns the state of the indexer at url, or nil if there is none. It also returns a position and a set of
// regions: the map has all of the indexer's fingerprints in those regions, up to that position.
func (d *directory) progressOf(url string) (m *member, at streamPosition, of regions) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m = d.nodes[url]
	if m != nil {
		at, of = m.Reached, m.Regions
	}
	return m, at, of
}

// setProgress records that the map has all fingerprints of the indexer m in the given regions, up to the given
// position. It returns the previously recorded regions.
func (d *directory) setProgress(m *member, at streamPosition, of regions) (before regions) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before = m.Regions
	m.Reached, m.Regions = at, of
	return before
}

// state implements keymap.Config.State. It returns the encoded members, and which member numbers are in use.
func (d *directory) state() (state []byte, live []bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var saved []*member
	for url, m := range d.nodes {
		if !m.followed && time.Now().After(d.until) {
			delete(d.nodes, url)
			continue
		}
		live = append(live, make([]bool, max(int(m.Number)+1-len(live), 0))...)
		live[m.Number] = true
		if m.Regions != (regions{}) {
			saved = append(saved, m)
		}
	}
	state, err := json.Marshal(saved)
	if err != nil {
		panic(err) // members contain only types that always marshal
	}
	return state, live
}

// open returns a map whose false-positive rate is acceptable for the given total number of entries. If the current
// map has failed or is too small, open discards it and creates a new one.
func (d *directory) open(entries uint64) (*keymap.Map, error) {
	d.opening.Lock()
	defer d.opening.Unlock()
	m := d.m.Load()
	if m != nil && m.Err() == nil && m.Fits(entries) {
		return m, nil
	}
	d.mu.Lock()
	d.m.Store(nil)
	d.restore(nil)
	d.mu.Unlock()
	if m != nil {
		if err := m.Discard(); err != nil {
			return nil, err
		}
	}
	m, state, err := keymap.Open(keymap.Config{Dir: d.path, MemoryBytes: d.memory, Entries: entries, State: d.state, Logger: d.log})
	if err != nil {
		return nil, fmt.Errorf("--filter-dir: %w", err)
	}
	var saved []member
	if len(state) > 0 {
		if err := json.Unmarshal(state, &saved); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", d.path, err), m.Discard())
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.m.Store(m)
	d.restore(saved)
	return m, nil
}

// restore replaces the state of all indexers with the given saved state. Indexers that are in the pool's current list
// but not in the saved state get new, empty state. The caller must hold d.mu.
func (d *directory) restore(saved []member) {
	before := d.nodes
	d.nodes = make(map[string]*member)
	for _, m := range saved {
		d.nodes[m.URL] = &m
	}
	for url, m := range before {
		if m.followed {
			d.ensureMember(url).followed = true
		}
	}
}

// setFor returns the fingerprint set of the indexer at url. The set is stored in an on-disk map that is large enough
// for the given total number of entries.
func (d *directory) setFor(url string, entries uint64) (fingerprintSet, error) {
	m, err := d.open(entries)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.m.Load() != m {
		return nil, errReconfigured
	}
	node := d.ensureMember(url)
	if node.Number >= keymap.MaxNodes {
		return nil, fmt.Errorf("more than %d indexers: %w", keymap.MaxNodes, errNoRoom)
	}
	return &diskKeys{m: m, member: node}, nil
}

func (d *directory) close() error {
	d.opening.Lock()
	defer d.opening.Unlock()
	m := d.m.Swap(nil)
	if m == nil {
		return nil
	}
	return m.Close()
}
