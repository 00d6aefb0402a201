package ingest

// This file makes one attempt to store an addition that the log lists as unstored, and handles its failure.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
	"go.opentelemetry.io/otel/attribute"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// rejection is the error for an ad that can never be applied. Its text is stored as the reason.
type rejection struct{ error }

func (r *rejection) Unwrap() error { return r.error }

// attempt makes one attempt to apply an ad. It returns the time of the next attempt, or the zero time if none is
// needed.
func (l *lane) attempt(ctx context.Context, j job) (again time.Time) {
	err := l.apply(ctx, j)
	if err == nil {
		return time.Time{}
	}
	if ctx.Err() != nil {
		return time.Now()
	}
	// A full disk is not the ad's fault, so it does not count as a failed attempt. The session continues, because
	// removals and updates still work.
	if errors.Is(err, store.ErrNoSpace) {
		return l.recordDelay(time.Now().Add(wait.Backoff(1, l.i.cfg.AdRetryMin, l.i.cfg.AdRetryMin)), err)
	}
	k := kindOf(err)
	if k == kindLocal {
		l.stop(err)
		return time.Now()
	}
	if !l.failed(ctx, err, k) {
		return time.Now()
	}
	return l.scheduleRetry(j, err, k)
}

// scheduleRetry records why an ad failed and returns the time of its retry. It gives up instead if the ad has been
// failing for Config.GiveUpAfter while the publisher serves other blocks.
func (l *lane) scheduleRetry(j job, err error, k errorKind) time.Time {
	now := time.Now()
	if shouldGiveUp(j.trouble, k, now, l.i.cfg.GiveUpAfter) && l.hasServed() {
		no := &rejection{fmt.Errorf(rejected.GivenUp+"%d attempts since %s: %w", j.trouble.Attempts+1,
			j.trouble.Since.UTC().Format(time.RFC3339), err)}
		if err := l.reject(j, no); err != nil {
			l.stop(err)
			return now
		}
		return time.Time{}
	}
	first, most := l.i.cfg.AdRetryMin, l.i.cfg.AdRetryMax
	if retryWaitsLonger(err) {
		first, most = l.i.cfg.RetryMin, l.i.cfg.RetryMin
	}
	t := nextTrouble(j.trouble, err, k, now, first, most)
	if err := l.i.reader.SetTrouble(l.publisher, j.id, t); err != nil {
		l.stop(err)
		return now
	}
	level := l.w.contentFailures.Fail(slog.LevelWarn)
	l.i.log.Log(l.w.ctx, level, "ad will be retried", "publisher", l.publisher, "ad", j.id,
		"in", time.Until(t.Next), "attempts", t.Attempts, "err", err)
	return l.recordDelay(t.Next, err)
}

// recordDelay counts a delayed ad in the metrics and stores err as the publisher's last error. It returns retryAt
// unchanged.
func (l *lane) recordDelay(retryAt time.Time, err error) time.Time {
	l.i.metrics.adsDelayed.Inc()
	l.st.failed()
	if err := l.i.cfg.Store.SetError(l.publisher, err.Error(), time.Now()); err != nil {
		l.stop(err)
	}
	return retryAt
}

// apply stores or rejects one addition. If apply returns an error, the ad stays in the backlog.
func (l *lane) apply(ctx context.Context, j job) (err error) {
	ctx, span := l.i.span(ctx, "apply ad", "ad", j.id)
	defer func() { endSpan(span, err) }()
	if j.ad == nil && l.i.cfg.Mirror != nil {
		l.releaseCPU()
		if j.ad, j.raw, err = l.loadAd(ctx, j.id); err != nil {
			return err
		}
	}
	if j.ad == nil && j.trouble.Attempts > 0 && !l.hasServed() {
		// Entries are given up only while the publisher serves other blocks. The ad shows whether it does.
		l.releaseCPU()
		if _, _, err := l.loadAd(ctx, j.id); err != nil && kindOf(err) == kindTransport {
			return err
		}
	}
	l.entries = j.entries
	l.st.current(j.id)
	start := time.Now()
	verdict, mhs, err := l.storeAddition(ctx, j)
	for l.shouldRestart(ctx, err) {
		verdict, mhs, err = l.storeAddition(ctx, j)
	}
	if no, ok := errors.AsType[*rejection](err); ok {
		return l.reject(j, no)
	}
	if err != nil {
		return err
	}
	l.recordOutcome(j.id, verdict)
	span.SetAttributes(attribute.String("signpost.verdict", verdict.String()), attribute.Int("signpost.multihashes", mhs))
	l.i.log.Debug("ad done", "publisher", l.publisher, "ad", j.id, "verdict", verdict, "mhs", mhs, "elapsed", time.Since(start))
	return nil
}

// thawWait is how long to wait before restarting an ad that the store has refused, although Store.Takes reports that it accepts content.
// Uploads see such a change only after a disk sync. Without the wait, the restarted ad could fail for the same reason.
const thawWait = 10 * time.Millisecond

// shouldRestart reports whether an ad that failed with err should be restarted immediately. There are two causes: the store has discarded
// the multihashes written so far, or it has just started to accept content.
func (l *lane) shouldRestart(ctx context.Context, err error) bool {
	if err != nil {
		l.releaseCPU()
	}
	switch {
	case errors.Is(err, store.ErrConflict):
	case errors.Is(err, store.ErrFrozen):
		wait.For(ctx, thawWait)
	default:
		return false
	}
	return ctx.Err() == nil
}

// reject gives up an addition whose entries are invalid or cannot be fetched. An item that it was to refill stays.
func (l *lane) reject(j job, no *rejection) error {
	kept, err := l.i.reader.Reject(l.publisher, j.id, no.Error())
	switch {
	case errors.Is(err, store.ErrNotWanted):
	case err != nil:
		return err
	case kept:
		l.i.log.Warn("cannot reapply ad", "publisher", l.publisher, "ad", j.id, "err", no)
	default:
		l.reportRejected(j.id, no.Error())
	}
	return nil
}

// reportRejected passes a rejection on to the log of the process, the sync status and the metrics.
func (s *session) reportRejected(ad cid.Cid, reason string) {
	reason = strings.TrimSuffix(reason, rejected.NoContent)
	s.i.log.Warn("ad rejected", "publisher", s.publisher, "ad", ad, "err", reason)
	s.st.refuse(ad, reason)
	s.recordOutcome(ad, store.Rejected)
}

// recordOutcome records the outcome of an ad in the metrics and the sync status.
func (s *session) recordOutcome(ad cid.Cid, v store.Verdict) {
	s.i.metrics.applied(v)
	s.st.applied()
	if took := s.i.stages.indexed(ad, v); took > 0 {
		s.st.indexed(took)
	}
}

// storeAddition fetches the entries of an addition, and makes them an item. It returns the number of multihashes read.
func (l *lane) storeAddition(ctx context.Context, j job) (verdict store.Verdict, mhs int, err error) {
	if err := l.acquireCPU(ctx); err != nil {
		return 0, 0, err
	}
	defer l.yieldCPU()
	upload, err := l.i.reader.Begin(l.publisher, j.id)
	if err == nil {
		defer upload.Close()
		l.yieldCPU()
		mhs, err = l.copyEntries(ctx, j, upload)
	}
	switch {
	case errors.Is(err, store.ErrNotWanted):
		return store.Superseded, mhs, nil
	case errors.Is(err, store.ErrFrozen) && !l.i.cfg.Store.Takes(l.publisher):
		return store.SkippedFrozen, mhs, nil // it stays in the backlog
	}
	return store.Applied, mhs, err
}

// copyEntries fetches the entries that an upload does not have yet, and commits it. It returns the number of multihashes read.
func (l *lane) copyEntries(ctx context.Context, j job, upload *store.Upload) (int, error) {
	from := decodeEntriesCursor([]byte(upload.Cursor), upload.Entries)
	if from.chunks > 0 {
		l.i.log.Info("resuming ad", "publisher", l.publisher, "ad", j.id, "chunks", from.chunks)
	}
	if err := upload.Put(nil); err != nil { // fail before fetching anything if the store is frozen or full
		return 0, err
	}
	if from.chunks == 0 {
		l.file = l.startMirrorFile(j, upload.Entries)
	} else {
		l.file = &mirrorFiles{l: l, ad: j.id} // a resumed ad can be read from the mirror, but not written to it
	}
	defer func() {
		l.file.close()
		l.file = nil
	}()
	n, since := 0, 0
	err := l.fetchEntries(ctx, upload, from, func(mhs []multihash.Multihash, behind *entriesCursor) error {
		n += len(mhs)
		l.i.metrics.multihashes.Add(uint64(len(mhs)))
		since += len(mhs)
		if behind == nil || !behind.next.Defined() || since < l.i.cursorEvery {
			return upload.Put(mhs)
		}
		since = 0
		err := upload.PutTo(mhs, behind.encode())
		l.i.flush()
		return err
	})
	if err != nil {
		return n, err
	}
	l.i.stages.fetched(j.id)
	if err = upload.Commit(); err == nil {
		l.file.commit()
	}
	return n, err
}
