package ingest

// This file stores the batches of ads that a walk has loaded, and applies their removals.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/signpost-index/signpost/ingest/schema"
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
// flush applies the removals first, so that the entries of superseded ads are never fetched. It then queues the other
// ads to be applied. They are queued oldest first if this batch is the entire walk, and otherwise newest first.
func (w *walk) flush(ctx context.Context, walkComplete bool) error {
	s, jobs := w.s, w.jobs
	w.jobs, w.weight, w.flushed = nil, 0, time.Now()
	if len(jobs) == 0 && !walkComplete && w.row == w.at.Pos {
		return nil
	}
	s.feed.beginWrite()
	found := len(jobs)
	record := w.record
	if s.i.reader != nil {
		record = w.recordInLog
	}
	jobs, err := record(ctx, jobs, walkComplete)
	if err == nil {
		jobs, err = w.applyWithoutEntries(ctx, jobs)
		if !walkComplete || w.streams || len(jobs) < found { // a short walk is cheap to repeat, and its lanes flush anyway
			s.i.flush()
		}
	}
	if err != nil {
		s.feed.push(nil, false)
		s.feed.noteOnDisk()
		return err
	}
	newest := 0
	for newest < len(jobs) && jobs[newest].Pos > w.expressAbove {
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

// record stores the ads and the walk's cursor, and applies the valid removals in the same transaction. It returns the other jobs.
// It finishes even if ctx is done, so that a stopped walk keeps its progress.
func (w *walk) record(ctx context.Context, jobs []job, walkComplete bool) ([]job, error) {
	ctx = context.WithoutCancel(ctx)
	batch := store.WalkBatch{Publisher: w.s.publisher, PreviousPos: uint64(w.row), Check: w.s.checkNotRecovered}
	if !walkComplete {
		batch.Cursor = &store.WalkCursor{Next: w.at.Next, Pos: uint64(w.at.Pos), Depth: w.at.Depth}
	}
	batch.Ads = make([]store.WalkedAd, len(jobs))
	for n, j := range jobs {
		removal, err := w.lane.verifyRemoval(ctx, j.ad)
		if err != nil {
			return nil, err
		}
		batch.Ads[n] = store.WalkedAd{Ad: j.Ad, Prev: j.Prev, Pos: uint64(j.Pos), Removal: removal}
	}
	applied, err := w.s.i.cfg.Store.Walks.Record(batch)
	if err != nil {
		return nil, err
	}
	w.row = 0
	if !walkComplete {
		w.row = w.at.Pos
	}
	others := jobs[:0]
	for n, j := range jobs {
		if applied[n] {
			w.lane.reportApplied(ctx, j)
		} else {
			others = append(others, j)
		}
	}
	return others, nil
}

// verifyRemoval returns the removal that an ad requests, or nil if the ad is not a valid removal.
func (l *lane) verifyRemoval(ctx context.Context, ad *schema.Advertisement) (*store.Removal, error) {
	if !ad.IsRm {
		return nil, nil
	}
	if err := l.acquireCPU(ctx); err != nil {
		return nil, err
	}
	defer l.releaseCPU()
	provider, err := l.validateAd(ad)
	if err != nil {
		return nil, nil // applyWithoutEntries stores the rejection
	}
	return &store.Removal{Provider: provider, ContextID: ad.ContextID, Addrs: validAddrs(ad.Addresses)}, nil
}

// reportApplied passes an ad that a walk has applied on to the mirror, the sync status, the metrics, the trace and the log.
func (l *lane) reportApplied(ctx context.Context, j job) {
	_, span := l.i.span(ctx, "apply ad", "ad", j.Ad)
	defer span.End()
	span.SetAttributes(attribute.String("signpost.verdict", store.Applied.String()), attribute.Int("signpost.multihashes", 0))
	file := l.startMirrorFile(j, schema.NoEntries)
	defer file.close()
	file.commit()
	l.st.current(j.Ad)
	l.recordOutcome(j.Ad, store.Applied)
	l.i.log.Debug("ad done", "publisher", l.publisher, "ad", j.Ad, "verdict", store.Applied, "mhs", 0)
}

// applyWithoutEntries finishes the ads that need no entries, and returns the other jobs. Those ads are the removals that record has not
// applied, and the ads whose content a previous owner has.
func (w *walk) applyWithoutEntries(ctx context.Context, jobs []job) ([]job, error) {
	if w.s.i.reader != nil {
		return jobs, nil // the log has applied all but the multihashes
	}
	defer w.lane.releaseCPU()
	spans := w.s.i.cfg.Store.Bulk
	others := jobs[:0]
	for _, j := range jobs {
		if !j.ad.IsRm && !spans.Borrows(w.s.publisher, uint64(j.Pos)) {
			others = append(others, j)
			continue
		}
		if err := w.lane.apply(ctx, j); err != nil {
			return nil, fmt.Errorf("apply ad %s: %w", j.Ad, err)
		}
	}
	return others, nil
}
