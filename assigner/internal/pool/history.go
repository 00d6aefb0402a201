package pool

import (
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// History records the state changes of members in the event log, and attributes them to the operators who requested them. The
// caller of an unexported method holds Registry.mu.
type History struct {
	cfg      *Config
	registry *Registry

	addRequest addRequest // guarded by Registry.mu
}

// Kinds of events about members.
const (
	EventMember = "member"      // an indexer joined, left, disappeared or changed its state
	EventStuck  = "drain-stuck" // a drain cannot finish
)

// attributionWindow is how long after an operator's request a state change is attributed to that request.
const attributionWindow = time.Minute

// memberHistory tracks what the event log has been told about one member.
type memberHistory struct {
	pending     []string     // event texts that History.recordEvents has not recorded yet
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
func (h *History) noteJoined(n *Member, now time.Time) {
	e := n.event("indexer at " + n.Admin + " joins the pool")
	n.history.state = h.cfg.Events.LastState(n.Admin)
	if h.addRequest.admin == n.Admin {
		n.history.lastRequest = h.addRequest.Wish
	}
	if n.history.state == "" || n.history.state == StateRemoved {
		e = h.enterState(n, StateJoining, e, now)
	}
	h.cfg.Events.Add(e)
}

// noteLeft records an event for a member that has left the pool.
func (h *History) noteLeft(n *Member, now time.Time) {
	h.cfg.Events.Add(h.enterState(n, StateRemoved, n.event("indexer at "+n.Admin+" leaves the pool"), now))
}

// RecordStates records events for state changes that were not caused by a poll, but for example by a timeout or an
// operator's command.
func (h *History) RecordStates(now time.Time) {
	h.registry.mu.Lock()
	defer h.registry.mu.Unlock()
	for _, n := range h.registry.members {
		h.recordEvents(n, now)
	}
}

// recordEvents records an event for each message in n.history.pending. If the member's state has changed, it sets the
// State field of the last event to the new state. The caller holds Registry.mu.
func (h *History) recordEvents(n *Member, now time.Time) {
	s := h.historyState(n, now)
	if s == StateDrained && n.history.state != s {
		n.history.drained = now
	}
	if s != n.history.state && len(n.history.pending) == 0 {
		n.history.pending = append(n.history.pending, h.stateText(n, s, now))
	}
	for i, text := range n.history.pending {
		e := n.event(text)
		if s != n.history.state && i == len(n.history.pending)-1 {
			e = h.enterState(n, s, e, now)
		}
		h.cfg.Events.Add(e)
	}
	n.history.pending = nil
}

// historyState returns the state of member n for the event history. During an outage that is still too short to be
// reported, it returns the previously recorded state.
func (h *History) historyState(n *Member, now time.Time) State {
	s := h.registry.state(n, now)
	switch {
	case !n.up() && n.history.outage == "":
		return n.history.state
	case s == StateUnknown:
		return StateDown
	}
	return s
}

func (h *History) stateText(n *Member, s State, now time.Time) string {
	switch s {
	case StateLost, StateCrashing, StateUnwritable, StateDown:
		seen := h.registry.snapshot(n, now)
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
func (h *History) enterState(n *Member, s State, e events.Event, now time.Time) events.Event {
	why := h.requestFor(n, s, now)
	n.history.state, n.history.lastRequest = s, intents.Wish{}
	e.State, e.Admin, e.By, e.Reason = s, n.Admin, why.By, why.Reason
	return e
}

// requestFor returns the operator request that put n into state s, or the zero value if there was none.
func (h *History) requestFor(n *Member, s State, now time.Time) intents.Wish {
	switch s {
	case StateDraining, StateDrained:
		d, _ := h.cfg.Requests.Current().DrainOf(Seen{Facts: n.facts}.ID())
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
func (h *History) Asked(id peer.ID, adminURL string, why intents.Wish) {
	h.registry.mu.Lock()
	defer h.registry.mu.Unlock()
	h.addRequest = addRequest{adminURL, why}
	for _, n := range h.registry.members {
		if n.Admin == adminURL || n.facts != nil && n.facts.ID == id {
			n.history.lastRequest = why
		}
	}
}

// minReportedOutage is how long an indexer must be unresponsive before an event reports it. A restart takes less time.
const minReportedOutage = time.Minute

// noteOutage is called after a failed poll of member n. It queues an event for a new outage. A misconfiguration is
// reported immediately, and any other outage only after minReportedOutage.
func (h *History) noteOutage(n *Member, now time.Time) {
	s := stateAfter(n.poll.err)
	if s != n.history.outage && (s != StateDown || n.isDuplicate() || now.Sub(n.poll.failingSince) >= minReportedOutage) {
		n.history.outage, n.history.pending = s, append(n.history.pending, h.registry.snapshot(n, now).Trouble())
	}
}

// noteRecovery is called after a successful poll of member n. It queues an event if an outage was reported.
func (h *History) noteRecovery(n *Member, now time.Time) {
	if n.history.outage != "" {
		n.history.outage = ""
		downtime := now.Sub(n.poll.failingSince).Round(time.Second)
		n.history.pending = append(n.history.pending, fmt.Sprintf("%s is responding again after %v", n.Admin, downtime))
	}
}

// noteRestart records that n has restarted since its previous poll.
func (h *History) noteRestart(n *Member, now time.Time) {
	n.history.pending = append(n.history.pending, "restarted")
	planned := !n.facts.awayUntil.IsZero()
	if !planned && n.crashes.Restarted(now) {
		n.history.pending = append(n.history.pending,
			n.crashes.Text()+": the assigner does not change its assignments until it has stayed up for that long, "+
				"and its publishers move to other indexers at "+Clock(n.lostAt(now, h.cfg.Grace)))
	}
}

// NeededUntil returns the time until which frontends may rely on a report from before the end of a member's drain. Such a report lists
// the content that the member has since deleted, so lookups can fail if the member stops earlier.
func (h *History) NeededUntil(adminURL string) time.Time {
	n := h.registry.At(adminURL)
	if n == nil {
		return time.Time{}
	}
	h.registry.mu.Lock()
	defer h.registry.mu.Unlock()
	return n.history.drained.Add(holdings.ReliedOn)
}
