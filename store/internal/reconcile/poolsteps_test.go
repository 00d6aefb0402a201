package reconcile_test

// This file does for TestPoolHistories what the indexers and the assigner do in a pool, without a network and without timers.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/internal/testutil/election"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

func (n *node) report(c *chain) segment.Report {
	report, err := n.Logs.Report(c.publisher)
	n.must(err)
	return report
}

// reads reports whether the node can write entries now.
func (n *node) reads(c *chain) (reads bool) {
	n.must(n.Logs.View("inspect", c.publisher, func(tx *factlog.Tx) error {
		reads = slices.Contains(n.Logs.Publishers(), c.publisher) && tx.MayWrite() && !tx.IsBehind()
		return nil
	}))
	return reads
}

func (n *node) forget(c *chain, until segment.Time) {
	if until <= n.head(c).Forgotten {
		return
	}
	_, err := n.Logs.Update("forget", c.publisher, func(tx *factlog.Tx) error {
		tx.Forget(until)
		return nil
	})
	n.must(err)
}

// tolerate fails the test unless each of the joined errors is one of the expected ones.
func (n *node) tolerate(err error, expected ...error) {
	n.t.Helper()
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, err := range joined.Unwrap() {
			n.tolerate(err, expected...)
		}
	} else if !slices.ContainsFunc(expected, func(target error) bool { return errors.Is(err, target) }) {
		n.must(err)
	}
}

// viewFrom returns the pool as a node sees it. The members on the other side are either down, or have been given up.
func (p *pool) viewFrom(viewer *node) *placement.Pool {
	view := &placement.Pool{Replicas: p.replicas}
	givesUp := p.rand.IntN(2) == 0
	for _, n := range p.nodes {
		m := placement.Member{
			ID: n.id, Zone: n.zone, IsDown: n.side != viewer.side, IsDraining: n.isDraining, Reports: make(map[peer.ID]segment.Report),
		}
		if n.s.Takes("") {
			m.Room = 1 << 30
		}
		for _, c := range p.chains {
			m.Reports[c.publisher] = n.report(c)
		}
		if !m.IsDown || !givesUp {
			view.Members = append(view.Members, m)
		}
	}
	return view
}

func (p *pool) plan(n *node, _ *chain) { p.planFrom(n) }

func (p *pool) planFrom(n *node) placement.Plan {
	var publishers []peer.ID
	for _, c := range p.chains {
		publishers = append(publishers, c.publisher)
	}
	view := p.viewFrom(n)
	plan := view.Plan(publishers)
	for _, step := range plan.Steps {
		if !slices.Contains(p.steps, step) {
			p.steps = append(p.steps, step)
		}
	}
	readers := make(map[peer.ID]peer.ID)
	for _, publisher := range publishers {
		readers[publisher] = election.Reader(view, publisher, p.readers[publisher])
	}
	p.readers = readers
	return plan
}

// improvise delivers a step that no plan has asked for. The protocol must be safe even then.
func (p *pool) improvise(n *node, c *chain) {
	source := pick(p.rand, p.nodes)
	verb := pick(p.rand, []placement.Verb{placement.Own, placement.Disown, placement.Copy, placement.Copy, placement.Copy, placement.Drop})
	step := placement.Step{Verb: verb, Member: n.id, Publisher: c.publisher, Source: source.id}
	if segments := source.segmentsWithItems(c); len(segments) > 0 {
		step.Segment = pick(p.rand, segments).ID
		p.steps = append(p.steps, step)
		p.deliver(len(p.steps) - 1)
	}
}

func (n *node) segmentsWithItems(c *chain) []rows.Segment {
	return slices.DeleteFunc(n.Logs.Segments(c.publisher), func(s rows.Segment) bool { return s.Local.N == 0 })
}

// dropEverywhere asks all members to drop the same segment, and lets each ask the others before any has deleted it.
func (p *pool) dropEverywhere(n *node, c *chain) {
	segments := n.segmentsWithItems(c)
	if len(segments) == 0 {
		return
	}
	id := pick(p.rand, segments).ID
	for _, n := range p.nodes {
		p.log(n, "withdraw %s", id)
		n.must(n.Logs.Withdraw(c.publisher, []segment.ID{id}))
		p.ask(n, c)
	}
}

// deliverSome delivers any planned step, however old. It may also be delivered again later.
func (p *pool) deliverSome(*node, *chain) {
	if len(p.steps) == 0 {
		return
	}
	i := p.rand.IntN(len(p.steps))
	if p.rand.IntN(4) == 0 {
		p.steps = append(p.steps, p.steps[i])
	}
	p.deliver(i)
}

// deliver carries out a planned step. A copy includes all others between the same two members.
func (p *pool) deliver(index int) {
	step := p.steps[index]
	p.steps = slices.Delete(p.steps, index, index+1)
	n := p.node(step.Member)
	switch step.Verb {
	case placement.Own:
		p.log(n, "own %s", string(step.Publisher))
		clear(n.approvals)
		n.tolerate(n.Logs.Own(step.Publisher), factlog.ErrBusy)
		n.stream.SetFollowed(step.Publisher, p.streams)
	case placement.Disown:
		p.log(n, "withdraw the log of %s", string(step.Publisher))
		n.must(n.Logs.WithdrawLog(step.Publisher))
	case placement.Drop:
		p.log(n, "withdraw %s", step.Segment)
		n.must(n.Logs.Withdraw(step.Publisher, []segment.ID{step.Segment}))
	case placement.Abandon:
		p.log(n, "abandon the copy of %s", step.Segment)
		n.must(n.copies.Abandon(transfer.Segment{Publisher: step.Publisher, ID: step.Segment}))
	case placement.Copy:
		segments := []transfer.Segment{{Publisher: step.Publisher, ID: step.Segment}}
		p.steps = slices.DeleteFunc(p.steps, func(other placement.Step) bool {
			isSimilar := other.Verb == placement.Copy && other.Member == step.Member && other.Source == step.Source
			if s := (transfer.Segment{Publisher: other.Publisher, ID: other.Segment}); isSimilar && !slices.Contains(segments, s) {
				segments = append(segments, s)
			}
			return isSimilar
		})
		p.copy(n, p.node(step.Source), segments)
	}
}

func (p *pool) copy(n, source *node, segments []transfer.Segment) {
	if n.side != source.side || p.isCopying {
		return
	}
	p.isCopying = true
	defer func() { p.isCopying = false }()
	for _, c := range p.chains {
		n.forget(c, source.head(c).Forgotten)
	}
	p.log(n, "copy %v from %s", segments, string(source.id))
	err := n.copies.Copy(p.t.Context(), &unreliableSource{p: p, source: source, target: n, process: n.machine}, segments)
	p.log(n, "the copy ends: %v", err)
	n.tolerate(err, errDisconnected, transfer.ErrGone, factlog.ErrBusy, factlog.ErrUnwanted, engine.ErrFrozen, engine.ErrFailed,
		engine.ErrConflict)
}

var errDisconnected = errors.New("disconnected")

// unreliableSource lets other events happen between the messages of a copy.
type unreliableSource struct {
	p              *pool
	source, target *node
	process        *machine // the target's
}

func (s *unreliableSource) pause() error {
	if s.p.isSettling {
		return nil
	}
	for s.p.rand.IntN(3) == 0 {
		s.p.step()
	}
	if s.target.machine != s.process || s.target.side != s.source.side || s.p.rand.IntN(30) == 0 {
		return errDisconnected
	}
	return nil
}

func (s *unreliableSource) Numbers(ctx context.Context, of transfer.Segment, after uint32) (factlog.LocalPage, error) {
	page, err := s.source.copies.Numbers(ctx, of, after)
	return page, errors.Join(err, s.pause())
}

func (s *unreliableSource) Items(ctx context.Context, of transfer.Segment, after uint32) (facts.ItemPage, error) {
	page, err := s.source.copies.Items(ctx, of, after)
	return page, errors.Join(err, s.pause())
}

func (s *unreliableSource) Postings(
	ctx context.Context, ranges []transfer.Range, from postings.Hash, fn func([]postings.Posting, postings.Hash) error,
) error {
	err := s.source.copies.Postings(ctx, ranges, from, func(page []postings.Posting, next postings.Hash) error {
		if len(page) > 0 {
			if err := s.pause(); err != nil {
				return err
			}
		}
		return fn(page, next)
	})
	return errors.Join(err, s.pause())
}

// ask is the second step of a drop.
func (p *pool) ask(n *node, c *chain) {
	own := n.report(c)
	n.approvals[c] = p.viewFrom(n).Approve(n.id, c.publisher, own)
}

// deleteApproved is the last step of a drop.
func (p *pool) deleteApproved(n *node, c *chain) {
	approval := n.approvals[c]
	delete(n.approvals, c)
	if len(approval.Drop)+len(approval.Keep) > 0 {
		p.log(n, "drop %v, and keep %v", approval.Drop, approval.Keep)
		n.must(n.Logs.Drop(c.publisher, approval.Drop), n.Logs.Promise(c.publisher, approval.Keep))
	}
	if approval.DropLog {
		p.log(n, "drop the log of %s", string(c.publisher))
		n.tolerate(n.Logs.DropLog(c.publisher), factlog.ErrBusy, factlog.ErrPromised)
	}
	if approval.KeepLog {
		p.log(n, "keep the log of %s", string(c.publisher))
		n.must(n.Logs.Own(c.publisher))
	}
}

func (p *pool) stepUpkeep(n *node, c *chain) {
	for range 1 + p.rand.IntN(20) {
		_, err := n.Logs.Update("catch up", c.publisher, func(tx *factlog.Tx) error {
			tx.CatchUp()
			return nil
		})
		n.must(err)
	}
}

// followSome requests a batch of entries, and applies either that or one that has been delayed.
func (p *pool) followSome(n *node, c *chain) {
	if apply := p.requestEntries(n, pick(p.rand, p.nodes), c, pick(p.rand, []int{1, 3, 10, 100})); apply != nil {
		n.delayed = append(n.delayed, apply)
	}
	p.applyDelayed(n)
}

func (p *pool) applyDelayed(n *node) {
	for len(n.delayed) > 0 && p.rand.IntN(5) > 0 {
		i := p.rand.IntN(len(n.delayed))
		n.delayed[i]()
		n.delayed = slices.Delete(n.delayed, i, i+1)
	}
}

func (p *pool) followAll(n, owner *node, c *chain) {
	for range 1000 {
		n.forget(c, owner.head(c).Forgotten)
		n.catchUp(c)
		var apply func()
		if p.streams {
			apply = p.requestUpdate(n, owner, c)
		} else {
			apply = p.requestEntries(n, owner, c, 100)
		}
		if apply == nil {
			return
		}
		apply()
	}
	p.t.Fatalf("%s does not catch up with %s", string(n.id), string(owner.id))
}

// streamSome is like followSome for the stream, which also has items. The owner is often the reader, and has often just synced.
func (p *pool) streamSome(n *node, c *chain) {
	owner := p.node(p.readers[c.publisher])
	if owner == nil || p.rand.IntN(3) == 0 {
		owner = pick(p.rand, p.nodes)
	}
	if p.rand.IntN(2) == 0 {
		owner.must(owner.s.Sync())
	}
	for range 1 + p.rand.IntN(4) {
		if apply := p.requestUpdate(n, owner, c); apply != nil {
			n.delayed = append(n.delayed, apply)
		}
		p.applyDelayed(n)
	}
}

// requestUpdate returns a function that applies the next update of another member, or nil if there is none.
func (p *pool) requestUpdate(n, owner *node, c *chain) (apply func()) {
	if n == owner || n.side != owner.side || !slices.Contains(n.Logs.Publishers(), c.publisher) {
		return nil
	}
	cursor := n.stream.Cursor(c.publisher, true)
	update, err := owner.stream.Beyond(c.publisher, cursor)
	n.must(err)
	if !update.Advances(cursor) {
		return nil
	}
	return func() {
		if !slices.Contains(n.Logs.Publishers(), c.publisher) {
			return // a failure has undone the first write
		}
		err := n.stream.Apply(p.t.Context(), c.publisher, cursor, &update)
		p.log(n, "apply %d entries and the runs %v of %s: %v", len(update.Entries), update.Runs, string(owner.id), err)
		n.tolerate(err, factlog.ErrBusy, engine.ErrConflict)
	}
}

// discardPieces frees the postings of the items that the stream has not completed.
func (p *pool) discardPieces(n *node) {
	time.Sleep(time.Minute)
	c := p.chains[0]
	n.must(n.stream.Apply(p.t.Context(), c.publisher, transfer.Cursor{}, &transfer.Update{}), n.Logs.DiscardInterrupted())
}

// requestEntries returns a function that applies the next entries of another member, or nil if there are none.
func (p *pool) requestEntries(n, owner *node, c *chain, limit int) (apply func()) {
	if n.side != owner.side || !slices.Contains(n.Logs.Publishers(), c.publisher) {
		return nil
	}
	n.forget(c, owner.head(c).Forgotten)
	have := n.Logs.Lengths(c.publisher)
	entries, err := owner.Logs.EntriesBeyond(c.publisher, have, limit)
	n.must(err)
	entries = slices.DeleteFunc(entries, func(e facts.Entry) bool { return e.Name.Segment.Born <= n.head(c).Forgotten })
	if len(entries) == 0 {
		return nil
	}
	return func() {
		if !slices.Contains(n.Logs.Publishers(), c.publisher) {
			return // a failure has undone the first write
		}
		_, err := n.Follow(c.publisher, have, entries, nil)
		p.log(n, "follow %s to %s: %v", string(owner.id), entries[len(entries)-1].Name, err)
		n.tolerate(err, factlog.ErrBusy, engine.ErrConflict)
	}
}

// read takes one step as a reader. That is often not the owner that the planner has chosen.
func (p *pool) read(n *node, c *chain) {
	if reader := p.node(p.readers[c.publisher]); reader != nil && (!n.reads(c) || p.rand.IntN(2) == 0) {
		n = reader
	}
	if !n.reads(c) {
		return
	}
	defer p.noteItems(n, c)
	limit := pick(p.rand, []int{1, 2, 5, 100})
	unread, backlog := n.unread(c), n.backlog(c)
	switch choice := p.rand.IntN(5); {
	case n.hasLocalWork(c) || n.head(c).Reading.NeedsReset:
		_, err := n.Reconcile(c.publisher)
		n.must(err)
	case choice > 0 && len(backlog) > 0 && n.s.Takes(c.publisher):
		a := c.byCID[pick(p.rand, backlog).CID]
		p.log(n, "store %s", a)
		n.store(c, a)
	case choice > 0 && len(unread) > 0:
		p.log(n, "read %v", n.record(c, n.fetch(c, c.byCID[unread[0].CID], limit), false))
	default:
		p.log(n, "read %v from the head", n.poll(c, c.head, limit))
	}
}

// consultMembers lets a reader adopt, replace and kill items, as far as the reports ask for that.
func (p *pool) consultMembers(n *node, c *chain) {
	if !n.reads(c) {
		return
	}
	defer p.noteItems(n, c)
	n.must(n.s.Sync())
	ctx, census := p.t.Context(), p.viewFrom(n).Census(c.publisher, n.report(c))
	if p.isSettling && p.destroyed == 0 && !p.hasExpired {
		census.Divergent = nil // no entries are lost, so adoption could only hide the mistakes of copies
	}
	for _, id := range census.Divergent {
		p.log(n, "adopt the items of %s", string(id))
		p.adopt(n, p.node(id), c)
	}
	if len(census.Ahead) == 0 {
		n.must(n.Replace(ctx, c.publisher, census.Available), n.KillDuplicates(ctx, c.publisher, census.Replicated))
	}
}

func (p *pool) adopt(n, member *node, c *chain) {
	for _, s := range member.Logs.Segments(c.publisher) {
		for after := uint32(0); after < s.Have; {
			page, err := member.Logs.ItemsAfter(c.publisher, s.ID, after)
			n.tolerate(err, factlog.ErrBusy)
			if err != nil || page.Through <= after {
				break
			}
			n.must(n.Adopt(p.t.Context(), c.publisher, &page))
			after = page.Through
		}
	}
}
