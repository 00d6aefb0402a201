package backfill

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// This file decides when the indexer merges another member's replica into its own. A merge repairs the differences that no member's cache
// of recent blocks can supply. A merge scans both stores, so it is the last resort, and all publishers that need one share a single scan.

// stalledAfter is how long a replica of an unavailable publisher must be unchanged before it is merged. That leaves time for a
// repair from recent blocks.
const stalledAfter = 15 * time.Second

// maxStuckBackoff limits the interval between the merges of a replica that keeps growing beyond a stuck checkpoint. Such a replica is
// never unchanged for stalledAfter, so it is merged on a schedule instead. The attempts back off, because the replica's difference from
// the other replicas can be permanent.
const maxStuckBackoff = time.Hour

// stuckCheckpoint schedules the merges of a replica whose checkpoint does not move.
type stuckCheckpoint struct {
	due      time.Time
	attempts int
}

// stall tracks this indexer's replica of a chain whose publisher is unavailable. It is replaced whenever the replica's summary changes.
type stall struct {
	summary store.ChainSummary
	since   time.Time
	// growing is true if the replica has changed within stalledAfter.
	growing bool
	stuck   stuckCheckpoint
	// merged maps each member whose replica has been merged to that member's summary just before the merge. It prevents pointless
	// repetition: the indexer merges from the member again only after one of the two replicas has changed.
	merged map[peer.ID]store.ChainSummary
	status MergeStatus
	// obstacle is the reason why the replicas still differ after the last merge. It is empty if the merge has reported no such reason.
	obstacle string
	// awaitsRoom is true if the last merge has found the disk full. That merge is repeated as soon as there is any room.
	awaitsRoom bool
}

// MergeStatus describes why merges cannot bring this indexer's replica of a chain any further. The indexer reports it to the assigner.
type MergeStatus struct {
	// Stranded is true if a merge has failed with the obstacle store.OtherRange, NoRoom or HasBorrowed. The assigner may then tell the
	// indexer to skip ahead; see admin.PublisherRole.Stranded.
	Stranded bool
	// Exhausted is true if the last round of merges has not changed the replica; see admin.Layout.Merged.
	Exhausted bool

	// mark and above record the replica's progress at the time when Exhausted was set: its checkpoint, and the number of processed ads
	// beyond that checkpoint. Exhausted is valid only while the replica still has the same progress.
	mark  cid.Cid
	above uint64
	// tried has the summaries of the other members at the time of the failed merges. It is set only with Stranded.
	tried map[peer.ID]store.ChainSummary
}

// reportsSame reports whether both statuses result in the same report to the assigner. It ignores the field tried, which is not reported.
func (s MergeStatus) reportsSame(other MergeStatus) bool {
	return s.Stranded == other.Stranded && s.Exhausted == other.Exhausted && s.mark == other.mark && s.above == other.above
}

// merger holds the state of the merges. Only Copier.Run uses it, apart from the field statuses.
type merger struct {
	// statuses has the status of each entry in stalls that is Stranded or Exhausted. Copier.MergeStatus reads it from other goroutines.
	statuses atomic.Pointer[map[peer.ID]MergeStatus]
	stalls   map[peer.ID]*stall
	failures wait.Streak
}

// mergeStalled merges other members' replicas of the chains that findStalled selects. It returns the time until it should be called again.
func (c *Copier) mergeStalled(ctx context.Context) time.Duration {
	defer c.publishStatuses()
	stalled, next := c.findStalled()
	if len(stalled) == 0 || len(c.cfg.IndexSecret) == 0 {
		return next
	}
	ctx, stop := c.untilNewBackfill(ctx)
	defer stop()
	find := c.cfg.PoolMap.Members()
	// The errors are ignored, because a member that does not answer is asked again in the next round.
	ids, answers, _ := c.askSummaries(ctx, find, stalled)
	for i, id := range ids {
		changed, err := c.mergeFrom(ctx, id, find[id], answers[i])
		if ctx.Err() != nil {
			return 0
		}
		if err != nil {
			c.cfg.Log.Log(ctx, c.merger.failures.Fail(slog.LevelWarn), "cannot merge another replica; will retry", "from", id, "err", err)
		}
		if changed {
			c.merger.failures.End()
			return 0 // this replica has changed, so the other members' summaries must be compared again
		}
	}
	for _, publisher := range stalled {
		s := c.merger.stalls[publisher]
		if !s.growing {
			s.status.Exhausted, s.status.mark, s.status.above = true, s.summary.Mark, s.summary.Above
		}
	}
	return next
}

// untilNewBackfill returns a context that is canceled within recheckInterval of a new request for a range that lacks a replica. Copying
// that range is more urgent than a merge, which mostly concerns a few advertisements. The interrupted merge is repeated after the copy.
func (c *Copier) untilNewBackfill(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	// Transfers that planCopy has already considered do not interrupt a merge. A merge starts only if planCopy has found nothing to copy,
	// so no member can supply those transfers at the moment.
	earlier := c.planned
	isNew := func(p copies.Part) bool { return !p.OnlyLeft && earlier[p.Publisher] != p.Top }
	var watching sync.WaitGroup
	watching.Go(func() {
		for wait.For(ctx, recheckInterval) {
			if slices.ContainsFunc(c.PendingTransfers(), isNew) {
				c.cfg.Log.Info("postponing a merge, to restore a missing replica first")
				cancel()
			}
		}
	})
	return ctx, func() {
		cancel()
		watching.Wait()
	}
}

// askSummaries asks members for their summaries of chains. find maps the members to their URLs. The three results are in the
// same order.
func (c *Copier) askSummaries(
	ctx context.Context, find map[peer.ID]string, publishers []peer.ID,
) (members []peer.ID, answers [][]store.ChainSummary, errs []error) {
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	members = slices.Sorted(maps.Keys(find))
	answers, errs = fetch.All(members, len(members), func(id peer.ID) ([]store.ChainSummary, error) {
		return c.client.Summaries(ctx, find[id], publishers)
	})
	return members, answers, errs
}

// MergeStatus returns the status of a publisher's merges.
func (c *Copier) MergeStatus(publisher peer.ID) MergeStatus {
	statuses := c.merger.statuses.Load()
	if statuses == nil {
		return MergeStatus{}
	}
	status := (*statuses)[publisher]
	if status.Exhausted {
		now := c.cfg.Store.ProgressSummary(publisher)
		status.Exhausted = now.Mark.Ad == status.mark && uint64(now.AppliedCount) == status.above
	}
	return status
}

// publishStatuses makes the current statuses visible to Copier.MergeStatus. It adds each publisher whose status has changed to the store's
// change log, so that the indexer's next report includes the new status.
func (c *Copier) publishStatuses() {
	current := make(map[peer.ID]MergeStatus)
	for publisher, s := range c.merger.stalls {
		if s.status.Stranded {
			s.status.tried = maps.Clone(s.merged)
		}
		if s.status.Stranded || s.status.Exhausted {
			current[publisher] = s.status
		}
	}
	before := *cmp.Or(c.merger.statuses.Swap(&current), new(map[peer.ID]MergeStatus))
	for _, statuses := range []map[peer.ID]MergeStatus{before, current} {
		for publisher := range statuses {
			if !before[publisher].reportsSame(current[publisher]) {
				c.cfg.Store.ChangeLog.Note(publisher)
			}
		}
	}
}

// findStalled updates c.merger.stalls. It returns the publishers that are due for a merge, and the time until it should be called again.
func (c *Copier) findStalled() (due []peer.ID, next time.Duration) {
	before, view := c.merger.stalls, c.cfg.PoolMap.View()
	c.merger.stalls, next = make(map[peer.ID]*stall), recheckInterval
	// Attempt no merge while the store is full. Even the merge of a chain without content needs space, because it records every
	// advertisement in the ledger.
	if c.cfg.Store.Inventory.Quota().Full() {
		return nil, next
	}
	for _, id := range c.foundUnavailable() {
		if !view.MayHave(id) || !c.cfg.Policy.Replicates(id) {
			continue
		}
		summary, keeps, err := c.cfg.Store.Merger.Summary(id)
		if err != nil || !keeps { // the error is ignored, because health reports an unreadable store
			continue
		}
		s := before[id]
		if s == nil || s.summary != summary {
			stuck := stuckCheckpoint{due: time.Now().Add(stalledAfter)}
			if s != nil && s.summary.Mark == summary.Mark {
				stuck = s.stuck
			}
			s = &stall{summary: summary, since: time.Now(), stuck: stuck}
		}
		if s.awaitsRoom && mergeBudget(c.cfg.Space()) != 0 {
			s.awaitsRoom, s.merged = false, nil
		}
		c.merger.stalls[id] = s
		left := stalledAfter - time.Since(s.since)
		s.growing = left > 0
		if s.growing {
			next = min(next, left)
		}
		if !s.growing || !time.Now().Before(s.stuck.due) {
			due = append(due, id)
		}
	}
	return due, next
}

// mayAdd reports whether the replica with the summary theirs may have content or removals that the replica with the summary ours lacks.
func mayAdd(theirs, ours store.ChainSummary) bool {
	hasTail := theirs.Above+theirs.Pending > 0
	mayHaveRemovals := theirs.Mark.Defined() && (theirs.Mark != ours.Mark || ours.Follows)
	mayHaveContent := ours.Takes && theirs.Stand.Defined() && theirs.Stand != ours.Stand
	return hasTail || mayHaveRemovals || mayHaveContent
}

// mergeFrom merges the chains of one member, and reports whether that has changed any replica.
func (c *Copier) mergeFrom(ctx context.Context, member peer.ID, url string, summaries []store.ChainSummary) (changed bool, err error) {
	var own []store.ChainSummary
	theirs := make(map[peer.ID]store.ChainSummary)
	for _, summary := range summaries {
		s := c.merger.stalls[summary.Publisher]
		if s == nil || s.merged[member] == summary || !mayAdd(summary, s.summary) {
			continue
		}
		if s.growing {
			hasOtherMark := summary.Mark.Defined() && summary.Mark != s.summary.Mark
			knowsMore := summary.Above+summary.Pending > s.summary.Above+s.summary.Pending || summary.Gaps > s.summary.Gaps
			if !hasOtherMark && !knowsMore {
				continue
			}
			s.stuck.attempts++
			s.stuck.due = time.Now().Add(wait.Backoff(s.stuck.attempts, stalledAfter, maxStuckBackoff))
		}
		own = append(own, s.summary)
		theirs[summary.Publisher] = summary
	}
	if len(own) == 0 {
		return false, nil
	}
	if err := c.inheritSilence(ctx, url, slices.Collect(maps.Keys(theirs))); err != nil {
		return false, err
	}
	progress := copies.NewProgress(member, c.cfg.Self, len(own))
	c.progress.Store(progress)
	defer c.progress.Store(nil)
	var stopped []peer.ID
	budget := mergeBudget(c.cfg.Space())
	results, err := c.client.Merge(ctx, url, own, budget, progress, func(publisher peer.ID) {
		c.cfg.Liveness.Forget(publisher)
		stopped = append(stopped, publisher)
	})
	for _, publisher := range stopped {
		c.cfg.Liveness.Sync(peer.AddrInfo{ID: publisher})
	}
	for _, r := range results {
		log := c.cfg.Log.With("publisher", r.Publisher, "from", member)
		if r.Err != nil {
			log.Info("a merge with another replica was interrupted; will retry", "err", r.Err)
			continue
		}
		s := c.merger.stalls[r.Publisher]
		if s.merged == nil {
			s.merged = make(map[peer.ID]store.ChainSummary)
		}
		s.merged[member] = theirs[r.Publisher]
		if now, _, _ := c.cfg.Store.Merger.Summary(r.Publisher); now != s.summary || r.Ads > 0 {
			changed = true
			c.cfg.Repaired.Add(float64(r.Ads))
			log.Info("merged another replica", "ads", r.Ads)
		}
		if r.Kept > 0 {
			log.Warn("keeping content that may have been removed, because the other replica never had it", "records", r.Kept)
		}
		s.obstacle = r.Obstacle
		// Decide whether to report the obstacle as MergeStatus.Stranded. That has a cost: the assigner makes a stranded owner skip ahead
		// to another owner's checkpoint, and the owner misses the removals up to that checkpoint. If the disk is completely full (a budget
		// of 0), the owner waits instead, because that condition is temporary. The indexer will either get room again, or freeze and hand
		// the publisher off.
		switch {
		case r.Obstacle == store.NoRoom && budget == 0:
			s.awaitsRoom = true
		case r.Obstacle == store.NoRoom, r.Obstacle == store.OtherRange, r.Obstacle == store.HasBorrowed:
			s.status.Stranded = true
		}
		if r.Obstacle != "" {
			log.Warn("cannot merge everything that another replica has; both keep their content", "why", r.Obstacle)
			c.tryOtherAddrs(r.Publisher, r.Addrs)
		}
	}
	return changed, err
}

// tryOtherAddrs syncs with a publisher at the addresses that another member has for it, if any of them is new to this indexer. The
// publisher may seem unavailable only because it has moved while this indexer was down.
func (c *Copier) tryOtherAddrs(publisher peer.ID, theirs []string) {
	ours := c.cfg.Store.PublisherAddrs(publisher)
	if slices.ContainsFunc(theirs, func(addr string) bool { return !slices.Contains(ours, addr) }) {
		c.cfg.Liveness.Sync(peer.AddrInfo{ID: publisher, Addrs: httpath.Parse(theirs)})
	}
}
