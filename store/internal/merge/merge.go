package merge

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file tracks a running merge, which has one plan for each chain.

var (
	errChanged       = errors.New("the replica has changed during the merge")
	errRemovedHere   = errors.New(removedHere)
	errSourceChanged = errors.New("the other replica has lost content during the merge")
)

// Merge is a merge in progress. It may be abandoned at any point. It is not safe for concurrent use.
type Merge struct {
	Store
	mayPublish func(publisher, provider peer.ID) bool
	pause      func() error
	plans      []*plan
	// active has the plans that have work to do, and have not been abandoned.
	active map[peer.ID]*plan
}

// Begin plans a merge, and changes nothing. mayPublish is the policy.
func (c Store) Begin(
	ctx context.Context, described []exchange.Chain, mayPublish func(publisher, provider peer.ID) bool, pause func() error,
) (*Merge, error) {
	if err := c.s.CheckRanges(); err != nil {
		return nil, err
	}
	sharing, err := c.sharingAds()
	if err != nil {
		return nil, err
	}
	m := &Merge{Store: c, mayPublish: mayPublish, pause: pause, active: make(map[peer.ID]*plan)}
	for _, chain := range described {
		p := newPlan(chain)
		m.plans = append(m.plans, p)
		if sharing[chain.Publisher] {
			p.result.Obstacle = sharedAds
			continue
		}
		m.activate(p)
	}
	return m, m.findUnconfirmed(ctx)
}

// activate computes a new plan, and adds the plan to m.active if it has work to do.
func (m *Merge) activate(p *plan) {
	p.result.Err = m.makePlan(p)
	hasWork := p.checkpoint != nil || len(p.moved) > 0 || slices.ContainsFunc(p.tail, p.changes)
	if p.result.Err == nil && hasWork {
		m.active[p.source.Publisher] = p
	}
}

// OmitContent plans the merge of a chain again, so that it selects no postings. The store borrows the content of the source's tail
// instead. If it needs older content, the obstacle is NoRoom. OmitContent must precede AddRecords.
func (m *Merge) OmitContent(publisher peer.ID) {
	old := m.active[publisher]
	if old == nil {
		return
	}
	delete(m.active, publisher)
	p := newPlan(old.source)
	p.omitsContent = true
	m.plans[slices.Index(m.plans, old)] = p
	m.activate(p)
}

// findUnconfirmed finds the content that the target has and that the source may never have had, so that prune does not mistake it for
// removed content. It stores the positions in plan.unconfirmed, and scans the ledger once for all plans.
func (m *Merge) findUnconfirmed(ctx context.Context) error {
	if len(m.catchingUp()) == 0 {
		return nil
	}
	// The scan below finds unconfirmed content by its ledger entries, so it can miss a range that the target has copied (a rows.Span).
	// A copy writes no ledger entry for an ad that a walk has yet to read, so such a span may have no ledger entries at all.
	//
	// Therefore, first collect the copied spans that the source may never have had. The source may lack a span if the source has skipped
	// or rejected ads, or if the span is on an abandoned branch. Each of these spans counts as unconfirmed, unless the scan finds that
	// the source has applied one of the span's ads.
	unproven := make(map[*plan][]rows.Span)
	for _, p := range m.catchingUp() {
		for _, span := range p.before.Assignment.Spans {
			mayHaveGivenUp := !p.source.Lossless && span.Last > p.before.Progress.Mark.Pos
			sourceMayLack := p.source.Stand != p.checkpoint.Ad || mayHaveGivenUp || !m.sourceHasApplied(p, span.To)
			if span.Copied && sourceMayLack {
				unproven[p] = append(unproven[p], span)
			}
		}
	}
	err := m.scanLedger(ctx, func(publisher peer.ID, key []byte, entry rows.Ledger) {
		p := m.catchUpOf(publisher)
		if p == nil || entry.Verdict != rows.Applied || entry.Pos <= p.before.Progress.Epoch {
			return
		}
		if _, confirmed := slices.BinarySearch(p.source.Applied, keyPrefix(key)); confirmed {
			if p.before.Progress.Scans == 0 {
				unproven[p] = slices.DeleteFunc(unproven[p], func(span rows.Span) bool { return span.Has(entry.Pos) })
			}
			return
		}
		p.unconfirmed = append(p.unconfirmed, uint64(entry.Pos))
		for _, span := range p.before.Assignment.Spans {
			if span.Copied && span.Has(entry.Pos) {
				p.unconfirmed = append(p.unconfirmed, uint64(span.Last))
			}
		}
		if p.before.Runs.At(entry.Pos).Height == 0 {
			// The ad's height is unknown, so the ad may have come with a copy. A copy stores content one position above the ledger
			// entries, so protect that position too.
			p.unconfirmed = append(p.unconfirmed, uint64(entry.Pos)+1)
		}
	}, m.pause)
	for _, p := range m.catchingUp() {
		for _, span := range unproven[p] {
			p.unconfirmed = append(p.unconfirmed, uint64(span.Last))
		}
		slices.Sort(p.unconfirmed)
	}
	return err
}

// sourceHasApplied reports whether the source has applied an ad. The result is always false if the source offers no checkpoint, because
// the source then does not list its applied ads.
func (m *Merge) sourceHasApplied(p *plan, ad cid.Cid) bool {
	_, found := slices.BinarySearch(p.source.Applied, keyPrefix(m.s.KeySecret.LedgerKey(ad)[1:]))
	return found
}

// catchUpOf returns a publisher's plan if that plan is active and includes a catch-up to the source's checkpoint. Otherwise, it returns
// nil.
func (m *Merge) catchUpOf(publisher peer.ID) *plan {
	if p := m.active[publisher]; p != nil && p.checkpoint != nil {
		return p
	}
	return nil
}

// catchingUp returns the active plans that include a catch-up to the source's checkpoint.
func (m *Merge) catchingUp() (plans []*plan) {
	for _, p := range m.active {
		if p.checkpoint != nil {
			plans = append(plans, p)
		}
	}
	return plans
}

// Selections returns what the source must export. It is empty if the source has nothing that can be merged.
func (m *Merge) Selections() (all []exchange.Selection) {
	for publisher, p := range m.active {
		s := exchange.Selection{Publisher: publisher, Ads: p.wanted}
		switch {
		case p.checkpoint != nil:
			s.All, s.Since = true, p.source.Floor
			if p.loadsBody() {
				s.Until = p.checkpoint.Pos
			}
		case p.source.Mark.Defined():
			s.Since = p.source.Tail[0].Pos
		}
		all = append(all, s)
	}
	return all
}

// Results returns the outcome for each chain so far.
func (m *Merge) Results() (all []exchange.MergeResult) {
	for _, p := range m.plans {
		all = append(all, p.result)
	}
	return all
}

// update runs one transaction of an active plan. If the target's replica has changed since the plan's previous transaction, update
// abandons the plan and returns nil. The only change that a plan can tolerate is the arrival of newer ads; see newer.go.
func (m *Merge) update(p *plan, change func(*state.Tx) error) error {
	publisher := p.source.Publisher
	if m.active[publisher] == nil {
		return nil
	}
	var after exchange.ChainSummary
	err := m.s.Change("merge the chain of", publisher, func(t *state.Tx) error {
		now, _, err := m.summarize(t.Batch, publisher, t.Publisher(publisher))
		if err != nil || now.Takes != t.Takes(publisher) {
			return cmp.Or(err, errChanged)
		}
		if isCurrent, err := p.isCurrent(t.Batch, now); !isCurrent {
			return cmp.Or(err, errChanged)
		}
		if err := change(t); err != nil {
			return err
		}
		after, _, err = m.summarize(t.Batch, publisher, t.Publisher(publisher))
		return err
	})
	if errors.Is(err, errRemovedHere) {
		m.abandon(p, nil)
		p.result.Obstacle = removedHere
		return nil
	}
	if errors.Is(err, errChanged) {
		m.abandon(p, errChanged)
		return nil
	}
	p.expected = after
	return err
}

func (m *Merge) abandon(p *plan, err error) {
	p.result.Err = err
	delete(m.active, p.source.Publisher)
}
