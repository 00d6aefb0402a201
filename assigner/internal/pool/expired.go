package pool

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// This file keeps the expiries of a pool among its intents; see poolpolicy.ExpiredPrefix.

// expiryTimes returns the time until which each expiring publisher of a call is void. It is at least now, because the segments of a
// converted snapshot count as born at its last write.
func (ex *Executor) expiryTimes(c call, now time.Time) map[peer.ID]segment.Time {
	if c.Steps[0].Why != plan.ReasonExpired {
		return nil
	}
	times := make(map[peer.ID]segment.Time)
	for _, m := range ex.registry.Members(now) {
		for i := 0; m.Facts != nil && i < len(c.Steps); i++ {
			role := m.Facts.Role(c.Steps[i].Publisher)
			if role == nil || role.Log == nil {
				continue
			}
			for id := range role.Log.Segments {
				times[role.Publisher] = max(times[role.Publisher], id.Born, segment.TimeOf(now))
			}
		}
	}
	return times
}

// recordExpiries stores the times of the publishers that a member has just forgotten. Its consent is the last check of the vote. The caller
// must have got times before the call, and must not use them again.
func (ex *Executor) recordExpiries(c call, outcomes []error, times map[peer.ID]segment.Time) {
	for i, s := range c.Steps {
		if i >= len(outcomes) || outcomes[i] != nil {
			delete(times, s.Publisher)
		}
	}
	if len(times) == 0 {
		return
	}
	err := ex.cfg.Requests.ChangeValues(poolpolicy.ExpiredPrefix, func(values map[string]string) error {
		poolpolicy.AddExpiries(values, times)
		return nil
	})
	if err != nil {
		ex.cfg.Logger.Warn("cannot record that publishers have expired; an older disk could bring their content back", "err", err)
	}
}
