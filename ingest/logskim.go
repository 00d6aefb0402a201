package ingest

// This file applies removals and updates while a log of facts has no room to grow. The worker loads the unread sections of the chain, and
// the log repeats only the ads that affect its content (Reader.Skim). Ordinary walks read the same sections when there is room again.
//
// Package skimmed keeps the progress across a clean restart. After a crash, the worker skims the same ads again, which changes nothing.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/skimmed"
	"github.com/signpost-index/signpost/store"
)

// startLogSkim returns the worker's skim. If there is none, or if the store has recovered from a failure, it starts one at the publisher's
// checkpoint, or else from scratch. unread are the log's stopped walks.
func (s *session) startLogSkim(unread []store.Waiting) *skim {
	if s.w.skim != nil && s.w.skim.recovered == s.recovered {
		return s.w.skim
	}
	s.w.dropSkim()
	k := &skim{recovered: s.recovered, gaps: make(map[cid.Cid]bool)}
	s.w.skim = k
	saved, ok := s.i.skimmed().Checkpoint(s.publisher)
	if now := s.logSkimCheckpoint(unread); !ok || saved.Top != now.Top || !slices.Equal(saved.Cursors, now.Cursors) {
		return k
	}
	k.head, k.belowCursors, k.belowHeads = saved.Head, saved.BelowCursors, saved.BelowHead
	for _, gap := range unread {
		k.gaps[gap.CID] = true
	}
	for _, sec := range saved.Unfinished {
		k.sections = append(k.sections, restoreSection(sec))
	}
	return k
}

// logSkimCheckpoint returns the checkpoint of the worker's skim. It is valid until a walk reads an ad or stops elsewhere.
func (s *session) logSkimCheckpoint(unread []store.Waiting) skimmed.Checkpoint {
	k := s.w.skim
	c := skimmed.Checkpoint{
		Publisher: []byte(s.publisher), Head: k.head, Top: s.i.reader.Logs.Head(s.publisher).Ads,
		BelowCursors: k.belowCursors, BelowHead: k.belowHeads,
	}
	for _, gap := range unread {
		c.Cursors = append(c.Cursors, uint64(gap.Position.Seen), uint64(gap.Position.Below))
	}
	for _, sec := range k.sections {
		c.Unfinished = append(c.Unfinished, sec.save())
	}
	return c
}

// skimLogFromHead schedules the ads from a new head back to the previous one.
func (s *session) skimLogFromHead(head cid.Cid) error {
	unread, err := s.i.reader.Unread(s.publisher, maxScans)
	if err != nil {
		return err
	}
	k := s.startLogSkim(unread)
	switch {
	case head == k.head || slices.ContainsFunc(unread, func(w store.Waiting) bool { return w.CID == head }):
		return nil
	case len(unread) == 0: // store one stopped walk, so that the chain is not reported as completely read
		return s.i.reader.StopAt(s.publisher, head)
	}
	if n := len(k.sections); n > 0 && k.sections[n-1].fromHead && k.sections[n-1].ads == 0 {
		k.sections[n-1].next, k.sections[n-1].trouble = head, store.Trouble{}
	} else {
		k.add(&section{next: head, fromHead: true, stop: k.head})
	}
	k.head = head
	return nil
}

func (k *skim) add(sec *section) {
	if len(k.sections) > maxScans {
		k.sections = slices.Delete(k.sections, 0, 1)
	}
	k.sections = append(k.sections, sec)
}

// skimLogOnce works on the first section that is due, and reports whether there was one.
func (s *session) skimLogOnce(ctx context.Context) (worked bool, err error) {
	unread, err := s.i.reader.Unread(s.publisher, maxScans)
	if err != nil || len(unread) == 0 && s.w.skim == nil {
		return false, err
	}
	k := s.startLogSkim(unread)
	for _, gap := range unread {
		if !k.gaps[gap.CID] && s.i.reader.MayHaveContentBelow(s.publisher, gap.Position) {
			k.add(&section{next: gap.CID, at: gap.Position})
		}
		k.gaps[gap.CID] = true
	}
	n := slices.IndexFunc(k.sections, func(sec *section) bool { return !sec.trouble.Next.After(time.Now()) })
	if n < 0 {
		s.i.skimmed().SetProgress(s.publisher, k.progress())
		return false, nil
	}
	done, err := k.sections[n].runOnLog(ctx, s)
	if errors.Is(err, store.ErrConflict) { // the chain is being read again
		s.w.endSkim()
		return true, nil
	}
	if done {
		k.finish(n)
	}
	s.i.skimmed().SetProgress(s.publisher, k.progress())
	if err == nil && s.checkNotRecovered() == nil {
		s.i.skimmed().SetCheckpoint(s.logSkimCheckpoint(unread))
	}
	return true, err
}

// runOnLog skims one batch of the section, and reports whether that was the last.
func (sec *section) runOnLog(ctx context.Context, s *session) (done bool, err error) {
	stopsAt := func(ad cid.Cid) (bool, error) {
		if !ad.Defined() || ad == sec.stop || s.w.skim.gaps[ad] {
			return true, nil
		}
		return s.i.reader.EndsWalk(s.publisher, ad)
	}
	var jobs []job
	var loadErr error
	next, start := sec.next, time.Now()
	for !done && loadErr == nil && len(jobs) < s.i.scanBatchAds() && (len(jobs) == 0 || time.Since(start) < scanDelay) {
		j := job{}
		if j.ad, _, loadErr = s.prefetcher.loadAd(ctx, next, stopsAt); loadErr == nil {
			s.chargeQuota(1, 0)
			j.Ad, next = next, j.ad.PreviousID
			jobs = append(jobs, j)
			done, loadErr = stopsAt(next)
		}
	}
	if err := sec.applyToLog(ctx, s, jobs); err != nil {
		return false, err
	}
	sec.next = next
	if loadErr != nil {
		return false, sec.handleLoadError(ctx, s, loadErr)
	}
	return done, nil
}

func (sec *section) applyToLog(ctx context.Context, s *session, jobs []job) error {
	if len(jobs) == 0 {
		return nil
	}
	ads, err := s.verifyAll(context.WithoutCancel(ctx), jobs)
	if err != nil {
		return err
	}
	at, err := s.i.reader.Skim(s.publisher, sec.at, ads)
	if err != nil {
		return err
	}
	// A removal may be confirmed to its publisher as soon as its ad counts as skimmed.
	if err := errors.Join(s.i.cfg.Store.Sync(), s.checkNotRecovered()); err != nil {
		return err
	}
	for _, j := range jobs {
		s.i.skimmed().Add(j.Ad)
	}
	sec.at, sec.trouble = at, store.Trouble{}
	sec.ads += uint64(len(jobs))
	return nil
}
