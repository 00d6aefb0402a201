package convert

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Name names the migrated items of one publisher at the given members, and gives equal records the same name. It ignores the members that
// are not waiting for names. It keeps no state, and holds two pages for each member in memory.
//
// After an error, any indexer can call it again, also with other members. Concurrent calls for one publisher are safe, but can fail with
// engine.ErrConflict, and can give equal records different names.
func Name(ctx context.Context, publisher peer.ID, members []Member) error {
	n := &namer{publisher: publisher, open: make(map[string]*openSegment), isNeeded: make(map[rows.LedgerID]bool)}
	if err := n.run(ctx, members); err != nil {
		return fmt.Errorf("name the migrated items of %s: %w", publisher, err)
	}
	return nil
}

// namer is one call of Name.
type namer struct {
	publisher peer.ID
	// members has the member that has come furthest in the chain first.
	members      []*participant
	born, clock  segment.Time
	segmentBytes uint64
	open         map[string]*openSegment // by the set of the members that have its items
	isNeeded     map[rows.LedgerID]bool  // the ledgers in which items have their positions
	context      *facts.ContextKey       // that of the last item
	largest      Content                 // of the contents that start like that of the last item
}

// participant is a member that is waiting for names.
type participant struct {
	Member
	index    int     // in the argument of Name
	summary  Summary // Lengths includes the names in assigned
	page     Page    // the rest of the current page
	after    Key     // the last key of that page
	assigned []Item  // not sent yet
}

func (p *participant) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("member %d: %w", p.index, err)
}

// openSegment is a segment to which a namer adds items.
type openSegment struct {
	last  segment.Name
	bytes uint64
}

func (n *namer) run(ctx context.Context, members []Member) error {
	if err := n.summarize(ctx, members); err != nil || len(n.members) == 0 {
		return err
	}
	for {
		if err := n.exchange(ctx); err != nil {
			return err
		}
		holders := n.nextHolders()
		if len(holders) == 0 {
			return n.finish(ctx)
		}
		n.chooseMetadata(holders[0].next().Key.Content.Context)
		n.nameNext(holders)
	}
}

func (n *namer) summarize(ctx context.Context, members []Member) error {
	n.segmentBytes = math.MaxUint64
	for i, member := range members {
		p := &participant{Member: member, index: i}
		summary, err := member.Summary(ctx, n.publisher)
		if err != nil {
			return p.wrap(err)
		}
		if !summary.IsUnnamed {
			continue
		}
		n.born = max(n.born, summary.LastWrite)
		n.clock = max(n.clock, n.born, summary.Clock)
		n.segmentBytes = min(n.segmentBytes, summary.SegmentBytes)
		if !isPlausible(summary.LastWrite) || !isPlausible(n.clock) || n.segmentBytes == 0 {
			return p.wrap(fmt.Errorf("its summary has an impossible time or segment size: %w", rows.ErrInvalid))
		}
		p.summary = summary
		p.summary.Lengths = make(segment.Lengths)
		maps.Copy(p.summary.Lengths, summary.Lengths)
		n.members = append(n.members, p)
	}
	slices.SortFunc(n.members, func(p, q *participant) int {
		a, b := &p.summary, &q.summary
		return cmp.Or(
			cmp.Compare(b.Progress.Height, a.Progress.Height), cmp.Compare(b.Outcomes, a.Outcomes), cmp.Compare(a.Ledger, b.Ledger))
	})
	return nil
}

// exchange sends the names of each member that has reached the end of a page, and fetches its next page.
func (n *namer) exchange(ctx context.Context) error {
	for _, p := range n.members {
		if len(p.page.Items) > 0 {
			continue
		}
		if len(p.assigned) > 0 {
			if err := p.Assign(ctx, n.publisher, p.assigned); err != nil {
				return p.wrap(err)
			}
			p.assigned = nil
		}
		if p.page.IsLast {
			continue
		}
		page, err := p.List(ctx, n.publisher, p.after)
		if err := cmp.Or(err, ctx.Err(), page.check(p.after)); err != nil {
			return p.wrap(err)
		}
		p.page = page
	}
	return nil
}

// nextHolders returns the members whose next item has the lowest content, in the order of n.members.
func (n *namer) nextHolders() (holders []*participant) {
	for _, p := range n.members {
		if len(p.page.Items) == 0 {
			continue
		}
		order := -1
		if len(holders) > 0 {
			order = p.next().Key.Content.compare(holders[0].next().Key.Content)
		}
		if order < 0 {
			holders = holders[:0]
		}
		if order <= 0 {
			holders = append(holders, p)
		}
	}
	return holders
}

func (p *participant) next() *Item { return &p.page.Items[0] }

// chooseMetadata makes the member that has come furthest describe a context, if the members that have it differ. When the first item of a
// context is due, it is the context of the next item at all of them.
func (n *namer) chooseMetadata(context facts.ContextKey) {
	if n.context != nil && *n.context == context {
		return
	}
	n.context = &context
	var furthest *Item
	for _, p := range n.members {
		if len(p.page.Items) > 0 && p.next().Key.Content.Context == context {
			furthest = cmp.Or(furthest, p.next())
			furthest.Describes = furthest.Describes || p.next().Metadata != furthest.Metadata
		}
	}
}

// nameNext names the next item of some members, which has the same content at all of them.
func (n *namer) nameNext(holders []*participant) {
	var named []Item // by earlier calls of Name, which may have reached only some of the members
	for _, p := range holders {
		if item := p.next(); !item.Name.IsZero() {
			named = append(named, *item)
			n.needLedgerOf(item)
		}
	}
	if content := holders[0].next().Key.Content; !content.startsLike(n.largest) {
		n.largest = content
	}
	var unnamed []*participant
	for _, p := range holders {
		item := p.next()
		i := slices.IndexFunc(named, p.canAppend)
		switch {
		case !item.Name.IsZero():
		case i >= 0:
			p.assign(named[i])
		case item.isFragmentOf(n.largest) && !item.Describes:
			p.assigned = append(p.assigned, Item{Key: item.Key, IsFragment: true})
		default:
			unnamed = append(unnamed, p)
		}
	}
	if len(unnamed) > 0 {
		item := n.newItem(unnamed)
		for _, p := range unnamed {
			p.assign(item)
		}
	}
	for _, p := range holders {
		p.after, p.page.Items = p.next().Key, p.page.Items[1:]
	}
}

// canAppend reports whether the member has all items of a segment that precede the given one, but not that one.
func (p *participant) canAppend(item Item) bool {
	return p.summary.Lengths[item.Name.Segment] == item.Name.N-1
}

// assign gives the member's next item the name, the time and the position of another.
func (p *participant) assign(item Item) {
	item.Key, item.Describes = p.next().Key, p.next().Describes
	p.assigned = append(p.assigned, item)
	p.summary.Lengths[item.Name.Segment] = item.Name.N
}

// newItem allocates a name in a segment that exactly the given members have. The item gets its position from the first of them, because the
// others may have the same multihashes from an addition that has been removed and repeated since.
func (n *namer) newItem(holders []*participant) Item {
	var set []byte
	for _, p := range holders {
		set = binary.AppendUvarint(set, uint64(p.index))
	}
	s := n.open[string(set)]
	if s == nil || s.bytes >= n.segmentBytes || s.last.N == math.MaxUint32 {
		s = &openSegment{last: segment.Name{Segment: segment.ID{Born: n.born, Nonce: rand.Uint64()}}}
		n.open[string(set)] = s
	}
	item := *holders[0].next()
	s.last.N++
	s.bytes += factlog.StoredBytes(1, item.Key.Content.Digest.Count)
	n.clock++
	item.Name, item.Time = s.last, n.clock
	n.needLedgerOf(&item)
	return item
}

func (n *namer) needLedgerOf(item *Item) {
	ledger, _ := rows.LedgerOf(item.Position)
	n.isNeeded[ledger] = true
}

// finish tells each member the result. Another call of Name sees only the members that have not been told, and must still find the ledgers
// that stay, and the newest checkpoint. Those with redundant ledgers therefore come first, and the one that has come furthest last.
func (n *namer) finish(ctx context.Context) error {
	var kept, redundant []*participant
	for _, p := range n.members {
		if !n.isNeeded[p.summary.Ledger] && slices.ContainsFunc(kept, p.isLevelWith) {
			redundant = append(redundant, p)
		} else {
			kept = append(kept, p)
		}
	}
	result := Result{Progress: commonProgress(kept), Lengths: make(segment.Lengths)}
	for _, p := range kept {
		for id, length := range p.summary.Lengths {
			result.Lengths[id] = max(result.Lengths[id], length)
		}
	}
	slices.Reverse(kept)
	for i, p := range slices.Concat(redundant, kept) {
		result.IsRedundant = i < len(redundant)
		if err := p.Finish(ctx, n.publisher, result); err != nil {
			return p.wrap(err)
		}
	}
	return nil
}

// isLevelWith reports whether two members have the same checkpoint and the same floor, and know the same head.
func (p *participant) isLevelWith(q *participant) bool {
	return p.summary.Progress.Equal(q.summary.Progress)
}

// commonProgress returns the progress of the member that has come furthest, with the floor of the one that has completed least.
func commonProgress(kept []*participant) facts.Progress {
	progress := kept[0].summary.Progress
	for _, p := range kept[1:] {
		progress.NeedsHead = true
		progress.InheritedHeight = min(progress.InheritedHeight, p.summary.Progress.InheritedHeight)
	}
	return progress
}
