package reconcile_test

import (
	"math"
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// sharedContext is used by all publishers. Between them, the order of application decides, so the oracle demands less of it.
const sharedContext = "shared"

// inLog returns the advertisements whose state in the machine's log matches.
func (m *member) inLog(c *source, match func(*factlog.Ad) bool) map[*ad]bool {
	ads := make(map[*ad]bool)
	m.must(m.Logs.View("inspect", c.publisher, func(tx *factlog.Tx) error {
		for _, a := range c.ads {
			if match(tx.Ad(m.s.KeySecret.AdID(a.CID))) {
				ads[a] = true
			}
		}
		return nil
	}))
	return ads
}

// waivers returns the advertisements that an operator has waived.
func (m *member) waivers(c *source) map[*ad]bool {
	return m.inLog(c, func(a *factlog.Ad) bool { return a.Waiver != nil && a.Waiver.Reason != "bad signature" })
}

// checkStep checks what must hold at all times.
func (w *world) checkStep(m *member) {
	m.must(storetest.Sound(m.s))
	for _, c := range w.sources {
		for _, s := range m.Logs.Segments(c.publisher) {
			if length, isSealed := m.sealed[s.ID]; isSealed && s.Length > length {
				w.t.Fatalf("segment %s has grown from %d to %d entries after a crash", s.ID, length, s.Length)
			}
			if s.Have > 0 {
				m.written[s.ID] = true
			}
		}
		if !w.isDisordered {
			w.checkPromises(m, c)
		}
		if len(w.members) == 1 {
			w.checkCheckpoint(m, c)
		}
	}
}

// checkPromises checks that committed content stays until a removal follows it, and that removed content stays away.
func (w *world) checkPromises(m *member, c *source) {
	for _, a := range c.matching(func(a *ad) bool { return a.Kind == facts.Addition && c.head.follows(a) }) {
		removals := c.matching(func(r *ad) bool { return r.Kind == facts.Removal && r.context() == a.context() && r.number > a.number })
		if m.done[a] && len(removals) == 0 && a.context() != sharedContext && !m.has(a) {
			w.t.Fatalf("lookups do not find %s, which has been committed", a)
		}
		for _, r := range removals {
			mayWait := m.hasLocalWork(c.chain) || m.head(c.chain).Reset != 0 && c.skimmed[r]
			if mayWait {
				delete(m.done, r)
			}
			// A skim has no room to remember a removal whose addition is behind a gap. It takes effect when a walk reads it.
			if slices.Contains(c.unreadAtSkim[r], a) && !m.endsWalk(c.chain, r) {
				continue
			}
			if m.done[r] && c.head.follows(r) && m.has(a) {
				w.t.Fatalf("lookups find %s, which %s has removed", a, r)
			}
		}
	}
}

// checkCheckpoint checks that the checkpoint has passed no unfinished work, and that it is as far as it can be.
func (w *world) checkCheckpoint(m *member, c *source) {
	old, now := m.checkpoints[c], m.checkpoint(c.chain)
	m.checkpoints[c] = now
	isRead := m.inLog(c, func(a *factlog.Ad) bool { return a.Read })
	for a := now; a != nil && !old.follows(a) && !w.isDisordered; a = a.previous {
		if outcome := m.outcome(c.chain, a); outcome == facts.Pending || outcome == facts.Unknown {
			w.t.Fatalf("the checkpoint has moved from %s to %s, although %s is %s", old, now, a, outcome)
		}
		if !isRead[a] {
			break
		}
	}
	head := m.head(c.chain)
	if w.isDisordered || w.isForked || c.wasCut || head.Reading.NeedsHead || head.Queued[rows.Unread] > 0 || m.hasLocalWork(c.chain) {
		return
	}
	want := c.byCID[head.Reading.Newest]
	for _, waiting := range m.backlog(c.chain) {
		if a := c.byCID[waiting.CID]; !now.follows(a) {
			want = a.previous
			break
		}
	}
	if now != want || now != nil && !now.follows(old) && old != nil {
		w.t.Fatalf("the checkpoint has moved from %s to %s, want %s", old, now, want)
	}
}

// result is the effect of applying advertisements from oldest to newest.
type result struct {
	removed    map[*ad]bool
	hasRemoval map[string]bool
	metadata   map[string]*ad // by context
	extended   map[string]*ad // by context
	last       *ad
	addrs      []string
}

func applyInOrder(ads []*ad) result {
	r := result{removed: map[*ad]bool{}, hasRemoval: map[string]bool{}, metadata: map[string]*ad{}, extended: map[string]*ad{}}
	for i, a := range ads {
		switch a.Kind {
		case facts.Unverified:
			continue
		case facts.Addition, facts.Update:
			r.metadata[a.context()] = a
		case facts.Removal:
			for _, older := range ads[:i] {
				r.removed[older] = r.removed[older] || older.context() == a.context()
			}
			r.hasRemoval[a.context()], r.metadata[a.context()], r.extended[a.context()] = true, nil, nil
		}
		r.last = a
		if len(a.Addrs) > 0 {
			r.addrs = a.Addrs
		}
		if a.Extension != nil {
			r.extended[a.context()] = a
		}
	}
	return r
}

// checkSettled compares a machine that has no work left with the chains. The branches that a publisher has abandoned count as far as
// they have been read since the last resync, and precede the branches that replace them.
func (w *world) checkSettled(m *member) {
	for _, c := range w.sources {
		isRead := m.inLog(c, func(a *factlog.Ad) bool { return a.Read })
		isCut := false
		for _, a := range c.ads {
			isReached := a == c.head || slices.ContainsFunc(c.ads, func(b *ad) bool { return isRead[b] && b.previous == a })
			if isReached && !isRead[a] && !c.waived[a] {
				w.t.Fatalf("%s has not been read", a)
			}
			isCut = isCut || isReached && !isRead[a]
		}
		w.checkFold(m, c)

		// Nothing orders the advertisements on the two sides of a gap that never closes, unless they were seen in their order.
		if isCut && (w.isDisordered || w.isForked) {
			continue
		}
		want := applyInOrder(c.matching(func(a *ad) bool { return isRead[a] }))
		skimmedOnly := c.matching(func(a *ad) bool { return c.skimmed[a] && !isRead[a] })
		for _, a := range c.ads {
			wasSkimmed := slices.ContainsFunc(skimmedOnly, func(b *ad) bool { return b.context() == a.context() })
			w.checkAd(m, c, a, want, isRead[a], wasSkimmed || a.context() == sharedContext)
		}
		// Between concurrent readers the newest entry wins, and nothing corrects the addresses of a stale head that was skimmed.
		if len(skimmedOnly) == 0 && len(w.sources) == 1 && len(w.members) == 1 && (len(c.skimmed) == 0 || !w.isDisordered) {
			w.checkRegistry(m, c, want, isRead)
		}
		reading := m.head(c.chain).Reading
		if m.checkpoint(c.chain) != c.head && isRead[c.head] || !w.isForked && !c.wasCut && reading.Height != c.head.height {
			w.t.Fatalf("machine %d has the checkpoint %s, want %s: %+v", m.index, m.checkpoint(c.chain), c.head, reading)
		}
		m.checkpoints[c] = m.checkpoint(c.chain)
	}
}

func (w *world) isFound(a *ad) bool {
	return slices.ContainsFunc(w.members, func(m *member) bool { return m.has(a) })
}

func (w *world) checkAd(m *member, c *source, a *ad, want result, isRead, isInDoubt bool) {
	isRemoved := want.removed[a] || !isRead && want.hasRemoval[a.context()] && !c.wasCut
	if isRemoved && m.has(a) {
		w.t.Fatalf("lookups find %s, which has been removed", a)
	}
	if !isRead || isInDoubt {
		return
	}
	wantOutcome := facts.Applied
	switch {
	case a.Kind == facts.Unverified:
		wantOutcome = facts.Rejected
	case a.Kind == facts.Addition && isRemoved:
		wantOutcome = facts.Superseded
	case a.Kind == facts.Addition && !c.waived[a] && !w.isFound(a):
		w.t.Fatalf("lookups do not find %s", a)
	}
	got := m.outcome(c.chain, a)
	isWaiver := got == facts.Rejected || got == facts.Excluded || got == facts.Deleted
	if c.waived[a] && !w.isFound(a) {
		if !isWaiver {
			w.t.Fatalf("%s is %s, want a waiver", a, got)
		}
	} else if got != wantOutcome {
		w.t.Fatalf("%s is %s, want %s", a, got, wantOutcome)
	}
	// A waived advertisement is not fetched again for its metadata.
	if metadata, ok := m.found(a); ok && !c.waived[want.metadata[a.context()]] && metadata != want.metadata[a.context()].String() {
		w.t.Fatalf("%s has the metadata of %s, want that of %s", a, metadata, want.metadata[a.context()])
	}
}

// checkRegistry checks the provider's entry. A value stays if only advertisements from before a resync have set it.
func (w *world) checkRegistry(m *member, c *source, want result, isRead map[*ad]bool) {
	got, _, err := records.On(m.s).Provider(provider)
	m.must(err)
	if want.addrs != nil && !slices.Equal(got.Addrs, want.addrs) {
		w.t.Fatalf("the provider has the addresses %v, want %v", got.Addrs, want.addrs)
	}
	if want.last != nil && got.LastAd != want.last.CID && !w.isDisordered && !w.isForked {
		w.t.Fatalf("the provider's last advertisement is %s, want %s", c.byCID[got.LastAd], want.last)
	}
	for context, source := range want.extended {
		whole, set, err := records.On(m.s).Extended(provider, []byte(context))
		m.must(err)
		if context == "" {
			set = whole
		}
		from := "none"
		if set != nil {
			from = string(set.Providers[0].Metadata)
		}
		if from != source.String() {
			w.t.Fatalf("context %q has the extended providers of %s, want those of %s", context, from, source)
		}
	}
}

// export returns a machine's whole log.
func (m *member) export(c *source) []facts.Entry {
	entries, err := m.Logs.EntriesBeyond(c.publisher, nil, math.MaxInt32)
	m.must(err)
	return entries
}
