package rows

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// ChainID names a publisher's chain on every node alike: 16 bytes of a hash of
// the publisher and the chain's first ad.
type ChainID [16]byte

// Place is where in its chain an ad is, on every node alike: Height counts the
// ads from the chain's first, which has 1. The zero Place is one not known. Of two
// ads of one chain the one with the greater height is the newer.
type Place struct {
	Chain  ChainID
	Height uint64
}

const maxRuns = 1024

// Run says the places of the positions from Pos to End, with Step between them. End 0: up to
// the mark, as only the last run may. Step 0: there is only one position yet. Height 0: the
// places are not known.
type Run struct {
	Pos, step, end Position
	Place
}

// Runs are those of one publisher, ascending. They are replaced, never edited.
type Runs []Run

// At returns the place of a position at or below the mark.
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

// Ended returns runs of which none goes on above the mark.
func (rs Runs) Ended(mark Position) Runs {
	n := len(rs)
	if n == 0 || rs[n-1].end != 0 {
		return rs
	}
	rs = slices.Clone(rs)
	rs[n-1].end = mark
	return rs
}

// With returns runs with one more, which has one position above the mark.
func (rs Runs) With(mark Position, r Run) Runs {
	rs = rs.Ended(mark)
	if len(rs) > 0 && r.Height == 0 && rs[len(rs)-1].Height == 0 {
		return rs
	}
	return append(rs.room(1), r)
}

// room returns runs to which n can be added. Of too many the oldest are forgotten that tell only places.
func (rs Runs) room(n int) Runs {
	for len(rs)+n > maxRuns {
		i := max(slices.IndexFunc(rs, func(r Run) bool { return !rs.isLeft(r) && !r.isName() }), 0)
		rs = slices.Delete(slices.Clone(rs), i, i+1)
	}
	return slices.Clip(rs)
}

// Next returns runs with the position of the ad that follows the one at from.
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
	if place.Height == 1 { // from is not in the run
		place = Place{}
	}
	return rs.With(from, Run{Pos: to, Place: place})
}

// Before returns the runs below pos, which is at or below the mark.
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

// leftBranch is the chain of positions whose ads the publisher's chain no longer has. Their
// height is 0, so that earlier releases take their places for unknown. A name of these ads, which is the
// same in all stores that have their content, is the chain of the run behind, of one position that no ad has.
var leftBranch = ChainID{1}

func (r Run) isName() bool { return r.Height == 0 && r.Chain != ChainID{} && r.Chain != leftBranch }

// LeftNames names the branches that the chain has left. The zero ChainID is a branch without a name.
func (rs Runs) LeftNames() (names []ChainID) {
	for n, r := range rs {
		if !rs.isLeft(r) {
			continue
		}
		if names = append(names, ChainID{}); n+1 < len(rs) && rs[n+1].isName() {
			names[len(names)-1] = rs[n+1].Chain
		}
	}
	return names
}

// joined makes one name of several; zero if one of them is zero.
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

// Leave returns runs in which the positions above pos, up to last, are those of a branch that
// the chain has left for an ad at next. name: what the branch has; zero if some of it may not be here.
func (rs Runs) Leave(pos, last, next Position, name ChainID) Runs {
	kept := rs.Before(pos+1, last)
	if pos >= last {
		return kept
	}
	left := append(kept.room(2), Run{Pos: pos + 1, end: last, Place: Place{Chain: leftBranch}})
	if name = joined(append(rs[len(kept):].LeftNames(), name)); name != (ChainID{}) && last+1 < next { // there is room for it
		left = append(left, Run{Pos: last + 1, end: last + 1, Place: Place{Chain: name}})
	}
	return left
}

// maxLeftParts bounds the parts that WithLeft tells apart.
const maxLeftParts = 64

// WithLeft returns runs that tell of more ads which the chain no longer has, without their positions. Their
// runs begin with position 1, which no ad has.
func (rs Runs) WithLeft(names []ChainID) Runs {
	known, n := rs.LeftNames(), 0
	names = slices.DeleteFunc(slices.Clone(names), func(c ChainID) bool { return slices.Contains(known, c) })
	if len(names) == 0 {
		return rs
	}
	for n < len(rs) && rs[n].Pos == Position(n+1) && rs[n].end == rs[n].Pos {
		n++
	}
	if names = append(rs[:n].LeftNames(), names...); len(names) > maxLeftParts {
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

// LeftTo returns the newest position of an ad that the publisher's chain no longer has: on a branch that it
// left, or in a chain that it had before. 0: there is none.
func (rs Runs) LeftTo() (pos Position) {
	for _, r := range rs {
		if rs.isLeft(r) {
			pos = max(r.end, r.Pos)
		}
	}
	return pos
}

// ForgetLeft returns runs without the left branches that end at or below a position.
func (rs Runs) ForgetLeft(to Position) Runs {
	out, forget := slices.Clone(rs), false
	for i, r := range rs {
		if forget = rs.isLeft(r) && r.end <= to || forget && r.isName(); forget {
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

// LeftAmong tells whether ads of a left branch are between first and last; true if their positions are not known.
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

// ChainOf names the chain of a publisher that begins with an ad, or the part of a chain after one ad, up to and with
// another.
func ChainOf(pub peer.ID, ads ...cid.Cid) (c ChainID) {
	h := sha256.New()
	h.Write(AppendPart([]byte("signpost chain\x00"), pub))
	for _, ad := range ads {
		h.Write(ad.Bytes())
	}
	copy(c[:], h.Sum(nil))
	return c
}
