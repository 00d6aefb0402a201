// Package plan decides which indexers ingest and store each publisher's chain. [Plan] takes a [View], which holds
// what the indexers reported and what the operator requested, and returns the steps for the assigner to execute.
//
// # Goals
//
// Every publisher should have the configured number of owners, which are the indexers that ingest its new
// advertisements (ads). Its chain should have the same number of complete replicas. Load should be spread so that the
// disks of the pool fill up at about the same time. The planner meets these goals with few steps, and avoids moving
// content that is already stored. If indexers have zones, the replicas should be in different ones (zones.go).
//
// A replica need not be on one indexer. After a handoff, the former owner is a holder: it keeps the older range of
// the chain, and the new owner ingests the rest. An owner can also borrow ranges beyond its checkpoint, and any indexer can hold a range
// that it has copied. A chain has n replicas if each of its ads is on n indexers (holes.go), so the planner never has to assign a range
// to a particular replica. Identifiers call a replica a "copy".
//
// # Design
//
// The planner keeps no state between plans. Each plan is computed from the roles that the indexers have stored, so the
// assigner recovers from a failed step or a restart by planning again. [Decide] copies the View into a working model
// (type tally), and lists the publishers that need a step (type shortage). It then runs the following phases. Each
// phase updates the model, so later phases see its effect.
//
//  1. Stop surplus owners (closeSurplus).
//  2. Replace stopped owners by handoff (handOff).
//  3. Assign the owners that are still missing (assign).
//  4. Backfill incomplete replicas (backfill, fillOffChain, backfillForMerge), and delete content that is not needed (release).
//  5. Move publishers to spread their replicas over the zones (spreadMoves), and to even out the load (balance).
//
// # Invariants
//
//   - The package is pure: it calls no indexer, reads no clock, and does not modify the View.
//   - The result does not depend on the order of the lists in the View.
//   - Content is deleted only if other indexers have reported that they have it, or if all indexers of its publisher report that the
//     publisher has expired. A copy that is only planned is not enough. As an exception, a drain does not wait for a copy of a chain
//     whose content the pool's policy has deleted.
//   - An unreachable indexer keeps its roles until it is lost, so a short outage does not move its publishers.
//
// [Plan] lists the properties of the resulting steps, and [Check] verifies a view and its steps.
package plan

import (
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

// View is the input of Plan: what the indexers reported and what the operator requested. The order of its lists is
// irrelevant, and Plan does not modify them.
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
	// Unread is the number of members that have not reported their state yet. Any publisher may already be assigned to one of them, so
	// while Unread is positive, the plan avoids adding owners that may turn out to be surplus:
	//   - It does not assign a publisher that none of the known indexers has.
	//   - For every other publisher, it counts each unread member as an owner.
	Unread int
	// MaxStrangers limits the number of unproven publishers: those that are assigned to an indexer, but from which no indexer has fetched
	// an ad yet. At the limit, new publishers wait for their first assignment. Zero means no limit.
	MaxStrangers int
	// Moves limits the number of steps that balance load or spread replicas over the zones. A negative value means no limit.
	Moves int
	// Own has the publishers that announce directly to this pool. The others come from an index that the pool follows.
	Own map[peer.ID]bool
	// Segments is true if the pool replicates segments instead of ranges; see segments.go.
	Segments bool
	// StaysPut is true if an operator has turned rebalancing off. Only a pool that has segments uses it.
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
	// Resting is true during a planned restart for maintenance. Frozen and Reachable are then both false.
	Resting bool
	// Crashing is true if the indexer is in a crash loop. It is then not Reachable, and becomes Lost after the grace
	// period.
	Crashing bool
	// Unwritable is true if the indexer responds, but cannot apply changes. It is then treated like a Crashing one.
	Unwritable bool
	// Damaged is true if the indexer may have lost content. Its replicas then never justify a deletion on another indexer.
	Damaged bool
	// Compares is true if the indexer reports Held.Compared.
	Compares bool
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
	// Plain is true for an indexer without Signpost's roles API, such as storetheindex. Such an indexer cannot execute
	// Close or Backfill steps. A Release only makes it stop syncing the publisher.
	Plain bool
	// SecretID is the same as in admin.NodeStatus. It is empty if the indexer has not reported it.
	SecretID string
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
	// Branches records which indexers are known to be on the same branch of a chain as this one. It covers only the indexers that are
	// about to delete content. If it is nil, the planner assumes that all of them are on the branch of this indexer.
	Branches branch.Known
	// Full is true if the indexer has frozen for lack of space, or if OwnOnly is true. Room does not show that, because a compaction can
	// have freed much space since the freeze.
	Full bool
	// Used is the number of bytes in use, so that Used and Room add up to the capacity. Unlike Stored, it includes the reserve that a
	// quota keeps for compactions.
	Used int64
	// OwnOnly is true if the indexer has room only for the publishers in View.Own. Its Room must be 0, so that it copies no ranges.
	OwnOnly bool
	// RefusedFills lists the publishers for which the indexer has rejected the last fill request.
	RefusedFills []peer.ID
}

// Held describes an indexer's role for one publisher, and the part of the publisher's chain that the indexer stores.
//
// An indexer without the roles API reports neither Ranges nor Height. It is assumed to have the complete chain if
// Current is true and it did not take the publisher over from another indexer.
type Held struct {
	Publisher peer.ID
	Role      admin.Role
	Continued peer.ID
	Ranges    []admin.Range
	// LeansOn is set if some content within Ranges is missing from this indexer. It lists the indexers that store the
	// missing content. Only data that an older release wrote can be in this state.
	LeansOn []peer.ID
	Height  uint64 // number of ads up to and including the checkpoint (Mark)
	// Top is set if the indexer has content beyond its checkpoint. It is the height that another indexer must reach to have all of that
	// content. Top is ignored unless it is greater than Height.
	Top     uint64
	Unsure  bool   // the indexer cannot tell where its content ends
	Mark    string // checkpoint: the newest ad such that it and all older ads are processed
	Current bool   // the indexer knows at least one ad, and has applied every known ad
	// Above is the number of ads beyond the checkpoint that the indexer has already processed.
	Above uint64
	// Loose is true if the indexer has content but no checkpoint, because the start of the chain is missing. Pending is
	// the number of ads that the indexer knows of but has not applied.
	Loose   bool
	Pending int
	// Stalled is true if the publisher is unreachable, so that the pending ads may never be applied.
	Stalled bool
	// OffChain is true if the indexer has content that the publisher does not serve: an import, or an abandoned branch
	// of the chain. Other indexers must copy such content from this indexer. OffChainParts lists identifiers for that
	// content.
	OffChain      bool
	OffChainParts []string
	Filling       bool // a backfill is in progress
	// GivenUp, Retried and Compared are the same as in admin.PublisherRole.
	GivenUp  string
	Retried  string
	Compared []string
	// extraAds and hasExtraAds are the same as in admin.PublisherRole.
	extraAds    string
	hasExtraAds []string
	// Earlier is the holder's report of a few seconds ago, when it had the same content. The holder may delete its replica if the owners
	// have caught up with either report. Otherwise a busy publisher could keep the holder's checkpoint ahead of the owners for ever.
	Earlier *Held
	// Load is the mean ingest rate in multihashes per second. Weight, from 0 to 1, is the fraction of the last twelve
	// hours that the measurement covers.
	Load, Weight float64
	// Stale is true if the indexer has owned the publisher for a long time without learning of any ad.
	Stale bool

	// These are the same as in admin.PublisherRole.
	passed      string
	beyondGap   string
	aboveHeight uint64
	stranded    bool
	expiry      string
	log         *admin.Log
	since       time.Time

	spans, borrowed []admin.Range
	layout          *admin.Layout
	filled          bool
	following       bool
	unfilledTo      string
	unfilledBytes   int64
	multihashes     uint64

	// These are the same as in admin.Obstacles.
	reading bool // Obstacles.Walking is set, and the indexer has found no gap in the chain
	blocked bool
	denied  bool
	deleted bool
}

// Kind is the type of a Step.
type Kind int

const (
	// Assign makes the indexer an owner of the publisher. It starts at the beginning of the chain, or resumes where
	// it stopped earlier.
	Assign Kind = iota + 1
	// Handoff makes the indexer an owner. It continues the chain where the previous owner (Step.From) stops. The
	// previous owner keeps its content, but ingests no new content.
	Handoff
	// Close tells a surplus owner to stop ingesting new content. The indexer keeps the content that it has.
	Close
	// Backfill makes the indexer fetch all ads that are older than the part of the chain that it stores. If FillOf returns a request for
	// the step, the indexer executes that request instead, which normally asks for a single range.
	Backfill
	// Release unassigns the publisher from the indexer, which then deletes the publisher's content.
	Release
)

var kindNames = [...]string{Assign: "assign", Handoff: "handoff", Close: "close", Backfill: "backfill", Release: "release"}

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
	ReasonClosed  Reason = "its owner was closed"
	ReasonPinned  Reason = "its owner is none of those it is bound to"
	ReasonDrain   Reason = "the indexer is drained"
	ReasonBalance Reason = "load is uneven"
	ReasonSurplus Reason = "it has more owners than wished"
	ReasonHole    Reason = "older ads are on too few indexers"
	ReasonLeft    Reason = "the draining indexer has content that the publisher no longer serves"
	ReasonStale   Reason = "nothing ever came of it"
	ReasonClean   Reason = "other indexers hold as many copies as wished"

	ReasonOffChain Reason = "content that the publisher no longer serves is on too few indexers"
	ReasonZone     Reason = "its replicas depend on the same zone"
	ReasonExpired  Reason = "the publisher has been unresponsive for too long"
)

// IsMove reports whether a step with the given reason counts toward View.Moves.
func IsMove(why Reason) bool { return why == ReasonBalance || why == ReasonZone }

// Step is one call to an indexer. The steps for one publisher are executed in plan order; steps for different
// publishers are independent. A step can safely be repeated, or dropped and planned again.
type Step struct {
	Kind      Kind
	Publisher peer.ID
	Indexer   peer.ID // the indexer that is called
	From      peer.ID // for a Handoff, the previous owner; otherwise empty
	Why       Reason

	fill *roleops.Fill // see FillOf
}

// Plan returns the steps that give every wanted publisher the configured number of owners and of complete replicas, and
// that balance the load. It is pure, and the same input in any order produces the same plan. The plan has these
// properties:
//
//  1. No publisher is given to an indexer that is frozen, unreachable, draining or lost. Nor is it given to an indexer
//     that refuses it or already owns it. A pinned publisher is given only to indexers whose Presets list it.
//  2. A missing owner is created by a handoff if there is a source, and otherwise by an assignment. A source is an indexer that has to
//     give the publisher up: it is frozen or draining, a Close step has stopped it, or the publisher is pinned elsewhere. An indexer is
//     no longer a source once another indexer has taken over from it, so a completed handoff is never reversed. Only
//     replaceOutdatedSources can choose such an indexer as a source again. If the source is unreachable, the plan waits until the source
//     returns or is lost. If the source is draining and the new owner has no roles API, the plan uses an assignment, because the new
//     owner could not fetch the older ads after a handoff. If an owner is lost and there is no source, a holder may serve as the source
//     (substituteSource).
//  3. The new owner is chosen by these criteria, in order: it is not on standby; its zone has the fewest owners; it lists the publisher
//     in Indexer.Preferred; it has none of the ads that it would ingest; its zone has no older content; it has the lowest load index,
//     including the load that this plan gives it (see loadIndex); it has the fewest publishers; it has the lowest ID.
//  4. If there are too many owners and all are reachable, those furthest along the chain remain, and the others get a
//     Close step. In a tie, the owner with the lowest ID remains. Owners that share a zone are closed first, but only
//     once those in other zones have caught up.
//  5. If the indexers that are neither lost nor draining have too few complete replicas, an indexer with room copies or fetches a missing
//     range (fill.go). If storetheindex has a part of the chain, an owner that lacks the start of the chain backfills all older ads
//     instead. Content that the publisher no longer serves is also copied if it has too few replicas (offchain.go).
//  6. A Release step is planned in only three cases: for a draining indexer, once the other indexers have enough complete
//     replicas in different zones; for a publisher that never had an advertisement; and for one that has expired (expiry.go).
//  7. Load moves from the most loaded to the least loaded indexers, in few moves, until each is near its share (see balance). Moves that
//     spread replicas over the zones are planned first, and no balancing move undoes them.
//  8. Plans converge. If every step succeeds, the next plan contains only Release steps for draining indexers. Later
//     plans are empty until an indexer reports that it has finished a backfill or caught up. With zones, a publisher
//     can need a few more plans, because each plan has only one step that spreads it.
//
// The steps are ordered by kind: handoffs, assignments, closes, backfills and releases, each sorted by publisher.
// The steps that spread replicas follow. Balancing moves come last, the largest first.
func Plan(v View) []Step {
	return Decide(v).Steps
}

// Decision is a plan together with the problems that it cannot solve.
type Decision struct {
	Steps      []Step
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
	// Only publishers whose replicas wait for room in separate zones contribute sets; see outgrown.go.
	TakenZones [][]string
	// Orders has the copies and drops for each indexer, if the pool has segments.
	Orders map[peer.ID][]roleops.Order
	// Workload sums up those orders for operators.
	Workload Workload
}

// HomelessExamples returns the first few of the unplaced publishers.
func (d Decision) HomelessExamples() []peer.ID {
	const examples = 3
	return d.Homeless[:min(len(d.Homeless), examples)]
}

// Decide is like Plan, but also reports the problems that the plan cannot solve.
func Decide(v View) Decision {
	t := newTally(v)
	if v.Segments {
		return t.decideSegments()
	}
	d := Decision{Publishers: len(t.placements), Stuck: make(map[peer.ID]int)}
	var closes, fills, releases, spreading []Step
	expired := t.forgetExpired()
	short := t.shortages()
	for i := range short {
		closes = t.closeSurplus(&short[i], closes)
	}
	for i := range short {
		d.Steps = t.handOff(&short[i], d.Steps)
	}
	for i := range short {
		d.Steps = t.assign(&short[i], d.Steps)
		if short[i].owned == 0 {
			d.Unplaced++
			d.Homeless = append(d.Homeless, short[i].publisher)
		}
	}
	for i := range short {
		fills = t.backfillOffChain(&short[i], t.backfill(&short[i], fills))
		fills = t.fillOffChain(&short[i], fills)
		fills = t.backfillForMerge(&short[i], fills)
		fills = t.fillUnreached(&short[i], fills)
		spreading = t.spreadForDrain(&short[i], spreading)
		releases = t.release(&short[i], releases, d.Stuck)
	}
	d.Waits = t.drainWaits(short, releases)
	d.Steps = slices.Concat(d.Steps, closes, fills, releases, expired, spreading)
	d.Steps = t.balance(t.spreadMoves(d.Steps))
	d.Unfilled = t.unfilled
	d.TakenZones = t.allTakenZones()
	return d
}
