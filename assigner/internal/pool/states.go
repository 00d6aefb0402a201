package pool

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
)

// State is what an indexer is doing, or how an assignment stands.
type State = events.State

const (
	StateActive   State = "active"   // takes publishers
	StateFrozen   State = "frozen"   // keeps what it has, takes nothing new
	StateResting  State = "resting"  // held, to be restarted: it keeps its publishers
	StateStandby  State = "standby"  // takes publishers when no other can
	StateDown     State = "down"     // was read, or is known from a pool map, and the last look failed
	StateCrashing State = "crashing" // restarts again and again: it gets nothing to do
	StateUnknown  State = "unknown"  // never read: it is joining, or cannot be reached
	StateLost     State = "lost"     // down, or crashing, for longer than the grace: its publishers go elsewhere
	StateDraining State = "draining" // everything moves off it
	StateDrained  State = "drained"  // it has no roles, and its store has no content
	// StateStandalone: the indexer was started without --assigned-only, so it takes no
	// publishers from an assigner. StateRefusing: it answers 401 or 403. In both
	// states its publishers go to others after the grace, as if it were down.
	StateStandalone State = "standalone"
	StateRefusing   State = "refusing-token"
	// StatePending is an assignment that the assigner has requested, and the indexer
	// does not list yet.
	StatePending State = "pending"
)

// States of a member that only its history has. Elsewhere a joining member is
// StateUnknown.
const (
	StateJoining State = "joining" // it was never read
	StateRemoved State = "removed" // it left the pool
)

// Kinds of events about members.
const (
	EventMember = "member"      // an indexer joins, leaves, vanishes
	EventStuck  = "drain-stuck" // a drain cannot end
)

// askedLately is how long after an operator's request a change of state counts as
// its effect.
const askedLately = time.Minute

// event is one about n.
func (n *Member) event(text string) events.Event {
	return events.Event{Kind: EventMember, Indexer: Seen{Facts: n.facts}.ID(), Text: text}
}

// noteJoined tells that n is in the pool. It is joining unless its history goes on.
func (p *Pool) noteJoined(n *Member, now time.Time) {
	e := n.event("indexer at " + n.Admin + " joins the pool")
	n.told = p.cfg.Events.LastState(n.Admin)
	if p.adds.admin == n.Admin {
		n.wish = p.adds.Wish
	}
	if n.told == "" || n.told == StateRemoved {
		e = p.turn(n, StateJoining, e, now)
	}
	p.note(e)
}

// noteLeft tells that n is no longer in the pool.
func (p *Pool) noteLeft(n *Member, now time.Time) {
	p.note(p.turn(n, StateRemoved, n.event("indexer at "+n.Admin+" leaves the pool"), now))
}

// TellStates makes events of states that changed without a look, as by time or by an
// operator's request.
func (p *Pool) TellStates(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		p.tell(n, now)
	}
}

// tell makes an event of each piece of news about n. If n has changed its state, the
// last one says so.
func (p *Pool) tell(n *Member, now time.Time) {
	s := p.life(n, now)
	if s != n.told && len(n.news) == 0 {
		n.news = append(n.news, p.stateText(n, s, now))
	}
	for i, text := range n.news {
		e := n.event(text)
		if s != n.told && i == len(n.news)-1 {
			e = p.turn(n, s, e, now)
		}
		p.note(e)
	}
	n.news = nil
}

// life is the state of n as its history has it. An outage too short for an event does
// not change it.
func (p *Pool) life(n *Member, now time.Time) State {
	s := p.state(n, now)
	switch {
	case !n.up() && n.outage == "":
		return n.told
	case s == StateUnknown:
		return StateDown
	}
	return s
}

func (p *Pool) stateText(n *Member, s State, now time.Time) string {
	switch s {
	case StateLost, StateCrashing, StateDown:
		seen := p.see(n, now)
		seen.State = s
		return seen.Trouble()
	case StateDrained:
		return "drained: it owns and holds nothing"
	case StateFrozen, StateResting:
		if why := n.facts.Node.FrozenWhy; why != "" {
			return string(s) + ": " + why
		}
	}
	return string(s)
}

// turn is e, which tells that n is in the state s from now on, with the operator that asked.
func (p *Pool) turn(n *Member, s State, e events.Event, now time.Time) events.Event {
	why := p.askedBy(n, s, now)
	n.told, n.wish = s, intents.Wish{}
	e.State, e.Admin, e.By, e.Reason = s, n.Admin, why.By, why.Reason
	return e
}

// askedBy names the operator that asked for the state s of n, and the reason; empty if none did.
func (p *Pool) askedBy(n *Member, s State, now time.Time) intents.Wish {
	switch s {
	case StateDraining, StateDrained:
		d, _ := p.requests().DrainOf(Seen{Facts: n.facts}.ID())
		return d.Wish
	case StateDown, StateLost, StateCrashing, StateRefusing, StateStandalone:
		return intents.Wish{}
	}
	if now.Sub(n.wish.Since) > askedLately {
		return intents.Wish{}
	}
	return n.wish
}

// adds is the last request to add a member, by its admin URL.
type adds struct {
	admin string
	intents.Wish
}

// Asked notes that an operator asks for another state of a member, named by its peer ID
// or admin URL, or for a new member.
func (p *Pool) Asked(id peer.ID, adminURL string, why intents.Wish) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.adds = adds{adminURL, why}
	for _, n := range p.members {
		if n.Admin == adminURL || n.facts != nil && n.facts.ID == id {
			n.wish = why
		}
	}
}
