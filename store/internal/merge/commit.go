package merge

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Commit finishes the merge durably. The postings must be durable, and no sync of the publishers should be running. after
// has the source's summaries from after it has sent the postings.
func (m *Merge) Commit(ctx context.Context, after []exchange.ChainSummary) error {
	current := make(map[peer.ID]exchange.ChainSummary, len(after))
	for _, summary := range after {
		current[summary.Publisher] = summary
	}
	for publisher, p := range m.active {
		now, keeps := current[publisher]
		mayMissRemovals := now.Follows && !p.source.Follows
		switch {
		case !keeps, now.Life != p.source.Life, mayMissRemovals:
			m.abandon(p, errSourceChanged)
		case now.Mark != p.source.Mark:
			// The source forgets a removal when its checkpoint passes that removal. The source's checkpoint has moved during the merge, so
			// the exported records may lack some removals of the tail. Do not record the tail's ads as applied.
			p.tail = nil
		}
	}
	if err := m.prune(ctx); err != nil {
		return err
	}
	for _, p := range slices.Collect(maps.Values(m.active)) {
		if err := m.commit(ctx, p); err != nil {
			return err
		}
	}
	return m.s.ChangeNow("finish the merge", func(*state.Tx) error { return nil })
}

func (m *Merge) commit(ctx context.Context, p *plan) error {
	if len(p.moved) > 0 {
		return m.makeRoom(ctx, p)
	}
	gaps := m.gapsByKey(p)
	if p.checkpoint != nil {
		if err := m.update(p, func(t *state.Tx) error { return p.catchUp(t, gaps) }); err != nil {
			return err
		}
		if err := m.recordPassed(p); err != nil {
			return err
		}
	}
	if err := m.walkTail(p, gaps); err != nil {
		return err
	}
	if err := m.addLoans(p); err != nil {
		return err
	}
	if err := m.finishTail(p); err != nil {
		return err
	}
	return m.endSkipped(p)
}

// catchUp moves the target's checkpoint to the one that the source offers. In the same transaction, it records the rejected ads that the
// checkpoint passes. If those were recorded later, a crash in between would leave a target that claims to have their content.
func (p *plan) catchUp(t *state.Tx, gaps map[string]rows.Position) error {
	publisher, to := p.source.Publisher, p.checkpoint
	if p.loadsBody() {
		if err := t.Assign(t.Publisher(publisher).Assignment.WithMerge(rows.Merge{After: p.loadsAfter, Last: to.pos})); err != nil {
			return err
		}
	}
	for _, s := range append(slices.Clip(p.passed), *to) {
		if err := closeGap(t, publisher, gaps, s); err != nil {
			return err
		}
		if rows.Verdict(s.Verdict) == rows.Rejected || s.Ad.Defined() {
			if err := p.recordPassed(t, s); err != nil {
				return err
			}
		}
	}
	if len(t.Publisher(publisher).Info.Addrs) == 0 {
		if err := t.SetPublisherAddrs(publisher, p.source.Addrs); err != nil {
			return err
		}
	}
	if err := p.endLoadedLoans(t); err != nil {
		return err
	}
	offered := rows.Stand{Ad: to.Ad, Pos: to.pos, Height: p.source.Checkpoint.Height}
	if err := chains.EndRevisitBelow(t, publisher, offered, p.expected.Takes); err != nil {
		return err
	}
	if err := p.requestMissedRemovals(t); err != nil {
		return err
	}
	if to.pos == t.Progress(publisher).Mark.Pos {
		return nil
	}
	place := rows.Place{Chain: p.source.Checkpoint.Chain, Height: p.source.Checkpoint.ChainHeight}
	return chains.JumpMark(t, publisher, rows.AdRef{Ad: to.Ad, Prev: to.Prev, Pos: to.pos}, offered.Height, place)
}

// requestMissedRemovals requests the removals in the ads that the target's checkpoint is about to pass, if the merge may have missed some
// of them. The target then fetches those ads from the publisher. The merge may have missed removals in two cases:
//
//   - The source has yet to apply them itself; see mayInherit.
//   - The target is frozen or a holder, and has kept content that the source never had, so the source could not show its removal.
//
// If the target had requested removals before the merge, the new request includes those, because the merge ends the earlier request.
//
// A target that accepts content makes no request for the content that it has kept. That content comes from only a few ads, which its
// source has given up or never copied. A request would prevent other replicas from merging those ads, so they would get no second replica
// if the publisher were dead.
func (p *plan) requestMissedRemovals(t *state.Tx) error {
	keepsContent := p.result.Kept > 0 && !p.expected.Takes
	if !p.source.Follows && !keepsContent {
		return nil
	}
	publisher, to := p.source.Publisher, p.checkpoint
	mark := t.Progress(publisher).Mark
	until := rows.AdRef{Ad: mark.Ad, Pos: mark.Pos}
	if earlier := p.before.Requests.Follow; earlier != nil {
		until = earlier.Until
	} else if to.pos == mark.Pos {
		return nil
	}
	return chains.AddRequests(t, publisher, rows.RequestFollow(rows.AdRef{Ad: to.Ad, Pos: to.pos}, until))
}

// endLoadedLoans stops borrowing the ranges whose content the catch-up has loaded. If they stayed borrowed, each would become a gap
// between the target's own ranges once the checkpoint passed it. The pool would then still depend on the previous owner for that content,
// although the target now has it too.
func (p *plan) endLoadedLoans(t *state.Tx) error {
	a := t.Publisher(p.source.Publisher).Assignment
	if !p.loadsBody() || len(a.Loans) == 0 {
		return nil
	}
	floor, passed := t.Stand(a.Publisher).Pos, append(slices.Clip(p.passed), *p.checkpoint)
	a.Loans = slices.DeleteFunc(slices.Clone(a.Loans), func(l rows.Loan) bool {
		sourceLacks := func(s step) bool { return l.Has(s.pos) && !tookEffect(rows.Verdict(s.Verdict)) }
		return l.First > floor && l.Last <= p.checkpoint.pos && !slices.ContainsFunc(passed, sourceLacks)
	})
	return t.Assign(a)
}

// closeGap deletes the target's unfinished walk that would resume at the ad s, if there is such a walk. The merge supplies that ad
// instead.
func closeGap(t *state.Tx, publisher peer.ID, gaps map[string]rows.Position, s step) error {
	pos, resumes := gaps[string(s.Key)]
	if !resumes {
		return nil
	}
	delete(gaps, string(s.Key))
	return chains.MoveScan(t, publisher, pos, nil)
}

// recordPassed records the outcomes of the ads in p.passed, except for the rejected ones, which catchUp has recorded. The content of these
// ads is already durable, so a crash during this step loses only their ledger entries.
func (m *Merge) recordPassed(p *plan) error {
	if m.active[p.source.Publisher] == nil {
		return nil
	}
	// These transactions do not use m.update. The target's checkpoint may advance in the background after the catch-up, and m.update would
	// treat that as a change and abandon the plan.
	for batch := range slices.Chunk(p.passed, batchSize) {
		err := m.s.Change("merge the ledger of", p.source.Publisher, func(t *state.Tx) (err error) {
			if t.Progress(p.source.Publisher).Epoch != p.before.Progress.Epoch || m.s.Incarnation != p.incarnation {
				return nil
			}
			for _, s := range batch {
				if rows.Verdict(s.Verdict) != rows.Rejected && string(s.Key) != string(p.checkpoint.Key) {
					err = errors.Join(err, p.recordPassed(t, s))
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// recordPassed writes the target's ledger entry for an ad that the catch-up passes, or for the offered checkpoint itself.
func (p *plan) recordPassed(t *state.Tx, s step) error {
	verdict := rows.Verdict(s.Verdict)
	needsNoEntry := s.known || p.hasContent
	isReloaded := tookEffect(s.own) && tookEffect(verdict) && p.loadsBody()
	switch {
	case s.pos <= p.floor && needsNoEntry:
		return nil
	case p.finishes(s):
	case isReloaded:
		// The ad had already taken effect in both stores, but the catch-up has loaded its content again. Rewrite the entry with the
		// source's outcome, only to give it a new position.
	case s.own != 0 && s.own != rows.Pending:
		return nil
	case p.expected.Takes:
		verdict = rows.MarkedDone
	default:
		verdict = rows.SkippedFrozen
		if t.Committed().Frozen() {
			t.ChangePublisher(p.source.Publisher).LeftOut++
		}
	}
	// The catch-up has loaded all content at the position of the offered checkpoint. As in a copy, put the ledger entries of the older ads
	// one position below that content. The older ads are those with an undefined s.Ad, because the source sends no CIDs for them.
	if !s.Ad.Defined() && p.loadsBody() {
		s.pos = max(s.pos, p.checkpoint.pos-1)
	}
	return p.setOutcome(t, s, verdict)
}

func (p *plan) setOutcome(t *state.Tx, s step, verdict rows.Verdict) error {
	publisher := p.source.Publisher
	number, err := t.MakeNumber(publisher)
	if err != nil {
		return err
	}
	prior, by, known, err := chains.LedgerAt(t, ledgerKey(s.ChainAd))
	if err != nil || known && by != publisher {
		return err
	}
	// Use the current time, not the time of the source's entry. The pool reports an ad as indexed once its entry is old enough for
	// frontends to have learned that this store has the ad. With the source's earlier time, the pool would report that too soon.
	entry := rows.Ledger{Publisher: number, Pos: s.pos, Verdict: verdict, Time: time.Now()}
	if verdict == rows.Verdict(s.Verdict) {
		entry.Reason = rows.CutReason(s.Reason)
	}
	if !tookEffect(s.own) {
		t.After(func() { p.result.Ads++ })
	}
	return chains.PutLedger(t, ledgerKey(s.ChainAd), publisher, entry, prior)
}

// walkTail adds the ads of the source's tail that the target has not read to the target's pending ads, newest first. Like a walk of the
// chain, each transaction records a gap at the next older ad, so that a real walk can resume there if the merge is interrupted.
func (m *Merge) walkTail(p *plan, gaps map[string]rows.Position) error {
	publisher := p.source.Publisher
	var unknown []step // newest first
	for _, s := range slices.Backward(p.tail) {
		if !s.known {
			unknown = append(unknown, s)
		}
	}
	for start := 0; start < len(unknown); start += batchSize {
		end := min(start+batchSize, len(unknown))
		batch := slices.Clone(unknown[start:end])
		if end < len(unknown) && unknown[end].pos == unknown[end-1].pos-1 {
			batch = append(batch, unknown[end])
			batch[len(batch)-1].Gap = true
		}
		err := m.update(p, func(t *state.Tx) (err error) {
			for _, s := range batch {
				err = errors.Join(err, closeGap(t, publisher, gaps, s))
				if s.Gap {
					gaps[string(s.Key)] = s.pos
					err = errors.Join(err, chains.MoveScan(t, publisher, 0, &rows.Scan{Next: s.Ad, Pos: s.pos}))
				} else {
					ads := []rows.AdRef{{Ad: s.Ad, Prev: s.Prev, Pos: s.pos}}
					err = errors.Join(err, chains.PlaceLoans(t, publisher, ads), chains.QueuePending(t, publisher, ads))
				}
			}
			if len(t.Publisher(publisher).Info.Addrs) == 0 {
				err = errors.Join(err, t.SetPublisherAddrs(publisher, p.source.Addrs))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// addLoans records the ranges that the target starts to borrow (p.loans). It must run before finishTail, which records the ads of those
// ranges as processed. In the opposite order, a crash between the two steps would leave a target that claims to have the content of those
// ads.
func (m *Merge) addLoans(p *plan) error {
	if len(p.loans) == 0 || len(p.tail) == 0 {
		return nil
	}
	return m.update(p, func(t *state.Tx) error {
		a := t.Publisher(p.source.Publisher).Assignment
		a.Loans = slices.Concat(a.Loans, p.loans)
		return t.Assign(a)
	})
}

// finishTail records the outcomes of the ads in p.tail. It starts with the newest ad, because the target's checkpoint cannot advance until
// the oldest ad has an outcome. A checkpoint that advanced before the last transaction would make m.update abandon the plan.
func (m *Merge) finishTail(p *plan) error {
	publisher := p.source.Publisher
	finished := slices.DeleteFunc(slices.Clone(p.tail), func(s step) bool { return !p.finishes(s) })
	slices.Reverse(finished)
	return updateEach(m, p, finished, func(t *state.Tx, s step) error {
		ref := rows.AdRef{Ad: s.Ad, Prev: s.Prev, Pos: s.pos}
		if own := p.layout.above(s.pos - 1); s.known && len(own) > 0 && own[0].Ad == s.Ad {
			ref = own[0].AdRef
		}
		_, err := chains.Done(t, publisher, ref, time.Now())
		if err != nil {
			return err
		}
		if s.borrowed {
			s.Verdict, s.Reason = exchange.OutcomeBorrowed.Verdict()
		}
		_, err = chains.DropCursor(t, publisher, s.pos)
		return errors.Join(err, chains.DropAgainAt(t, publisher, s.pos), p.setOutcome(t, s, rows.Verdict(s.Verdict)))
	})
}

// endSkipped ends the target's request to reprocess the ads whose content it has skipped during a freeze or after a handoff. It does so
// only if the merge has supplied all of those ads.
func (m *Merge) endSkipped(p *plan) error {
	if !p.expected.Takes || p.before.Requests.Skipped == nil {
		return nil
	}
	complete := p.floor // the target has all content up to this position
	if p.checkpoint != nil {
		complete = p.checkpoint.pos
	} else if before := p.before.Progress; p.floor != before.Mark.Pos || before.Again > 0 {
		// Some skipped ads are at or before the target's checkpoint. Without a catch-up, the merge has not supplied those.
		return nil
	}
	var done []exchange.ChainAd
	for _, row := range p.layout.above(complete) {
		if row.done {
			done = append(done, m.chainAd(row))
		}
	}
	steps, err := m.stepsOf(p, done)
	lacksContent := func(s step) bool { return !s.known || s.own == rows.SkippedFrozen || s.own == rows.Pending }
	if err != nil || slices.ContainsFunc(steps, lacksContent) {
		return err
	}
	return m.update(p, func(t *state.Tx) error {
		request := t.Requests(p.source.Publisher)
		request.Skipped = nil
		request.Number++
		return t.SetRequests(p.source.Publisher, request)
	})
}
