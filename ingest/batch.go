package ingest

// This file adds the batches of ads that a walk has loaded to the log, and queues their additions for the lanes.

import (
	"context"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
)

const (
	// A walk writes its progress to the store after scanBatch ads or after scanDelay, whichever comes first.
	scanBatch = 512
	scanDelay = 100 * time.Millisecond
	// scannedAdBytes is about what the store logs for each ad of a batch.
	scannedAdBytes = 200
	// removalWeight is the cost of a removal relative to other ads. It is higher because the batch's transaction also applies it.
	removalWeight = 4
)

// scanBatchAds returns the number of ads that a walk stores at a time. It is below scanBatch only if the disk quota is small.
func (i *Ingester) scanBatchAds() int { return min(scanBatch, i.diskQuota.StepBytes()/scannedAdBytes) }

// batchWeight returns the amount that an ad adds to the size of a batch, which scanBatchAds limits.
func batchWeight(ad *schema.Advertisement) int {
	if ad.IsRm {
		return removalWeight
	}
	return 1
}

// flush stores the ads that the walk has loaded since the last flush.
//
// The log applies everything but multihashes, so the entries of superseded ads are never fetched. flush then queues the remaining
// additions. They are queued oldest first if this batch is the entire walk, and otherwise newest first.
func (w *walk) flush(ctx context.Context, walkComplete bool) error {
	s, jobs := w.s, w.jobs
	w.jobs, w.weight, w.flushed = nil, 0, time.Now()
	if len(jobs) == 0 && !walkComplete && w.isStored {
		return nil
	}
	s.feed.beginWrite()
	found := len(jobs)
	jobs, err := w.record(ctx, jobs, walkComplete)
	if err != nil {
		s.feed.push(nil, false)
		s.feed.noteOnDisk()
		return err
	}
	if !walkComplete || w.streams || len(jobs) < found { // a short walk is cheap to repeat, and its lanes flush anyway
		s.i.flush()
	}
	newest := 0
	for newest < len(jobs) && jobs[newest].isNew {
		newest++
	}
	jobs = jobs[s.startExpressLanes(ctx, jobs[:newest]):]
	if walkComplete && !w.streams {
		slices.Reverse(jobs)
	}
	s.feed.push(jobs, w.fromHead && !w.streams)
	w.streams = true
	s.addLanes(ctx)
	return nil
}

// record verifies the ads that the walk has loaded, and adds them to the log. It returns the additions whose entries are to be
// fetched. It finishes even if ctx is done, so that a stopped walk keeps its progress.
func (w *walk) record(ctx context.Context, jobs []job, walkComplete bool) ([]job, error) {
	ctx = context.WithoutCancel(ctx)
	s, reader := w.s, w.s.i.reader
	fromHead := w.fromHead && !w.isStored
	if err := w.saveLimit(walkComplete); err != nil {
		return nil, err
	}
	if len(jobs) == 0 {
		if fromHead && !walkComplete {
			w.isStored = true
			return nil, reader.StopAt(s.publisher, w.next)
		}
		return nil, nil
	}
	s.w.setStuck(false)
	ads, err := s.verifyAll(ctx, jobs)
	if err != nil {
		return nil, err
	}
	recorded, err := reader.Record(store.Walk{Publisher: s.publisher, Ads: ads, FromHead: fromHead, Again: w.again})
	if err != nil {
		return nil, err
	}
	w.isStored = true

	takes := s.i.cfg.Store.Takes(s.publisher)
	waiting := jobs[:0]
	for n, j := range jobs {
		switch r := recorded[n]; {
		case r.Outcome == facts.Pending && ads[n].Kind == facts.Addition:
			if takes {
				j.at, j.entriesLink = r.Position, j.ad.Entries
				waiting = append(waiting, j)
			} else {
				s.recordOutcome(j.id, store.SkippedFrozen)
			}
		case ads[n].Kind == facts.Unverified:
			s.reportRejected(j.id, r.Reason)
		case ads[n].Kind == facts.Addition:
			s.recordOutcome(j.id, store.VerdictOf(r.Outcome))
		default:
			s.reportApplied(ctx, j)
		}
	}
	return waiting, nil
}

// reportApplied passes an ad that a walk has applied on to the mirror, the sync status, the metrics, the trace and the log.
func (s *session) reportApplied(ctx context.Context, j job) {
	_, span := s.i.span(ctx, "apply ad", "ad", j.id)
	defer span.End()
	span.SetAttributes(attribute.String("signpost.verdict", store.Applied.String()), attribute.Int("signpost.multihashes", 0))
	file := (&lane{session: s}).startMirrorFile(j, schema.NoEntries)
	defer file.close()
	file.commit()
	s.st.current(j.id)
	s.recordOutcome(j.id, store.Applied)
	s.i.log.Debug("ad done", "publisher", s.publisher, "ad", j.id, "verdict", store.Applied, "mhs", 0)
}
