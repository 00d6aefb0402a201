package indexer

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/diskwatch"
	"github.com/signpost-index/signpost/indexer/internal/restart"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
)

// An indexer in a pool can restart without failed lookups, provided that other indexers have all its content.
//
// In a replicated pool, frontends treat a restart like a crash, and package restart chooses the moments at which that is harmless. In
// other pools, or while another indexer is absent too, they must also be sure that the indexer ingests nothing that they do not know of.
// It promises that with a maintenance hold, and stays frozen until the hold expires, even if it has restarted by then. A frozen replica
// cannot replace another, so the indexer avoids a hold if it can.

const (
	// catchUpWithin limits how long /health fails after a maintenance hold, while the indexer catches up.
	catchUpWithin = 30 * time.Second
	// finalReportAfter is how long the coverage report needs to show the last commits, after ingest has stopped.
	finalReportAfter = holdings.CoverageAge
)

// otherMembers returns the find URLs of the pool's other indexers.
func (ix *Indexer) otherMembers() map[peer.ID]string {
	if ix.cfg.hooks.Members != nil {
		return ix.cfg.hooks.Members()
	}
	return ix.poolMap.Members()
}

func (ix *Indexer) restartPool() restart.Pool {
	return restart.Pool{
		Members:  ix.otherMembers,
		Coverage: ix.admin.Coverage,
		Held:     func() bool { return ix.disk.Frozen().By == admin.FrozenByMaintenance },
		Copying:  func() bool { return ix.member != nil && len(ix.member.Copies()) > 0 },
		Allowed:  ix.policy.Replicates,
		HTTP:     httpclients.Member(ix.cfg.host),
		Log:      ix.log,
	}
}

// catchUp makes the indexer ready once it has caught up with the other replicas.
func (ix *Indexer) catchUp(ctx context.Context) {
	if ix.member != nil {
		ix.restartPool().CatchUp(ctx)
	}
	if ctx.Err() != nil {
		return
	}
	ix.catchingUp.Store(false)
	if ix.cfg.hooks.CaughtUp != nil {
		ix.cfg.hooks.CaughtUp()
	}
}

// prepareRestart waits for shutdown to start, and calls Config.Left once lookups can do without the indexer.
func (ix *Indexer) prepareRestart(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-ix.cfg.Draining:
	}
	defer ix.cfg.Left()
	if ix.poolMap.Alone() {
		return
	}
	ix.stopping.Store(true)
	if ix.replica.ReliableReplicas() < 2 {
		ix.startHold(ctx)
		return
	}
	if ix.member != nil {
		ix.member.Resign()
	}
	_ = ix.ingester.Close() // it never fails
	ix.store.SyncSoon()
	if !wait.For(ctx, finalReportAfter) {
		return
	}
	if ix.restartPool().AwaitReplacement(ctx) {
		ix.startHold(ctx)
		return
	}
	wait.For(ctx, holdings.HoldNoticeDelay) // frontends must see that the others have caught up
}

// awayFor returns the value of admin.NodeStatus.AwaySeconds.
func (ix *Indexer) awayFor() time.Duration {
	if !ix.stopping.Load() {
		return 0
	}
	return ix.cfg.AwayFor
}

// startHold starts a maintenance hold, and waits until frontends have had time to learn of it.
func (ix *Indexer) startHold(ctx context.Context) {
	err, told := ix.disk.HoldFor(ix.cfg.AwayFor, diskwatch.RestartReason), time.Now().Add(holdings.HoldNoticeDelay)
	const lacking = "lookups that find nothing return 503 until this indexer is back"
	if only := ix.unreplicatedPublishers(ix.poolMap.Read()); len(only) > 0 { // only a warning, because the map may be stale
		ix.log.Warn(lacking+", unless other indexers have all of its content",
			"publishers", len(only), "such as", only[:min(len(only), 3)])
	}
	if err != nil {
		ix.log.Error(lacking, "err", err)
	} else {
		wait.For(ctx, time.Until(told))
	}
}

// unreplicatedPublishers lists the publishers with content that, according to the pool map, no other indexer has.
func (ix *Indexer) unreplicatedPublishers(m admin.PoolMap) (publishers []peer.ID) {
	if m.Summary != nil {
		return nil // this short form of the pool map does not list publishers
	}
	if ix.member != nil {
		return ix.member.Unreplicated(m)
	}
	for _, a := range ix.store.Assignments() { // no other indexer can stand in for one without the index secret
		if !ix.handover.IsNewChain(a.Publisher) {
			publishers = append(publishers, a.Publisher)
		}
	}
	return publishers
}

// resume unfreezes the indexer once its maintenance hold has expired, or it has room again.
func (ix *Indexer) resume() {
	resumed, err := ix.disk.Resume()
	if resumed {
		ix.unfreezeFailures.End()
		err = ix.liveness.SyncRevisits()
	}
	if err != nil {
		ix.log.Log(context.Background(), ix.unfreezeFailures.Fail(slog.LevelWarn), "cannot end the freeze automatically", "err", err)
	}
}

// ready reports whether the indexer has recovered from a restart, so that the next indexer may be restarted. If not,
// text gives the reason.
func (ix *Indexer) ready() (ready bool, text string) {
	s := ix.disk.Frozen()
	if s.By == admin.FrozenByMaintenance {
		return false, fmt.Sprintf("it resumes ingesting in %v: %s", s.Held.Round(time.Second), s.Why)
	}
	if ix.catchingUp.Load() {
		return false, "it is catching up with the other replicas"
	}
	if time.Since(ix.disk.HeldUntil()) > catchUpWithin {
		return true, ""
	}
	hasBacklog := func(a store.Assignment) bool { return ix.store.ProgressSummary(a.Publisher).Pending > 0 }
	if slices.ContainsFunc(ix.store.Assignments(), hasBacklog) {
		return false, "it is catching up with content that was published during its restart"
	}
	return true, ""
}
