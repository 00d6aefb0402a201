package rows

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Seen is what a row remembers of one publisher: Last is the newest position that touched the
// row, and Removed the newest that a removal has reached. Ads of the publisher at or below
// Removed have no effect any more. Removed ≤ Last.
type Seen struct {
	Publisher     peer.ID
	Last, Removed Position
}

// SeenList has at most one entry a publisher. An entry that the mark has passed says
// nothing new, and is dropped when the row is next written.
type SeenList []Seen

// Of returns the entry of a publisher, with zero positions if there is none.
func (ss SeenList) Of(p peer.ID) Seen {
	for _, s := range ss {
		if s.Publisher == p {
			return s
		}
	}
	return Seen{Publisher: p}
}

// Set replaces the entry of a publisher.
func (ss *SeenList) Set(s Seen) {
	for i := range *ss {
		if (*ss)[i].Publisher == s.Publisher {
			(*ss)[i] = s
			return
		}
	}
	*ss = append(*ss, s)
}

func (ss *SeenList) fields(c *codec) {
	for i := range items(c, ss) {
		s := &(*ss)[i]
		text(c, &s.Publisher, MaxPeerBytes)
		c.pos(&s.Last)
		c.pos(&s.Removed)
		c.need(s.Removed <= s.Last)
	}
}

// Register says which ad wrote a value, and which may. Of a publisher's ads the newest
// wins, and between publishers the one applied last. Publisher and Pos name the ad that
// wrote the value; Pos 0 with a publisher: it came by handoff.
//
// So any order of work within a publisher ends as oldest to newest would: an ad older
// than that publisher's newest does not write.
type Register struct {
	Publisher peer.ID
	Pos       Position
	SeenList  SeenList
}

// Accepts decides whether an ad may write the value. again: the ad is at or below the
// mark, so it is applied a second time, and must not replace what other publishers
// wrote since.
func (g *Register) Accepts(p peer.ID, pos Position, again bool) bool {
	if g.Publisher == p && pos < g.Pos {
		return false
	}
	if again {
		return g.Publisher == p || g.Publisher == ""
	}
	return pos >= g.SeenList.Of(p).Last
}

// Note remembers that an ad touched the register, whether or not it wrote the value.
func (g *Register) Note(p peer.ID, pos Position) {
	s := g.SeenList.Of(p)
	s.Last = max(s.Last, pos)
	g.SeenList.Set(s)
}

// Prune drops the entries that the marks have passed.
func (g *Register) Prune(markOf func(peer.ID) Position) {
	g.SeenList = slices.DeleteFunc(g.SeenList, func(s Seen) bool { return s.Last <= markOf(s.Publisher) })
}

func (g *Register) fields(c *codec) {
	text(c, &g.Publisher, MaxPeerBytes)
	c.pos(&g.Pos)
	c.need(g.Publisher != "" || g.Pos == 0)
	g.SeenList.fields(c)
}
