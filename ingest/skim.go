package ingest

// This file applies removals and updates while the disk quota is full.
//
// A walk records every advertisement, even in a frozen store, so its disk usage grows with the chain. When the store has no room for
// that, the worker skims the unread sections of the chain instead. It applies removals, metadata and addresses to the existing records,
// and keeps its progress outside the store's rows. Those do not change, so ordinary walks read the same sections when there is room
// again. Package skimmed passes the progress on to the indexer's reports, and to the next run after a clean restart.
// The only ad that a skim records is the first of a new branch; see recordFork.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/skimmed"
	"github.com/signpost-index/signpost/store"
)

// maxSkimUpdates limits the records and providers that one section updates, at about 50 bytes of memory each.
const maxSkimUpdates = 500_000

// skims reports whether there is no room, or no permission, to record the advertisements of a publisher.
func (i *Ingester) skims(publisher peer.ID) bool {
	if i.diskQuota.Full() || i.isClosed(publisher) {
		return true
	}
	paused := i.cfg.Store.PausesChains.Load()
	return paused != nil && (*paused)() && !i.cfg.Store.Takes(publisher)
}

// skim is the progress of skimming one chain.
type skim struct {
	recovered <-chan struct{}         // closed if the store may have lost what was applied
	head      cid.Cid                 // the last head that got a section
	cursors   map[store.Position]bool // the unfinished walks that got a section
	gaps      map[cid.Cid]bool        // like cursors, if the store keeps a log of facts
	sections  []*section              // the unfinished sections, in the order in which they were added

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

func (k *skim) progress() skimmed.Progress {
	p := skimmed.Progress{Ads: k.belowCursors + k.belowHeads, Complete: len(k.sections) == 0}
	for _, sec := range k.sections {
		p.Ads += sec.ads
	}
	return p
}

// section is a part of a chain that is skimmed from its newest ad to its oldest.
//
// The ads below the cursor of a walk get the positions that the walk will give them. The positions of the ads above all known ones
// depend on a future head. They share the lowest free position, so an update must not be applied after a newer one.
type section struct {
	next     cid.Cid
	pos      store.Position // of next
	at       facts.Position // of next, if the store keeps a log of facts; zero until the first ads of a new head are applied
	fromHead bool           // the ads share one position
	stop     cid.Cid        // the previous head, if fromHead is set
	ads      uint64         // the number that it has read
	passed   []cid.Cid      // the ends of the store's spans among them
	trouble  store.Trouble
	oldest   loadedAd // the ad at which the section has ended

	overtaken bool                       // a newer section has started, so this one applies only removals
	contexts  map[store.ContextHash]bool // the records whose metadata a newer ad has set
	providers map[peer.ID]bool           // the providers whose addresses a newer ad has set
}

// loadedAd is an ad with its CID and its encoded form.
type loadedAd struct {
	id    cid.Cid
	ad    *schema.Advertisement
	block []byte
}

// save returns the part of the section that survives a restart. That omits which updates it has applied, so a section whose ads share one
// position can apply only removals afterwards.
func (sec *section) save() skimmed.Section {
	return skimmed.Section{
		Next: sec.next, Pos: uint64(sec.pos), FromHead: sec.fromHead, Stop: sec.stop, Ads: sec.ads, Passed: slices.Clone(sec.passed),
		At:           sec.at,
		RemovalsOnly: sec.overtaken || sec.fromHead && sec.ads > 0,
	}
}

func restoreSection(saved skimmed.Section) *section {
	return &section{
		next: saved.Next, pos: store.Position(saved.Pos), fromHead: saved.FromHead, stop: saved.Stop, ads: saved.Ads,
		passed: slices.Clone(saved.Passed), overtaken: saved.RemovalsOnly, at: saved.At,
		contexts: make(map[store.ContextHash]bool), providers: make(map[peer.ID]bool),
	}
}

// startSkim returns the worker's skim. If there is none, or if the store has recovered from a failure, it starts one at the publisher's
// checkpoint, or else from scratch. scans are the store's unfinished walks.
func (s *session) startSkim(scans []store.Scan) *skim {
	if s.w.skim != nil && s.w.skim.recovered == s.recovered {
		return s.w.skim
	}
	s.w.dropSkim()
	k := &skim{recovered: s.recovered, cursors: make(map[store.Position]bool)}
	s.w.skim = k
	saved, ok := s.i.skimmed().Checkpoint(s.publisher)
	if !ok {
		return k
	}
	now, err := s.skimCheckpoint(scans) // after an error, the chain is skimmed again
	if err == nil && saved.Top == now.Top && slices.Equal(saved.Cursors, now.Cursors) {
		k.head, k.belowCursors, k.belowHeads = saved.Head, saved.BelowCursors, saved.BelowHead
		for _, sc := range scans {
			k.cursors[sc.Pos] = true
		}
		for _, sec := range saved.Unfinished {
			k.sections = append(k.sections, restoreSection(sec))
		}
		s.i.skimmed().SetProgress(s.publisher, k.progress())
	}
	return k
}

// skimCheckpoint returns the checkpoint of the worker's skim. scans are the store's unfinished walks.
func (s *session) skimCheckpoint(scans []store.Scan) (skimmed.Checkpoint, error) {
	top, err := s.i.cfg.Store.Top(s.publisher)
	k := s.w.skim
	c := skimmed.Checkpoint{
		Publisher: []byte(s.publisher), Head: k.head, Top: uint64(top), BelowCursors: k.belowCursors, BelowHead: k.belowHeads,
	}
	for _, sc := range scans {
		c.Cursors = append(c.Cursors, uint64(sc.Pos))
	}
	for _, sec := range k.sections {
		c.Unfinished = append(c.Unfinished, sec.save())
	}
	return c, err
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
		w.i.skimmed().SetProgress(w.publisher, skimmed.Progress{})
	}
}

func (i *Ingester) skimmed() *skimmed.Tracker { return i.cfg.Store.Skimmed }

// skimFromHead schedules the ads from a new head back to the previous one.
func (s *session) skimFromHead(head cid.Cid, depth int) error {
	scans, err := s.loadStopAds()
	if err != nil {
		return err
	}
	k, st := s.startSkim(scans), s.i.cfg.Store
	if known, err := s.isKnown(head); err != nil || known || head == k.head {
		return err
	}
	top, err := st.Top(s.publisher)
	if err != nil {
		return err
	}
	if len(scans) == 0 { // store one cursor, so that the chain is not reported as completely read
		return st.AddScanned(s.publisher, nil, 0, &store.Scan{Next: head, Pos: top + positionStride, Depth: depth})
	}
	if n := len(k.sections); n > 0 && k.sections[n-1].fromHead && k.sections[n-1].ads == 0 {
		k.sections[n-1].next, k.sections[n-1].trouble = head, store.Trouble{}
	} else if err := s.addSection(&section{next: head, pos: top + 1, fromHead: true, stop: k.head}); err != nil {
		return err
	}
	k.head = head
	return nil
}

// addSection schedules a section, unless the store has no older ad that the section could affect. A member of a pool reads it anyway,
// because frontends compare how many ads the replicas have read.
func (s *session) addSection(sec *section) error {
	_, assigned := s.i.cfg.Store.Assignment(s.publisher)
	if _, ok, err := s.i.cfg.Store.NewestBelow(s.publisher, sec.pos); err != nil || !ok && !assigned {
		return err
	}
	sec.contexts, sec.providers = make(map[store.ContextHash]bool), make(map[peer.ID]bool)
	k := s.w.skim
	if len(k.sections) > maxScans {
		k.sections = slices.Delete(k.sections, 0, 1)
	}
	k.sections = append(k.sections, sec)
	return nil
}

// skimOnce works on the first section that is due, and reports whether there was one.
func (s *session) skimOnce(ctx context.Context) (worked bool, err error) {
	scans, err := s.loadStopAds()
	if err != nil || len(scans) == 0 && s.w.skim == nil {
		return false, err
	}
	k := s.startSkim(scans)
	for _, sc := range scans {
		if !k.cursors[sc.Pos] {
			if err := s.addSection(&section{next: sc.Next, pos: sc.Pos}); err != nil {
				return false, err
			}
			k.cursors[sc.Pos] = true
		}
	}
	n := slices.IndexFunc(k.sections, func(sec *section) bool { return !sec.trouble.Next.After(time.Now()) })
	if n < 0 {
		return false, nil
	}
	for _, older := range k.sections[:n] {
		older.overtaken = older.overtaken || older.fromHead && k.sections[n].fromHead
	}
	done, err := k.sections[n].run(ctx, s)
	if done {
		if recorded, err := s.recordFork(ctx, k.sections[n], scans); recorded || err != nil {
			s.w.endSkim() // the next sync starts over from the store's new state
			return true, err
		}
		k.finish(n)
	}
	s.i.skimmed().SetProgress(s.publisher, k.progress())
	if err != nil {
		return true, err
	}
	checkpoint, err := s.skimCheckpoint(scans)
	if err == nil && s.checkNotRecovered() == nil {
		s.i.skimmed().SetCheckpoint(checkpoint)
	}
	return true, err
}

// run skims until the section is done, an ad cannot be loaded, or the session has other work.
func (sec *section) run(ctx context.Context, s *session) (done bool, err error) {
	role, _, err := s.i.cfg.Store.RoleState(s.publisher)
	if err != nil {
		return false, err
	}
	sameAd := s.i.cfg.Store.Bulk.SameAd
	s.prefetcher.unlistedAds = 0
	stopsAt := func(ad cid.Cid) (bool, error) {
		if !ad.Defined() || ad == sec.stop {
			return true, nil
		}
		return s.isKnown(ad)
	}
	for n := 0; !done && (n < minWalkAds || !s.shouldYield()); n++ {
		ad, block, err := s.prefetcher.loadAd(ctx, sec.next, stopsAt)
		if err != nil {
			return false, sec.handleLoadError(ctx, s, err)
		}
		s.chargeQuota(1, 0)
		if slices.ContainsFunc(role.Spans, func(r store.Range) bool { return sameAd(r.To, sec.next) }) {
			sec.passed = append(sec.passed, sec.next)
		}
		if err := sec.apply(s, ad); err != nil {
			return false, err
		}
		if done, err = stopsAt(ad.PreviousID); err != nil {
			return false, err
		}
		if done {
			sec.oldest = loadedAd{id: sec.next, ad: ad, block: block}
		}
		s.i.skimmed().Add(sec.next)
		sec.next, sec.trouble = ad.PreviousID, store.Trouble{}
		sec.ads++
		if !sec.fromHead {
			sec.pos--
		}
	}
	return done, nil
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

// apply applies the ad at sec.next to the existing records. It ignores an invalid ad, which a later walk will reject.
func (sec *section) apply(s *session, ad *schema.Advertisement) error {
	provider, err := ad.ProviderID()
	if err != nil || ad.CheckIngest() != nil {
		return nil
	}
	held, err := s.i.inventory.HasRecord(provider, ad.ContextID)
	if err != nil {
		return err
	}
	change := store.UnrecordedAd{
		Publisher: s.publisher, Provider: provider, Ad: sec.next, Pos: uint64(sec.pos), ContextID: ad.ContextID, Passed: sec.passed,
		Remove: ad.IsRm && (held || !s.i.cfg.Store.Frozen()),
	}
	if !sec.overtaken && len(sec.contexts)+len(sec.providers) < maxSkimUpdates {
		if held && !ad.IsRm && !sec.contexts[contextOf(ad)] {
			change.Metadata = ad.Metadata
		}
		if !sec.providers[provider] {
			change.Addrs = validAddrs(ad.Addresses)
		}
	}
	if !change.Remove && len(change.Metadata) == 0 && len(change.Addrs) == 0 {
		return nil
	}
	if _, err := s.validateAd(ad); err != nil {
		return nil
	}
	if err := s.i.inventory.ApplyUnrecorded(change); err != nil {
		return err
	}
	if change.Remove { // the pool may confirm the removal as soon as the ad counts as skimmed
		if err := errors.Join(s.i.cfg.Store.Sync(), s.checkNotRecovered()); err != nil {
			return err
		}
	}
	if len(change.Metadata) > 0 {
		sec.contexts[contextOf(ad)] = true
	}
	if len(change.Addrs) > 0 {
		sec.providers[provider] = true
	}
	return nil
}
