package rows

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Seen is the history that a row keeps for one publisher, so that ads can be applied out of order. Last is the position
// of the newest ad that was applied to the row. Removed is the position up to which a removal has canceled the
// publisher's ads: ads at or below it no longer have any effect. Removed ≤ Last.
type Seen struct {
	Publisher     peer.ID
	Last, Removed Position
}

// SeenList is a row's history of ads, with at most one entry per publisher. An entry is needed only while older ads can still arrive. Once
// the publisher's checkpoint has reached Seen.Last, the entry is dropped the next time the row is written.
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

// Set adds or replaces the entry for s.Publisher.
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
	for i := range listItems(c, ss) {
		s := &(*ss)[i]
		text(c, &s.Publisher, MaxPeerBytes)
		c.pos(&s.Last)
		c.pos(&s.Removed)
		c.require(s.Removed <= s.Last)
	}
}

// Register decides which ads may overwrite a value. Among the ads of one publisher, the newest wins. Between
// publishers, the ad that is applied last wins. An ad never overwrites the value if a newer ad of the same publisher
// has already been applied to the register, so a publisher's ads can be applied in any order with the same result.
//
// Publisher and Pos identify the ad that wrote the current value. If Publisher is set and Pos is 0, the value
// was received in a handoff.
type Register struct {
	Publisher peer.ID
	Pos       Position
	SeenList  SeenList
}

// Accepts reports whether publisher p's ad at pos may overwrite the value. Set reprocessing to true if the ad is at or below the
// checkpoint, and so is being applied a second time. Such an ad must not overwrite what other publishers have written since.
func (g *Register) Accepts(p peer.ID, pos Position, reprocessing bool) bool {
	if g.Publisher == p && pos < g.Pos {
		return false
	}
	if reprocessing {
		return g.Publisher == p || g.Publisher == ""
	}
	return pos >= g.SeenList.Of(p).Last
}

// Note records that an ad was applied to the register, whether or not the ad overwrote the value.
func (g *Register) Note(p peer.ID, pos Position) {
	s := g.SeenList.Of(p)
	s.Last = max(s.Last, pos)
	g.SeenList.Set(s)
}

// Prune drops the SeenList entries that are at or below their publisher's checkpoint.
func (g *Register) Prune(markOf func(peer.ID) Position) {
	g.SeenList = slices.DeleteFunc(g.SeenList, func(s Seen) bool { return s.Last <= markOf(s.Publisher) })
}

func (g *Register) fields(c *codec) {
	text(c, &g.Publisher, MaxPeerBytes)
	c.pos(&g.Pos)
	c.require(g.Publisher != "" || g.Pos == 0)
	g.SeenList.fields(c)
}
