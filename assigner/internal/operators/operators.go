// Package operators has what operators ask of the assigner: settings of the pool, tasks that
// take one indexer after the other, and questions about plans.
//
//	HTTP ─▶ request ─┬─▶ intents.Store ─▶ the plans of the pool
//	                 ├─▶ task ─▶ a look at its step each second ─▶ calls to the indexer
//	                 └─▶ proposal, until a second operator confirms it
//
// Requests and tasks are on disk before they take effect, and at the indexers before they are acknowledged.
package operators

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
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roster"
	"github.com/signpost-index/signpost/internal/userinput"
	"github.com/signpost-index/signpost/internal/wait"
)

// Config of Operators.
type Config struct {
	Pool     *pool.Pool
	Roster   *roster.Roster
	Requests *intents.Store
	Events   *events.Log
	// Active reports whether this assigner acts, and stands by for no other.
	Active func() bool
	// Shared reports whether the pool is known to have another assigner.
	Shared func() bool
	// TasksFile is where earlier releases kept tasks. It may be empty.
	TasksFile string
	// PoolFile is the file beside which token files may lie, and ReadToken reads one. It may
	// be nil.
	PoolFile  string
	ReadToken func(file string) (string, error)
	// SecondApproval has some requests wait until another operator confirms them.
	SecondApproval bool
	Replication    int // of publishers without a number of their own
	PollInterval   time.Duration
	CallTimeout    time.Duration
	// Healthy asks the server at a URL whether it answers lookups.
	Healthy func(ctx context.Context, baseURL string) error
	Logger  *slog.Logger
}

// Operators carries out what operators ask for. It is safe for concurrent use.
type Operators struct {
	Config
	taskStore
	began time.Time // of this process: no indexer was silent to it before
	// mapMerged is true after the first call of MergeMap, which one goroutine makes.
	mapMerged bool

	taskFailures wait.Streak // of saving the progress of a task
}

// Open reads the tasks of earlier processes. Run goes on with them.
func Open(cfg Config) (*Operators, error) {
	o := &Operators{Config: cfg, began: time.Now()}
	return o, o.open(cfg.Requests, cfg.TasksFile)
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
	RebalancePath   = PoolPath + "/rebalance"
	AdvicePath      = PoolPath + "/advice"
	TasksPath       = PoolPath + "/tasks"
	ProposalsPath   = PoolPath + "/proposals"
	PlanPath        = PoolPath + "/plan"
	ExplainPath     = PoolPath + "/explain"
	CleanPath       = PoolPath + "/clean"
)

// Kinds of events.
const (
	EventOperator = "operator"  // something was asked for
	EventOverride = "override"  // a request that needs two operators was carried out for one
	EventPoolFile = "pool-file" // the pool file was read, or cannot be
)

// Done is the answer to an action.
type Done struct {
	Text   string // what the action has done, or would do
	DryRun bool   `json:",omitzero"`
	// Note is a further remark, such as that the request ends with the process.
	Note string `json:",omitempty"`
	// Proposal is the ID of the request if it waits for a second operator, and is not
	// done.
	Proposal string `json:",omitempty"`
}

// catchUpTimeout bounds how long a command waits for the indexers' copies of the intents.
const catchUpTimeout = 2 * time.Second

// NotKept is the note on a request that is neither in a file nor at an indexer.
const NotKept = "not kept: no --intents file"

// methods are the functions that answer a path, by HTTP method.
type methods map[string]func(*http.Request) (any, error)

// Routes registers the operator's API.
func (o *Operators) Routes(mux *http.ServeMux) {
	mux.HandleFunc(IntentsPath, o.answer(methods{http.MethodGet: o.askIntents}))
	mux.HandleFunc(EventsPath, o.answer(methods{http.MethodGet: o.askEvents}))
	mux.HandleFunc(PlanPath, o.answer(methods{http.MethodGet: o.askPlan}))
	mux.HandleFunc(ExplainPath, o.answer(methods{http.MethodGet: o.askExplain}))
	mux.HandleFunc(AdvicePath, o.answer(methods{http.MethodGet: o.askAdvice, http.MethodPut: o.setting(exempt), http.MethodDelete: o.setting(unexempt)}))
	mux.HandleFunc(TasksPath, o.answer(methods{http.MethodGet: o.askTasks, http.MethodPost: o.action(o.beginTask), http.MethodPut: o.action(o.changeTask)}))
	mux.HandleFunc(MembersPath, o.answer(methods{http.MethodPost: o.action(o.addMember), http.MethodDelete: o.action(o.removeMember)}))
	mux.HandleFunc(DrainPath, o.answer(methods{http.MethodPut: o.setting(drain), http.MethodDelete: o.setting(undrain)}))
	mux.HandleFunc(ProposalsPath, o.answer(methods{http.MethodPut: o.action(o.confirm), http.MethodDelete: o.action(o.withdraw)}))
	mux.HandleFunc(FreezePath, o.answer(methods{http.MethodPut: o.action(o.callMember("is frozen", pool.Client.Freeze))}))
	mux.HandleFunc(UnfreezePath, o.answer(methods{http.MethodPut: o.action(o.callMember("takes content again", pool.Client.Unfreeze))}))
	mux.HandleFunc(CleanPath, o.answer(methods{http.MethodPut: o.action(o.clean)}))
	mux.HandleFunc(ReplicationPath, o.answer(methods{http.MethodPut: o.setting(replication)}))
	mux.HandleFunc(PinPath, o.answer(methods{http.MethodPut: o.setting(pin)}))
	mux.HandleFunc(NamePath, o.answer(methods{http.MethodPut: o.setting(name)}))
	mux.HandleFunc(PolicyPath, o.answer(methods{http.MethodPut: o.setting(policy)}))
	mux.HandleFunc(RebalancePath, o.answer(methods{http.MethodPut: o.setting(rebalance)}))
}

// answer serves what the method's function returns as JSON, or its error.
func (o *Operators) answer(by methods) http.HandlerFunc {
	allowed := slices.Sorted(maps.Keys(by))
	return func(w http.ResponseWriter, r *http.Request) {
		if !api.Method(w, r, allowed...) {
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		method := r.Method
		if method == http.MethodHead {
			method = http.MethodGet
		}
		v, err := by[method](r)
		if err == nil {
			api.JSON(w, http.StatusOK, v)
			return
		}
		if !admin.WriteError(w, err) && r.Context().Err() == nil {
			o.Logger.Error("operator's request failed", "method", r.Method, "path", r.URL.Path, "err", err)
		}
	}
}

// request is an action that was asked for, with what its event will say.
type request struct {
	*http.Request
	o     *Operators
	event events.Event
	kept  bool // it changes what is in a file, if there is one
	// confirmed names both operators, or is nil if the request did not need a second one.
	confirmed *intents.Wish
	// err is the first fault that reading the request's values has found. The caller checks it before it acts.
	err error
}

// bad notes a fault in the request's values.
func (r *request) bad(format string, args ...any) {
	r.err = cmp.Or(r.err, fmt.Errorf("%w: %w", admin.ErrBadRequest, fmt.Errorf(format, args...)))
}

func (r *request) value(key string) string { return r.URL.Query().Get(key) }

// why says when, why and by which operator. The name of a known caller counts for more than what
// the caller says.
func (r *request) why() intents.Wish {
	if r.confirmed != nil {
		return *r.confirmed
	}
	return intents.Plain(intents.Wish{Since: time.Now(), By: cmp.Or(admin.NameOf(r.Request), r.value("by")), Reason: r.value("reason")})
}

// peer reads a peer ID. Errors begin with what.
func (r *request) peer(what, text string) peer.ID {
	id, err := intents.DecodePeer(text)
	if err != nil {
		r.bad("%s%w", what, err)
	}
	return id
}

// publisher reads the publisher the request is about.
func (r *request) publisher() peer.ID {
	r.event.Publisher = r.peer("publisher: ", r.value("publisher"))
	return r.event.Publisher
}

// indexer reads the indexer the request is about.
func (r *request) indexer() pool.Seen {
	m := r.member(r.value("indexer"))
	r.event.Indexer = m.ID()
	return m
}

// yes reads a value that is true or false; "" is false if it may be left out.
func (r *request) yes(key string, optional bool) bool {
	text := r.value(key)
	yes, err := strconv.ParseBool(text)
	if err != nil && (text != "" || !optional) {
		r.bad("%s=%q: want true or false", key, text)
	}
	return yes
}

// action runs f, and keeps and logs that it was asked for and what came of it.
func (o *Operators) action(f func(*request) (Done, error)) func(*http.Request) (any, error) {
	return func(hr *http.Request) (any, error) {
		r := &request{Request: hr, o: o, event: events.Event{Kind: EventOperator}}
		o.catchUp(hr.Context())
		done, err := f(r)
		if errors.Is(err, errSecond) {
			done, err = o.propose(r, done.Text)
		}
		if done.DryRun {
			return done, err
		}
		var note string
		if r.kept && err == nil {
			note, err = o.replicate(hr.Context())
		}
		e := r.event
		e.Text = done.Text
		if done.Proposal != "" {
			e.Text += ": " + done.Note
		}
		if err != nil {
			e.Text, e.Error = hr.Method+" "+strings.TrimPrefix(hr.URL.Path, PoolPath+"/"), err.Error()
		}
		if why := r.why(); why.By != "" || why.Reason != "" {
			e.Text += " (" + strings.Trim(why.By+": "+why.Reason, ": ") + ")"
		}
		o.Events.Add(e)
		done.Note = strings.Trim(done.Note+"; "+note, "; ")
		return done, err
	}
}

// want changes the requests for r.
func (o *Operators) want(r *request, f func(*intents.Requests) error) error {
	r.kept = true
	return o.Requests.Change(f)
}

// catchUp reads the commands that the other assigner has acknowledged since the last poll.
func (o *Operators) catchUp(ctx context.Context) {
	if !o.Shared() {
		return // there is nothing to read, and a hung indexer would delay the command
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	before := o.Requests.Changes()
	o.Pool.Replicate(ctx)
	if o.Requests.Changes() != before {
		_ = o.Roster.Update() // Roster.Run retries, and logs the error
	}
}

// replicate stores a command at the indexers, so that it survives the loss of this assigner. If no indexer stores it,
// that is an error in a pool with two assigners, because the other one would not apply it.
func (o *Operators) replicate(ctx context.Context) (note string, err error) {
	stored := o.Pool.Replicate(ctx)
	if o.Pool.NeedsMap() {
		o.Pool.LeaveMap(ctx)
	}
	switch {
	case stored > 0:
		return "", nil
	case o.Shared() && o.Pool.CanReplicate():
		return "", fmt.Errorf("%w: no indexer has stored the command: it applies at this assigner, "+
			"and reaches the other one only when an indexer responds", admin.ErrUnavailable)
	case o.Shared():
		return "no indexer is recent enough to store the command: repeat it at the other assigner", nil
	case !o.Requests.Kept():
		return NotKept, nil
	}
	return "", nil
}

// anyMember is the member of the pool that indexer, a peer ID or an admin URL, names.
func (r *request) anyMember(indexer string) pool.Seen {
	if indexer == "" {
		r.bad("no indexer: give its peer ID or admin URL")
	}
	id, _ := intents.DecodePeer(indexer) // empty for a URL
	m, ok := r.o.Pool.Find(strings.TrimRight(userinput.URL(indexer), "/"), id)
	if !ok {
		r.err = cmp.Or(r.err, fmt.Errorf("%w: no indexer %.200q in the pool: give the peer ID or admin URL of one that signpost pool list shows", admin.ErrNotFound, indexer))
	}
	return m
}

// member is anyMember, which has to have been read once, as it is known by ID.
func (r *request) member(indexer string) pool.Seen {
	m := r.anyMember(indexer)
	if m.ID() == "" {
		r.err = cmp.Or(r.err, fmt.Errorf("%w: the indexer at %s was never read, and who it is is not known: try again when it is up", admin.ErrUnavailable, m.Admin))
	}
	return m
}

// indexers reads the list of indexers that the request is about.
func (r *request) indexers() (ids []peer.ID) {
	if r.value("indexer") == "" {
		return nil
	}
	for text := range strings.SplitSeq(r.value("indexer"), ",") {
		if len(ids) == intents.MaxPinned {
			r.bad("want at most %d indexers", intents.MaxPinned)
			return nil
		}
		ids = append(ids, r.member(text).ID())
	}
	return ids
}

// IntentsPage is the answer of GET /signpost/v1/intents.
type IntentsPage struct {
	Kept    bool // in a file
	Intents intents.Intents
}

func (o *Operators) askIntents(r *http.Request) (any, error) {
	o.catchUp(r.Context())
	return IntentsPage{Kept: o.Requests.Kept(), Intents: o.Requests.Current().Intents}, nil
}

// EventPage is the answer of GET /signpost/v1/events: events from the oldest to
// the newest. Newest is the number of the newest event there is, to ask from the
// next time.
type EventPage struct {
	Events []events.Event
	Newest uint64
}

func (o *Operators) askEvents(hr *http.Request) (any, error) {
	r := &request{Request: hr}
	number := func(key string, bits int) uint64 {
		n, err := strconv.ParseUint(cmp.Or(r.value(key), "0"), 10, bits)
		if err != nil {
			r.bad("%w", err)
		}
		return n
	}
	id := func(key string) (id peer.ID) {
		if text := r.value(key); text != "" {
			id = r.peer("", text)
		}
		return id
	}
	q := events.Query{Since: number("since", 64), Limit: int(number("limit", 31)), Publisher: id("publisher"), Indexer: id("indexer"), States: r.yes("states", true)}
	found, newest := o.Events.Find(q)
	return EventPage{Events: append([]events.Event{}, found...), Newest: newest}, r.err
}
