// Package plan decides which indexers keep each publisher's log and segments. [Decide] takes a [View], which holds what the indexers
// reported and what the operator requested, and returns the steps, copies and drops that the assigner should order.
//
// # Goals
//
// Every publisher should have the configured number of owners, which keep its log and store its new content. Each of its segments should
// have the same number of replicas, in different zones if the pool has them. Load should be spread so that the disks of the pool fill up at
// about the same time. The planner meets these goals with few steps, and avoids moving content that is already stored.
//
// # Design
//
// The planner keeps no state between plans, so the assigner recovers from a failed step or a restart by planning again. [Decide] indexes
// the View (type tally), and then runs these phases:
//
//  1. Release the publishers that have expired (expiry.go), or that never had an advertisement.
//  2. Plan for the members that cannot copy, such as storetheindex (foreign.go).
//  3. Let package placement choose the owners, copies and drops. policy.go gives it the operator's settings and the load (load.go).
//  4. Move publishers to even out the load (balance.go).
//
// # Invariants
//
//   - The package is pure: it calls no indexer, reads no clock, and does not modify the View.
//   - The result does not depend on the order of the lists in the View.
//   - Only foreign.go knows of advertisements and heights. The rest compares the numbers in segment.Report.
//   - An unreachable indexer keeps its roles until it is lost, so a short outage does not move its publishers.
package plan

import (
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// View is the input of Decide: what the indexers reported and what the operator requested. The order of its lists is
// irrelevant, and Decide does not modify them.
type View struct {
	// Indexers are the pool members whose state is known. The state comes from the last poll, or from the pool map, a
	// snapshot of all roles that is stored at the indexers. IDs are unique.
	Indexers []Indexer
	// Wanted lists the publishers that have been announced. It may omit publishers that an indexer already has, because
	// the plan always covers those.
	Wanted []peer.ID
	// Busy lists the publishers with steps in progress. The plan has no steps for them.
	Busy []peer.ID
	// Bound lists the publishers that are pinned to specific indexers, even if those indexers have not been polled yet.
	// A pinned publisher is assigned only to indexers whose Presets list it.
	Bound []peer.ID
	// Denied lists the publishers that the policy does not allow. The plan has no steps for them.
	Denied []peer.ID
	// Replication is the number of owners that each publisher should have, at least 1. Copies overrides it for
	// individual publishers. If too few indexers can accept a publisher, it is assigned to all that can.
	Replication int
	Copies      map[peer.ID]int
	// Unread is the number of members that have not reported their state yet. They may have whatever seems to be missing, so while Unread
	// is positive, the plan adds an owner only if all of a publisher's owners have stopped storing its content.
	Unread int
	// MaxStrangers limits the number of unproven publishers: those that are assigned to an indexer, but from which no indexer has fetched
	// an ad yet. At the limit, new publishers wait for their first assignment. Zero means no limit.
	MaxStrangers int
	// Moves limits the number of steps that balance load. A negative value means no limit.
	Moves int
	// Own has the publishers that announce directly to this pool. The others come from an index that the pool follows.
	Own map[peer.ID]bool
	// StaysPut is true if an operator has turned rebalancing off. Nothing then moves only for the sake of different zones.
	StaysPut bool
}

// Indexer is what the assigner knows about one indexer. An indexer stores its roles on disk, so an outage does not
// change them. The planner relies on the last known roles until the indexer is Lost.
type Indexer struct {
	ID peer.ID
	// Zone names the indexers that can fail together with this one. If it is empty, the indexer is a failure domain of its own.
	Zone string
	// Reachable is true if the indexer answered the last poll. A plan contains steps only for reachable indexers.
	Reachable bool
	// Slow is true if the indexer is not Reachable only because its current poll takes long.
	Slow bool
	// Damaged is true if the indexer may have lost content. Its replicas then never justify a deletion on another indexer.
	Damaged bool
	// New is true while frontends may be unaware of the indexer.
	New bool
	// Frozen is true if the indexer stores no new content. Its publishers move to other indexers.
	Frozen bool
	// Standby is true if the indexer gets a publisher only when no other indexer can accept it.
	Standby bool
	// Lost is true if the indexer has been down for longer than the grace period. Its content does not count toward
	// any replica.
	Lost bool
	// IsGone is true for the placeholder of a lost indexer that has left the pool, and whose content is still missed.
	IsGone bool
	// Draining is true if the operator is retiring the indexer. Its publishers and all its content move to other
	// indexers.
	Draining bool
	// NoNew is true if the indexer keeps its publishers but gets no new ones. It is set while a drain is paused. It is
	// also set for a standby indexer while a regular indexer may soon be able to accept publishers.
	NoNew bool
	// Plain is true for an indexer without Signpost's roles API, such as storetheindex. A Release only makes it stop
	// syncing the publisher.
	Plain bool
	// SecretID is the same as in admin.NodeStatus. It is empty if the indexer has not reported it, or if HasNoSecret is true.
	SecretID    string
	HasNoSecret bool
	// Held has one entry for each publisher that the indexer owns, or for which it keeps older content.
	Held []Held
	// Expected lists the publishers that the indexer will own when the steps in progress finish.
	Expected []peer.ID
	// Preferred lists the publishers for which the indexer is preferred as a new owner: they are not assigned to it, but it already
	// stores some of their content.
	Preferred []peer.ID
	// Presets are the publishers that the configuration pins to the indexer.
	Presets []peer.ID
	// Refused lists the publishers for which the indexer recently rejected a step, such as an assignment.
	Refused []peer.ID
	// Spent lists the publishers for which this indexer must not be the source of another handoff. An earlier handoff of each one had no
	// effect, because this indexer had no content from which the new owner could continue.
	Spent []peer.ID
	// Room is the number of bytes that the indexer can store before it freezes, or negative if unknown. Stored is the
	// number of bytes in use.
	Room, Stored int64
	SegmentRoom  int64 // as in admin.NodeStatus
	// Growth is the recent growth of Stored, in bytes per second. Watched is true once the growth has been observed for
	// a day. Until then, Growth is not reliable.
	Growth  float64
	Watched bool
	// Exempt is true if the operator wants to keep the indexer even if the pool does not need it.
	Exempt bool
	// Lag is the number of ads that the indexer knows of but has not applied.
	Lag int
	// Full is true if the indexer has frozen for lack of space, or if OwnOnly is true. Room does not show that, because a compaction can
	// have freed much space since the freeze.
	Full bool
	// OwnOnly is true if the indexer has room only for the publishers in View.Own.
	OwnOnly bool
}

// Held describes an indexer's role for one publisher.
type Held struct {
	Publisher peer.ID
	IsOwner   bool      // otherwise it stores none of the publisher's new content
	Since     time.Time // when it got the role
	// Log is what the indexer has of the publisher's log and items. If it has reported no log, HasLog is false, and Log has only a role.
	Log      segment.Report
	HasLog   bool
	IsReader bool
	Vote     Vote
	// Load is the mean ingest rate in multihashes per second. Weight, from 0 to 1, is the fraction of the last twelve
	// hours that the measurement covers.
	Load, Weight float64
	// Unproven is true if the indexer knows no ad of the publisher, and Stale if that has been so for a long time.
	Unproven, Stale bool
	// Excluded is true if a policy denies or blocks the publisher.
	Excluded bool
	Chain    ChainProgress
}

// Kind is the type of a Step.
type Kind int

const (
	// Assign makes the indexer an owner of the publisher.
	Assign Kind = iota + 1
	// Handoff makes a foreign member an owner. It continues the chain from the checkpoint of a frozen owner (Step.From).
	Handoff
	// Release unassigns the publisher from the indexer, which then deletes the publisher's content.
	Release
)

var kindNames = [...]string{Assign: "assign", Handoff: "handoff", Release: "release"}

func (k Kind) String() string {
	if k < Assign || k > Release {
		return fmt.Sprintf("Kind(%d)", int(k))
	}
	return kindNames[k]
}

// Gives reports whether a step of kind k makes the indexer an owner.
func Gives(k Kind) bool { return k == Assign || k == Handoff }

// Reason explains why a step is taken, or why it has to wait.
type Reason string

const (
	ReasonNew     Reason = "nobody has it"
	ReasonCopies  Reason = "it has fewer owners than wished"
	ReasonFrozen  Reason = "its owner is frozen"
	ReasonPinned  Reason = "its owner is none of those it is bound to"
	ReasonDrain   Reason = "the indexer is drained"
	ReasonBalance Reason = "load is uneven"
	ReasonSurplus Reason = "it has more owners than wished"
	ReasonStale   Reason = "nothing ever came of it"
	ReasonZone    Reason = "its replicas depend on the same zone"
	ReasonExpired Reason = "the publisher has been unresponsive for too long"
)

// These are the reasons for waiting.
const (
	WaitsUnread   Reason = "some indexers have not responded yet"
	WaitsTarget   Reason = "no indexer can accept the publisher"
	WaitsRoom     Reason = "no indexer has room for a segment that lacks a replica"
	WaitsReplicas Reason = "other indexers do not have all content of the draining indexer yet"
	waitsBusy     Reason = "a step is in progress"
	waitsDenied   Reason = "the policy denies the publisher"
	waitsDraining Reason = "the draining indexer is unavailable"
)

// IsMove reports whether a step with the given reason counts toward View.Moves.
func IsMove(why Reason) bool { return why == ReasonBalance || why == ReasonZone }

// Step is one call to an indexer. It can safely be repeated, or dropped and planned again.
type Step struct {
	Kind      Kind
	Publisher peer.ID
	Indexer   peer.ID // the indexer that is called
	From      peer.ID // for a Handoff, the previous owner; otherwise empty
	Why       Reason
}

// Decision is a plan together with the problems that it cannot solve.
type Decision struct {
	Steps []Step
	// Pool has the members that can copy. Work has their outstanding copies and drops, which must not be ordered while IsOnHold is true.
	Pool     *placement.Pool
	Work     []placement.Step
	IsOnHold bool
	Censuses []Census

	Publishers int // number of publishers that are assigned to at least one indexer
	// Unplaced is the number of wanted publishers that have no active owner, even after Steps.
	Unplaced int
	// Homeless lists the unplaced publishers.
	Homeless []peer.ID
	// Stuck counts, for each draining indexer, the publishers that cannot be moved to another indexer.
	Stuck map[peer.ID]int
	// Waits says, for each draining indexer, why it keeps some publishers after Steps.
	Waits map[peer.ID]Wait
	// Unfilled describes the content that lacks a replica because no indexer has room for it.
	Unfilled Unfilled
	// TakenZones has the sets of zones that future owners must avoid. For example, if a publisher has replicas in zones a, b and c, the
	// next owner of the replica in a must be outside b and c, so TakenZones includes the set {b, c}. Each distinct set is listed once.
	// Only publishers whose replicas wait for room in separate zones contribute sets.
	TakenZones [][]string
}

// Census asks the reader of a publisher's chain to adopt, replace or kill items.
type Census struct {
	placement.Census
	Publisher, Reader peer.ID
	Lost              []LostMember
}

// LostMember is a lost indexer that has had items of a publisher that the others do not, or may have had.
type LostMember struct {
	ID              peer.ID
	HasUnknownItems bool // the reader's log lacks some of them
}

// Wait describes why a drain cannot finish yet.
type Wait struct {
	Publishers int     // the number of publishers that the drain waits for
	Example    peer.ID // one of them, to which the other fields apply
	Reason     Reason
	Replicas   int // the number that it should have
}

// Unfilled describes the segments and logs that are missing a replica because no indexer has room for them.
type Unfilled struct {
	Publishers int
	Bytes      int64 // an estimate
	// Copying is the estimated size of the copies that the plan has. Once those are finished, their targets may have room for more.
	Copying int64
	// OtherZones lists the zones that already have a replica of one of those segments. The missing replica must go to a different zone.
	OtherZones []string
}

// HomelessExamples returns the first few of the unplaced publishers.
func (d Decision) HomelessExamples() []peer.ID {
	const examples = 3
	return d.Homeless[:min(len(d.Homeless), examples)]
}
