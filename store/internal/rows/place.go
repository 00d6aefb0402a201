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

// A Run describes consecutive ads whose positions are evenly spaced, so that an ad's height in the chain can be
// computed from its position.
type Run struct {
	Pos     Position // position of the run's first ad
	step    Position // distance between the positions of two consecutive ads; 0 while the run has only one ad
	lastPos Position // position at which the run ends; 0 if this is the newest run and it is still growing
	Place            // chain ID and height of the run's first ad; Height is 0 if the heights are unknown
}

// Runs maps the positions of one publisher's ads to their chain ID and height. It also records abandoned branches,
// which consist of ads that are no longer in the publisher's chain. The elements are sorted by position. A Runs value
// is immutable: methods that change it return a new slice.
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
	if r.Height == 0 || r.step == 0 || r.lastPos != 0 && pos > r.lastPos || (pos-r.Pos)%r.step != 0 {
		return Place{}
	}
	r.Height += uint64((pos - r.Pos) / r.step)
	return r.Place
}

// Ended returns rs with its last Run closed, so that this Run covers no position above mark. The caller passes the
// position of the publisher's checkpoint (progress mark). If the last Run is already closed, rs is returned unchanged.
func (rs Runs) Ended(mark Position) Runs {
	n := len(rs)
	if n == 0 || rs[n-1].lastPos != 0 {
		return rs
	}
	rs = slices.Clone(rs)
	rs[n-1].lastPos = mark
	return rs
}

// With closes the last Run at the position mark (see Ended), appends r, and returns the result. r must cover a single
// position greater than mark. r is not appended if neither r nor the last Run has a known height.
func (rs Runs) With(mark Position, r Run) Runs {
	rs = rs.Ended(mark)
	if len(rs) > 0 && r.Height == 0 && rs[len(rs)-1].Height == 0 {
		return rs
	}
	return append(rs.makeRoom(1), r)
}

// makeRoom returns rs with enough elements removed that n more fit within maxRuns. It removes the oldest first, but
// keeps those that describe abandoned branches if it can.
func (rs Runs) makeRoom(n int) Runs {
	for len(rs)+n > maxRuns {
		i := max(slices.IndexFunc(rs, func(r Run) bool { return !rs.isAbandoned(r) && !r.isName() }), 0)
		rs = slices.Delete(slices.Clone(rs), i, i+1)
	}
	return slices.Clip(rs)
}

// Next returns rs extended by the ad at pos, whose predecessor is at prevPos.
func (rs Runs) Next(prevPos, pos Position) Runs {
	if len(rs) == 0 {
		return rs
	}
	last := rs[len(rs)-1]
	switch {
	case last.Height == 0:
		return rs
	case last.lastPos != 0:
		return rs.With(prevPos, Run{Pos: pos})
	case last.step == 0 && last.Pos == prevPos:
		rs = slices.Clone(rs)
		rs[len(rs)-1].step = pos - prevPos
		return rs
	case last.step == pos-prevPos:
		return rs
	}
	place := rs.At(prevPos)
	place.Height++
	if place.Height == 1 { // At returned height 0 (unknown) for the predecessor, so this ad's height is unknown too
		place = Place{}
	}
	return rs.With(prevPos, Run{Pos: pos, Place: place})
}

// Before returns rs truncated to the positions below pos. markPos is the position of the publisher's checkpoint
// (progress mark). If the last remaining Run is still growing, it is closed at markPos or pos-1, whichever is lower.
func (rs Runs) Before(pos, markPos Position) Runs {
	n := len(rs)
	for n > 0 && rs[n-1].Pos >= pos {
		n--
	}
	rs = rs[:n:n]
	if n > 0 && rs[n-1].lastPos == 0 {
		return rs.Ended(min(markPos, pos-1))
	}
	if n > 0 && rs[n-1].lastPos >= pos {
		rs = slices.Clone(rs)
		rs[n-1].lastPos = pos - 1
	}
	return rs
}

// abandonedBranch is a special ChainID. A Run with this ID covers ads that are no longer in the publisher's chain. Its
// Height is 0, so that earlier releases treat the heights of these ads as unknown.
//
// An abandoned branch may have a name, which is the same in all stores that have the branch's content. The name is
// stored in the ChainID of an extra Run. The extra Run follows the branch's Run, and covers one unused position.
var abandonedBranch = ChainID{1}

func (r Run) isName() bool {
	return r.Height == 0 && r.Chain != ChainID{} && r.Chain != abandonedBranch
}

// LeftNames returns one name for each abandoned branch, that is, each sequence of ads that the publisher has dropped
// from its chain. The name identifies the branch's content, or is the zero ChainID if the branch has no name.
func (rs Runs) LeftNames() (names []ChainID) {
	for n, r := range rs {
		if !rs.isAbandoned(r) {
			continue
		}
		names = append(names, ChainID{})
		if n+1 < len(rs) && rs[n+1].isName() {
			names[len(names)-1] = rs[n+1].Chain
		}
	}
	return names
}

// joinNames combines the names of several abandoned branches into one name. The result is the zero ChainID if any
// branch is unnamed.
func joinNames(names []ChainID) (name ChainID) {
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

// Leave returns rs with the positions in (forkPos, lastPos] marked as an abandoned branch. The chain continues at
// nextPos. branchName identifies the branch's content, and is zero if this store may be missing some of that content.
func (rs Runs) Leave(forkPos, lastPos, nextPos Position, branchName ChainID) Runs {
	kept := rs.Before(forkPos+1, lastPos)
	if forkPos >= lastPos {
		return kept
	}
	left := append(kept.makeRoom(2), Run{Pos: forkPos + 1, lastPos: lastPos, Place: Place{Chain: abandonedBranch}})
	// The branch's name is stored in a separate Run. That Run needs an unused position between the end of the branch
	// and the next ad.
	branchName = joinNames(append(rs[len(kept):].LeftNames(), branchName))
	if branchName != (ChainID{}) && lastPos+1 < nextPos {
		left = append(left, Run{Pos: lastPos + 1, lastPos: lastPos + 1, Place: Place{Chain: branchName}})
	}
	return left
}

// maxBranchNames limits the number of branch names that WithLeft stores. If there are more, WithLeft combines them into
// one name.
const maxBranchNames = 64

// WithLeft returns rs with an abandoned branch added for each name. It is for branches whose real positions are
// unknown. They are stored at the lowest positions, starting at 1, which are never assigned to ads.
func (rs Runs) WithLeft(names []ChainID) Runs {
	known, n := rs.LeftNames(), 0
	names = slices.DeleteFunc(slices.Clone(names), func(c ChainID) bool { return slices.Contains(known, c) })
	if len(names) == 0 {
		return rs
	}
	for n < len(rs) && rs[n].Pos == Position(n+1) && rs[n].lastPos == rs[n].Pos {
		n++
	}
	names = append(rs[:n].LeftNames(), names...)
	if len(names) > maxBranchNames {
		names = []ChainID{joinNames(names)}
	}
	var left Runs
	for _, c := range names {
		for _, chain := range []ChainID{abandonedBranch, c} {
			pos := Position(len(left) + 1)
			left = append(left, Run{Pos: pos, lastPos: pos, Place: Place{Chain: chain}})
		}
	}
	if rest := rs[n:]; len(rest) == 0 || rest[0].Pos > Position(len(left)) {
		return append(left, rest.makeRoom(len(left))...)
	}
	return rs
}

// LeftTo returns the highest position of an ad that is no longer in the publisher's chain, because it is on an
// abandoned branch or in a previous chain. It returns 0 if there is no such ad.
func (rs Runs) LeftTo() (pos Position) {
	for _, r := range rs {
		if rs.isAbandoned(r) {
			pos = max(r.lastPos, r.Pos)
		}
	}
	return pos
}

// ForgetLeft returns rs without the abandoned branches that end at or below the given position.
func (rs Runs) ForgetLeft(to Position) Runs {
	out, forget := slices.Clone(rs), false
	for i, r := range rs {
		forget = rs.isAbandoned(r) && r.lastPos <= to || forget && r.isName()
		if forget {
			out[i].Place, out[i].step = Place{}, 0
		}
	}
	return out
}

func (rs Runs) isAbandoned(r Run) bool {
	if r.Height == 0 {
		return r.Chain == abandonedBranch
	}
	last := rs[len(rs)-1]
	return last.Height > 0 && r.Chain != last.Chain
}

// LeftAmong reports whether an abandoned branch overlaps the range of positions [first, last]. A branch whose positions
// are unknown is assumed to overlap.
func (rs Runs) LeftAmong(first, last Position) bool {
	return slices.ContainsFunc(rs, func(r Run) bool {
		return rs.isAbandoned(r) && (r.Pos == 1 || r.Pos <= last && (r.lastPos == 0 || first <= r.lastPos))
	})
}

func (*Runs) prefix() byte { return PrefixPlaces }

func (rs *Runs) fields(c *codec) {
	var before Run
	for i := range listItems(c, rs) {
		r := &(*rs)[i]
		c.pos(&r.Pos)
		c.pos(&r.step)
		c.pos(&r.lastPos)
		c.uvarint(&r.Height)
		other := r.Chain != before.Chain
		c.flags(&other)
		switch {
		case other && !c.reading:
			c.b = append(c.b, r.Chain[:]...)
		case other:
			copy(r.Chain[:], c.consume(len(r.Chain)))
			c.require(r.Chain != before.Chain)
		case c.reading:
			r.Chain = before.Chain
		}
		c.require(r.Pos > before.lastPos && (i == 0 || before.lastPos != 0) &&
			(r.lastPos == 0 || r.lastPos >= r.Pos) && (r.Height > 0 || r.step == 0))
		before = *r
	}
	c.require(len(*rs) <= maxRuns)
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
