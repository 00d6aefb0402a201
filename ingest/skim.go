package ingest

// This file applies removals and updates while a log may not grow. The worker loads the unread sections of the chain, and the log
// repeats only the ads that affect its content (Reader.Skim). Ordinary walks read the same sections when there is room again.
//
// Package skimmed keeps the progress across a clean restart. After a crash, the worker skims the same ads again, which changes nothing.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/skimmed"
	"github.com/signpost-index/signpost/store"
)

// skims reports whether there is no room, or no permission, to record the advertisements of a publisher.
func (i *Ingester) skims(publisher peer.ID) bool {
	return i.IsLogFull(publisher) || i.isClosed(publisher)
}

// IsLogFull reports whether there is no room to record further advertisements of a publisher.
func (i *Ingester) IsLogFull(publisher peer.ID) bool {
	if i.diskQuota.Full() {
		return true
	}
	paused := i.cfg.Store.PausesChains.Load()
	return paused != nil && (*paused)() && !i.cfg.Store.Takes(publisher)
}

// isClosed reports whether the policy allows only the removals and updates of a publisher; see Config.Closed.
func (i *Ingester) isClosed(publisher peer.ID) bool {
	return i.cfg.Closed != nil && i.cfg.Closed(publisher)
}

// skim is the progress of skimming one chain.
type skim struct {
	recovered <-chan struct{}  // closed if the store may have lost what was applied
	head      cid.Cid          // the last head that got a section
	gaps      map[cid.Cid]bool // the unread ads that have been considered for a section
	sections  []*section       // the unfinished sections, in the order in which they were added

	// belowCursors and belowHeads count the ads of the finished sections of each kind.
	belowCursors, belowHeads uint64
}

// finish removes section n, which has reached its end.
func (k *skim) finish(n int) {
	sec := k.sections[n]
	k.sections = slices.Delete(k.sections, n, n+1)
	switch {
	case !sec.fromHead:
		k.belowCursors += sec.ads
	case sec.stop.Defined() && sec.next != sec.stop: // the chain has forked, so the section has read all of those ads again
		k.belowHeads = sec.ads
	default:
		k.belowHeads += sec.ads
	}
}

// ads returns the number of ads that have been skimmed.
func (k *skim) ads() uint64 {
	ads := k.belowCursors + k.belowHeads
	for _, sec := range k.sections {
		ads += sec.ads
	}
	return ads
}

// section is a part of a chain that is skimmed from its newest ad to its oldest.
type section struct {
	next     cid.Cid
	at       facts.Position // of next; zero until the first ads of a new head are applied
	fromHead bool           // the section started at a head, not at an ad that the log lists as unread
	stop     cid.Cid        // the previous head, if fromHead is set
	ads      uint64         // the number that it has read
	trouble  store.Trouble
}

// save returns the part of the section that survives a restart.
func (sec *section) save() skimmed.Section {
	return skimmed.Section{Next: sec.next, At: sec.at, FromHead: sec.fromHead, Stop: sec.stop, Ads: sec.ads}
}

func restoreSection(saved skimmed.Section) *section {
	return &section{next: saved.Next, at: saved.At, fromHead: saved.FromHead, stop: saved.Stop, ads: saved.Ads}
}

// startSkim returns the worker's skim. If there is none, or if the store has recovered from a failure, it starts one at the publisher's
// checkpoint, or else from scratch. unread are the log's stopped walks.
func (s *session) startSkim(unread []store.Waiting) *skim {
	if s.w.skim != nil && s.w.skim.recovered == s.recovered {
		return s.w.skim
	}
	s.w.dropSkim()
	k := &skim{recovered: s.recovered, gaps: make(map[cid.Cid]bool)}
	s.w.skim = k
	saved, ok := s.i.skimmed().Checkpoint(s.publisher)
	if now := s.skimCheckpoint(unread); !ok || saved.Top != now.Top || !slices.Equal(saved.Cursors, now.Cursors) {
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

// skimCheckpoint returns the checkpoint of the worker's skim. It is valid until a walk reads an ad or stops elsewhere.
func (s *session) skimCheckpoint(unread []store.Waiting) skimmed.Checkpoint {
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

// endSkim ends skimming, and requests a sync that records the skimmed heads.
func (w *worker) endSkim() {
	w.i.skimmed().DropCheckpoint(w.publisher)
	if w.skim != nil {
		w.dropSkim()
		w.requeue(syncRequest{}, time.Now())
	}
}

// stopSkim is called when the worker ends. The checkpoint remains only if the ingester is closing. Otherwise, the store may get content
// that lacks the skimmed removals.
func (w *worker) stopSkim() {
	w.dropSkim()
	if w.i.ctx.Err() == nil {
		w.i.skimmed().DropCheckpoint(w.publisher)
	}
}

// dropSkim discards the progress of skimming, if there is any.
func (w *worker) dropSkim() {
	if w.skim != nil {
		w.skim = nil
		w.i.skimmed().SetCount(w.publisher, 0)
	}
}

func (i *Ingester) skimmed() *skimmed.Tracker { return i.cfg.Store.Skimmed }

// skimFromHead schedules the ads from a new head back to the previous one.
func (s *session) skimFromHead(head cid.Cid) error {
	unread, err := s.unread(maxGaps)
	if err != nil {
		return err
	}
	k := s.startSkim(unread)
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

// add schedules a section. If there are too many, it drops the oldest.
func (k *skim) add(sec *section) {
	if len(k.sections) > maxGaps {
		k.sections = slices.Delete(k.sections, 0, 1)
	}
	k.sections = append(k.sections, sec)
}

// skimOnce works on the first section that is due, and reports whether there was one.
func (s *session) skimOnce(ctx context.Context) (worked bool, err error) {
	unread, err := s.unread(maxGaps)
	if err != nil || len(unread) == 0 && s.w.skim == nil {
		return false, err
	}
	k := s.startSkim(unread)
	for _, gap := range unread {
		if !k.gaps[gap.CID] && s.i.reader.MayHaveContentBelow(s.publisher, gap.Position) {
			k.add(&section{next: gap.CID, at: gap.Position})
		}
		k.gaps[gap.CID] = true
	}
	n := slices.IndexFunc(k.sections, func(sec *section) bool { return !sec.trouble.Next.After(time.Now()) })
	if n < 0 {
		s.i.skimmed().SetCount(s.publisher, k.ads())
		return false, nil
	}
	done, err := k.sections[n].run(ctx, s)
	if errors.Is(err, store.ErrConflict) { // the chain is being read again
		s.w.endSkim()
		return true, nil
	}
	if done {
		k.finish(n)
	}
	s.i.skimmed().SetCount(s.publisher, k.ads())
	if err == nil && s.checkNotRecovered() == nil {
		s.i.skimmed().SetCheckpoint(s.skimCheckpoint(unread))
	}
	return true, err
}

// run skims one batch of the section, and reports whether that was the last.
func (sec *section) run(ctx context.Context, s *session) (done bool, err error) {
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
			j.id, next = next, j.ad.PreviousID
			jobs = append(jobs, j)
			done, loadErr = stopsAt(next)
		}
	}
	if err := sec.apply(ctx, s, jobs); err != nil {
		return false, err
	}
	sec.next = next
	if loadErr != nil {
		return false, sec.handleLoadError(ctx, s, loadErr)
	}
	return done, nil
}

// apply durably applies a batch of the section's ads to the existing content.
func (sec *section) apply(ctx context.Context, s *session, jobs []job) error {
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
		s.i.skimmed().Add(j.id)
	}
	sec.at, sec.trouble = at, store.Trouble{}
	sec.ads += uint64(len(jobs))
	return nil
}

// handleLoadError schedules a retry of the section. It returns only errors that end the session.
func (sec *section) handleLoadError(ctx context.Context, s *session, err error) error {
	kind, now := kindOf(err), time.Now()
	if ctx.Err() != nil || kind == kindLocal {
		return errors.Join(err, ctx.Err())
	}
	sec.trouble = nextTrouble(sec.trouble, err, kind, now, s.i.cfg.RetryMin, s.i.cfg.RetryMax)
	return s.i.cfg.Store.SetError(s.publisher, "looking for removals: "+err.Error(), now)
}
