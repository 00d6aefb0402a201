package rows

import (
	"iter"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/offchain"
)

// When a chain forks, a store divides its ranges and spans at the fork point F. The ads of the old branch after F form an abandoned
// range, which can be copied and divided like any other range. An owner whose checkpoint was the ad L then continues with an open range
// from F. In this diagram, the owner's open range started at the ad M:
//
//	before   M ───────────────────► L ► growing
//	after    M ──────► F ─────────► L              abandoned
//	                   F ◄───────── L              rewind
//	                   F ─────────────► growing
//
// The rewind is a range that leads from L back to F, and contains no ads. It has two purposes. It keeps Assignment.Ranges connected, so
// that each element still starts where the previous one ends. It also records that F precedes L in the chain, even if the store has taken
// the publisher over after F.
//
// A rewind looks like any other Range, so it is preceded by a marker, which is an empty range from L to L. After the fork above,
// Assignment.Ranges ends with M→F, F→L (abandoned), L→L (marker), L→F (rewind), and the open range from F. If the publisher has started a
// new chain, there is no F and no rewind, and the open range follows the marker directly.
//
// A Range has no flag that says that it is abandoned. Instead, the store derives a name from the range (see Assignment.NameOf), and lists
// that name in the publisher's Runs row. That row has the names of all pieces of off-chain content, which are called off-chain parts.
// Older releases therefore treat an abandoned range as an ordinary off-chain part.

// rangesPerFork is the number of ranges that a fork can add to an assignment.
const rangesPerFork = 4

// NameOf returns the name that identifies the content of the range r if the publisher abandons the range.
func (a Assignment) NameOf(r Range) ChainID {
	if name, ok := offchain.NameOf(r.To); ok {
		return name
	}
	return ChainOf(a.Publisher, r.From, r.To)
}

// NameOfBranch returns the name of an abandoned branch that is recorded as one piece of off-chain content. The arguments list that
// content: the names of its ranges, and its ads outside those ranges. The result differs from the name of any range.
func NameOfBranch(pub peer.ID, ranges []ChainID, ads []cid.Cid) ChainID {
	return joinNames(append([]ChainID{abandonedBranch, ChainOf(pub, ads...)}, ranges...))
}

// Abandoned returns the ranges and spans that the publisher has abandoned in a fork, each with the name under which runs lists it.
func (a Assignment) Abandoned(runs Runs) map[Range]ChainID {
	names := runs.LeftNames()
	if len(names) == 0 {
		return nil
	}
	ranges := slices.Clone(a.Ranges)
	for _, s := range a.Spans {
		ranges = append(ranges, s.Range)
	}
	abandoned := make(map[Range]ChainID)
	for _, r := range ranges {
		if name := a.NameOf(r); r.To.Defined() && slices.Contains(names, name) {
			abandoned[r] = name
		}
	}
	return abandoned
}

// HasPartsWithoutRange reports whether the store has off-chain content that is not an abandoned range, such as an import. No range
// describes where such content is, so any of the store's ranges may include some of it.
func (a Assignment) HasPartsWithoutRange(runs Runs) bool {
	hasRange := make(map[ChainID]bool)
	for _, name := range a.Abandoned(runs) {
		hasRange[name] = true
	}
	return slices.ContainsFunc(runs.LeftNames(), func(name ChainID) bool { return !hasRange[name] })
}

// HasRoomForFork reports whether the ranges that a fork adds would fit within maxRanges, so that no older ranges need to be combined.
func (a Assignment) HasRoomForFork() bool { return len(a.Ranges)+rangesPerFork <= maxRanges }

// Rewound returns a copy of an owner's assignment in which the open range starts at forkPoint. The existing open range must not have any
// ads yet.
func (a Assignment) Rewound(forkPoint cid.Cid) Assignment {
	older := slices.Clip(a.Ranges[:len(a.Ranges)-1])
	tip := a.Ranges[len(older)].From
	switch {
	case tip == forkPoint:
	case !forkPoint.Defined(): // the publisher has started a new chain
		a.Ranges, a.Tail = append(older, Range{From: tip, To: tip}, Range{}), 0
	default:
		a.Ranges = append(older, Range{From: tip, To: tip}, Range{From: tip, To: forkPoint}, Range{From: forkPoint})
	}
	return a
}

// IsRewind reports whether the range with index i is a rewind, or the marker before one. i may be out of bounds, in which case the result
// is false.
func (a Assignment) IsRewind(i int) bool {
	return a.isMarker(i) || a.isMarker(i-1) && i < len(a.Ranges) && a.Ranges[i-1].adjoins(a.Ranges[i])
}

func (a Assignment) isMarker(i int) bool {
	return 0 <= i && i < len(a.Ranges) && a.Ranges[i].To.Defined() && a.Ranges[i].From == a.Ranges[i].To
}

// Rewinds returns the number of forks that are recorded in a.Ranges.
func (a Assignment) Rewinds() (n int) {
	for i := range a.Ranges {
		if a.isMarker(i) {
			n++
		}
	}
	return n
}

// Stretches iterates over the stretches of a.Ranges, newest first, and yields the indexes of the first and the last range of each. A
// stretch is a sequence of adjoining ranges that are on the same branch. Each abandoned range is a stretch of its own, and rewinds and
// their markers are skipped.
func (a Assignment) Stretches(abandoned map[Range]ChainID) iter.Seq2[int, int] {
	isOnChain := func(i int) bool {
		_, isAbandoned := abandoned[a.Ranges[i]]
		return !isAbandoned && !a.IsRewind(i)
	}
	return func(yield func(first, last int) bool) {
		for last := len(a.Ranges) - 1; last >= 0; last-- {
			first := last
			for first > 0 && isOnChain(first) && isOnChain(first-1) && a.Ranges[first-1].adjoins(a.Ranges[first]) {
				first--
			}
			if !a.IsRewind(last) && !yield(first, last) {
				return
			}
			last = first
		}
	}
}

// SinceAbandonedStart returns the newest adjoining ranges (see Assignment.Run), without any abandoned ranges and rewind markers at the
// start of that list. The last range must be open.
func (a Assignment) SinceAbandonedStart(runs Runs) []Range {
	abandoned, first := a.Abandoned(runs), len(a.Ranges)-len(a.Run())
	for a.isMarker(first) || abandoned[a.Ranges[first]] != (ChainID{}) {
		first++
	}
	return a.Ranges[first:]
}

// Preceding returns the ad that precedes the range with index i in the order of positions. That is normally Range.From. If the range
// starts a new branch or a new chain, it is the last ad of the abandoned branch instead, because the new ads have higher positions than
// all abandoned ones.
func (a Assignment) Preceding(i int) cid.Cid {
	r := a.Ranges[i]
	startsNewChain := a.isMarker(i-1) && !r.From.Defined()
	followsRewind := a.isMarker(i-2) && a.IsRewind(i-1) && a.Ranges[i-1].adjoins(r)
	if startsNewChain || followsRewind {
		return a.Ranges[i-1].From
	}
	return r.From
}

// ForkPointPosition returns the position to assign to a fork point that is older than all ads that the store has read. It is the lowest
// position above the slots and their content; see IsAboveSlots.
func ForkPointPosition(epoch Position) Position { return epoch + firstSlot + 2 }

// OffChainStops returns the value of Fill.Stops for the fill of an off-chain part. The row format has no flag for such a fill, so it
// is marked by listing top, the ad at which the fill ends, as the first stop.
func OffChainStops(top cid.Cid, stops []cid.Cid) []cid.Cid {
	return append([]cid.Cid{top}, stops[:min(len(stops), MaxStops-1)]...)
}

// IsOffChain reports whether f copies off-chain content; see OffChainStops. top is the ad at which the fill ends. f may be nil.
func (f *Fill) IsOffChain(top cid.Cid) bool { return f != nil && len(f.Stops) > 0 && f.Stops[0] == top }
