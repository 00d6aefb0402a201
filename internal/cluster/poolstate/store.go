package poolstate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/durable"
)

// Store is the copy of the pool state that an indexer keeps. It is safe for concurrent use.
type Store struct {
	// Synced, if not nil, is called whenever a request of an assigner has updated the entries, or has shown that the assigner has the same.
	// It must be set before the first request.
	Synced func()

	file    string     // empty if the state is kept only in memory
	writing sync.Mutex // serializes updates; held while the file is written

	mu      sync.Mutex // guards the fields below
	entries Set
	digest  string
	// users records the last two distinct assigners that polled this Store and already had its current entries. The
	// most recent assigner is first.
	users [2]user
}

type user struct {
	name string
	at   time.Time
}

// Open reads the pool state from a file, which may be missing. If the file is damaged, Open returns an error together
// with an empty Store, which the assigners then fill again.
func Open(file string) (*Store, error) {
	s := &Store{file: file}
	var err error
	if file != "" {
		err = errors.Join(durable.ReadJSON(file, &s.entries), s.entries.Validate())
	}
	if err != nil {
		s.entries = nil
	}
	s.digest = s.entries.Digest()
	return s, err
}

// Entries returns the stored entries and their digest.
func (s *Store) Entries() (Set, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries, s.digest
}

// PollState implements Keeper.
func (s *Store) PollState(_ context.Context, p Poll) (Copy, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := Copy{Digest: s.digest}
	for _, u := range s.users {
		if u.name != "" && u.name != p.Assigner && c.UnusedSeconds == nil {
			c.UnusedSeconds = new(time.Since(u.at).Seconds())
		}
	}
	if !slices.Contains(p.Have, s.digest) {
		c.Entries = s.entries
		return c, nil
	}
	if s.users[0].name != p.Assigner {
		s.users[1] = s.users[0]
	}
	s.users[0] = user{p.Assigner, time.Now()}
	return c, nil
}

// UpdateState implements Keeper.
func (s *Store) UpdateState(_ context.Context, u Update) error {
	if err := u.Entries.Validate(); err != nil {
		return fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	base := s.entries // only this method writes the field
	if u.Replace == s.digest {
		base = nil
	}
	merged := base.Merge(u.Entries)
	if maps.Equal(merged, s.entries) {
		return nil
	}
	b, err := json.Marshal(merged)
	if err != nil {
		return err
	}
	if len(b) > MaxBytes {
		return fmt.Errorf("%w: the operators' requests (intents) would take %d bytes, "+
			"above the limit of %d", admin.ErrBadRequest, len(b), MaxBytes)
	}
	if s.file != "" {
		if err := durable.Replace(s.file, b, 0o600); err != nil {
			return fmt.Errorf("%w: save the operators' requests (intents): %w", admin.ErrUnavailable, err)
		}
	}
	digest := merged.Digest()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries, s.digest = merged, digest
	return nil
}

// ServeHTTP serves admin.PoolStatePath.
func (s *Store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet, http.MethodPatch) {
		return
	}
	if r.Method != http.MethodPatch {
		query := r.URL.Query()
		c, _ := s.PollState(r.Context(), Poll{Assigner: query.Get("assigner"), Have: query["have"]})
		if s.Synced != nil && query.Get("have") == c.Digest {
			s.Synced()
		}
		api.JSON(w, http.StatusOK, c)
		return
	}
	var u Update
	b, err := api.ReadBody(r.Body, MaxBytes)
	if err == nil {
		err = json.Unmarshal(b, &u)
	}
	if err != nil {
		admin.WriteError(w, fmt.Errorf("%w: %w", admin.ErrBadRequest, err))
		return
	}
	if err := s.UpdateState(r.Context(), u); err != nil {
		admin.WriteError(w, err)
	} else if s.Synced != nil {
		s.Synced()
	}
}
