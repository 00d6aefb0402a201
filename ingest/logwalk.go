package ingest

// This file and the other log*.go files connect the pipeline to a store that keeps a log of facts (doc/engineers/segments.md). That log
// decides what is to be done: walks fetch what it lists as unread, and lanes what it lists as unstored. A thaw, a requeue, a closed gap and
// a resync therefore need no code of their own here.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// logFromHead walks back from a signed head to the first ad that the log knows.
func (s *session) logFromHead(ctx context.Context, head *schema.SignedHead, t syncRequest) error {
	reader := s.i.reader
	if s.follows {
		if !s.w.hasRead(head.Head) {
			s.i.cfg.Peers.Forward(peer.AddrInfo{ID: s.publisher, Addrs: s.storedAddrs()}, head.Head)
		}
		return nil
	}
	if s.anythingLeft() {
		s.feed.noteOnDisk() // a thaw and a requeue request a sync, which may have been merged with announces
	}
	known, err := reader.EndsWalk(s.publisher, head.Head)
	if err != nil {
		return err
	}
	if known && !t.again {
		return reader.SawHead(s.publisher, head.Head)
	}
	if s.i.skims(s.publisher) {
		return s.skimLogFromHead(head.Head)
	}
	s.i.cfg.Recent.AddHead(s.publisher, head)

	// The positions of this walk only count its ads. The log gives them their real positions.
	w := s.newWalk(store.Scan{Next: head.Head, Pos: positionStride, Depth: t.depth})
	w.fromHead, w.again = true, t.again
	newAds := maxExpressLanes
	if reading := reader.Reading(s.publisher); !reading.Newest.Defined() || reading.NeedsHead {
		newAds = min(newAds, len(t.notices)) // the walk finds a backlog, apart from the announced ads
	}
	w.expressAbove = w.at.Pos - store.Position(newAds)
	if err := w.run(ctx); !errors.Is(err, store.ErrQuotaFull) {
		return ignoreRestart(err)
	}
	return s.skimLogFromHead(head.Head)
}

// ignoreRestart returns nil if a walk has ended because the chain is being read again from its head.
func ignoreRestart(err error) error {
	if errors.Is(err, store.ErrConflict) {
		return nil
	}
	return err
}

// readIntoLog continues one unfinished walk, and reports whether any was due. It skims the chain instead while the disk is full.
func (s *session) readIntoLog(ctx context.Context) (worked bool, err error) {
	if head := s.i.reader.Logs.Head(s.publisher); head.Reading.NeedsHead && s.w.headWantedAt != head.Reset+1 {
		s.w.headWantedAt = head.Reset + 1
		s.w.requestHead()
	}
	if s.i.skims(s.publisher) {
		return s.skimLogOnce(ctx)
	}
	wasSkimming := s.w.skim != nil
	s.w.endSkim()
	if wasSkimming {
		return true, nil // the head comes first, because the log does not have the skimmed removals of what is behind its gaps
	}
	unread, err := s.readScans()
	now := time.Now()
	n := slices.IndexFunc(unread, func(sc store.Scan) bool { return s.skipBackoffBelow != 0 || !sc.Trouble.Next.After(now) })
	if err != nil || n < 0 {
		return false, err
	}

	w := s.newWalk(store.Scan{Next: unread[n].Next, Pos: positionStride, Trouble: unread[n].Trouble})
	w.row, w.refetches = w.at.Pos, true
	if reading := s.i.reader.Reading(s.publisher); reading.LimitDepth > 0 && !s.w.limit.from.Defined() {
		s.w.limit.from, s.w.limit.depth = reading.LimitFrom, int(reading.LimitDepth)
	}
	if err := w.run(ctx); !errors.Is(err, store.ErrQuotaFull) {
		return true, ignoreRestart(err)
	}
	return true, nil
}

// requestHead makes the worker fetch the publisher's head, unless it is going to do that anyway.
func (w *worker) requestHead() {
	if _, waiting := w.requestDueAt(); !waiting {
		w.requeue(syncRequest{asked: time.Now()}, time.Now())
	}
}

// recordInLog verifies the ads that the walk has loaded, and adds them to the log. It returns the additions whose entries are to be
// fetched. It finishes even if ctx is done, so that a stopped walk keeps its progress.
func (w *walk) recordInLog(ctx context.Context, jobs []job, walkComplete bool) ([]job, error) {
	ctx = context.WithoutCancel(ctx)
	s, reader := w.s, w.s.i.reader
	fromHead := w.fromHead && w.row == 0
	if err := w.saveLimit(walkComplete); err != nil {
		return nil, err
	}
	if len(jobs) == 0 {
		if fromHead && !walkComplete {
			w.row = w.at.Pos
			return nil, reader.StopAt(s.publisher, w.at.Next)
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
	w.row = w.at.Pos

	defer w.lane.releaseCPU()
	takes := s.i.cfg.Store.Takes(s.publisher)
	waiting := jobs[:0]
	for n, j := range jobs {
		switch r := recorded[n]; {
		case r.Outcome == facts.Pending && ads[n].Kind == facts.Addition:
			if takes {
				j.at, j.entriesLink = r.Position, j.ad.Entries
				waiting = append(waiting, j)
			} else {
				s.recordOutcome(j.Ad, store.SkippedFrozen)
			}
		case ads[n].Kind == facts.Unverified:
			s.reportRejected(j.Ad, r.Reason)
		case ads[n].Kind == facts.Addition:
			s.recordOutcome(j.Ad, store.VerdictOf(r.Outcome))
		default:
			w.lane.reportApplied(ctx, j)
		}
	}
	return waiting, nil
}

// recordGapInLog stores when to try again to load the walk's next ad. The repair of a damaged index gives up after Config.GiveUpAfter, so
// that it can report that the content behind the gap stays lost.
func (w *walk) recordGapInLog(trouble store.Trouble) error {
	i, publisher := w.s.i, w.s.publisher
	isRepair := i.reader.Logs.Head(publisher).Refill && i.cfg.Store.Condition().LostShare > 0
	if !isRepair || w.at.Trouble.Attempts == 0 || time.Since(trouble.Since) < i.cfg.GiveUpAfter {
		return i.reader.SetTrouble(publisher, w.at.Next, trouble)
	}
	i.log.Warn("cannot reapply the ads behind a gap", "publisher", publisher, "ad", w.at.Next, "err", trouble.Reason)
	_, err := i.reader.Reject(publisher, w.at.Next, fmt.Sprintf(rejected.GivenUp+"%d attempts: %s", trouble.Attempts, trouble.Reason))
	return err
}

// saveLimit stores how much deeper the walk may go, so that it keeps its limit if it is resumed.
func (w *walk) saveLimit(walkComplete bool) error {
	reader, publisher := w.s.i.reader, w.s.publisher
	switch {
	case w.at.Depth > 0 && !walkComplete:
		return reader.SetLimit(publisher, w.at.Next, uint64(w.at.Depth))
	case (w.last || w.at.Depth > 0) && reader.Reading(publisher).LimitDepth > 0:
		return reader.SetLimit(publisher, cid.Undef, 0)
	}
	return nil
}

// excludeRest ends a walk at its limit, and gives up the older ads.
func (w *walk) excludeRest(ctx context.Context) error {
	if err := w.flush(ctx, true); err != nil {
		return err
	}
	if w.again { // a resync does not give up older work
		if known, err := w.s.i.reader.EndsWalk(w.s.publisher, w.at.Next); known || err != nil {
			return err
		}
	}
	return w.s.i.reader.Exclude(w.s.publisher, w.at.Next)
}

// adsPerVerifier is the number of ads from which verifying them is worth another goroutine.
const adsPerVerifier = 32

// verifyAll checks the signatures and the fields of loaded ads, and returns them in the form that the log takes.
func (s *session) verifyAll(ctx context.Context, jobs []job) ([]store.Advertisement, error) {
	ads := make([]store.Advertisement, len(jobs))
	verify := func(first, end int) error {
		l := &lane{session: s, walking: true}
		defer l.releaseCPU()
		for n := first; n < end; n++ {
			if err := l.acquireCPU(ctx); err != nil {
				return err
			}
			ads[n] = s.verify(jobs[n].Ad, jobs[n].ad)
			if l.cpuSlot.expired() {
				l.releaseCPU()
			}
		}
		return nil
	}
	share := max(adsPerVerifier, (len(jobs)+s.i.cfg.Processors-1)/s.i.cfg.Processors)
	var others errgroup.Group
	for first := share; first < len(jobs); first += share {
		others.Go(func() error { return verify(first, min(first+share, len(jobs))) })
	}
	err := verify(0, min(share, len(jobs)))
	return ads, errors.Join(err, others.Wait())
}

var kinds = map[store.EffectKind]facts.Kind{
	store.EffectNone:     facts.Neutral,
	store.EffectContent:  facts.Addition,
	store.EffectMetadata: facts.Update,
	store.EffectRemove:   facts.Removal,
}

// verify returns an ad in the form that the log takes.
func (s *session) verify(id cid.Cid, ad *schema.Advertisement) store.Advertisement {
	out := store.Advertisement{CID: id, Previous: ad.PreviousID}
	provider, err := s.validateAd(ad)
	if err != nil {
		out.Rejection = err.Error()
		if ad.IsRm || ad.Entries == schema.NoEntries {
			out.Rejection += rejected.NoContent
		}
		return out
	}
	out.Kind = kinds[effectOf(ad)]
	out.Body = facts.Body{Provider: provider, ContextID: ad.ContextID, Metadata: ad.Metadata}
	if out.Kind == facts.Addition {
		out.Entries = ad.Entries
	}
	update := registryUpdate(ad)
	out.Addrs = update.Addrs
	if set := update.Extended; set != nil {
		out.Extension = &facts.Extension{Override: set.Override}
		for _, p := range set.Providers {
			out.Extension.Providers = append(out.Extension.Providers, facts.ExtendedProvider(p))
		}
	}
	return out
}
