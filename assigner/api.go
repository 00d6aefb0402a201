package assigner

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/operators"
	"github.com/signpost-index/signpost/assigner/internal/pages"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/assigners"
	"github.com/signpost-index/signpost/internal/frontends"
)

// What a plan is made of.
type (
	// View is the input of Plan: what the indexers reported, and what the operator
	// requested.
	View = plan.View
	// Indexer is what the assigner knows of one indexer.
	Indexer = plan.Indexer
	// Held is an indexer's role for one publisher, and its part of the chain.
	Held = plan.Held
	// Step is one call to an indexer.
	Step = plan.Step
	// Kind says what a step does.
	Kind = plan.Kind
	// Reason says why a step is taken.
	Reason = plan.Reason
	// Advice is an indexer that the pool could do without, and what its drain would cost.
	Advice = plan.Advice
)

const (
	// Assign gives the publisher to the indexer, which starts at the beginning of the
	// chain or wherever it stopped before.
	Assign = plan.Assign
	// Handoff gives the publisher to the indexer, which goes on where From stops.
	Handoff = plan.Handoff
	// Close makes the indexer, one of too many owners, a holder.
	Close = plan.Close
	// Backfill makes the indexer fetch the ads that are older than its ranges.
	Backfill = plan.Backfill
	// Release ends the indexer's role for the publisher, and removes the content.
	Release = plan.Release
)

const (
	ReasonNew     = plan.ReasonNew
	ReasonCopies  = plan.ReasonCopies
	ReasonFrozen  = plan.ReasonFrozen
	ReasonClosed  = plan.ReasonClosed
	ReasonPinned  = plan.ReasonPinned
	ReasonDrain   = plan.ReasonDrain
	ReasonBalance = plan.ReasonBalance
	ReasonSurplus = plan.ReasonSurplus
	ReasonHole    = plan.ReasonHole
	ReasonStale   = plan.ReasonStale
	ReasonClean   = plan.ReasonClean
)

// Plan says what to do so that every wanted publisher has as many owners as wished, its
// whole chain is on as many indexers, and load is spread. It is pure. Its rules are in
// assigner/internal/plan/plan.go.
func Plan(v View) []Step { return plan.Plan(v) }

// Needing returns the publishers that would have too few whole copies without the
// indexer. If there are any, drain the indexer before it leaves the pool.
func Needing(v View, indexer peer.ID) []peer.ID { return plan.Needing(v, indexer) }

// Surplus returns the releases that remove what holders keep although others have enough
// whole copies. An operator has to request them.
func Surplus(v View) []Step { return plan.Surplus(v) }

// Explain is Plan for one publisher, in words.
func Explain(v View, p peer.ID) Explanation { return operators.Explain(v, p) }

// What the API shows of the pool.
type (
	// PoolPage is the answer of GET /signpost/v1/pool. Frontends read from it which
	// indexers to ask.
	PoolPage = pages.PoolPage
	// Member is one indexer of the pool.
	Member = pages.Member
	// Peer is one assigner of the pool.
	Peer = assigners.Assigner
	// Frontend is one frontend that reports to the assigner.
	Frontend = frontends.Frontend
	// MeasuredIndexer is one indexer as one frontend has measured it.
	MeasuredIndexer = frontends.Indexer
	// Placement is one row of GET /signpost/v1/assignments.
	Placement = pages.Placement
	// Explanation says which indexers have a publisher, why, and what the assigner does
	// next.
	Explanation = operators.Explanation
	// Place is what one indexer is to a publisher.
	Place = operators.Place
	// Refusal says that an indexer refused a publisher, or a step for it.
	Refusal = pool.Refusal
	// PlanPage is the answer of GET /signpost/v1/pool/plan: what the assigner would do now.
	PlanPage = operators.PlanPage
	// PlannedStep is a Step as the API shows it.
	PlannedStep = operators.PlannedStep
	// State is what an indexer is doing, or how an assignment stands.
	State = events.State
)

const (
	StateActive     = pool.StateActive     // takes publishers
	StateFrozen     = pool.StateFrozen     // keeps what it has, takes nothing new
	StateResting    = pool.StateResting    // held, to be restarted: it keeps its publishers
	StateStandby    = pool.StateStandby    // takes publishers when no other can
	StateDown       = pool.StateDown       // was read, or is known from a pool map, and the last look failed
	StateCrashing   = pool.StateCrashing   // restarts again and again: it gets nothing to do
	StateUnknown    = pool.StateUnknown    // never read: it is joining, or cannot be reached
	StateLost       = pool.StateLost       // down, or crashing, for longer than the grace: its publishers go elsewhere
	StateDraining   = pool.StateDraining   // everything moves off it
	StateDrained    = pool.StateDrained    // it has no roles, and its store has no content
	StateStandalone = pool.StateStandalone // it was started without --assigned-only
	StateRefusing   = pool.StateRefusing   // it answers 401 or 403
	StatePending    = pool.StatePending    // an assignment that the indexer does not list yet
	StateJoining    = pool.StateJoining    // only in its history: it was never read
	StateRemoved    = pool.StateRemoved    // only in its history: it left the pool
)

// What operators ask for.
type (
	// Done is the answer to an action.
	Done = operators.Done
	// IntentsPage is the answer of GET /signpost/v1/intents.
	IntentsPage = operators.IntentsPage
	// Intents are the operator's requests: the state that the pool should have.
	Intents = intents.Intents
	// Removal is a member that is left out of the pool, by its admin URL, its ID or both.
	Removal = intents.Removal
	// Drain is an indexer that the assigner empties.
	Drain = intents.Drain
	// Copies is the replication of one publisher, from 1 to 64.
	Copies = intents.Copies
	// Pin binds a publisher to indexers, 1 to 64.
	Pin = intents.Pin
	// Name is what operators call a publisher.
	Name = intents.Name
	// Policy says which publishers the pool takes: all except the listed ones or, with
	// Deny, only the listed ones.
	Policy = intents.Policy
	// Exemption is an indexer that the operator wants to keep.
	Exemption = intents.Exemption
	// Proposal is an operator request that waits until a second operator confirms it.
	Proposal = intents.Proposal
	// Wish says when, why and by whom an operator request was made.
	Wish = intents.Wish
)

// What happens in a pool.
type (
	// Event is an operator request, a step, or a change of an indexer's state.
	Event = events.Event
	// EventQuery says which events are wanted.
	EventQuery = events.Query
	// EventPage is the answer of GET /signpost/v1/events.
	EventPage = operators.EventPage
)

// Kinds of events. Steps have the kind of the step, and steps of tasks that of the task.
const (
	EventOperator = operators.EventOperator
	EventOverride = operators.EventOverride
	EventPoolFile = operators.EventPoolFile
	EventMember   = pool.EventMember
	EventStuck    = pool.EventStuck
	EventUpgrade  = string(TaskUpgrade)
	EventReindex  = string(TaskReindex)
)

// Long work on several indexers.
type (
	// Task is long work on several indexers, step by step.
	Task = operators.Task
	// TaskStep is one indexer's part of a task.
	TaskStep = operators.TaskStep
	// TasksPage is the answer of GET /signpost/v1/pool/tasks.
	TasksPage = operators.TasksPage
	// UpgradeSettings say how careful an upgrade is.
	UpgradeSettings = operators.UpgradeSettings
	// ReindexSettings are those of a re-index.
	ReindexSettings = operators.ReindexSettings
	// TaskKind is what a task is about.
	TaskKind = operators.TaskKind
	// TaskState is how a task stands.
	TaskState = operators.TaskState
	// StepState is how far a step of a task is. An upgrade's goes down the list.
	StepState = operators.StepState
)

const (
	TaskUpgrade = operators.TaskUpgrade
	TaskReindex = operators.TaskReindex
	TaskDrain   = operators.TaskDrain
	TaskFill    = operators.TaskFill

	TaskRunning = operators.TaskRunning
	TaskPaused  = operators.TaskPaused
	TaskFailed  = operators.TaskFailed
	TaskDone    = operators.TaskDone
	TaskEnded   = operators.TaskEnded

	StepPending = operators.StepPending
	StepReady   = operators.StepReady
	StepAway    = operators.StepAway
	StepThawing = operators.StepThawing
	StepDone    = operators.StepDone
	StepFailed  = operators.StepFailed
	StepSkipped = operators.StepSkipped
	StepRunning = operators.StepRunning
	// Deprecated: use StepPending.
	StepHolding StepState = "holding"
	// Deprecated: use StepPending.
	StepSettling StepState = "settling"

	// Defaults of UpgradeSettings.
	DefaultMaxDown    = operators.DefaultMaxDown
	DefaultMinCopies  = operators.DefaultMinCopies
	DefaultDownFor    = operators.DefaultDownFor
	DefaultBackWithin = operators.DefaultBackWithin

	// What becomes of a command that restarts an indexer.
	CommandBegun  = operators.CommandBegun
	CommandFailed = operators.CommandFailed
	CommandLost   = operators.CommandLost
)
