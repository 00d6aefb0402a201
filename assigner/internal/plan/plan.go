// Package plan decides which indexer does what. Plan takes a View, which is what the
// indexers reported and the operator requested, and returns the steps that the assigner
// carries out. All of the package is pure: it calls no indexer, and reads no clock.
package plan

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// View is the input of Plan: what the indexers reported, and what the operator
// requested. The order of its lists means nothing, and Plan does not change them.
type View struct {
	// Indexers are the members of the pool whose facts are known, from the last
	// look at them or from a pool map. IDs are unique.
	Indexers []Indexer
	// Wanted are the publishers that have been announced. Publishers that some
	// indexer has are wanted as well and need not be listed.
	Wanted []peer.ID
	// Busy are publishers with steps under way. The plan has no steps for them.
	Busy []peer.ID
	// Bound are the publishers in the preset of any member, read or not: they
	// go to indexers whose Presets list them and to no other.
	Bound []peer.ID
	// Denied are publishers that get no step.
	Denied []peer.ID
	// Replication is how many owners each publisher should have, at least 1. Copies
	// has the exceptions. If too few indexers can take a publisher, it gets as many as
	// there are.
	Replication int
	Copies      map[peer.ID]int
	// Unread is how many members the assigner has not read yet, and still waits for.
	// Any of them may have any publisher. So a plan does not assign a publisher that
	// no indexer has, and takes each unread member for one more copy of the others.
	Unread int
	// MaxStrangers is how many publishers may have an owner although no indexer ever
	// fetched anything of them; 0 is any number.
	MaxStrangers int
	// Moves is how many publishers may be moved to balance load. Negative is any number.
	Moves int
	// Fills has no effect.
	//
	// Deprecated: use Plan as it is, which begins any number of backfills.
	Fills int
}

// Indexer is what the assigner knows of one indexer. Its roles are on its disk, so
// they count also while it does not answer, until it is Lost.
type Indexer struct {
	ID peer.ID
	// Reachable is true if the indexer answered when it was last read. Only reachable
	// indexers get steps.
	Reachable bool
	// Resting is true while the indexer is held for maintenance. It is neither Frozen
	// nor Reachable then.
	Resting bool
	// Crashing is true if the indexer restarts again and again. It is not Reachable
	// then, and Lost after the grace.
	Crashing bool
	// Frozen: it stores no new content, and its publishers move elsewhere.
	Frozen bool
	// Standby: it gets a publisher only when no other indexer can take it.
	Standby bool
	// Lost is true if the indexer has been down for longer than the grace. Its copies
	// do not count.
	Lost bool
	// Draining is true if the operator retires the indexer. Its publishers and all its
	// content move to others.
	Draining bool
	// NoNew is true while a drain is paused, and for an indexer on standby that may not be
	// needed. The indexer gets no publishers, and keeps those it has.
	NoNew bool
	// Plain is true for an indexer without the roles API, such as the reference
	// implementation. It cannot close or backfill, and to release a publisher it only
	// stops to follow it.
	Plain bool
	// Held are its publishers, each once.
	Held []Held
	// Expected are publishers that the indexer will own after the steps under way.
	Expected []peer.ID
	// Preferred are publishers without a role on the indexer, of which it has content.
	Preferred []peer.ID
	// Presets are publishers reserved for it by configuration.
	Presets []peer.ID
	// Refused are publishers that the indexer lately refused to take, or to do a step
	// for.
	Refused []peer.ID
	// Spent are publishers whose handoff from this indexer was accepted and did
	// nothing, as it had no content of them.
	Spent []peer.ID
	// Room is how many bytes the indexer can store until it freezes; negative is
	// unknown. Stored is how many it has.
	Room, Stored int64
	// Growth is how many bytes a second it stored more lately. It counts if the indexer
	// was Watched for a day.
	Growth  float64
	Watched bool
	// Exempt is true if the operator wants to keep the indexer, needed or not.
	Exempt bool
	// Lag is the number of ads that the indexer knows and has not applied.
	Lag int
}

// Held is an indexer's role for one publisher, and its part of the chain. Plain
// indexers report no Ranges and no Height. A plain indexer that is Current, and continues no other,
// has the whole chain.
type Held struct {
	Publisher peer.ID
	Role      admin.Role
	Continued peer.ID
	Ranges    []admin.Range
	LeansOn   []peer.ID // indexers with content within Ranges that is not here, of an indexer that is to be upgraded
	Height    uint64    // ads at or below its mark
	Top       uint64    // if above Height: up to where it has something
	Unsure    bool      // where that is, is not known
	Mark      string    // the newest ad with nothing undone below it
	Current   bool      // it has applied all ads that it knows of, and knows some
	// Loose is true if it has content and no mark: the beginning of the chain is missing.
	// Pending ads are known and not applied.
	Loose   bool
	Pending int
	// OffChain is true if it has content that other indexers cannot fetch from the publisher, and
	// must copy. OffChainParts names that content.
	OffChain      bool
	OffChainParts []string
	Filling       bool // a backfill is under way
	// Load is the mean of multihashes a second. Weight, 0 to 1, is how much of the
	// last twelve hours it covers.
	Load, Weight float64
	// Stale is true if the indexer has owned the publisher for long, and has no ad and
	// knows of none.
	Stale bool
}

// Kind says what a step does.
type Kind int

const (
	// Assign gives the publisher to the indexer, which starts at the beginning
	// of the chain or wherever it stopped before.
	Assign Kind = iota + 1
	// Handoff gives the publisher to the indexer, which goes on where From stops;
	// From is a holder then.
	Handoff
	// Close makes the indexer, one of too many owners, a holder.
	Close
	// Backfill makes the indexer fetch the ads that are older than its ranges.
	Backfill
	// Release ends the indexer's role for the publisher, and removes the content.
	Release
)

var kindNames = [...]string{Assign: "assign", Handoff: "handoff", Close: "close", Backfill: "backfill", Release: "release"}

func (k Kind) String() string {
	if k < Assign || k > Release {
		return fmt.Sprintf("Kind(%d)", int(k))
	}
	return kindNames[k]
}

// Gives reports whether such a step makes the indexer an owner.
func Gives(k Kind) bool { return k == Assign || k == Handoff }

// Reason says why a step is taken.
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
	ReasonLeft    Reason = "the drained indexer has content that the publisher no longer serves"
	ReasonStale   Reason = "nothing ever came of it"
	ReasonClean   Reason = "other indexers hold as many copies as wished"
)

// Step is one call to an indexer. Steps of one publisher are carried out in the order
// of the plan. Those of different publishers are independent. A step can be repeated,
// or dropped and planned again.
type Step struct {
	Kind      Kind
	Publisher peer.ID
	Indexer   peer.ID // that is told
	From      peer.ID // whom a Handoff continues, else empty
	Why       Reason
}

// Plan says what to do so that every wanted publisher has as many owners as
// wished, its whole chain is on as many indexers, and load is spread. It is
// pure, and the same facts in any order make the same plan, which has these
// properties:
//
//  1. Nothing is given to an indexer that is frozen, not reachable, draining,
//     lost, refusing the publisher, or its owner already; a bound publisher goes
//     to its presets only.
//  2. A missing owner is made by a handoff from an indexer that stopped
//     (frozen, closed, draining, or none of the presets) and that no other has
//     continued, as long as there is one, and else by assignment. A source that
//     cannot be reached now is waited for until it is lost. So a finished
//     handoff is neither repeated nor turned round. What a draining indexer has is
//     assigned to a plain one, which could not fetch older ads after a handoff.
//  3. The indexer chosen is in this order: not on standby, preferred, with the
//     lowest load index counting what this plan gives it, with the fewest
//     publishers, of the lowest ID. See loadIndex.
//  4. Of too many owners, all of whom can be reached, the highest stay (the
//     lowest ID if equal) and the others are closed.
//  5. If fewer copies of the whole chain than wished are on indexers that count,
//     an owner that lacks the beginning fetches it.
//  6. Content is taken away only from draining indexers, once the others hold as
//     many whole copies as wished, and of publishers that never had an advertisement.
//  7. Load moves from the most to the least loaded indexers, in few moves, until all are
//     near their share. See balance.
//  8. If every step succeeds, the next plan has no steps but releases of what
//     is drained, and the one after has none, until the indexers say that a
//     backfill has ended or that they have caught up.
//
// Handoffs come before assignments, then closes, backfills and releases, each in
// the order of publishers, and moves for balance, the largest first.
func Plan(v View) []Step {
	return Decide(v).Steps
}

// Decision is a plan together with what it leaves undone.
type Decision struct {
	Steps      []Step
	Publishers int // that some indexer has
	// Unplaced counts the wanted publishers without an owner that takes ads, which Steps gives none
	// either.
	Unplaced int
	// Homeless are the first of these.
	Homeless []peer.ID
	// Stuck are draining indexers with publishers that can go nowhere.
	Stuck map[peer.ID]int
}

// maxHomeless is how many publishers a Decision names.
const maxHomeless = 3

// Decide is Plan that also says what stays undone.
func Decide(v View) Decision {
	t := newTally(v)
	d := Decision{Publishers: len(t.copies), Stuck: make(map[peer.ID]int)}
	var closes, fills, releases []Step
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
			if d.Unplaced++; len(d.Homeless) < maxHomeless {
				d.Homeless = append(d.Homeless, short[i].publisher)
			}
		}
	}
	for i := range short {
		fills = t.fillLeft(&short[i], t.fill(&short[i], fills))
		releases = t.release(&short[i], releases, d.Stuck)
	}
	d.Steps = append(append(append(d.Steps, closes...), fills...), releases...)
	d.Steps = t.balance(d.Steps)
	return d
}
