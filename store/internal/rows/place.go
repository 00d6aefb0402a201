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

// At returns the place (chain ID and height) of the ad at pos, which must be at or below the checkpoint. It returns the zero Place if the
// place is unknown.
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

// HasLeft reports whether the ad at pos appears to be on an abandoned branch. mark is the position of the checkpoint.
//
// A fork erases the heights of the abandoned ads, so an ad counts as abandoned if its height is unknown although the checkpoint's height
// is known. There is one exception. Once rs has maxRuns elements, its oldest Runs are dropped to make room, which also erases heights. If
// rs is full, an ad below its first Run therefore does not count as abandoned.
func (rs Runs) HasLeft(pos, mark Position) bool {
	mayBeDropped := len(rs) >= maxRuns && pos < rs[0].Pos
	return !mayBeDropped && rs.At(pos).Height == 0 && rs.At(mark).Height > 0
}

// Ended returns rs with its last Run closed at the given position, which must be that of the publisher's checkpoint. If the last Run is
// already closed, rs is returned unchanged.
func (rs Runs) Ended(mark Position) Runs {
	n := len(rs)
	if n == 0 || rs[n-1].lastPos != 0 {
		return rs
	}
	rs = slices.Clone(rs)
	rs[n-1].lastPos = mark
	return rs
}

// With returns rs with r appended. It first closes the last Run at mark, the position of the checkpoint; see Ended. r must cover a single
// position beyond the checkpoint. If both r and the last Run have unknown heights, With only closes the last Run, and does not append r.
func (rs Runs) With(mark Position, r Run) Runs {
	rs = rs.Ended(mark)
	if len(rs) > 0 && r.Height == 0 && rs[len(rs)-1].Height == 0 {
		return rs
	}
	return append(rs.makeRoom(1), r)
}

// WithPlace returns rs with the chain ID and height of the ad at pos recorded. That ad must be older than all other ads whose height is
// known. Any height that was recorded for pos earlier is deleted, even if the new height is unknown.
func (rs Runs) WithPlace(pos Position, place Place) Runs {
	rs = slices.DeleteFunc(slices.Clone(rs), func(r Run) bool { return r.Pos == pos && r.lastPos == pos && r.Height > 0 })
	n, _ := slices.BinarySearchFunc(rs, pos+1, func(r Run, pos Position) int { return cmp.Compare(r.Pos, pos) })
	isTaken := n > 0 && (rs[n-1].lastPos == 0 || rs[n-1].lastPos >= pos)
	isPlausible := 0 < place.Height && place.Height <= uint64(MaxPosition)/2
	if isTaken || !isPlausible || n == len(rs) || len(rs) >= maxRuns {
		return rs
	}
	return slices.Insert(rs, n, Run{Pos: pos, lastPos: pos, Place: place})
}

// NextOnChain returns the first position above pos at which a Run of the current branch starts, or MaxPosition.
func (rs Runs) NextOnChain(pos Position) Position {
	for _, r := range rs {
		if r.Pos > pos && !rs.isAbandoned(r) && !r.isName() {
			return r.Pos
		}
	}
	return MaxPosition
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

// Before returns rs truncated to the positions below pos. markPos is the position of the publisher's checkpoint. If the last remaining
// Run is still growing, it is closed at markPos or pos-1, whichever is lower.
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
