package pool

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
)

// State is the state of an indexer or of an assignment.
type State = events.State

const (
	StateActive   State = "active"   // accepts publishers
	StateFrozen   State = "frozen"   // keeps its content, but ingests no new content
	StateResting  State = "resting"  // frozen for a restart; keeps its publishers
	StateStandby  State = "standby"  // accepts publishers only when no other indexer can
	StateDown     State = "down"     // the last poll failed; its state is known from an earlier poll or a pool map
	StateCrashing State = "crashing" // in a crash loop; the assigner sends it no steps
	StateUnknown  State = "unknown"  // never polled successfully: joining or unreachable
	StateLost     State = "lost"     // down or crashing beyond the grace period; its publishers are reassigned
	StateDraining State = "draining" // its publishers and content are moving to other indexers
	StateDrained  State = "drained"  // the drain is complete: it has no publishers and no content
	// StateStandalone means that the indexer was started without --assigned-only, so it accepts no publishers from an
	// assigner. StateRefusing means that it responds with 401 or 403. In both states its publishers are reassigned
	// after the grace period, as if it were down.
	StateStandalone State = "standalone"
	StateRefusing   State = "refusing-token"
	// StateUnwritable means that the indexer responds, but cannot apply changes. It is treated as if it were down.
	StateUnwritable State = "unwritable"
	// StatePending is the state of an assignment that the assigner has requested but the indexer does not list yet.
	StatePending State = "pending"
)

// These states appear only in a member's event history. Elsewhere, a joining member has StateUnknown.
const (
	StateJoining State = "joining" // never polled successfully
	StateRemoved State = "removed" // it left the pool
)

// Kinds of events about members.
const (
	EventMember = "member"      // an indexer joined, left, disappeared or changed its state
	EventStuck  = "drain-stuck" // a drain cannot finish
)

// attributionWindow is how long after an operator's request a state change is attributed to that request.
const attributionWindow = time.Minute

// event returns a new event about member n, with the given text.
func (n *Member) event(text string) events.Event {
	return events.Event{Kind: EventMember, Indexer: Seen{Facts: n.facts}.ID(), Text: text}
}

// noteJoined records an event for a new member, and sets the member's reported state to StateJoining. After a restart
// of the assigner, the event log may show that the member was already in the pool. The member then keeps the last state
// in the log.
func (p *Pool) noteJoined(n *Member, now time.Time) {
	e := n.event("indexer at " + n.Admin + " joins the pool")
	n.reportedState = p.cfg.Events.LastState(n.Admin)
	if p.addRequest.admin == n.Admin {
		n.lastRequest = p.addRequest.Wish
	}
	if n.reportedState == "" || n.reportedState == StateRemoved {
		e = p.enterState(n, StateJoining, e, now)
	}
	p.note(e)
}

// noteLeft records an event for a member that has left the pool.
func (p *Pool) noteLeft(n *Member, now time.Time) {
	p.note(p.enterState(n, StateRemoved, n.event("indexer at "+n.Admin+" leaves the pool"), now))
}

// RecordStates records events for state changes that were not caused by a poll, but for example by a timeout or an
// operator's command.
func (p *Pool) RecordStates(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		p.recordEvents(n, now)
	}
}

// recordEvents records an event for each message in n.pendingEvents. If the member's state has changed, it sets the
// State field of the last event to the new state. The caller holds mu.
func (p *Pool) recordEvents(n *Member, now time.Time) {
	s := p.historyState(n, now)
	if s != n.reportedState && len(n.pendingEvents) == 0 {
		n.pendingEvents = append(n.pendingEvents, p.stateText(n, s, now))
	}
	for i, text := range n.pendingEvents {
		e := n.event(text)
		if s != n.reportedState && i == len(n.pendingEvents)-1 {
			e = p.enterState(n, s, e, now)
		}
		p.note(e)
	}
	n.pendingEvents = nil
}

// historyState returns the state of member n for the event history. During an outage that is still too short to be
// reported, it returns the previously recorded state.
func (p *Pool) historyState(n *Member, now time.Time) State {
	s := p.state(n, now)
	switch {
	case !n.up() && n.outage == "":
		return n.reportedState
	case s == StateUnknown:
		return StateDown
	}
	return s
}

func (p *Pool) stateText(n *Member, s State, now time.Time) string {
	switch s {
	case StateLost, StateCrashing, StateUnwritable, StateDown:
		seen := p.snapshot(n, now)
		seen.State = s
		return seen.Trouble()
	case StateDrained:
		return "drained: the indexer has no publishers left"
	case StateFrozen, StateResting:
		if why := n.facts.Node.FrozenWhy; why != "" {
			return string(s) + ": " + why
		}
	}
	return string(s)
}

// enterState records that member n has entered state s. It returns the event e, completed with the state and with the
// operator who requested that state.
func (p *Pool) enterState(n *Member, s State, e events.Event, now time.Time) events.Event {
	why := p.requestFor(n, s, now)
	n.reportedState, n.lastRequest = s, intents.Wish{}
	e.State, e.Admin, e.By, e.Reason = s, n.Admin, why.By, why.Reason
	return e
}

// requestFor returns the operator request that put n into state s, or the zero value if there was none.
func (p *Pool) requestFor(n *Member, s State, now time.Time) intents.Wish {
	switch s {
	case StateDraining, StateDrained:
		d, _ := p.requests().DrainOf(Seen{Facts: n.facts}.ID())
		return d.Wish
	case StateDown, StateLost, StateCrashing, StateUnwritable, StateRefusing, StateStandalone:
		return intents.Wish{}
	}
	if now.Sub(n.lastRequest.Since) > attributionWindow {
		return intents.Wish{}
	}
	return n.lastRequest
}

// addRequest is the most recent request to add a member, with that member's admin URL.
type addRequest struct {
	admin string
	intents.Wish
}

// Asked records that an operator has requested a new member, or a change of a member's state. The resulting event can
// then name the operator. The member is identified by its peer ID or admin URL.
func (p *Pool) Asked(id peer.ID, adminURL string, why intents.Wish) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addRequest = addRequest{adminURL, why}
	for _, n := range p.members {
		if n.Admin == adminURL || n.facts != nil && n.facts.ID == id {
			n.lastRequest = why
		}
	}
}
