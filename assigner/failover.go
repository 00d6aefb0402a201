package assigner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
)

// handoverTime is how long both assigners may appear active while a standby returns to the passive state. It covers
// three health checks of the primary, and one heartbeat from each assigner.
const handoverTime = 10 * time.Second

// hasOtherAssigner reports whether the pool is known to have another assigner. It is called with the pool's lock held,
// so it must not call a.standby, which takes its own lock before the pool's lock.
func (a *Assigner) hasOtherAssigner() bool {
	a.peers.mu.Lock()
	defer a.peers.mu.Unlock()
	isStandby := func(other discovery.Assigner) bool { return other.Role == discovery.Standby }
	return a.cfg.Announces.StandbyFor != "" || slices.ContainsFunc(a.peers.known, isStandby)
}

// hasPendingMembers reports whether an operator has added members that are not in the pool yet. Until they are,
// frontends respond with 503 to lookups that find nothing. After the grace period, hasPendingMembers ignores a DNS name
// that does not resolve and a member that cannot be added. Otherwise a typo would cause 503 responses forever.
func (a *Assigner) hasPendingMembers() bool {
	return a.controller.Roster.Pending() && a.controller.Roster.Absent(time.Now(), a.cfg.Grace) > 0
}

// bothActiveCheck returns a health check that fails if this assigner and another assigner have both been active for
// longer than handoverTime.
func (a *Assigner) bothActiveCheck() health.Check {
	var since time.Time
	return health.Check{Code: health.AssignersBothActive, Look: func(now time.Time) string {
		all := a.assigners()
		n := slices.IndexFunc(all[1:], func(other discovery.Assigner) bool { return other.ID != "" && other.State == discovery.Active })
		if n < 0 || all[0].State != discovery.Active || a.pool.Freshness.CutOff(now) {
			since = time.Time{}
			return ""
		}
		since = cmp.Or(since, now)
		if now.Sub(since) < handoverTime {
			return ""
		}
		return fmt.Sprintf("the %s at %s is active too", all[1+n].Role, all[1+n].URL)
	}}
}

// checkPrimary returns an error if this standby should take over from the primary assigner. The standby takes over if
// the primary is unhealthy. It also takes over if it can reach an indexer while the primary can reach none. The primary
// then cannot manage the pool, and may not know the members.
func (a *Assigner) checkPrimary(ctx context.Context, baseURL string) error {
	err := a.links.healthy(ctx, baseURL)
	if errors.Is(err, delivery.ErrCutOff) && a.pool.Freshness.CutOff(time.Now()) {
		return nil
	}
	return err
}
