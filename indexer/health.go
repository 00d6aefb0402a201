package indexer

import (
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/network/certexpiry"
	"github.com/signpost-index/signpost/store"
)

const (
	// durableLagLong is how long a commit may wait to be synced to disk before the store is reported as slow.
	durableLagLong = 5 * time.Second
	// recentWindow is how long a health condition stays active after the last event that caused it.
	recentWindow = 10 * time.Minute
	// unfetchedTries is the number of failures after which an announced publisher is reported as never fetched.
	unfetchedTries = 4
)

// newBoard returns a board with the indexer's health checks.
func (ix *Indexer) newBoard() *health.Board {
	checks := append(ix.diskChecks(), []health.Check{
		{Code: health.NoSpace, Look: func(time.Time) string { return errorString(ix.store.Condition().NoSpace) }},
		{Code: health.StoreFailed, Look: func(time.Time) string { return errorString(ix.store.Condition().Failed) }},
		{Code: health.StoreDamaged, Look: func(time.Time) string { return ix.damage.Detail() }},
		{Code: health.StoreUnreadable, Look: func(time.Time) string { return errorString(ix.store.Condition().Unreadable) }},
		{Code: health.StoreRestored, Look: func(time.Time) string { return ix.restored.Detail() }},
		{Code: health.StoreSlow, Look: ix.storeSlow},
	}...)
	checks = append(checks, ix.lag.Checks()...)
	checks = append(checks,
		health.Check{Code: health.PublishersUnreachable, Look: ix.liveness.CheckReachable},
		health.Check{Code: health.PublisherUnfetched, Look: ix.unfetched})
	if len(ix.cfg.Follow) > 0 {
		for _, check := range ix.follower.Checks() {
			if check.Code == health.FollowBehind {
				check.Harmless = ix.isFullAsPlanned
			}
			checks = append(checks, check)
		}
	}
	if ix.fallback != nil {
		checks = append(checks, ix.fallback.Check())
	}
	if ix.mirror != nil || ix.mirrorFrom != nil {
		checks = append(checks, ix.mirrorCheck())
	}
	if failure := ix.cfg.hooks.ComponentFailure; failure != nil {
		checks = append(checks, health.Check{Code: health.ComponentFailed, Look: func(time.Time) string { return failure() }})
	}
	if ix.gossip != nil {
		grown := &health.Growth{Within: recentWindow, Counters: []prometheus.Collector{ix.gossip.Dropped()}}
		checks = append(checks,
			health.Check{Code: health.GossipAlone, Look: func(time.Time) string { return health.Alone(ix.gossip.Peers()) }},
			health.Check{Code: health.AnnouncesDropped, Look: grown.Said("gossip announces that arrived while the indexer was busy: %.0f")})
	}
	if ix.cfg.Denylist != nil {
		checks = append(checks,
			health.Check{Code: health.DenylistStale, Look: func(time.Time) string { return ix.cfg.Denylist.Stale() }},
			health.Check{Code: health.DenylistShrunk, Look: func(time.Time) string { return ix.cfg.Denylist.Shrunk() }})
	}
	checks = append(checks,
		health.Check{Code: health.CertificateExpiring, Look: certexpiry.Expiring},
		health.Check{Code: health.CertificateInvalid, Look: certexpiry.Invalid})
	ix.registry.MustRegister(certexpiry.Collector{})
	return health.NewOn(ix.cfg.host.Advice, ix.remedies(), health.Config{Checks: checks, Logger: ix.log, Registerer: ix.registry})
}

// remedies returns the remedies that name a command, or the setting that has caused the condition.
func (ix *Indexer) remedies() map[health.Code]func() advice.Text {
	return map[health.Code]func() advice.Text{
		health.DiskFilling:      func() advice.Text { return advice.Concat("; ", ix.disk.FillingRemedy(), ix.removalRemedy()) },
		health.Frozen:           func() advice.Text { return advice.Concat("; ", ix.frozenRemedy(), ix.removalRemedy()) },
		health.PublisherGap:     ix.lag.GapRemedy,
		health.PublisherLagging: ix.lag.LaggingRemedy,
		health.StoreDamaged:     ix.damage.Remedy,
		health.MirrorFailing:    ix.mirrorRemedy,
		health.StoreRestored: func() advice.Text {
			return advice.Textf("wait; if a publisher that the detail names is permanently gone, give up what the snapshot lacks with %s",
				advice.StoreMarkWhole.With())
		},
	}
}

// diskChecks returns the checks of the disk. The details of those about a lack of space name the largest providers.
func (ix *Indexer) diskChecks() []health.Check {
	checks := ix.disk.Checks(ix.isRelieved, ix.isFullAsPlanned)
	for n, check := range checks {
		if check.Code == health.DiskFilling || check.Code == health.Frozen {
			checks[n].Look = func(now time.Time) string { return metering.Explain(check.Look(now), ix.largestIfFull()) }
		}
	}
	return checks
}

// largestIfFull returns the largest providers if the indexer is out of space, or soon will be. Otherwise it does not count.
func (ix *Indexer) largestIfFull() []admin.ProviderSize {
	if !ix.disk.IsFull() && !ix.disk.IsFilling() {
		return nil
	}
	return ix.meter.Largest()
}

func (ix *Indexer) removalRemedy() advice.Text {
	return metering.Removal(ix.largestIfFull(), ix.cfg.AssignedOnly)
}

// isRelieved reports whether the indexer is a member of a pool, and owns no publisher. A frozen member remains the owner of a publisher
// until another one takes over, so no content waits for it then.
func (ix *Indexer) isRelieved() bool {
	isOwner := func(a store.Assignment) bool { return a.Role == store.RoleOwner }
	return ix.cfg.AssignedOnly && !slices.ContainsFunc(ix.store.Assignments(), isOwner)
}

// isFullAsPlanned reports whether a standalone indexer is at its quota, and leaves only content of a followed index to a working
// fallback. Such an indexer freezes and resumes repeatedly as content turns over. A quota that the ledger has filled is not
// as planned, because the indexer then keeps less and less content.
func (ix *Indexer) isFullAsPlanned() bool {
	if ix.disk.IsFilledByLedger() {
		return false
	}
	followsAll := len(ix.cfg.Follow) > 0 && len(ix.cfg.FollowOnly) == 0
	if ix.fallback == nil || !followsAll || !ix.disk.IsAtQuota() || ix.fallback.Failure(time.Now()) != "" {
		return false
	}
	return !slices.ContainsFunc(ix.store.Publishers(), func(id peer.ID) bool { return !ix.follower.Admission(id).Listed })
}

func (ix *Indexer) frozenRemedy() advice.Text {
	if ix.isFullAsPlanned() {
		return advice.Textf("%s; optionally, %s", advice.CoveredByFallback, ix.disk.FrozenRemedy())
	}
	if ix.isRelieved() {
		return advice.Textf("no action is needed, because no publisher waits for this indexer; optionally, %s", ix.disk.FrozenRemedy())
	}
	return ix.disk.FrozenRemedy()
}

func errorString(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func (ix *Indexer) storeSlow(time.Time) string {
	c := ix.store.Condition()
	if c.Failed != nil || c.DurableLag < durableLagLong {
		return ""
	}
	return fmt.Sprintf("the oldest commit has waited for %s", c.DurableLag.Round(time.Second))
}

// unfetched describes the announced publishers that have repeatedly failed and were never fetched.
func (ix *Indexer) unfetched(time.Time) string {
	u := ix.ingester.Unfetched()
	if u.Failures < unfetchedTries {
		return ""
	}
	detail := fmt.Sprintf("%s; such as %s", text.Count(u.Publishers, "publisher"), u.Such)
	if st, ok := ix.ingester.Status(u.Such); ok && len(st.ScanHistory) > 0 {
		detail += ": " + st.ScanHistory[0].Error
	}
	return detail
}
