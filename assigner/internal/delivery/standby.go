package delivery

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

const (
	// checkInterval is the interval between health checks of the primary, and also their timeout.
	checkInterval = time.Second
	// checksNeeded is the number of consecutive failed health checks that make a standby active. The same number of
	// consecutive successful checks make it passive again.
	checksNeeded = 3
)

// Standby decides whether a standby assigner is active. It starts passive, and is active only while the primary
// assigner fails its health checks. A nil *Standby is always active. It is safe for concurrent use.
type Standby struct {
	cfg StandbyConfig

	mu      sync.Mutex
	active  bool
	streak  int           // consecutive checks whose result favors switching between active and passive
	changed chan struct{} // closed, and replaced, when the assigner becomes active or passive
}

// StandbyConfig configures a Standby.
type StandbyConfig struct {
	Primary string                                          // base URL of the primary assigner
	Healthy func(ctx context.Context, baseURL string) error // performs one health check
	Changed func()                                          // called when the assigner is about to become active or passive
	Metrics *Metrics
	Logger  *slog.Logger
}

// NewStandby returns a passive Standby.
func NewStandby(cfg StandbyConfig) *Standby {
	cfg.Metrics.passive.Set(1)
	return &Standby{cfg: cfg, changed: make(chan struct{})}
}

// Active reports whether the assigner is active.
func (s *Standby) Active() bool {
	active, _ := s.State()
	return active
}

// State reports whether the assigner is active, and returns a channel that is closed when that changes.
func (s *Standby) State() (active bool, changed <-chan struct{}) {
	if s == nil {
		return true, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active, s.changed
}

// Wait blocks until the assigner is active. It returns false if ctx is canceled.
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

// run checks the primary's health until ctx is canceled.
func (s *Standby) run(ctx context.Context) {
	log := s.cfg.Logger.With("primary", redacted(s.cfg.Primary))
	log.Info("assigner is on standby: it takes over if the primary stops responding")
	for range wait.Ticks(ctx, checkInterval) {
		one, cancel := context.WithTimeout(ctx, checkInterval)
		err := s.cfg.Healthy(one, s.cfg.Primary)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if s.recordCheck(err == nil || fetch.RefusalOf(err) == fetch.ShuttingDown) {
			// The assigner has switched between active and passive. The condition above treats a primary that is
			// shutting down as healthy, because the primary stays active until it exits.
			if s.Active() {
				s.cfg.Metrics.passive.Set(0)
				log.Warn("assigner becomes active: the primary is not responding", "err", pool.Cause(err))
			} else {
				s.cfg.Metrics.passive.Set(1)
				log.Info("assigner becomes passive: the primary is responding again")
			}
		}
	}
}

// recordCheck records the result of a health check, and reports whether the state changed.
func (s *Standby) recordCheck(healthy bool) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streak++
	if healthy != s.active {
		s.streak = 0
	}
	if s.streak < checksNeeded {
		return false
	}
	// Call Changed before switching, so that the pool rereads the state that is stored at the indexers before it plans.
	// The primary assigner may have updated that state.
	s.cfg.Changed()
	s.active, s.streak = !s.active, 0
	close(s.changed)
	s.changed = make(chan struct{})
	return true
}

// CutOffHeader is the header that an assigner sets in its response to /health if it cannot reach any indexer.
const CutOffHeader = "X-Signpost-Cut-Off"

// ErrCutOff is returned by Healthy for an assigner that responds with CutOffHeader.
var ErrCutOff = errors.New("the assigner cannot reach any indexer")

// Healthy returns an error unless the daemon at baseURL reports that it is healthy. It returns ErrCutOff for an
// assigner that cannot reach any indexer.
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
