package rows

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// ChainID identifies a publisher's chain, and is the same on every indexer. It is a truncated hash of the
// publisher's ID and the CID of the chain's first ad.
type ChainID [16]byte

// Place identifies an ad by its chain and height, and is the same on every indexer. The first ad of a chain has
// height 1, and newer ads have greater heights. The zero Place means that the place is unknown.
type Place struct {
	Chain  ChainID
	Height uint64
}

const maxRuns = 1024

// Run maps evenly spaced positions to consecutive heights. It covers the positions Pos, Pos+step, and so on, up to the
// position in the end field. The embedded Place is the chain ID and height of the ad at Pos.
//
// If the end field is 0, the run extends to the progress mark; only the last run may do so. If step is 0, the run has
// only one position so far. If Height is 0, the heights are unknown.
type Run struct {
	Pos, step, end Position
	Place
}

// Runs maps one publisher's positions to places (chain ID and height), and also records the abandoned branches of the
// publisher's chain. The runs are sorted by position. A Runs value is immutable: methods that change it return a new
// slice.
type Runs []Run

// At returns the place (chain ID and height) of the ad at pos, which must be at or below the progress mark. It returns
// the zero Place if the place is unknown.
func (rs Runs) At(pos Position) Place {
	n, found := slices.BinarySearchFunc(rs, pos, func(r Run, pos Position) int { return cmp.Compare(r.Pos, pos) })
	if found && rs[n].Height > 0 {
		return rs[n].Place
	}
	if n == 0 {
		return Place{}
	}
	r := rs[n-1]
	if r.Height == 0 || r.step == 0 || r.end != 0 && pos > r.end || (pos-r.Pos)%r.step != 0 {
		return Place{}
	}
	r.Height += uint64((pos - r.Pos) / r.step)
	return r.Place
}

// Ended returns rs with the last run ending at the given position, which is that of the progress mark. If the last run
// already has an end, rs is returned unchanged.
func (rs Runs) Ended(mark Position) Runs {
	n := len(rs)
	if n == 0 || rs[n-1].end != 0 {
		return rs
	}
	rs = slices.Clone(rs)
	rs[n-1].end = mark
	return rs
}

// With returns rs with the run r appended. It first ends the last run at the position of the progress mark. r must
// cover a single position above the mark. If the heights of both r and the last run are unknown, r is not appended.
func (rs Runs) With(mark Position, r Run) Runs {
	rs = rs.Ended(mark)
	if len(rs) > 0 && r.Height == 0 && rs[len(rs)-1].Height == 0 {
		return rs
	}
	return append(rs.room(1), r)
}

// room evicts runs from rs until n more can be added without exceeding maxRuns, and returns the result. It evicts the
// oldest runs first. If possible, it keeps the runs that describe abandoned branches.
func (rs Runs) room(n int) Runs {
	for len(rs)+n > maxRuns {
		i := max(slices.IndexFunc(rs, func(r Run) bool { return !rs.isLeft(r) && !r.isName() }), 0)
		rs = slices.Delete(slices.Clone(rs), i, i+1)
	}
	return slices.Clip(rs)
}

// Next returns rs extended by one ad. The first argument is the position of the ad's predecessor, and the second is the
// position of the ad itself.
func (rs Runs) Next(from, to Position) Runs {
	if len(rs) == 0 {
		return rs
	}
	last := rs[len(rs)-1]
	switch {
	case last.Height == 0:
		return rs
	case last.end != 0:
		return rs.With(from, Run{Pos: to})
	case last.step == 0 && last.Pos == from:
		rs = slices.Clone(rs)
		rs[len(rs)-1].step = to - from
		return rs
	case last.step == to-from:
		return rs
	}
	place := rs.At(from)
	place.Height++
	if place.Height == 1 { // the predecessor's height is unknown, because no run covers its position
		place = Place{}
	}
	return rs.With(from, Run{Pos: to, Place: place})
}

// Before returns rs truncated to the positions below pos. The argument mark is the position of the progress mark, and
// pos must not exceed it.
func (rs Runs) Before(pos, mark Position) Runs {
	n := len(rs)
	for n > 0 && rs[n-1].Pos >= pos {
		n--
	}
	rs = rs[:n:n]
	if n > 0 && rs[n-1].end == 0 {
		return rs.Ended(min(mark, pos-1))
	}
	if n > 0 && rs[n-1].end >= pos {
		rs = slices.Clone(rs)
		rs[n-1].end = pos - 1
	}
	return rs
}

// leftBranch is a sentinel ChainID for a run that covers an abandoned branch: ads that are no longer in the
// publisher's chain. Such a run has height 0, so that earlier releases treat its places as unknown.
//
// A branch may have a name, which is the same in all stores that have the branch's content. The name is stored as the
// ChainID of the next run in the list, which covers a single unused position.
var leftBranch = ChainID{1}

func (r Run) isName() bool { return r.Height == 0 && r.Chain != ChainID{} && r.Chain != leftBranch }

// LeftNames returns the names of the chain's abandoned branches. An unnamed branch is reported as the zero ChainID.
func (rs Runs) LeftNames() (names []ChainID) {
	for n, r := range rs {
		if !rs.isLeft(r) {
			continue
		}
		names = append(names, ChainID{})
		if n+1 < len(rs) && rs[n+1].isName() {
			names[len(names)-1] = rs[n+1].Chain
		}
	}
	return names
}

// joined combines the names of several abandoned branches into one name. The result is the zero ChainID if any branch
// is unnamed.
func joined(names []ChainID) (name ChainID) {
	if len(names) == 1 {
		return names[0]
	}
	if !slices.Contains(names, ChainID{}) {
		h := sha256.New()
		for _, n := range names {
			h.Write(n[:])
		}
		copy(name[:], h.Sum(nil))
	}
	return name
}

// Leave returns rs with the positions in (pos, last] marked as an abandoned branch. The argument next is the position
// at which the chain continues. The argument name identifies the branch's content, and is zero if this store may be
// missing some of that content.
func (rs Runs) Leave(pos, last, next Position, name ChainID) Runs {
	kept := rs.Before(pos+1, last)
	if pos >= last {
		return kept
	}
	left := append(kept.room(2), Run{Pos: pos + 1, end: last, Place: Place{Chain: leftBranch}})
	// The branch's name is stored in a run of its own, so it needs an unused position between the end of the branch and
	// the next ad.
	name = joined(append(rs[len(kept):].LeftNames(), name))
	if name != (ChainID{}) && last+1 < next {
		left = append(left, Run{Pos: last + 1, end: last + 1, Place: Place{Chain: name}})
	}
	return left
}

// maxLeftParts is the maximum number of abandoned branches whose names WithLeft stores separately. If there are more,
// WithLeft combines the names into one.
const maxLeftParts = 64

// WithLeft returns rs with additional abandoned branches whose positions are unknown. The runs for these branches use
// the lowest positions, starting at 1, which are never assigned to ads.
func (rs Runs) WithLeft(names []ChainID) Runs {
	known, n := rs.LeftNames(), 0
	names = slices.DeleteFunc(slices.Clone(names), func(c ChainID) bool { return slices.Contains(known, c) })
	if len(names) == 0 {
		return rs
	}
	for n < len(rs) && rs[n].Pos == Position(n+1) && rs[n].end == rs[n].Pos {
		n++
	}
	names = append(rs[:n].LeftNames(), names...)
	if len(names) > maxLeftParts {
		names = []ChainID{joined(names)}
	}
	var left Runs
	for _, c := range names {
		for _, chain := range []ChainID{leftBranch, c} {
			pos := Position(len(left) + 1)
			left = append(left, Run{Pos: pos, end: pos, Place: Place{Chain: chain}})
		}
	}
	if rest := rs[n:]; len(rest) == 0 || rest[0].Pos > Position(len(left)) {
		return append(left, rest.room(len(left))...)
	}
	return rs
}

// LeftTo returns the highest position of an ad that is no longer in the publisher's chain, because it is on an
// abandoned branch or in a previous chain. It returns 0 if there is no such ad.
func (rs Runs) LeftTo() (pos Position) {
	for _, r := range rs {
		if rs.isLeft(r) {
			pos = max(r.end, r.Pos)
		}
	}
	return pos
}

// ForgetLeft returns rs without the abandoned branches that end at or below the given position.
func (rs Runs) ForgetLeft(to Position) Runs {
	out, forget := slices.Clone(rs), false
	for i, r := range rs {
		forget = rs.isLeft(r) && r.end <= to || forget && r.isName()
		if forget {
			out[i].Place, out[i].step = Place{}, 0
		}
	}
	return out
}

func (rs Runs) isLeft(r Run) bool {
	if r.Height == 0 {
		return r.Chain == leftBranch
	}
	last := rs[len(rs)-1]
	return last.Height > 0 && r.Chain != last.Chain
}

// LeftAmong reports whether an abandoned branch overlaps the range of positions [first, last]. A branch whose positions
// are unknown is assumed to overlap.
func (rs Runs) LeftAmong(first, last Position) bool {
	return slices.ContainsFunc(rs, func(r Run) bool {
		return rs.isLeft(r) && (r.Pos == 1 || r.Pos <= last && (r.end == 0 || first <= r.end))
	})
}

func (*Runs) prefix() byte { return PrefixPlaces }

func (rs *Runs) fields(c *codec) {
	var before Run
	for i := range items(c, rs) {
		r := &(*rs)[i]
		c.pos(&r.Pos)
		c.pos(&r.step)
		c.pos(&r.end)
		c.uvarint(&r.Height)
		other := r.Chain != before.Chain
		c.flags(&other)
		switch {
		case other && !c.reading:
			c.b = append(c.b, r.Chain[:]...)
		case other:
			copy(r.Chain[:], c.take(len(r.Chain)))
			c.need(r.Chain != before.Chain)
		case c.reading:
			r.Chain = before.Chain
		}
		c.need(r.Pos > before.end && (i == 0 || before.end != 0) && (r.end == 0 || r.end >= r.Pos) && (r.Height > 0 || r.step == 0))
		before = *r
	}
	c.need(len(*rs) <= maxRuns)
}

// ChainOf returns an ID derived from a publisher and some of its ads. With one ad, the ID identifies the chain that
// starts with that ad. With two ads, the ID identifies the range from the first ad (exclusive) to the second ad
// (inclusive).
func ChainOf(pub peer.ID, ads ...cid.Cid) (c ChainID) {
	h := sha256.New()
	h.Write(AppendPart([]byte("signpost chain\x00"), pub))
	for _, ad := range ads {
		h.Write(ad.Bytes())
	}
	copy(c[:], h.Sum(nil))
	return c
}
