package ingest

// A gap is an ad that a walk cannot load, because it is missing or cannot be decoded. The log lists it as unread, and a later walk resumes
// there.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// maxGaps limits the number of unfinished walks of one chain. Beyond the limit, the oldest is given up.
const maxGaps = 1000

// maxUnread is the number of unread ads that a session considers. It suffices to notice that maxGaps is exceeded.
const maxUnread = maxGaps + 1

// handleLoadError ends a walk at an ad that could not be loaded. It returns an error if the failure is local or the
// publisher is down, and records any other failure as a gap to be retried.
func (w *walk) handleLoadError(ctx context.Context, err error) error {
	s := w.s
	if ferr := w.flush(ctx, false); ferr != nil || ctx.Err() != nil {
		return errors.Join(ferr, ctx.Err())
	}
	k := kindOf(err)
	minBackoff := s.i.cfg.AdRetryMin
	switch k {
	case kindLocal:
		return err
	case kindTransport:
		// A walk from the head fails its sync request. It then resumes from its cursor, so a single error leaves no gap.
		if w.fromHead || !s.servesOtherBlocks(ctx, err) {
			return unreachableError{err}
		}
		minBackoff = s.i.cfg.RetryMin // the error may be transient, and all older ads wait for this one
	}
	trouble := nextTrouble(w.trouble, err, k, time.Now(), minBackoff, s.i.cfg.AdRetryMax)
	if err := w.recordGap(trouble); err != nil {
		return err
	}
	s.skipsBackoff = false
	s.i.metrics.gaps.Inc()
	level := slog.LevelWarn
	if w.trouble.Attempts > 0 { // this gap has already been logged
		level = slog.LevelDebug
	}
	s.i.log.Log(ctx, level, "chain has a gap", "publisher", s.publisher, "ad", w.next,
		"in", time.Until(trouble.Next), "attempts", trouble.Attempts, "err", err)
	return s.i.cfg.Store.SetError(s.publisher, "chain has a gap: "+err.Error(), time.Now())
}

// recordGap calls scheduleRetry. If the chain has too many gaps, it rejects the ad at the oldest one, so that the loss appears in the
// publisher's status. A requeue of that ad also fetches the ads behind it.
func (w *walk) recordGap(trouble store.Trouble) error {
	s := w.s
	gaps, err := s.unread(maxUnread)
	if err != nil {
		return err
	}
	if err := w.scheduleRetry(trouble); err != nil || len(gaps) <= s.i.maxGaps {
		return err
	}
	oldest := gaps[len(gaps)-1]
	reason := fmt.Sprintf(rejected.GivenUp+"%d newer gaps in the chain: %s", s.i.maxGaps, oldest.Trouble.Reason)
	s.i.log.Warn("ad rejected", "publisher", s.publisher, "ad", oldest.CID, "err", reason)
	_, err = s.i.reader.Reject(s.publisher, oldest.CID, reason)
	return err
}

// scheduleRetry stores when to try again to load the walk's next ad. The repair of a damaged index gives up after Config.GiveUpAfter, so
// that it can report that the content behind the gap stays lost.
func (w *walk) scheduleRetry(trouble store.Trouble) error {
	i, publisher := w.s.i, w.s.publisher
	isRepair := i.reader.Logs.Head(publisher).Refill && i.cfg.Store.Condition().LostShare > 0
	if !isRepair || w.trouble.Attempts == 0 || time.Since(trouble.Since) < i.cfg.GiveUpAfter {
		return i.reader.SetTrouble(publisher, w.next, trouble)
	}
	i.log.Warn("cannot reapply the ads behind a gap", "publisher", publisher, "ad", w.next, "err", trouble.Reason)
	_, err := i.reader.Reject(publisher, w.next, fmt.Sprintf(rejected.GivenUp+"%d attempts: %s", trouble.Attempts, trouble.Reason))
	return err
}
