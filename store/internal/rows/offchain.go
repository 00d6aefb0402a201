package rows

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/signpost-index/signpost/internal/content/offchain"
)

// This file records in Runs which content is off-chain, and the names by which stores identify that content. In identifiers, "Left" means
// off-chain: the ads have left the publisher's chain.

// abandonedBranch is a special ChainID. A Run with this ID covers ads that are no longer in the publisher's chain. Its Height is 0, so
// that earlier releases treat the heights of these ads as unknown.
//
// An abandoned branch may have a name, which is the same in all stores that have the branch's content. A Run has no field for a name, so
// the name is stored as the ChainID of an extra Run. That Run follows the branch's Run, and covers one unused position. For example, a
// named branch at the positions 5 to 8 consists of two Runs:
//
//	positions 5 to 8   Chain: abandonedBranch
//	position 9         Chain: the branch's name
var abandonedBranch = ChainID{1}

// IsUnserved reports whether c is the name of unserved ads: ads that count as off-chain content because another store could not fetch
// them. Such a name must not be passed on with a copy of a range. The positions of the ads are not recorded, so it is unknown whether the
// range includes them.
func (c ChainID) IsUnserved() bool { return offchain.IsUnserved(c) }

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

// Named returns rs with a name from newName for each abandoned branch that has none. A name needs a position of its own, which is either
// the position after the branch or the branch's last position. A branch therefore stays unnamed if it has only one position, and the
// position after it is in use.
func (rs Runs) Named(newName func() ChainID) Runs {
	named := make(Runs, 0, len(rs)+1)
	for n := 0; n < len(rs); n++ {
		r := rs[n]
		var next Run
		if n+1 < len(rs) {
			next = rs[n+1]
		}
		if !rs.isAbandoned(r) || next.isName() {
			named = append(named, r)
			continue
		}
		namePos := r.lastPos + 1
		switch {
		case next == Run{Pos: namePos, lastPos: namePos}:
			n++ // the name replaces this empty Run
		case next.Pos != namePos: // the position is unused
		case r.lastPos > r.Pos:
			// The position after the branch is in use, so store the name at the branch's last position. That is safe, because LeftAmong
			// still counts the position of a name as belonging to the branch.
			namePos = r.lastPos
		default:
			named = append(named, r)
			continue
		}
		named = append(named,
			Run{Pos: r.Pos, lastPos: namePos - 1, Place: Place{Chain: abandonedBranch}},
			Run{Pos: namePos, lastPos: namePos, Place: Place{Chain: newName()}})
	}
	return named.makeRoom(0)
}

// Unnamed returns rs without the name of the abandoned branch that contains pos. It returns false if there is no such
// name.
func (rs Runs) Unnamed(pos Position) (Runs, bool) {
	n, found := slices.BinarySearchFunc(rs, pos, func(r Run, pos Position) int { return cmp.Compare(r.Pos, pos) })
	if found && !rs[n].isName() {
		n++
	}
	// A name directly follows its branch, so only the next Run can be the name of a branch that contains pos.
	if n == len(rs) || !rs[n].isName() {
		return rs, false
	}
	rs = slices.Clone(rs)
	rs[n].Chain = ChainID{}
	return rs, true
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
//
// The branch can enclose older abandoned branches, and its name then covers their content too. The names of the enclosed branches are
// kept as well, because a replica that has not seen this fork still reports those names.
func (rs Runs) Leave(forkPos, lastPos, nextPos Position, branchName ChainID) Runs {
	kept := rs.Before(forkPos+1, lastPos)
	if forkPos >= lastPos {
		return kept
	}
	enclosed := rs[len(kept):].LeftNames()
	return kept.withBranch(forkPos, lastPos, nextPos, joinNames(append(enclosed, branchName)), enclosed)
}

// LeaveRanges is like Leave for a branch whose content consists of the ranges with the given names. fits is false if there is no room
// to record all of the names.
func (rs Runs) LeaveRanges(forkPos, lastPos, nextPos Position, names []ChainID) (_ Runs, fits bool) {
	kept := rs.Before(forkPos+1, lastPos)
	keptNames := kept.LeftNames()
	enclosed := slices.DeleteFunc(rs.LeftNames(), func(name ChainID) bool { return slices.Contains(keptNames, name) })
	names = slices.Concat(names, enclosed)
	switch {
	case len(names) == 0:
		return kept, true
	case forkPos >= lastPos, len(names) > maxBranchNames, lastPos+2*Position(len(names)) >= nextPos:
		return rs, false
	}
	return kept.withBranch(forkPos, lastPos, nextPos, names[0], names[1:]), true
}

// withBranch appends an abandoned branch with the positions in (forkPos, lastPos], followed by its name and the names of the branches
// that it encloses. Each name is stored in an extra Run, at an unused position between lastPos and nextPos. A name is omitted if no such
// position remains.
func (rs Runs) withBranch(forkPos, lastPos, nextPos Position, branchName ChainID, enclosed []ChainID) Runs {
	left := append(rs.makeRoom(2), Run{Pos: forkPos + 1, lastPos: lastPos, Place: Place{Chain: abandonedBranch}})
	if branchName != (ChainID{}) && lastPos+1 < nextPos {
		left = append(left, Run{Pos: lastPos + 1, lastPos: lastPos + 1, Place: Place{Chain: branchName}})
	}
	pos := lastPos + 2
	for _, name := range enclosed[:min(len(enclosed), maxBranchNames)] {
		if name != (ChainID{}) && pos+1 < nextPos {
			left = append(left.makeRoom(2),
				Run{Pos: pos, lastPos: pos, Place: Place{Chain: abandonedBranch}},
				Run{Pos: pos + 1, lastPos: pos + 1, Place: Place{Chain: name}})
			pos += 2
		}
	}
	return left
}

// maxBranchNames limits the number of branch names that Leave keeps, and that WithLeft stores. If there are more, WithLeft
// combines them into one name.
const maxBranchNames = 64

// WithLeft returns rs with an abandoned branch added for each name. It is for branches whose real positions are
// unknown. They are stored at the lowest positions, starting at 1, which are never assigned to ads.
func (rs Runs) WithLeft(names []ChainID) Runs {
	n := rs.countUnplaced()
	known, added := rs.LeftNames(), rs[:n].LeftNames()
	names = slices.DeleteFunc(slices.Clone(names), func(c ChainID) bool {
		// Omit the names that rs already lists. The zero name stands for any unnamed branch, so two zero names need not mean the same
		// content. It is omitted only if an earlier call of WithLeft has added it, and not if it belongs to a branch with real positions,
		// whose content is different.
		return slices.Contains(added, c) || c != ChainID{} && slices.Contains(known, c)
	})
	if len(names) == 0 {
		return rs
	}
	names = append(added, names...)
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
	rest, firstFree := slices.Clone(rs[n:]), Position(len(left)+1)
	if len(rest) > 0 && rest[0].Pos < firstFree {
		if rest[0].Height > 0 || rest[0].lastPos < firstFree {
			return rs
		}
		// The Runs that store the added names occupy the positions below firstFree. If a whole chain was abandoned, its Run also starts
		// at position 1, so move its start above them.
		rest[0].Pos = firstFree
	}
	return append(left, rest.makeRoom(len(left))...)
}

// countUnplaced returns the number of Runs at the start of rs that WithLeft has added.
func (rs Runs) countUnplaced() (n int) {
	for n < len(rs) && rs[n].Pos == Position(n+1) && rs[n].lastPos == rs[n].Pos {
		n++
	}
	return n
}

// Locating returns the part of rs that a caller needs in order to find all off-chain content with the given name. If that content is known
// to be at the positions of a real branch, the result omits the branches that WithLeft has added, because those have no real positions and
// could be anywhere in the chain. Otherwise, the result is all of rs.
func (rs Runs) Locating(name ChainID) Runs {
	n := rs.countUnplaced()
	placed := rs[n:]
	if slices.Contains(rs[:n].LeftNames(), name) || len(placed) == 0 {
		return rs
	}
	if placed[0].Pos == Position(n+1) { // WithLeft has moved the start of an abandoned chain
		return rs
	}
	return placed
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

// BranchEnd returns the last position of the abandoned branch that contains pos, or MaxPosition if there is none.
func (rs Runs) BranchEnd(pos Position) Position {
	for _, r := range rs {
		if rs.isAbandoned(r) && r.Pos <= pos && pos <= r.lastPos {
			return r.lastPos
		}
	}
	return MaxPosition
}

// WasBypassed reports whether pos is on a branch that the publisher abandoned before the checkpoint had reached the branch's last ad. The
// ancestors of the ad at pos may then be unread, or have higher positions than the ad.
//
// The store does not record exactly where such a branch ends, and instead extends the branch's Run up to the start of the new branch.
// WasBypassed therefore checks that the two Runs are adjacent, apart from one position that may hold the old branch's name.
func (rs Runs) WasBypassed(pos Position) bool {
	return slices.ContainsFunc(rs, func(r Run) bool {
		return rs.isAbandoned(r) && r.Pos <= pos && pos <= r.lastPos && rs.NextOnChain(pos) <= r.lastPos+2
	})
}

// LeftAmong reports whether an abandoned branch overlaps the range of positions [first, last]. A branch whose positions are unknown is
// assumed to overlap. The position directly after a branch counts as part of the branch, because Named may have shortened the branch by
// one position to store its name.
func (rs Runs) LeftAmong(first, last Position) bool {
	return slices.ContainsFunc(rs, func(r Run) bool {
		return rs.isAbandoned(r) && (r.Pos == 1 || r.Pos <= last && (r.lastPos == 0 || first <= r.lastPos+1))
	})
}
