package assigner

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
)

// The planner's input and output.
type (
	// View is the input of Plan: what the indexers reported, and what the operator
	// requested.
	View = plan.View
	// Indexer is the planner's view of one indexer.
	Indexer = plan.Indexer
	// Held describes an indexer's role for one publisher, and the part of the chain that the indexer stores.
	Held = plan.Held
	// Step is one action that an indexer should take for a publisher.
	Step = plan.Step
	// Kind is the type of a step.
	Kind = plan.Kind
	// Reason is the reason for a step.
	Reason = plan.Reason
	// Advice names an indexer that could be removed from the pool, and the cost of draining it.
	Advice = plan.Advice
)

const (
	// Assign makes the indexer an owner of the publisher. It starts at the beginning of the chain, or where it stopped
	// before.
	Assign = plan.Assign
	// Handoff makes the indexer an owner of the publisher. It continues the chain where the previous owner (Step.From)
	// stops.
	Handoff = plan.Handoff
	// Close tells a surplus owner to stop ingesting new content. The indexer keeps the content that it has.
	Close = plan.Close
	// Backfill makes the indexer fetch the ads that are older than the part of the chain that it stores.
	Backfill = plan.Backfill
	// Release unassigns the publisher from the indexer, which then deletes the publisher's content.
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

// Plan returns the steps that give every wanted publisher the configured number of owners and complete replicas, and
// that balance the load. It is a pure function. Its rules are documented in assigner/internal/plan/plan.go.
func Plan(v View) []Step { return plan.Plan(v) }

// Needing returns the publishers that would have too few complete replicas without the indexer. If there are any, drain
// the indexer before removing it from the pool.
func Needing(v View, indexer peer.ID) []peer.ID { return plan.Needing(v, indexer) }

// Surplus returns the Release steps that delete redundant content from former owners. Content is redundant if other
// indexers have enough complete replicas of it. The assigner executes these steps only at an operator's request.
func Surplus(v View) []Step { return plan.Surplus(v) }

// Explain computes a plan for the view v, and returns the steps and reasons that concern publisher p.
func Explain(v View, p peer.ID) Explanation { return control.Explain(v, p) }

// API types that describe the pool.
type (
	// PoolPage is the response to GET /signpost/v1/pool. Frontends use it to learn which indexers to query.
	PoolPage = monitor.PoolPage
	// Member is one indexer of the pool.
	Member = monitor.Member
	// Peer is one assigner of the pool.
	Peer = discovery.Assigner
	// Frontend is one frontend that reports to the assigner.
	Frontend = checkin.Frontend
	// MeasuredIndexer holds one frontend's measurements of one indexer.
	MeasuredIndexer = checkin.Indexer
	// Placement is one row of GET /signpost/v1/assignments.
	Placement = monitor.Placement
	// Explanation describes which indexers have a publisher, why, and what the assigner will do next.
	Explanation = control.Explanation
	// Place describes one indexer's role and progress for a publisher.
	Place = control.Place
	// Refusal records that an indexer rejected a step for a publisher.
	Refusal = pool.Refusal
	// PlanPage is the response to GET /signpost/v1/pool/plan. It lists the steps that the assigner would take now.
	PlanPage = control.PlanPage
	// PlannedStep is the API representation of a Step.
	PlannedStep = control.PlannedStep
	// State is the state of an indexer or of an assignment.
	State = events.State
)

const (
	StateActive  = pool.StateActive  // accepts publishers
	StateFrozen  = pool.StateFrozen  // keeps its content, but ingests no new content
	StateResting = pool.StateResting // restarting; keeps its publishers
	StateStandby = pool.StateStandby // accepts publishers only when no other indexer can
	// StateDown means that the last poll failed. The assigner still knows the indexer's roles, from an earlier poll or
	// from the snapshot of the pool that other indexers store.
	StateDown       = pool.StateDown
	StateCrashing   = pool.StateCrashing   // in a crash loop; the assigner sends it no steps
	StateUnwritable = pool.StateUnwritable // responds, but cannot apply changes
	StateUnknown    = pool.StateUnknown    // never polled successfully: joining or unreachable
	StateLost       = pool.StateLost       // down or crashing for longer than the grace period; publishers move
	StateDraining   = pool.StateDraining   // its publishers and content are moving to other indexers
	StateDrained    = pool.StateDrained    // the drain is complete: it has no publishers and no content
	StateStandalone = pool.StateStandalone // started without --assigned-only
	StateRefusing   = pool.StateRefusing   // responds with 401 or 403
	StatePending    = pool.StatePending    // an assignment that the indexer does not list yet
	StateJoining    = pool.StateJoining    // only in events: never polled successfully
	StateRemoved    = pool.StateRemoved    // only in events: left the pool
)

// Operator commands, and the settings (intents) that they change.
type (
	// Done is the response to a command.
	Done = control.Done
	// IntentsPage is the response to GET /signpost/v1/intents.
	IntentsPage = control.IntentsPage
	// Intents is the state that operators have requested for the pool.
	Intents = intents.Intents
	// Removal excludes a member from the pool. It identifies the member by admin URL, peer ID or both.
	Removal = intents.Removal
	// Drain is a request to move all publishers and content off an indexer.
	Drain = intents.Drain
	// Copies sets the number of replicas for one publisher, from 1 to 64.
	Copies = intents.Copies
	// Pin restricts a publisher to between 1 and 64 indexers.
	Pin = intents.Pin
	// Name is a publisher's display name.
	Name = intents.Name
	// Policy determines which publishers the pool accepts. If Deny is false, Except is a denylist, and all other
	// publishers are accepted. If Deny is true, Except is an allowlist.
	Policy = intents.Policy
	// Exemption marks an indexer that the assigner should never suggest removing.
	Exemption = intents.Exemption
	// Proposal is a command that awaits a second operator's approval.
	Proposal = intents.Proposal
	// Wish records who requested a change to the pool, when and why.
	Wish = intents.Wish
)

// The event log.
type (
	// Event records an operator's command, a step of a plan, or a change of an indexer's state.
	Event = events.Event
	// EventQuery selects events.
	EventQuery = events.Query
	// EventPage is the response to GET /signpost/v1/events.
	EventPage = control.EventPage
)

// Values of Event.Kind. Events about steps can have other values:
//
//   - An event about a planned step has the name of the step's kind, such as "assign".
//   - An event about a step of a task has the task's kind.
const (
	EventOperator = control.EventOperator
	EventOverride = control.EventOverride
	EventPoolFile = control.EventPoolFile
	EventMember   = pool.EventMember
	EventStuck    = pool.EventStuck
	EventUpgrade  = string(TaskUpgrade)
	EventReindex  = string(TaskReindex)
)

// Long-running tasks.
type (
	// Task is a long-running operation with one step per indexer.
	Task = control.Task
	// TaskStep is one indexer's part of a task.
	TaskStep = control.TaskStep
	// TasksPage is the response to GET /signpost/v1/pool/tasks.
	TasksPage = control.TasksPage
	// UpgradeSettings holds the safety limits of a rolling upgrade.
	UpgradeSettings = control.UpgradeSettings
	// ReindexSettings configures a re-index.
	ReindexSettings = control.ReindexSettings
	// TaskKind is the type of a task.
	TaskKind = control.TaskKind
	// TaskState is the state of a task.
	TaskState = control.TaskState
	// StepState is the state of a task step. A successful upgrade step goes through the states "pending", "ready",
	// "away" (restarting), "thawing" (catching up) and "done".
	StepState = control.StepState
)

const (
	TaskUpgrade = control.TaskUpgrade
	TaskReindex = control.TaskReindex
	TaskDrain   = control.TaskDrain
	TaskFill    = control.TaskFill

	TaskRunning = control.TaskRunning
	TaskPaused  = control.TaskPaused
	TaskFailed  = control.TaskFailed
	TaskDone    = control.TaskDone
	TaskEnded   = control.TaskEnded

	StepPending = control.StepPending
	StepReady   = control.StepReady
	StepAway    = control.StepAway
	StepThawing = control.StepThawing
	StepDone    = control.StepDone
	StepFailed  = control.StepFailed
	StepSkipped = control.StepSkipped
	StepRunning = control.StepRunning
	// Deprecated: use StepPending.
	StepHolding StepState = "holding"
	// Deprecated: use StepPending.
	StepSettling StepState = "settling"

	// Defaults of UpgradeSettings.
	DefaultMaxDown    = control.DefaultMaxDown
	DefaultMinCopies  = control.DefaultMinCopies
	DefaultDownFor    = control.DefaultDownFor
	DefaultBackWithin = control.DefaultBackWithin

	// Results that a client reports for the command that restarts an indexer.
	CommandBegun  = control.CommandBegun
	CommandFailed = control.CommandFailed
	CommandLost   = control.CommandLost
)
