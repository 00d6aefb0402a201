package rows

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Role is the store's responsibility for a publisher.
type Role uint8

const (
	// RoleOwner means that the store ingests the publisher's new content.
	RoleOwner Role = iota + 1
	// RoleHolder means that the store keeps some of the publisher's content and applies removals and updates, but ingests no new content.
	RoleHolder
	// RoleLeft means that the publisher was unassigned. The store keeps its content but no longer tracks its
	// chain.
	RoleLeft
)

// Stand is a checkpoint in a publisher's chain, as the store reports it. That ad and all older ads have been processed. Height is the
// number of these ads.
type Stand struct {
	Ad     cid.Cid // undefined if there is no checkpoint yet
	Pos    Position
	Height uint64
}

func (s *Stand) fields(c *codec) {
	c.cid(&s.Ad)
	c.pos(&s.Pos)
	c.uvarint(&s.Height)
	c.require(s.Ad.Defined() == (s.Pos != 0))
}

// Assignment is the row that holds the store's role for a publisher. The publisher's ID is stored in the key.
type Assignment struct {
	Publisher peer.ID
	Continued peer.ID   // the indexer from which the publisher was last taken over
	Time      time.Time // when the role last changed
	Role      Role
	// Stop is the checkpoint at which the store handed the publisher off to an indexer that cannot follow its log. It is zero otherwise.
	Stop Stand
	Old  OldRanges // zero once the store has been converted
}

func (*Assignment) prefix() byte { return PrefixAssignment }

func (w *Assignment) fields(c *codec) {
	text(c, &w.Continued, MaxPeerBytes)
	c.time(&w.Time)
	c.byte((*byte)(&w.Role))
	c.require(RoleOwner <= w.Role && w.Role <= RoleLeft)
	c.pos(&w.Old.tail)
	w.Stop.fields(c)
	c.rest(&w.Old.encoded)
}

// HasRole reports whether the store is an owner or a holder of the publisher.
func (w Assignment) HasRole() bool { return w.Role == RoleOwner || w.Role == RoleHolder }
