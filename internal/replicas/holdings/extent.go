package holdings

import (
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

// This file converts a report (Replica) to an extent, which is the only form that the comparison reads. A replica has three kinds of
// content: the ranges up to its checkpoint (type body), the tail, and off-chain content.
//
//	├── body ───┤  ├───── tail ───┤
//	✓──✓──✓──✓──✓──·──✓──✓ ? ? ✓──✓      ✓ applied    · pending    ? unread
//	   │        └ checkpoint
//	   └──✓──✓  off-chain

// state says how the content of a replica can change.
type state int

const (
	growing state = iota // the indexer owns the publisher, and stores its new advertisements
	frozen               // it owns the publisher, but stores nothing new
	held                 // it is a holder: its checkpoint still advances, but it stores no new content
)

// extent describes the content of one replica.
type extent struct {
	state    state
	body     body
	tail     tail
	offChain []string // the names of the off-chain parts; a part without a name is ""
	lists    lists
	layout   admin.Layout // zero if the indexer has reported none

	filled, filling bool // see Replica.Filled and Replica.Filling
	// following is true if the indexer has yet to apply removals that are older than its checkpoint, and can still get them.
	following bool

	end     branch.End
	answers branch.Known // which advertisements of other indexers this indexer has confirmed that it has
	// unusable is the reason why the replica's content does not count, or None if it counts.
	unusable Cause
	// foreign is true if the indexer does not run Signpost. Such an indexer reports only its checkpoint, and whether it has applied all
	// advertisements that it knows (the field current).
	foreign, current bool
	tolerance        uint64
}

// body is the content in a replica's ranges.
type body struct {
	ranges []admin.Range
	// spans lists the closed ranges that the indexer has in addition to body.ranges. A span that comes from a freeze is also counted in
	// the tail, but a span that the indexer has copied is not. borrowed lists the sections of the open range that other indexers store
	// instead of this one.
	spans, borrowed []admin.Range

	hasHoles   bool // some content of the ranges is on another indexer
	empty      bool // the open range has no content yet
	checkpoint string
	height     uint64
	exact      bool // the height is not an estimate
	// skippedTo is the newest advertisement that the indexer has processed without storing its content, if there is one.
	skippedTo string
	// lastContent is the height of the newest advertisement whose content a holder stores, or 0 if that is unknown.
	lastContent uint64
}

// tail is the content beyond a replica's ranges. It exists because advertisements finish out of order, and some cannot be fetched.
type tail struct {
	// applied is the number of advertisements beyond the checkpoint that the indexer has applied, and waiting is the number that are
	// pending. If uncounted is true, applied is only an upper bound.
	applied, waiting uint64
	uncounted        bool
	// top is the height that another replica must reach to have the whole tail of a holder or frozen owner. It is 0 if there is no such
	// tail.
	top uint64
	// newestHeight is the height of the newest applied advertisement before the first unread section, or 0.
	newestHeight uint64
	// overtaken is true if the indexer had a tail when it handed the publisher over. The content of that tail stays outside the indexer's
	// ranges, even if the checkpoint has since passed it.
	//
	// unreported is true if the assigner has built the report. Such a report never shows an overtaken tail, so the indexer may have one
	// although overtaken is false.
	overtaken, unreported bool
	// unread lists the newest advertisement of each unread section of the chain. pending lists the pending advertisements, oldest first.
	// missing is unread followed by pending. The lists are incomplete if truncated is true.
	missing, unread, pending []string
	truncated                bool
	// reading is true if the indexer is still walking the chain. If it is false, each unread section is a gap at which the indexer is
	// stuck.
	reading bool
	// offsets[i] is the distance of missing[i] from the checkpoint, not counting unread advertisements. Only the first few entries of
	// missing have an offset.
	offsets []uint64
}

// lists has the digests of the lists of advertisements that indexers exchange; see package indexer/internal/peersync.
type lists struct {
	// Each of these fields is the digest of one list of advertisements:
	//   - givenUp: those that the indexer has given up fetching.
	//   - retried: those that it has failed to fetch, and is still retrying.
	//   - tail: those that a holder has applied beyond its ranges.
	givenUp, retried, tail string
	// examined holds the digests of the other indexers' givenUp and retried lists that this indexer has examined. To examine a list, it
	// looks up each listed advertisement in its ledger, and reports the content of those that it has as off-chain. The comparison of
	// off-chain content then detects that the other indexer lacks them. canExamine is false if the indexer has no index secret.
	examined   []string
	canExamine bool
	// matched holds the digest (lists.tail) of each holder's tail that this indexer has applied completely.
	matched []string
}

func extentOf(r *Replica) extent {
	e := extent{
		state: r.state(), body: bodyOf(r), tail: tailOf(r), offChain: OffChainNames(r.OffChain, r.OffChainParts),
		lists: lists{
			givenUp: r.GivenUp, retried: r.Retried, tail: r.ExtraAds,
			examined: r.Compared, canExamine: r.Compares, matched: r.HasExtraAds,
		},
		end: r.End, answers: r.Known, foreign: r.Plain, current: r.Current, tolerance: r.Tolerance,
		filled: r.Filled, filling: r.Filling,
	}
	if r.Layout != nil {
		e.layout = *r.Layout
	}
	e.following = r.Following && !r.Frozen && !e.layout.Merged
	switch {
	case r.Unavailable:
		e.unusable = Unavailable
	case r.Damaged:
		e.unusable = Damaged
	}
	return e
}

func (r *Replica) state() state {
	switch {
	case r.Role != admin.RoleOwner:
		return held
	case r.Frozen:
		return frozen
	}
	return growing
}

func bodyOf(r *Replica) body {
	part := r.part(0)
	b := body{
		ranges: part.Ranges, spans: part.Spans, borrowed: part.Borrowed, hasHoles: part.LacksContent, empty: part.Empty,
		checkpoint: r.Mark, height: r.Height, exact: r.ExactHeight, skippedTo: r.Passed,
	}
	if r.Top <= r.EndHeight {
		b.lastContent = r.EndHeight
	}
	return b
}

func tailOf(r *Replica) tail {
	sections := uint64(len(r.Gaps))
	if !r.Unsure {
		sections -= min(r.PendingAds, sections)
	}
	return tail{
		applied: r.Above, waiting: r.PendingAds, uncounted: r.Unsure, top: r.Top, newestHeight: r.AboveHeight,
		overtaken: len(r.Also) > 0, unreported: r.FromAssigner,
		missing: r.Gaps, unread: r.Gaps[:sections], pending: r.Gaps[sections:], truncated: r.More, offsets: r.GapOffsets,
		reading: r.Reading,
	}
}

// endHeight returns the height that the checkpoint of another replica must reach to have all of e's content.
func (e *extent) endHeight() uint64 { return max(e.body.height, e.tail.top) }

// mayHaveForked reports whether the start of one of the replica's ranges may be on another branch than its end.
func (e *extent) mayHaveForked() bool { return e.part().MayCrossFork() }

// part returns the content that the indexer has reported.
func (e *extent) part() Part {
	b := &e.body
	return Part{Ranges: b.ranges, Spans: b.spans, Borrowed: b.borrowed, Layout: &e.layout, LacksContent: b.hasHoles, OffChain: e.offChain}
}

func (e *extent) hasCheckpoint() bool { return e.body.checkpoint != "" || e.endHeight() > 0 }

// processed returns an upper bound of the number of advertisements that the indexer has applied.
func (e *extent) processed() uint64 { return max(e.body.height+e.tail.applied, e.tail.top) }

// read returns the number of advertisements that the indexer has read. It has applied the removals among them.
func (e *extent) read() uint64 { return e.body.height + e.tail.applied + e.tail.waiting }
