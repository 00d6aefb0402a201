package rows

import (
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Role is what this store is to a publisher.
type Role uint8

const (
	// RoleOwner takes new content.
	RoleOwner Role = iota + 1
	// RoleHolder keeps its content: Put refuses, removals and updates go on.
	RoleHolder
	// RoleLeft: the store does not follow the publisher any more, and keeps its content.
	RoleLeft
)

// Range is a part of a publisher's chain: the ads after From, up to and with
// To. From undefined: from the genesis on. To undefined: up to the newest, and
// growing.
type Range struct{ From, To cid.Cid }

// before tells whether next begins where r ends.
func (r Range) before(next Range) bool { return r.To.Defined() && r.To.Equals(next.From) }

// Stand is an ad with nothing undone at or below it. Height counts the ads up to there.
type Stand struct {
	Ad     cid.Cid // undefined: none
	Pos    Position
	Height uint64
}

func (s *Stand) fields(c *codec) {
	c.cid(&s.Ad)
	c.pos(&s.Pos)
	c.uvarint(&s.Height)
	c.need(s.Ad.Defined() == (s.Pos != 0))
}

// StandOf is the newest ad of a publisher below which no ad is missing: its mark, or the floor of
// the ads that were skipped and are still to be applied.
func StandOf(w Progress, r Revisit) Stand {
	if r.Skipped && r.Floor.Pos < w.Mark.Pos {
		return r.Floor
	}
	return Stand{Ad: w.Mark.Ad, Pos: w.Mark.Pos, Height: w.Height}
}

// Lack names ads within the ranges whose content only the publisher's previous
// owner has. Only commit 50c7eec left such content there: see roles.FetchLacking.
type Lack struct {
	From peer.ID
	Ads  []cid.Cid
}

// maxRanges bounds the ranges of a publisher. Beyond it the two oldest that make
// one stretch are joined; if none do, the oldest is forgotten.
const maxRanges = 256

// Assignment is a publisher that the store owns, holds or has left. The publisher
// is in the key.
type Assignment struct {
	Publisher peer.ID
	Continued peer.ID // the indexer from which the publisher was taken over last
	Time      time.Time
	Role      Role
	Ranges    []Range  // the oldest first; replaced, never edited
	Tail      Position // of the last run's From here; 0: the genesis, or not known
	Stop      Stand    // where the publisher was closed; zero if it is open
	// Above names ads above Stop whose content the store has, or of an owner above the mark
	// of the freeze. One ad stands for all.
	Above []cid.Cid
	Lacks []Lack // within the ranges; none when the store is open
}

func (*Assignment) prefix() byte { return PrefixAssignment }

func (w *Assignment) fields(c *codec) {
	text(c, &w.Continued, MaxPeerBytes)
	c.time(&w.Time)
	c.byte((*byte)(&w.Role))
	c.need(RoleOwner <= w.Role && w.Role <= RoleLeft)
	c.pos(&w.Tail)
	w.Stop.fields(c)
	c.cids(&w.Above)
	for i := range items(c, &w.Ranges) {
		c.cid(&w.Ranges[i].From)
		c.cid(&w.Ranges[i].To)
	}
	for i := range items(c, &w.Lacks) {
		text(c, &w.Lacks[i].From, MaxPeerBytes)
		c.cids(&w.Lacks[i].Ads)
	}
}

// Open tells whether the last range grows.
func (a Assignment) Open() bool {
	n := len(a.Ranges)
	return n > 0 && !a.Ranges[n-1].To.Defined()
}

// Run are the ranges at the end that make one stretch of the chain.
func (a Assignment) Run() []Range {
	n := max(len(a.Ranges)-1, 0)
	for n > 0 && a.Ranges[n-1].before(a.Ranges[n]) {
		n--
	}
	return a.Ranges[n:]
}

// Whole tells whether all of the chain is held.
func (a Assignment) Whole() bool {
	run := a.Run()
	return len(run) > 0 && !run[0].From.Defined()
}

// WithRange is the assignment with another range at the end, which begins at a
// position.
func (a Assignment) WithRange(r Range, from Position) Assignment {
	if n := len(a.Ranges); n == 0 || !a.Ranges[n-1].before(r) {
		a.Tail = from
	}
	a.Ranges = append(slices.Clone(a.Ranges), r)
	if len(a.Ranges) <= maxRanges {
		return a
	}
	drop, n := 0, 1
	for n < len(a.Ranges) && !a.Ranges[n-1].before(a.Ranges[n]) {
		n++
	}
	if n < len(a.Ranges) {
		a.Ranges[n].From, drop = a.Ranges[n-1].From, n-1
	}
	a.Ranges = slices.Delete(a.Ranges, drop, drop+1)
	return a
}

// Ended returns the assignment with its last range ended at an ad, and without that
// range if the range is empty.
func (a Assignment) Ended(at Stand) Assignment {
	if !a.Open() {
		return a
	}
	n := len(a.Ranges) - 1
	last := a.Ranges[n]
	if at.Ad.Defined() && !at.Ad.Equals(last.From) {
		a.Ranges = append(a.Ranges[:n:n], Range{From: last.From, To: at.Ad})
		return a
	}
	if n == 0 || !a.Ranges[n-1].before(last) {
		a.Tail = 0
	}
	a.Ranges = a.Ranges[:n:n]
	return a
}

// Filled returns the assignment after a backfill: its last run begins after an ad, or with the first
// of the chain if from is undefined. The caller sets Tail if from is defined.
func (a Assignment) Filled(from cid.Cid) Assignment {
	n := len(a.Ranges) - len(a.Run())
	top := a.Ranges[n].From
	switch a.Ranges = slices.Clone(a.Ranges); {
	case len(a.Ranges) == maxRanges:
		a.Ranges[n].From = from
	case top.Defined():
		a.Ranges = slices.Insert(a.Ranges, n, Range{From: from, To: top})
	}
	if a.Tail = 0; !from.Defined() {
		a.Ranges = a.Ranges[n:]
	}
	return a
}
