package announces

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/internal/wait"
)

const (
	// checkEvery is the time between two checks of the other assigner, and how long one may
	// take.
	checkEvery = time.Second
	// checksNeeded is how many checks in a row have to fail before the assigner becomes
	// active, or to succeed before it becomes passive again.
	checksNeeded = 3
)

// Standby tells whether this assigner is active. An assigner that stands by for another one begins
// passive, and is active only while the other assigner does not answer. A nil *Standby is always active.
// It is safe for concurrent use.
type Standby struct {
	cfg StandbyConfig

	mu      sync.Mutex
	active  bool
	streak  int           // checks in a row that speak against active
	changed chan struct{} // closed, and replaced, when active changes
}

// StandbyConfig says for which assigner a Standby stands by.
type StandbyConfig struct {
	Primary string                                          // base URL of the other assigner
	Healthy func(ctx context.Context, baseURL string) error // asks whether it answers
	Changed func()                                          // called when the assigner is about to become active or passive
	Metrics *Metrics
	Logger  *slog.Logger
}

// NewStandby returns a passive Standby.
func NewStandby(cfg StandbyConfig) *Standby {
	cfg.Metrics.passive.Set(1)
	return &Standby{cfg: cfg, changed: make(chan struct{})}
}

// Active reports whether the assigner acts now.
func (s *Standby) Active() bool {
	active, _ := s.State()
	return active
}

// State returns what Active does, and a channel that is closed when the assigner becomes active
// or passive.
func (s *Standby) State() (active bool, changed <-chan struct{}) {
	if s == nil {
		return true, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active, s.changed
}

// Wait waits until the assigner is active, and reports whether ctx still goes on.
func (s *Standby) Wait(ctx context.Context) bool {
	for {
		active, changed := s.State()
		if active {
			return ctx.Err() == nil
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
	}
}

// run checks the other assigner until ctx ends.
func (s *Standby) run(ctx context.Context) {
	log := s.cfg.Logger.With("primary", redacted(s.cfg.Primary))
	log.Info("assigner stands by: it acts when the other one does not answer")
	for range wait.Ticks(ctx, checkEvery) {
		one, cancel := context.WithTimeout(ctx, checkEvery)
		err := s.cfg.Healthy(one, s.cfg.Primary)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if s.checked(err == nil || strings.Contains(err.Error(), Leaving)) { // the other assigner acts until it has left
			if s.Active() {
				s.cfg.Metrics.passive.Set(0)
				log.Warn("assigner becomes active: the other one does not answer", "err", pool.Cause(err))
			} else {
				s.cfg.Metrics.passive.Set(1)
				log.Info("assigner becomes passive: the other one answers again")
			}
		}
	}
}

// checked notes a check and reports whether it has changed the state.
func (s *Standby) checked(answered bool) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streak++; answered != s.active {
		s.streak = 0
	}
	if s.streak < checksNeeded {
		return false
	}
	s.cfg.Changed() // before the assigner acts: the other assigner may have left newer pool maps
	s.active, s.streak = !s.active, 0
	close(s.changed)
	s.changed = make(chan struct{})
	return true
}

// Leaving is what /health of an assigner says with status 503 while clients are to leave it.
const Leaving = "assigner shutting down"

// CutOffHeader is set in the response to /health by an assigner that reaches no indexer.
const CutOffHeader = "X-Signpost-Cut-Off"

// ErrCutOff is returned by Healthy for an assigner that responds with CutOffHeader.
var ErrCutOff = errors.New("it reaches no indexer")

// Healthy returns an error unless the daemon at a base URL responds and can do its work.
func Healthy(ctx context.Context, hc *http.Client, baseURL string) error {
	s, err := fetch.At(baseURL, hc, "")
	if err != nil {
		return err
	}
	header, err := s.Do(ctx, fetch.Ask{Path: "health", Limit: 1 << 10}, nil)
	if header.Get(CutOffHeader) != "" {
		return ErrCutOff
	}
	return err
}
