package publisher

import (
	"fmt"
	"time"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
)

// Without --wait-limit, a wait lasts as long as the index makes progress. These limits end it otherwise, so that cron jobs do not pile up.
const (
	// blockedLimit applies if only a person can help. It is enough for a second probe, and for a pool to hand a publisher over.
	blockedLimit = probeInterval + firstProbeDelay
	// stalledLimit applies if the cause is unknown. The index may be fetching one large advertisement.
	stalledLimit = 15 * time.Minute
)

// patience decides when a wait is given up.
type patience struct {
	position     string    // the index's progress at the last check
	movedAt      time.Time // when position last changed
	blockedSince time.Time // zero unless the index has been blocked at every check since
}

// check records the result of a check, and returns an error if the wait should end.
func (p *patience) check(now time.Time, position string, blocked bool) error {
	if position != p.position || p.movedAt.IsZero() {
		*p = patience{position: position, movedAt: now}
	}
	switch {
	case !blocked:
		p.blockedSince = time.Time{}
	case p.blockedSince.IsZero():
		p.blockedSince = now
	}
	if blocked && now.Sub(p.blockedSince) >= blockedLimit || now.Sub(p.movedAt) >= stalledLimit {
		return fmt.Errorf("no progress for %v (to wait longer, give --%s)", now.Sub(p.movedAt).Round(time.Second), cliflag.WaitLimit)
	}
	return nil
}
