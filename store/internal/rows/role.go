package rows

import (
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Role is the store's responsibility for a publisher.
type Role uint8

const (
	// RoleOwner means that the store ingests the publisher's new content.
	RoleOwner Role = iota + 1
	// RoleHolder means that the store has handed the publisher off to another indexer. The store keeps the existing
	// content and still applies removals and updates, but Put fails.
	RoleHolder
	// RoleLeft means that the publisher was unassigned. The store keeps its content but no longer tracks its
	// chain.
	RoleLeft
)

// Range is a part of a publisher's chain, from the ad Range.From (exclusive) to the ad Range.To (inclusive). If From is
// undefined, the range starts at the first ad. If To is undefined, the range is open and grows with the chain.
type Range struct{ From, To cid.Cid }

// adjoins reports whether the next range starts exactly where the range r ends.
func (r Range) adjoins(next Range) bool { return r.To.Defined() && r.To.Equals(next.From) }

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

// StandOf returns the checkpoint to report for a publisher, which is normally Progress.Mark. While skipped ads are waiting to be
// reprocessed, it is the ad just before the skipped ads.
func StandOf(w Progress, r Requests) Stand {
	if r.Skipped != nil && r.Skipped.Floor.Pos < w.Mark.Pos {
		return r.Skipped.Floor
	}
	return Stand{Ad: w.Mark.Ad, Pos: w.Mark.Pos, Height: w.Height}
}

// Lack lists ads whose content is missing from the store's ranges. Only the publisher's previous owner has that
// content. The store never writes this type, but may find one in an existing data directory; see roles.FetchLacking.
type Lack struct {
	From peer.ID
	Ads  []cid.Cid
}

// maxRanges is a soft limit on the number of a publisher's ranges. If the limit is exceeded, the oldest two adjoining ranges are
// combined. If no ranges adjoin, the list keeps growing until the assigner tells the store to drop the empty ranges.
const maxRanges = 256

// Assignment is the row that holds the store's role and ranges for a publisher. The publisher's ID is stored in
// the key.
type Assignment struct {
	Publisher peer.ID
	Continued peer.ID // the indexer from which the publisher was last taken over
	Time      time.Time
	Role      Role
	Ranges    []Range // oldest first; immutable
	// Tail is the position at which the newest adjoining ranges (see Assignment.Run) start, that is, the position of the ad Run()[0].From.
	// It is 0 if those ranges start at the first ad of the chain, or if the position is unknown. The field is unrelated to the "tail" of
	// ads beyond the checkpoint.
	Tail Position

	// Stop is the reported checkpoint at which the store handed the publisher off. It is zero if the publisher is not handed off.
	Stop Stand
	// Above records that the store had applied ads beyond its checkpoint when a handoff or a freeze stopped ingestion. It is empty if
	// there were no such ads. Otherwise, Above[0] is any one of them, and Above[1] is the newest, which may be the same ad. Older releases
	// stored only Above[0].
	Above []cid.Cid
	// Lacks is obsolete. Older releases used it to list content that is missing from Ranges. Opening the store migrates and clears it; see
	// roles/lacks.go.
	Lacks []Lack

	// Claimed is true if Spans includes all content that the store had beyond its checkpoint when ingestion stopped. Claimed has no
	// meaning if the field Above is empty.
	Claimed bool
	// InPlace is true if the content of each ad in Ranges is stored at that ad's own position, except in the intervals that Merges lists.
	// It is false if a copy may have stored content at other positions. In that case, only the ads whose height is known are certain to
	// have their content at their own positions.
	InPlace bool

	// These fields are immutable; see span.go.
	Merges []Merge
	Spans  []Span
	Loans  []Loan
	Fill   *Fill // nil unless Requests.Fill asks for one range
}

func (*Assignment) prefix() byte { return PrefixAssignment }

func (w *Assignment) fields(c *codec) {
	text(c, &w.Continued, MaxPeerBytes)
	c.time(&w.Time)
	c.byte((*byte)(&w.Role))
	c.require(RoleOwner <= w.Role && w.Role <= RoleLeft)
	c.pos(&w.Tail)
	w.Stop.fields(c)
	c.cids(&w.Above)
	for i := range listItems(c, &w.Ranges) {
		w.Ranges[i].fields(c)
	}
	for i := range listItems(c, &w.Lacks) {
		text(c, &w.Lacks[i].From, MaxPeerBytes)
		c.cids(&w.Lacks[i].Ads)
	}
	w.spanFields(c)
}

// Open reports whether the last range is open, so that it grows with the chain.
func (a Assignment) Open() bool {
	n := len(a.Ranges)
	return n > 0 && !a.Ranges[n-1].To.Defined()
}

// Run returns the newest ranges that adjoin each other. Together they are the newest contiguous part of the chain that
// the store has.
func (a Assignment) Run() []Range {
	n := max(len(a.Ranges)-1, 0)
	for n > 0 && a.Ranges[n-1].adjoins(a.Ranges[n]) {
		n--
	}
	return a.Ranges[n:]
}

// Whole reports whether the store has the chain without gaps, from its first ad to the end of the last range.
func (a Assignment) Whole() bool {
	run := a.Run()
	return len(run) > 0 && !run[0].From.Defined()
}

// WithRange returns a copy of the assignment with the range r appended. fromPos is the position of the ad r.From.
func (a Assignment) WithRange(r Range, fromPos Position) Assignment {
	if n := len(a.Ranges); n == 0 || !a.Ranges[n-1].adjoins(r) {
		a.Tail = fromPos
	}
	a.Ranges = append(slices.Clone(a.Ranges), r)
	if len(a.Ranges) <= maxRanges {
		return a
	}
	for n := 1; n < len(a.Ranges); n++ {
		if a.Ranges[n-1].adjoins(a.Ranges[n]) {
			a.Ranges[n].From = a.Ranges[n-1].From
			a.Ranges = slices.Delete(a.Ranges, n-1, n)
			break
		}
	}
	return a
}

// Ended returns a copy of the assignment whose last range ends at the given ad. If this makes the range empty, the
// range is dropped. If the last range already has an end, the assignment is returned unchanged.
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
	if n == 0 || !a.Ranges[n-1].adjoins(last) {
		a.Tail = 0
	}
	a.Ranges = a.Ranges[:n:n]
	return a
}

// Filled returns a copy of the assignment whose newest adjoining ranges are extended backward, so that they start after the given ad. If
// that ad is undefined, the extended ranges start at the first ad of the chain, and replace all older ranges. If the ad is defined, the
// caller must set Assignment.Tail to the ad's position.
func (a Assignment) Filled(from cid.Cid) Assignment {
	n := len(a.Ranges) - len(a.Run())
	top := a.Ranges[n].From
	a.Ranges = slices.Clone(a.Ranges)
	switch {
	case len(a.Ranges) >= maxRanges:
		a.Ranges[n].From = from
	case top.Defined():
		a.Ranges = slices.Insert(a.Ranges, n, Range{From: from, To: top})
	}
	a.Tail = 0
	if !from.Defined() {
		a.Ranges = a.Ranges[n:]
	}
	return a
}
