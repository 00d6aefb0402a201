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
	StateResting  State = "resting"  // restarting; keeps its publishers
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

// history tracks what the event log has been told about one member.
type history struct {
	pending     []string     // event texts that Pool.recordEvents has not recorded yet
	state       State        // the state in the most recent event
	drained     time.Time    // when the member last entered StateDrained
	outage      State        // the state last reported in an event during this outage; empty if none was reported
	lastRequest intents.Wish // the latest operator request to change the member's state
}

// event returns a new event about member n, with the given text.
func (n *Member) event(text string) events.Event {
	return events.Event{Kind: EventMember, Indexer: Seen{Facts: n.facts}.ID(), Text: text}
}

// noteJoined records an event for a new member, and sets the member's reported state to StateJoining. After a restart
// of the assigner, the event log may show that the member was already in the pool. The member then keeps the last state
// in the log.
func (p *Pool) noteJoined(n *Member, now time.Time) {
	e := n.event("indexer at " + n.Admin + " joins the pool")
	n.history.state = p.cfg.Events.LastState(n.Admin)
	if p.addRequest.admin == n.Admin {
		n.history.lastRequest = p.addRequest.Wish
	}
	if n.history.state == "" || n.history.state == StateRemoved {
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

// recordEvents records an event for each message in n.history.pending. If the member's state has changed, it sets the
// State field of the last event to the new state. The caller holds mu.
func (p *Pool) recordEvents(n *Member, now time.Time) {
	s := p.historyState(n, now)
	if s == StateDrained && n.history.state != s {
		n.history.drained = now
	}
	if s != n.history.state && len(n.history.pending) == 0 {
		n.history.pending = append(n.history.pending, p.stateText(n, s, now))
	}
	for i, text := range n.history.pending {
		e := n.event(text)
		if s != n.history.state && i == len(n.history.pending)-1 {
			e = p.enterState(n, s, e, now)
		}
		p.note(e)
	}
	n.history.pending = nil
}

// historyState returns the state of member n for the event history. During an outage that is still too short to be
// reported, it returns the previously recorded state.
func (p *Pool) historyState(n *Member, now time.Time) State {
	s := p.state(n, now)
	switch {
	case !n.up() && n.history.outage == "":
		return n.history.state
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
	n.history.state, n.history.lastRequest = s, intents.Wish{}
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
	if now.Sub(n.history.lastRequest.Since) > attributionWindow {
		return intents.Wish{}
	}
	return n.history.lastRequest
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
			n.history.lastRequest = why
		}
	}
}

// state returns n's state as the pool page shows it. The caller holds mu.
func (p *Pool) state(n *Member, now time.Time) State {
	s := n.state(now, p.cfg.Grace)
	switch {
	case s != StateActive && s != StateFrozen && s != StateStandby, !p.requests().Drained(n.facts.ID):
		return s
	case len(n.facts.Roles) == 0 && n.facts.Unassigned == nil:
		return StateDrained
	}
	return StateDraining
}

// minReportedOutage is how long an indexer must be unresponsive before an event reports it. A restart takes less time.
const minReportedOutage = time.Minute

// noteOutage is called after a failed poll of member n. It queues an event for a new outage. A misconfiguration is
// reported immediately, and any other outage only after minReportedOutage.
func (p *Pool) noteOutage(n *Member, now time.Time) {
	s := stateAfter(n.poll.err)
	if s != n.history.outage && (s != StateDown || n.isDuplicate() || now.Sub(n.poll.failingSince) >= minReportedOutage) {
		n.history.outage, n.history.pending = s, append(n.history.pending, p.snapshot(n, now).Trouble())
	}
}

// noteRestart records that n has restarted since its previous poll.
func (p *Pool) noteRestart(n *Member, now time.Time) {
	n.history.pending = append(n.history.pending, "restarted")
	planned := !n.facts.awayUntil.IsZero()
	if !planned && n.crashes.Restarted(now) {
		n.history.pending = append(n.history.pending,
			n.crashes.Text()+": the assigner does not change its assignments until it has stayed up for that long, "+
				"and its publishers move to other indexers at "+Clock(n.lostAt(now, p.cfg.Grace)))
	}
}
