package intents

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// Config configures a Store.
type Config struct {
	// File is the path of the file that stores the operator settings. If it is empty, the Store is in memory only.
	File string
	// Standby is true if this assigner is a standby. The field matters if both assigners' intents files were edited by
	// hand, and the edits conflict. A standby gives edited lines a lower version number, so the primary's edits win.
	Standby bool
	// Replicated is true if all indexers can store the intents, and the list of members does not depend on them. The files are then
	// just one replica: a damaged file is set aside, and a change takes effect even if it cannot be written.
	Replicated bool
	// Logger is required if Replicated is true.
	Logger *slog.Logger
	// ReadToken returns the token in a member's token file. It may be nil.
	ReadToken func(file string) (string, error)
	// CheckMember validates a member that another assigner has added. It returns an error if the member cannot join the
	// pool. It may be nil.
	CheckMember func(admin.PoolLine) error
}

// Store is one assigner's copy of the pool's operator settings (intents). It is safe for concurrent use.
//
// It writes two files. The intents file is human-readable, and may be edited while the assigner is stopped. The
// versions file, in the same directory, holds the same settings as versioned entries for replication. Any difference
// between the two files at startup is treated as a manual edit.
type Store struct {
	cfg  Config
	lost bool
	now  atomic.Pointer[state]

	mu      sync.Mutex // serializes changes; held while the files are written
	changed atomic.Pointer[chan struct{}]
	changes atomic.Uint64
	unsaved atomic.Pointer[error] // see Unsaved
}

// state is an immutable version of a Store's content.
type state struct {
	requests Requests
	entries  poolstate.Set
	digest   string
	policy   *poolpolicy.Policy
}

func newState(requests Requests, entries poolstate.Set) *state {
	return &state{requests, entries, entries.Digest(), poolpolicy.Of(entries)}
}

const versionsSuffix = ".versions"

// Open is like OpenConfig, with only Config.File set.
func Open(file string) (*Store, error) { return OpenConfig(Config{File: file}) }

// OpenConfig returns a Store with the contents of the intents file. If the file does not exist, the first change
// creates it. An invalid line in the file is an error, because guessing its meaning might drain the wrong indexer; but see
// Config.Replicated.
func OpenConfig(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, lost: true}
	s.now.Store(newState(Requests{}, nil))
	s.changed.Store(new(make(chan struct{})))
	if cfg.File == "" {
		return s, nil
	}
	err := s.read()
	if err != nil && cfg.Replicated {
		s.setAside(err)
		return s, nil
	}
	return s, err
}

// read loads the files, if they exist.
func (s *Store) read() error {
	f, err := os.Open(s.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Dir(s.cfg.File)); err != nil && !s.cfg.Replicated {
			return fmt.Errorf("intents file: %w; create the directory first", err)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("intents file: %w", err)
	}
	defer f.Close()
	var content bytes.Buffer
	in, err := parse(io.TeeReader(f, &content))
	if s.cfg.Replicated && (err != nil || isTruncated(content.Bytes())) {
		return cmp.Or(err, io.ErrUnexpectedEOF)
	}
	if err != nil {
		return fmt.Errorf("intents file %s: %w; correct the line, or move the file away to restore the operators' requests from "+
			"the indexers",
			s.cfg.File, err)
	}
	err = s.load(in)
	s.lost = err != nil
	return err
}

// load combines the settings from the intents file with their version numbers from the versions file. If a line was
// edited by hand, its version number is raised just enough to replace the original line. The edit therefore loses to
// any conflicting command that the other assigner has received in the meantime.
func (s *Store) load(in Requests) error {
	var entries poolstate.Set
	file := s.cfg.File + versionsSuffix
	if err := errors.Join(durable.ReadJSON(file, &entries), entries.Validate()); err != nil {
		return fmt.Errorf("read the version numbers for the intents file: %w; delete %s to restore them from the indexers", err, file)
	}
	stamp := uint64(stampOfFile + 1)
	if s.cfg.Standby {
		stamp = stampOfFile
		if entries == nil {
			// There is no versions file, so it is unknown how old the drains are. A drain that was copied from a pool
			// map may have ended since, so discard all drains that came from a map.
			in.Drains = without(in.Drains, func(d Drain) bool { return d.Reason == reasonOfMap })
		}
	}
	entries = entries.Merge(s.changesOf(entries, s.requestsOf(entries, in.Added), in, stamp))
	s.now.Store(newState(in, entries))
	return nil
}

// Current returns the operator settings that are in effect. The caller must not modify them.
func (s *Store) Current() Requests { return s.now.Load().requests }

// Policy returns the pool's policy. Unlike Intents.Policy, it includes the rules for providers.
func (s *Store) Policy() *poolpolicy.Policy { return s.now.Load().policy }

// Entries returns the Store's content as versioned entries for replication, and the digest of those entries.
func (s *Store) Entries() (poolstate.Set, string) {
	now := s.now.Load()
	return now.entries, now.digest
}

// Lost reports whether the Store started without an intents file.
func (s *Store) Lost() bool { return s.lost }

// Kept reports whether the Store has a file.
func (s *Store) Kept() bool { return s.cfg.File != "" }

// Changed returns a channel that is closed when the operator settings next change.
func (s *Store) Changed() <-chan struct{} { return *s.changed.Load() }

// Changes returns how often the operator settings have changed since startup.
func (s *Store) Changes() uint64 { return s.changes.Load() }

// Change applies f to the operator settings and writes the result to disk. If it returns an error, nothing changes.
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

// Merge merges the replicated entries that were read from an indexer into the Store.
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

// Value returns the replicated value of a key, or "".
func (s *Store) Value(key string) string { return s.now.Load().entries[key].Value }

// ChangeValues applies f to the replicated values whose keys have the given prefix. It is meant for state, such as
// tasks, that is replicated with the operator settings but does not appear in the intents file. If it returns an
// error, nothing changes.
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

// reasonOfMap is the Reason text of a drain that the assigner learned from a pool map, not from an operator.
const reasonOfMap = "known from an indexer's pool map"

// MergeMap merges the added members and the drains from a pool map. A pool map is a snapshot of the pool, which
// assigners store at the indexers. In the data of early releases, the map is the only replica of
// these two kinds of setting. A setting from a map has the lowest precedence, and is deleted if a later map omits
// it.
//
// tokenFile is the token file of the indexer that stored the map. If an added member names any other token file, that
// name is discarded.
func (s *Store) MergeMap(m *admin.PoolMap, tokenFile string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.now.Load()
	var mapped Requests
	for _, line := range m.Added {
		l, ok := s.parseAddedMember(line, "", nil)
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

// commit writes the entries and the operator settings to disk, and then puts them into effect. If settings is nil, the
// settings are unchanged. The caller holds mu.
func (s *Store) commit(entries poolstate.Set, settings *Requests) error {
	next := newState(s.Current(), entries)
	if settings != nil {
		next.requests = *settings
	}
	if s.cfg.Replicated {
		s.tryWrite(next)
	} else if err := s.write(next); err != nil {
		return fmt.Errorf("%w: the request was not applied, because it cannot be saved: intents file: %w", admin.ErrUnavailable, err)
	}
	previous := s.now.Swap(next)
	if settings != nil || next.policy.Digest() != previous.policy.Digest() {
		s.changes.Add(1)
		close(*s.changed.Swap(new(make(chan struct{}))))
	}
	return nil
}

// write writes the intents file, and then the versions file. If the process crashes between the two writes, the next
// startup treats the change as a manual edit, and applies it.
func (s *Store) write(next *state) error {
	if !s.Kept() {
		return nil
	}
	if err := durable.Replace(s.cfg.File, next.requests.text(), 0o600); err != nil {
		return err
	}
	err := durable.ReplaceJSON(s.cfg.File+versionsSuffix, next.entries)
	if err != nil {
		// Restore the previous intents file, so that a restart does not apply the failed change.
		return errors.Join(err, durable.Replace(s.cfg.File, s.Current().text(), 0o600))
	}
	return nil
}
