package filter

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/api/filter/internal/keymap"
)

// directory is the map of the keys of all nodes, in files, and what is saved with it.
type directory struct {
	path   string
	memory int64
	log    *slog.Logger

	opening sync.Mutex // held while the map is replaced

	m atomic.Pointer[keymap.Map] // nil: not opened, or it cannot be

	mu    sync.Mutex // held while what follows changes, and m
	nodes map[string]*member
	until time.Time // then saved nodes are forgotten that the pool does not follow
}

// member is a node as one map knows it. Each map has members of its own, and a node that leaves
// and comes back is another one: its keys may have another number.
type member struct {
	URL      string
	Number   uint16
	Reached  place // the map has all keys before, of some regions
	Regions  regions
	followed bool
}

// keepUnfollowed is how long after a start the directory remembers saved nodes that the pool does
// not follow. Indexers keep new keys for a frontend that is away for as long.
const keepUnfollowed = 10 * time.Minute

func newDirectory(path string, memory int64, log *slog.Logger) *directory {
	return &directory{path: path, memory: memory, log: log, nodes: make(map[string]*member), until: time.Now().Add(keepUnfollowed)}
}

// join follows a node from now on.
func (d *directory) join(url string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.member(url).followed = true
}

// member is that of a URL, a new one if there is none. The caller holds mu.
func (d *directory) member(url string) *member {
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

// leave follows a node no more.
func (d *directory) leave(url string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.nodes, url)
}

// reached returns a node, the place up to which the map has its keys, and the regions of these
// keys.
func (d *directory) reached(url string) (m *member, at place, of regions) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if m = d.nodes[url]; m != nil {
		at, of = m.Reached, m.Regions
	}
	return m, at, of
}

// reach notes that the map has all keys of some regions of a node up to a place. It returns the
// regions that were noted before.
func (d *directory) reach(m *member, at place, of regions) (before regions) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before = m.Regions
	m.Reached, m.Regions = at, of
	return before
}

// state returns what the map saves with its entries, and which numbers of nodes are in use.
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
		panic(err) // strings and numbers
	}
	return state, live
}

// open returns a map that tells enough keys apart for so many in all.
func (d *directory) open(entries uint64) (*keymap.Map, error) {
	d.opening.Lock()
	defer d.opening.Unlock()
	m := d.m.Load()
	if m != nil && m.Err() == nil && m.Fits(entries) {
		return m, nil
	}
	d.mu.Lock()
	d.m.Store(nil)
	d.take(nil)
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
	d.take(saved)
	return m, nil
}

// take begins anew with nodes that were saved, and those that are followed. The caller holds mu.
func (d *directory) take(saved []member) {
	before := d.nodes
	d.nodes = make(map[string]*member)
	for _, m := range saved {
		d.nodes[m.URL] = &m
	}
	for url, m := range before {
		if m.followed {
			d.member(url).followed = true
		}
	}
}

// keys returns the keys of a node, in a map that is fine enough for so many entries.
func (d *directory) keys(url string, entries uint64) (keys, error) {
	m, err := d.open(entries)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.m.Load() != m {
		return nil, errAnew
	}
	node := d.member(url)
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
