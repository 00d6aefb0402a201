// Package control implements the assigner's operator API: commands that change the pool, long-running tasks such as
// rolling upgrades, and queries about plans.
//
//	HTTP ─▶ request ─┬─▶ intents.Store ─▶ the plans of the pool
//	                 ├─▶ task ─▶ current step, checked every second ─▶ calls to the indexer
//	                 └─▶ proposal, until a second operator confirms it
//
// # Goals
//
// An acknowledged command should survive a restart or the loss of an assigner, and should apply to the whole pool no
// matter which assigner received it. Maintenance should not make content disappear from lookups by accident. The event
// log should show who changed what, and why.
//
// # Design
//
// Most commands only change the operator settings (intents), which describe the desired state of the pool; the planner
// then works toward that state. Freeze and unfreeze are direct calls to an indexer. Every command runs inside
// Controller.action, which first merges the commands that the other assigner has received, and afterwards replicates the
// change and records an event.
//
// A [Task] is a state machine with one step per indexer. Tasks are stored and replicated with the intents. On the
// active assigner, [Controller.Run] advances the current step based on its stored state and the indexer's latest
// reported state, so a task resumes after a restart or a failover.
//
// With [Config.SecondApproval], a drain, a removal, a discard, a policy change or an upgrade is stored as a proposal, and runs
// when another operator confirms it.
//
// # Invariants
//
//   - If there is an intents file, a change is written to it before it takes effect.
//   - A change is sent to the indexers before it is acknowledged. If no indexer stores the change, it may be missing at
//     the other assigner or lost on restart. The response then reports that risk.
//   - Only one upgrade or re-index runs at a time, and it works on one indexer at a time.
//   - A dry run changes nothing and records no event.
package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roster"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// Config holds the settings and dependencies of Controller.
type Config struct {
	// Setup and AdvertiseURL say how the assigner was started, for the commands that it suggests.
	Setup        advice.Setup
	AdvertiseURL string

	Pool     *pool.Pool
	Roster   *roster.Roster
	Requests *intents.Store
	Events   *events.Log
	// Frontends has the reports of the pool's frontends.
	Frontends *checkin.Reports
	// Settings has the assigner's part of IntentsPage.Settings.
	Settings map[string]string
	// PoolSettings adds to them; see host.Host. It may be nil.
	PoolSettings func() map[string]host.PoolSetting
	// Active reports whether this assigner is active, as opposed to a passive standby.
	Active func() bool
	// Shared reports whether the pool is known to have another assigner.
	Shared func() bool
	// Followed returns what the followed indexes report about a peer. It may be nil.
	Followed func(peer.ID) judge.Admission
	// TasksFile is the path of a tasks file in the legacy format. Open moves its tasks into the Requests store. It may
	// be empty.
	TasksFile string
	// PoolFile is the path of the pool file. Added members may use token files in its directory. ReadToken reads a
	// token file, and may be nil.
	PoolFile  string
	ReadToken func(file string) (string, error)
	// Unlist removes a configured member from the source of the configuration. If it is nil, the removal is recorded as an intent.
	// Otherwise the members join through that source, and operators cannot add any.
	Unlist func(adminURL string) error
	// ID is the assigner's peer ID. With signpost serve, it is also that of the indexer on the same machine.
	ID peer.ID
	// SecondApproval makes risky commands wait until another operator confirms them.
	SecondApproval bool
	WantedReplicas int // see host.Host.WantedReplicas
	PollInterval   time.Duration
	CallTimeout    time.Duration
	// Healthy returns an error unless the server at baseURL is ready to serve lookups.
	Healthy func(ctx context.Context, baseURL string) error
	Logger  *slog.Logger
}

// Controller executes operator commands and tasks. It is safe for concurrent use.
type Controller struct {
	Config
	taskStore
	startTime time.Time // when the process started; downtime of indexers before then is not counted
	// mapMerged is true after the first call of MergeMap. Only one goroutine calls MergeMap.
	mapMerged bool

	rulesDifferSince atomic.Pointer[time.Time] // nil while all members apply the same rules

	taskFailures wait.Streak // consecutive failures to save a task's progress
}

// Open returns a Controller with the stored tasks. Run resumes them.
func Open(cfg Config) (*Controller, error) {
	ctl := &Controller{Config: cfg, startTime: time.Now()}
	return ctl, ctl.open(cfg.Requests, cfg.TasksFile)
}

// Paths of the operator's API.
const (
	PoolPath        = "/signpost/v1/pool"
	IntentsPath     = "/signpost/v1/intents"
	EventsPath      = "/signpost/v1/events"
	MembersPath     = PoolPath + "/members"
	DrainPath       = PoolPath + "/drain"
	FreezePath      = PoolPath + "/freeze"
	UnfreezePath    = PoolPath + "/unfreeze"
	ReplicationPath = PoolPath + "/replication"
	PinPath         = PoolPath + "/pin"
	NamePath        = PoolPath + "/name"
	PolicyPath      = PoolPath + "/policy"
	ProviderPath    = PolicyPath + "/provider"
	RebalancePath   = PoolPath + "/rebalance"
	AdvicePath      = PoolPath + "/advice"
	TasksPath       = PoolPath + "/tasks"
	ProposalsPath   = PoolPath + "/proposals"
	PlanPath        = PoolPath + "/plan"
	ExplainPath     = PoolPath + "/explain"
	CleanPath       = PoolPath + "/clean"
	DiscardPath     = PoolPath + "/discard"
)

// Kinds of events.
const (
	EventOperator = "operator"  // an operator gave a command
	EventOverride = "override"  // an operator bypassed the approval by a second operator
	EventPoolFile = "pool-file" // the pool file was reloaded, or could not be read
)

// Done is the response to an operator's command.
type Done struct {
	Text   string // what the command did, or would do in a dry run
	DryRun bool   `json:",omitzero"`
	// Note is an additional remark, for example that the change will not survive a restart.
	Note string `json:",omitempty"`
	// Proposal is set if the command was not executed because it awaits a second operator. It is the proposal's ID.
	Proposal string `json:",omitempty"`
	// Commands identifies the commands in Text and Note, so that the signpost command can add the flags that its user needs. It is opaque.
	Commands advice.Commands `json:",omitempty"`
}

// catchUpTimeout bounds how long a command waits to read the latest operator settings from the indexers.
const catchUpTimeout = 2 * time.Second

// NotKept is the note in the response to a command whose change could not be saved, either in a file or at an indexer.
const NotKept = "not saved: the assigner has no --intents file"

// methods maps the HTTP methods of a path to their handlers.
type methods map[string]func(*http.Request) (any, error)

// Routes registers the operator's API.
func (ctl *Controller) Routes(mux *http.ServeMux) {
	mux.HandleFunc(IntentsPath, ctl.dispatch(methods{http.MethodGet: ctl.getIntents}))
	mux.HandleFunc(EventsPath, ctl.dispatch(methods{http.MethodGet: ctl.getEvents}))
	mux.HandleFunc(PlanPath, ctl.dispatch(methods{http.MethodGet: ctl.getPlan}))
	mux.HandleFunc(ExplainPath, ctl.dispatch(methods{http.MethodGet: ctl.getExplain}))
	mux.HandleFunc(AdvicePath, ctl.dispatch(methods{
		http.MethodGet:    ctl.getAdvice,
		http.MethodPut:    ctl.settingHandler(exempt),
		http.MethodDelete: ctl.settingHandler(unexempt),
	}))
	mux.HandleFunc(TasksPath, ctl.dispatch(methods{
		http.MethodGet:  ctl.getTasks,
		http.MethodPost: ctl.action(ctl.beginTask),
		http.MethodPut:  ctl.action(ctl.changeTask),
	}))
	mux.HandleFunc(MembersPath, ctl.dispatch(methods{
		http.MethodPost:   ctl.action(ctl.addMember),
		http.MethodDelete: ctl.action(ctl.removeMember),
	}))
	mux.HandleFunc(DrainPath, ctl.dispatch(methods{
		http.MethodPut:    ctl.settingHandler(drain),
		http.MethodDelete: ctl.settingHandler(undrain),
	}))
	mux.HandleFunc(ProposalsPath, ctl.dispatch(methods{
		http.MethodPut:    ctl.action(ctl.confirm),
		http.MethodDelete: ctl.action(ctl.withdraw),
	}))
	mux.HandleFunc(FreezePath, ctl.dispatch(methods{http.MethodPut: ctl.action(ctl.callMember("is frozen", pool.Client.Freeze))}))
	mux.HandleFunc(UnfreezePath, ctl.dispatch(methods{http.MethodPut: ctl.action(ctl.callMember("is unfrozen", pool.Client.Unfreeze))}))
	mux.HandleFunc(CleanPath, ctl.dispatch(methods{http.MethodPut: ctl.action(ctl.clean)}))
	mux.HandleFunc(DiscardPath, ctl.dispatch(methods{http.MethodPut: ctl.action(ctl.discard)}))
	mux.HandleFunc(ReplicationPath, ctl.dispatch(methods{http.MethodPut: ctl.settingHandler(replication)}))
	mux.HandleFunc(PinPath, ctl.dispatch(methods{http.MethodPut: ctl.settingHandler(pin)}))
	mux.HandleFunc(NamePath, ctl.dispatch(methods{http.MethodPut: ctl.settingHandler(name)}))
	mux.HandleFunc(PolicyPath, ctl.dispatch(methods{http.MethodPut: ctl.settingHandler(policy)}))
	mux.HandleFunc(ProviderPath, ctl.dispatch(methods{http.MethodPut: ctl.action(ctl.changeProvider)}))
	mux.HandleFunc(RebalancePath, ctl.dispatch(methods{http.MethodPut: ctl.settingHandler(rebalance)}))
}

// dispatch returns an HTTP handler that calls the function for the request's method. The handler writes that function's
// result as JSON, or else its error.
func (ctl *Controller) dispatch(handlers methods) http.HandlerFunc {
	allowed := slices.Sorted(maps.Keys(handlers))
	return func(w http.ResponseWriter, r *http.Request) {
		if !api.Method(w, r, allowed...) {
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		method := r.Method
		if method == http.MethodHead {
			method = http.MethodGet
		}
		v, err := handlers[method](r)
		if r.URL.Query().Get("by") == pageCaller {
			v, err = ctl.completeForPage(r, v, err)
		}
		if err == nil {
			api.JSON(w, http.StatusOK, v)
			return
		}
		if !admin.WriteError(w, err) && r.Context().Err() == nil {
			ctl.Logger.Error("operator request failed", "method", r.Method, "path", r.URL.Path, "err", err)
		}
	}
}

// action wraps the command f with the steps common to all commands. It merges the other assigner's changes, runs f, and
// creates a proposal if f requires a second operator. Except in a dry run, it then replicates the change and records an
// event with the outcome.
func (ctl *Controller) action(f func(*request) (Done, error)) func(*http.Request) (any, error) {
	return func(hr *http.Request) (any, error) {
		r := &request{Request: hr, ctl: ctl, event: events.Event{Kind: EventOperator}}
		ctl.catchUp(hr.Context())
		done, err := f(r)
		if errors.Is(err, errNeedsApproval) {
			done, err = ctl.propose(r, done.Text)
		}
		done.Commands = done.Commands.And(r.suggested)
		if done.DryRun {
			return done, err
		}
		var note string
		if r.changesIntents && err == nil {
			note, err = ctl.replicate(hr.Context())
		}
		e := r.event
		e.Text = done.Text
		if done.Proposal != "" {
			e.Text += ": " + done.Note
		}
		if err != nil {
			e.Text, e.Error = hr.Method+" "+strings.TrimPrefix(hr.URL.Path, PoolPath+"/"), err.Error()
		}
		if why := r.origin(); why.By != "" || why.Reason != "" {
			e.Text += " (" + strings.Trim(why.By+": "+why.Reason, ": ") + ")"
		}
		ctl.Events.Add(e)
		done.Note = strings.Trim(done.Note+"; "+note, "; ")
		return done, err
	}
}

// changeIntents applies f to the operator settings, and marks the request r so that the change is replicated.
func (ctl *Controller) changeIntents(r *request, f func(*intents.Requests) error) error {
	r.changesIntents = true
	return ctl.Requests.Change(f)
}

// catchUp reads the operator settings from the indexers, to learn of commands that the other assigner has accepted
// since the last poll.
func (ctl *Controller) catchUp(ctx context.Context) {
	if !ctl.Shared() {
		return // there is no other assigner, and a hung indexer would only delay the command
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	before := ctl.Requests.Changes()
	ctl.Pool.Replicator.Replicate(ctx)
	if ctl.Requests.Changes() != before {
		_ = ctl.Roster.Update() // Roster.Run retries, and logs the error
	}
}

// replicate stores the changed settings and tasks at the indexers, so that a command survives the loss of this
// assigner. In a pool with two assigners, replicate returns an error if no indexer stores the change, because the other
// assigner would not learn of it.
func (ctl *Controller) replicate(ctx context.Context) (note string, err error) {
	stored := ctl.Pool.Replicator.Replicate(ctx)
	switch {
	case stored > 0:
		return "", nil
	case ctl.Requests.Unsaved() != nil:
		return "", fmt.Errorf("%w: the command is in effect, but a restart would undo it, because no disk has stored it yet: %v",
			admin.ErrUnavailable, ctl.Requests.Unsaved())
	case ctl.Shared() && ctl.Pool.Replicator.CanReplicate():
		return "", fmt.Errorf("%w: no indexer has stored the command: it is in effect at this assigner, "+
			"but the other assigner will not get it until an indexer responds", admin.ErrUnavailable)
	case ctl.Shared():
		return "no indexer is recent enough to store the command: repeat it at the other assigner", nil
	case !ctl.Requests.Kept():
		return NotKept, nil
	}
	return "", nil
}

// IntentsPage is the response to GET /signpost/v1/intents.
type IntentsPage struct {
	Kept    bool // the operator settings are saved in a file
	Intents intents.Intents
	// Blocked lists the providers that the pool blocks, and Deleted those of them whose content it deletes. Delegations lists who may
	// publish for which providers.
	Blocked     []peer.ID             `json:",omitempty"`
	Deleted     []peer.ID             `json:",omitempty"`
	Delegations []admin.PublisherList `json:",omitempty"`
	// Settings has the values that are in effect for the whole pool, by the names of their flags. A denylist is given as the start of
	// its SHA-256. If the indexers differ, their values are joined by " or ".
	Settings map[string]string `json:",omitempty"`
	// Origins says which machine has set each of them, if the pool's machines have joined with a token.
	Origins map[string]string `json:",omitempty"`
}

func (ctl *Controller) getIntents(r *http.Request) (any, error) {
	ctl.catchUp(r.Context())
	current := ctl.Requests.Policy()
	page := IntentsPage{
		Kept:        ctl.Requests.Kept(),
		Intents:     ctl.Requests.Current().Intents,
		Blocked:     current.Blocked(),
		Deleted:     current.Deleted(),
		Delegations: current.Delegations(),
		Settings:    ctl.effectiveSettings(),
	}
	if ctl.PoolSettings != nil {
		page.Origins = make(map[string]string)
		for flag, s := range ctl.PoolSettings() {
			page.Settings[flag], page.Origins[flag] = cmp.Or(page.Settings[flag], s.Value), s.Origin
		}
	}
	return page, nil
}

// EventPage is the response to GET /signpost/v1/events. Events are ordered oldest first. Newest is the sequence number
// of the newest event in the log; pass it as "since" in the next request.
type EventPage struct {
	Events []events.Event
	Newest uint64
}

func (ctl *Controller) getEvents(hr *http.Request) (any, error) {
	r := &request{Request: hr}
	number := func(key string, bits int) uint64 {
		n, err := strconv.ParseUint(cmp.Or(r.value(key), "0"), 10, bits)
		if err != nil {
			r.invalid("%w", err)
		}
		return n
	}
	id := func(key string) (id peer.ID) {
		if text := r.value(key); text != "" {
			id = r.peer("", text)
		}
		return id
	}
	q := events.Query{
		Since:     number("since", 64),
		Limit:     int(number("limit", 31)),
		Publisher: id("publisher"),
		Indexer:   id("indexer"),
		States:    r.boolParam("states", true),
	}
	found, newest := ctl.Events.Find(q)
	return EventPage{Events: append([]events.Event{}, found...), Newest: newest}, r.err
}
