package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// ReindexSettings configures a re-index. In a re-index, one indexer after another reprocesses all ads, to restore index
// entries (postings) that were lost when its store was repaired.
type ReindexSettings struct {
	// BackWithin is how long an indexer may be unresponsive before its step fails.
	BackWithin time.Duration
	// MarkWhole makes each indexer clear its record of lost index entries once its re-index has finished.
	MarkWhole bool `json:",omitzero"`
}

// reindexTimeout is the timeout for starting a re-index. The indexer has to write and sync a record for each of its
// publishers.
const reindexTimeout = time.Minute

// reindex advances a step of a re-index. The request to the indexer is durable and idempotent, so it is safe to repeat.
func (ctl *Controller) reindex(ctx context.Context, t Task, s TaskStep, now time.Time) TaskStep {
	asked := s.State == StepRunning
	if !asked && (s.State != StepPending || t.State != TaskRunning) {
		return s
	}
	to := func(state StepState, format string, args ...any) TaskStep {
		return s.withState(state, now, format, args...)
	}
	if s.Since.IsZero() {
		s.Since = now.UTC()
	}
	if !s.Marked.IsZero() {
		if now.Sub(s.Marked).Abs() < holdings.IncompleteNoticeDelay {
			return s
		}
		return to(StepDone, "marked as complete")
	}
	m, inPool := ctl.Pool.Registry.Find("", s.Indexer)
	if !m.Up {
		downSince := m.Failing // when the indexer stopped responding; zero if it has not been polled yet
		if !inPool {
			// The indexer has left the pool, or has not been polled successfully since this process started.
			downSince = ctl.startTime
		}
		if !downSince.IsZero() && min(now.Sub(downSince), now.Sub(s.Since)) > t.Reindex.BackWithin {
			return to(StepFailed, "the indexer has not responded for %v", t.Reindex.BackWithin)
		}
		return to(s.State, "the indexer is not responding")
	}
	switch left := m.Facts.Node.Reindexing; {
	case m.Facts.Frozen && asked:
		return to(StepPending, "the indexer froze before it finished; the re-index restarts when it is unfrozen")
	case m.Facts.Frozen:
		return to(StepPending, "the indexer is frozen and cannot restore lost postings; unfreeze it")
	case left == nil:
		return to(StepFailed, "the indexer does not report re-index progress: it is not a Signpost indexer")
	case !asked:
		s.Lost = m.Facts.Node.LostShare
		return startReindex(ctx, m, s, t.Reindex.BackWithin, now)
	case *left > m.Facts.Node.ReindexPassedOver:
		return to(StepRunning, "%s left to reprocess", text.Count(*left, "publisher"))
	}
	ctx, cancel := context.WithTimeout(ctx, ctl.CallTimeout)
	defer cancel()
	return endReindex(ctx, m, s, *t.Reindex, now)
}

// startReindex tells an indexer to reprocess all ads.
func startReindex(ctx context.Context, m pool.Seen, s TaskStep, within time.Duration, now time.Time) TaskStep {
	ctx, cancel := context.WithTimeout(ctx, reindexTimeout)
	defer cancel()
	done, err := m.Client.Reindex(ctx)
	switch {
	case err == nil:
		s.PassedOver = done.PassedOver
		return s.withState(StepRunning, now, "the indexer is reprocessing its ads")
	case errors.Is(err, admin.ErrUnavailable) && now.Sub(s.Since) <= within:
		return s.withState(StepPending, now, "%s", intents.PlainText("cannot start the re-index: "+pool.Cause(err)))
	}
	return s.withState(StepFailed, now, "%s", intents.PlainText("the indexer refused the re-index: "+pool.Cause(err)))
}

// endReindex finishes a step if a fresh status request confirms that the indexer is done. The result of the last poll
// is not sufficient, because it may predate the re-index request.
func endReindex(ctx context.Context, m pool.Seen, s TaskStep, set ReindexSettings, now time.Time) TaskStep {
	node, err := m.Client.Node(ctx)
	if err != nil || node.Frozen || node.Reindexing == nil || *node.Reindexing > node.ReindexPassedOver {
		return s // check again in the next round
	}
	s.PassedOver = max(s.PassedOver, node.ReindexPassedOver)
	skippedNote := ""
	if s.PassedOver > 0 {
		skippedNote = fmt.Sprintf("skipped %s, whose lost postings were not restored", text.Count(s.PassedOver, "publisher"))
	}
	switch {
	case node.LostShare > s.Lost:
		return s.withState(StepFailed, now, "the indexer lost more postings during the re-index: "+
			"check its disk and repair the store before you retry")
	case !set.MarkWhole:
		return s.withState(StepDone, now, "%s", skippedNote)
	case skippedNote != "":
		return s.withState(StepFailed, now, "%s, so the index is not marked as complete", skippedNote)
	}
	// Tell the indexer to mark its index as complete. Use force, so that running syncs do not prevent this. The
	// re-index has finished, so those syncs have nothing to do with the lost index entries.
	if err := m.Client.MarkWhole(ctx, true); err != nil {
		state := StepFailed
		if errors.Is(err, admin.ErrUnavailable) {
			state = s.State
		}
		return s.withState(state, now, "%s", intents.PlainText("cannot mark the index as complete: "+pool.Cause(err)))
	}
	// Misses can stay inconclusive until frontends have noticed the change. The step must not be done before they are normal again.
	s.Marked = time.Now().UTC()
	return s.withState(StepRunning, now, "marked as complete; waiting for frontends to notice")
}
