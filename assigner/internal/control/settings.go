package control

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

// setting is a parsed command that changes the operator settings.
type setting struct {
	summary       string // description of the change
	change        func(*intents.Requests) error
	needsApproval bool // requires a second operator if Config.SecondApproval is set
}

// settingHandler returns the handler for a command that changes the operator settings. It calls parse to get the change
// from the request.
func (ctl *Controller) settingHandler(parse func(*request) setting) func(*http.Request) (any, error) {
	return ctl.action(func(r *request) (Done, error) { return ctl.set(r, parse) })
}

func (ctl *Controller) set(r *request, read func(*request) setting) (Done, error) {
	s, dry := read(r), r.boolParam("dry-run", true)
	err := r.err
	if dry {
		if err == nil {
			in := ctl.Requests.Current()
			err = s.change(&in)
		}
		return Done{Text: s.summary, DryRun: true}, err
	}
	if err == nil && s.needsApproval {
		err = ctl.requireApproval(r)
	}
	if err == nil {
		err = ctl.changeIntents(r, s.change)
	}
	return Done{Text: s.summary}, err
}

func drain(r *request) setting {
	m := r.indexer()
	s := setting{needsApproval: true, change: func(in *intents.Requests) error {
		return in.Drain(intents.Drain{Indexer: m.ID(), Wish: r.origin()})
	}}
	s.summary = fmt.Sprintf("indexer %s has no publishers, and will not be assigned any", m.Name())
	if m.Publishers() > 0 {
		s.summary = r.suggest("indexer %s hands off its %s%s; %s shows when it is drained",
			m.Name(), text.Count(m.Publishers(), "publisher"), r.ctl.describeDrain(m.ID()), advice.PoolList.With())
		if missing := missingRoom(r.ctl.Pool.Registry.Members(time.Now()), m); missing > 0 {
			s.summary += r.suggest(". The other indexers lack room for about %s of its content, so the drain waits until you %s",
				humanize.IBytes(uint64(missing)), r.ctl.AddIndexer())
		}
	}
	return s
}

// describeDrain describes the effect of draining the given indexer now: which indexers would take over its
// publishers, and how much space they would have left.
func (ctl *Controller) describeDrain(id peer.ID) string {
	v, held := ctl.Pool.Planner.Peek(time.Now()), make(map[peer.ID]bool)
	v.Moves = 0
	var bytesEach int64 // average bytes per publisher
	for i := range v.Indexers {
		if ix := &v.Indexers[i]; ix.ID == id {
			ix.Draining, bytesEach = true, ix.Stored/int64(max(len(ix.Held), 1))
			for _, h := range ix.Held {
				held[h.Publisher] = true
			}
		}
	}
	to := make(map[peer.ID]int)
	for _, s := range plan.Decide(v).Steps {
		if plan.Gives(s.Kind) && held[s.Publisher] {
			to[s.Indexer]++
		}
	}
	var summary []string
	for _, ix := range v.Indexers {
		if n := to[ix.ID]; n > 0 {
			room := ""
			if ix.Room >= 0 {
				room = fmt.Sprintf(" (leaving %s until full)", humanize.IBytes(uint64(max(ix.Room-int64(n)*bytesEach, 0))))
			}
			summary = append(summary, fmt.Sprintf("%d to %s%s", n, ix.ID, room))
		}
	}
	return strings.TrimSuffix(": "+text.Some(summary, maxListed, ", "), ": ")
}

func undrain(r *request) setting {
	id, err := intents.DecodePeer(r.value("indexer"))
	if err != nil {
		// The parameter is not a peer ID, so look it up as an admin URL. A peer ID needs no lookup, and therefore works
		// even after the indexer has left the pool.
		id = r.indexer().ID()
	}
	r.event.Indexer = id
	if r.err == nil {
		r.ctl.Pool.History.Asked(id, "", r.origin())
	}
	return setting{
		summary: fmt.Sprintf("indexer %s accepts publishers again; those that have already moved do not return", id),
		change:  func(in *intents.Requests) error { return in.Undrain(id) },
	}
}

func exempt(r *request) setting {
	m := r.indexer()
	return setting{
		summary: fmt.Sprintf("indexer %s will not be suggested for removal", m.Name()),
		change: func(in *intents.Requests) error {
			return in.AddExemption(intents.Exemption{Indexer: m.ID(), Wish: r.origin()})
		},
	}
}

func unexempt(r *request) setting {
	m := r.indexer()
	return setting{
		summary: fmt.Sprintf("indexer %s may be suggested for removal", m.Name()),
		change:  func(in *intents.Requests) error { return in.DropExemption(m.ID()) },
	}
}

func replication(r *request) setting {
	publisher := r.publisher()
	n, err := strconv.Atoi(r.value("copies"))
	if err != nil {
		r.invalid("copies=%q: want a number", r.value("copies"))
	}
	s := setting{
		summary: fmt.Sprintf("publisher %s is set to %s", publisher, text.Count(n, "replica")),
		change:  func(in *intents.Requests) error { return in.SetCopies(publisher, n) },
	}
	if n == 0 {
		s.summary = fmt.Sprintf("publisher %s uses the pool's default of %s", publisher, text.Count(r.ctl.Pool.Replicas(), "replica"))
	}
	return s
}

// pin pins a publisher to indexers, or unpins it.
//
// If the request has the query parameter "from", pin moves one replica instead. It starts with the indexers to which
// the publisher is pinned, or with the publisher's owners if there is no pin. It replaces the indexer "from" with the
// destination, and pins the publisher to the resulting list.
func pin(r *request) setting {
	publisher, to := r.publisher(), r.indexers()
	if from := r.value("from"); from != "" {
		return move(r, publisher, from, to)
	}
	s := setting{
		summary: fmt.Sprintf("publisher %s is pinned to %s", publisher, intents.PeerList(to)),
		change:  func(in *intents.Requests) error { return in.Pin(publisher, to) },
	}
	if len(to) == 0 {
		s.summary = fmt.Sprintf("publisher %s is unpinned, and can be assigned to any indexer", publisher)
	} else {
		r.event.Indexer = to[0]
	}
	return s
}

func move(r *request, publisher peer.ID, from string, to []peer.ID) setting {
	m := r.member(from)
	if len(to) != 1 || to[0] == m.ID() {
		r.invalid("a move requires exactly one target indexer, which must differ from the source")
		return setting{}
	}
	r.event.Indexer, r.event.From = to[0], m.ID()
	var owners []peer.ID
	for _, is := range pool.Readings(r.ctl.Pool.Registry.Members(time.Now()), publisher) {
		if is.Role == admin.RoleOwner && !is.Frozen {
			owners = append(owners, is.Indexer)
		}
	}
	return setting{
		summary: fmt.Sprintf("publisher %s moves from %s to %s, and is pinned there", publisher, m.ID(), to[0]),
		change: func(in *intents.Requests) error {
			at := slices.Clone(in.PinnedTo(publisher))
			if at == nil {
				at = slices.Clone(owners)
			}
			i := slices.Index(at, m.ID())
			if i < 0 {
				return fmt.Errorf("%w: indexer %s does not have publisher %s", admin.ErrNotFound, m.ID(), publisher)
			}
			at[i] = to[0]
			return in.Pin(publisher, at)
		},
	}
}

// AllPublishers is the parameter value that selects every publisher in a policy command.
const AllPublishers = "all"

func name(r *request) setting {
	publisher := r.publisher()
	is := intents.Name{Publisher: publisher, Name: r.value("name")}
	s := setting{
		summary: fmt.Sprintf("publisher %s is now named %q", publisher, is.Name),
		change:  func(in *intents.Requests) error { return in.SetName(is) },
	}
	if is.Name == "" {
		s.summary = fmt.Sprintf("publisher %s has no name", publisher)
	}
	return s
}

func policy(r *request) setting {
	allow, deny := r.value("allow"), r.value("deny")
	if (allow == "") == (deny == "") {
		r.invalid("want allow or deny with a publisher's peer ID, or %q", AllPublishers)
	}
	word := "are accepted"
	if deny != "" {
		word = "are refused"
	}
	if allow+deny == AllPublishers {
		return setting{
			needsApproval: true,
			summary:       "all publishers " + word + ", without exception",
			change: func(in *intents.Requests) error {
				in.Policy = intents.Policy{Deny: deny != ""}
				return nil
			},
		}
	}
	id := r.peer("", allow+deny)
	r.event.Publisher = id
	summary := fmt.Sprintf("announces from publisher %s %s", id, word)
	if deny != "" {
		summary += ", and nothing more is fetched from it"
	} else if r.ctl.Requests.Policy().Blocks(id) {
		summary = r.suggest("publisher %s is not denied, but it stays blocked until you run %s", id, advice.PolicyAllow.With(id))
	} else if r.ctl.Requests.Policy().Stops(id) {
		summary = fmt.Sprintf("publisher %s is not denied, but it stays stopped until it announces, or --follow-only selects it", id)
	}
	return setting{
		needsApproval: true, summary: summary,
		change: func(in *intents.Requests) error { return in.SetAllowed(id, deny == "") },
	}
}

func rebalance(r *request) setting {
	on := r.boolParam("on", false)
	s := setting{summary: "rebalancing is off: publishers are no longer moved to balance load", change: func(in *intents.Requests) error {
		in.NoRebalance = !on
		return nil
	}}
	if on {
		s.summary = "rebalancing is on: publishers are moved to balance load"
	}
	return s
}
