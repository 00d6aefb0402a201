package rows

import "github.com/libp2p/go-libp2p/core/peer"

// Seen is the history that a row of formats 8 to 10 kept for one publisher. It is only decoded, and the conversion deletes it.
type Seen struct {
	Publisher     peer.ID
	Last, Removed Position
}

// SeenList is such a history for all publishers.
type SeenList []Seen

func (ss *SeenList) fields(c *codec) {
	for i := range listItems(c, ss) {
		s := &(*ss)[i]
		text(c, &s.Publisher, MaxPeerBytes)
		c.pos(&s.Last)
		c.pos(&s.Removed)
		c.require(s.Removed <= s.Last)
	}
}

// Register identifies the publisher that has written a value. Pos is the time of the log entry. In formats 8 to 10, it was
// the position of the advertisement.
type Register struct {
	Publisher peer.ID
	Pos       Position
	SeenList  SeenList
}

func (g *Register) fields(c *codec) {
	text(c, &g.Publisher, MaxPeerBytes)
	c.pos(&g.Pos)
	c.require(g.Publisher != "" || g.Pos == 0)
	g.SeenList.fields(c)
}
