package intents

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/durable"
)

// Config configures a Store.
type Config struct {
	// File is the intents file. If it is empty, the Store is in memory only.
	File string
	// Standby gives the lines of an unversioned intents file lower precedence than those of the primary's file.
	Standby bool
	// ReadToken returns the token in a member's token file. It may be nil.
	ReadToken func(file string) (string, error)
	// CheckMember returns an error if a line from another assigner cannot be added to the pool. It may be nil.
	CheckMember func(admin.PoolLine) error
}

// Store is one assigner's copy of the pool's intents. It is safe for concurrent use.
//
// It writes two files. The intents file is human-readable, and may be edited while the assigner is stopped. The
// versions file next to it holds the replicated entries. Any difference between the two at startup is treated as a
// manual edit.
type Store struct {
	cfg  Config
	lost bool
	now  atomic.Pointer[state]

	mu      sync.Mutex // serializes changes; held while the files are written
	changed atomic.Pointer[chan struct{}]
	changes atomic.Uint64
}

// state is an immutable version of a Store's content.
type state struct {
	requests Requests
	entries  poolstate.Set
	digest   string
}

const versionsSuffix = ".versions"

// Open calls OpenConfig with only the file set.
func Open(file string) (*Store, error) { return OpenConfig(Config{File: file}) }

// OpenConfig reads the intents file, if it exists. Otherwise the first change creates it. A file with an invalid line
// is an error, because guessing might drain the wrong indexer.
func OpenConfig(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, lost: true}
	s.now.Store(&state{digest: poolstate.Set{}.Digest()})
	s.changed.Store(new(make(chan struct{})))
	if cfg.File == "" {
		return s, nil
	}
	f, err := os.Open(cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Dir(cfg.File)); err != nil {
			return nil, fmt.Errorf("intents file: %w; create the directory first", err)
		}
		return s, nil
	}
	if err != nil {
		return nil, fmt.Errorf("intents file: %w", err)
	}
	defer f.Close()
	in, err := parse(f)
	if err != nil {
		return nil, fmt.Errorf("intents file %s: %w; correct the line, or move the file away to restore the intents from the indexers",
			cfg.File, err)
	}
	s.lost = false
	return s, s.load(in)
}

// load combines the intents from the file with their versions. An edited line gets the lowest stamp that replaces the
// version that was edited, so commands that the other assigner has received since then take precedence.
func (s *Store) load(in Requests) error {
	var entries poolstate.Set
	file := s.cfg.File + versionsSuffix
	if err := errors.Join(durable.ReadJSON(file, &entries), entries.Validate()); err != nil {
		return fmt.Errorf("versions of the intents: %w; delete %s to restore them from the indexers", err, file)
	}
	stamp := uint64(stampOfFile + 1)
	if s.cfg.Standby {
		stamp = stampOfFile
		if entries == nil {
			// An unversioned standby file may contain drains that were copied from a pool map and have since ended.
			in.Drains = without(in.Drains, func(d Drain) bool { return d.Reason == reasonOfMap })
		}
	}
	entries = entries.Merge(s.changesOf(entries, s.requestsOf(entries, in.Added), in, stamp))
	s.now.Store(&state{in, entries, entries.Digest()})
	return nil
}

// Current returns the intents in effect. The caller must not modify them.
func (s *Store) Current() Requests { return s.now.Load().requests }

// Entries returns the replicated form of the Store, and its digest.
func (s *Store) Entries() (poolstate.Set, string) {
	now := s.now.Load()
	return now.entries, now.digest
}

// Lost reports whether there was no file at startup.
func (s *Store) Lost() bool { return s.lost }

// Kept reports whether the Store has a file.
func (s *Store) Kept() bool { return s.cfg.File != "" }

// Changed returns a channel that is closed at the next change of the intents.
func (s *Store) Changed() <-chan struct{} { return *s.changed.Load() }

// Changes returns the number of changes of the intents since startup.
func (s *Store) Changes() uint64 { return s.changes.Load() }

// Change applies f to the intents and writes them to disk. If f or the write fails, nothing changes.
func (s *Store) Change(f func(*Requests) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.now.Load()
	in := old.requests
	if err := f(&in); err != nil {
		return err
	}
	return s.commit(old.entries.Merge(s.changesOf(old.entries, old.requests, in, clockStamp())), &in)
}

// Merge merges entries from an indexer.
func (s *Store) Merge(entries poolstate.Set) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.now.Load()
	merged := old.entries.Merge(entries)
	if maps.Equal(merged, old.entries) {
		return nil
	}
	for key := range merged.Newer(old.entries) {
		if kind, _, _ := strings.Cut(key, " "); slices.Contains(kinds, kind) {
			return s.commit(merged, new(s.requestsOf(merged, old.requests.Added)))
		}
	}
	return s.commit(merged, nil)
}

// Values returns the replicated values whose keys have the given prefix.
func (s *Store) Values(prefix string) map[string]string { return s.now.Load().entries.Values(prefix) }

// Value returns the replicated value of a key, or "".
func (s *Store) Value(key string) string { return s.now.Load().entries[key].Value }

// ChangeValues applies f to the values whose keys have the given prefix. It is for state that is replicated with the
// intents but has no line in the intents file. If f or the write fails, nothing changes.
func (s *Store) ChangeValues(prefix string, f func(values map[string]string) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries := s.now.Load().entries
	before := entries.Values(prefix)
	after := maps.Clone(before)
	if err := f(after); err != nil || maps.Equal(before, after) {
		return err
	}
	return s.commit(entries.Merge(diff(entries, before, after, clockStamp())), nil)
}

// Identify gives the pool a random identity, unless it has one.
func (s *Store) Identify() error {
	return s.ChangeValues(poolstate.PoolPrefix, func(ids map[string]string) error {
		if len(ids) == 0 {
			ids[poolstate.PoolPrefix+rand.Text()] = "true"
		}
		return nil
	})
}

// reasonOfMap is the reason of a drain that is known only from a pool map.
const reasonOfMap = "known from an indexer's pool map"

// MergeMap merges the added members and the drains from a pool map. They are the only intents that are shared by
// releases that do not replicate intents. They have the lowest precedence, and are withdrawn if a later map omits them.
//
// An added member keeps its token file only if it equals tokenFile, that of the indexer which stored the map.
func (s *Store) MergeMap(m *admin.PoolMap, tokenFile string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.now.Load()
	var mapped Requests
	for _, line := range m.Added {
		l, ok := s.addedLine(line, "", nil)
		if !ok {
			continue
		}
		if original, _ := admin.ParsePoolLine(line); original.TokenFile == tokenFile {
			l = original
		}
		_ = mapped.Add(l) // duplicates are skipped
	}
	for _, member := range m.Members {
		if member.Draining {
			_ = mapped.Drain(Drain{Indexer: member.ID, Wish: Wish{Reason: reasonOfMap}})
		}
	}
	stamp := min(m.Version, stampOfFile-1)
	values := mapped.values()
	changes := make(poolstate.Set)
	for key, value := range values {
		if e := old.entries[key]; e.Stamp < stamp && e.Value != value {
			changes[key] = poolstate.Entry{Stamp: stamp, Value: value}
		}
	}
	for key, e := range old.entries {
		if e.Stamp < stamp && e.Value != "" && values[key] == "" {
			changes[key] = poolstate.Entry{Stamp: stamp}
		}
	}
	if len(changes) == 0 {
		return nil
	}
	for _, l := range mapped.Added {
		if e, ok := changes[addKey(l)]; ok {
			e.Proof = s.proof(l)
			changes[addKey(l)] = e
		}
	}
	merged := old.entries.Merge(changes)
	return s.commit(merged, new(s.requestsOf(merged, old.requests.Added)))
}

// commit writes a new state and puts it into effect. in is nil if the intents are unchanged. The caller holds mu.
func (s *Store) commit(entries poolstate.Set, in *Requests) error {
	next := &state{s.Current(), entries, entries.Digest()}
	if in != nil {
		next.requests = *in
	}
	if err := s.write(next); err != nil {
		return fmt.Errorf("%w: the request was not applied, because it cannot be saved: intents file: %w", admin.ErrUnavailable, err)
	}
	s.now.Store(next)
	if in != nil {
		s.changes.Add(1)
		close(*s.changed.Swap(new(make(chan struct{}))))
	}
	return nil
}

// write writes the intents file first. After a crash between the two files, the change then looks like an edit.
func (s *Store) write(next *state) error {
	if !s.Kept() {
		return nil
	}
	if err := durable.Replace(s.cfg.File, next.requests.text(), 0o600); err != nil {
		return err
	}
	err := durable.ReplaceJSON(s.cfg.File+versionsSuffix, next.entries)
	if err != nil {
		// A restart must not apply a change that has failed.
		return errors.Join(err, durable.Replace(s.cfg.File, s.Current().text(), 0o600))
	}
	return nil
}
