package membership

// This file makes a machine that was last started with another protocol number wait for the others, before it changes anything on disk. An
// operator who has upgraded only some machines can therefore finish that, or go back. The wait ends when each other machine has recently
// used this number, or when one has ended its own wait. The latter is for machines that have all moved, and know only one other's address.

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/upgradegate"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// ErrAwaitsUpgrade means that the context of Open has ended while the machine was waiting for the others.
var ErrAwaitsUpgrade = errors.New("other machines of the pool do not run this release yet")

// upgradedFor is how long a message with this protocol number counts. Its sender may go back to the previous release.
const upgradedFor = 3 * exchangeTimeout

// upgradeWait is the state of that wait. The zero value is not waiting. It is safe for concurrent use.
type upgradeWait struct {
	mu    sync.Mutex
	heard map[peer.ID]time.Time // nil unless the machine is waiting
}

func (u *upgradeWait) setWaiting(isWaiting bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.heard = nil
	if isWaiting {
		u.heard = make(map[peer.ID]time.Time)
	}
}

func (u *upgradeWait) isWaiting() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.heard != nil
}

// note records that a machine has used this protocol number.
func (u *upgradeWait) note(id peer.ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.heard != nil && (len(u.heard) < maxEntries || !u.heard[id].IsZero()) {
		u.heard[id] = time.Now()
	}
}

// missing returns the addresses of the machines that have not recently used this protocol number.
func (u *upgradeWait) missing(machines []Machine) (addresses []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, machine := range machines {
		if time.Since(u.heard[machine.ID]) > upgradedFor {
			addresses = append(addresses, machine.Address)
		}
	}
	return addresses
}

// awaitUpgrade waits until the other machines have this protocol number, or were removed.
func (m *Member) awaitUpgrade(ctx context.Context) error {
	defer m.upgrade.setWaiting(false)
	start := time.Now()
	for logged := ""; ; {
		replies := m.survey(ctx)
		hasEnded := false
		for _, r := range replies {
			if r.err == nil && r.Process != m.process {
				m.upgrade.note(r.ID)
				_, isListed := m.Directory().Machine(r.ID)
				hasEnded = hasEnded || isListed && r.ID != m.id && !r.AwaitsUpgrade
			}
		}
		if err := m.expulsion.Load(); err != nil {
			return *err
		}
		missing := m.upgrade.missing(m.Directory().others(m.id))
		if hasEnded || len(missing) == 0 {
			return nil
		}
		hasOlder := slices.ContainsFunc(replies, func(r reply) bool { return isMismatch(r.err) })
		if names := strings.Join(missing, ", "); names != logged && (hasOlder || time.Since(start) > contactWait) {
			logged = names
			if m.cfg.Waiting != nil {
				m.cfg.Waiting(upgradegate.Waiting)
			}
			remove := m.cfg.setup().Complete(advice.PoolRemove.With()).String()
			m.cfg.Log.Warn("this machine cannot start yet: "+upgradegate.Waiting+
				"; if a machine is gone for good, remove it with "+remove+" while the others run the previous release", "missing", names)
		}
		if !wait.For(ctx, joinRetry) {
			return ErrAwaitsUpgrade
		}
	}
}

// unlessAwaitingUpgrade gives the cause of the wait to commands, instead of passing them to h.
func (m *Member) unlessAwaitingUpgrade(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == membersPath || !m.upgrade.isWaiting() {
			h.ServeHTTP(w, r)
			return
		}
		w.Header().Set(httpheader.ErrorKind, httpheader.KindStarting)
		missing := strings.Join(m.upgrade.missing(m.Directory().others(m.id)), ", ")
		api.Error(w, http.StatusServiceUnavailable, "the daemon is starting: "+upgradegate.Waiting+"; missing: "+missing)
	})
}
