package assigner

import (
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// This file names the types and constants of the operator API that the signpost command uses. It cannot import their packages.

// API types that describe the pool.
type (
	// PoolPage is the response to GET /signpost/v1/pool. Frontends use it to learn which indexers to query.
	PoolPage = monitor.PoolPage
	// Member is one indexer of the pool.
	Member = monitor.Member
	// Placement is one row of GET /signpost/v1/assignments.
	Placement = monitor.Placement
	// Explanation describes which indexers have a publisher, why, and what the assigner will do next.
	Explanation = control.Explanation
	// Place describes one indexer's role and progress for a publisher.
	Place = control.Place
	// PlanPage is the response to GET /signpost/v1/pool/plan. It lists the steps that the assigner would take now.
	PlanPage = control.PlanPage
	// PlannedStep is the API representation of a Step.
	PlannedStep = control.PlannedStep
	// Advice names an indexer that could be removed from the pool, and the cost of draining it.
	Advice = plan.Advice
	// State is the state of an indexer or of an assignment.
	State = events.State
)

const (
	StateActive = pool.StateActive // accepts publishers
	StateFrozen = pool.StateFrozen // keeps its content, but ingests no new content
	// StateDown means that the last poll failed. The assigner still knows the indexer's roles, from an earlier poll or
	// from the snapshot of the pool that other indexers store.
	StateDown       = pool.StateDown
	StateUnknown    = pool.StateUnknown    // never polled successfully: joining or unreachable
	StateLost       = pool.StateLost       // down or crashing for longer than the grace period; publishers move
	StateDraining   = pool.StateDraining   // its publishers and content are moving to other indexers
	StateDrained    = pool.StateDrained    // the drain is complete: it has no publishers and no content
	StateStandalone = pool.StateStandalone // started without --assigned-only
	StateRefusing   = pool.StateRefusing   // responds with 401 or 403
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
	// Drain is a request to move all publishers and content off an indexer.
	Drain = intents.Drain
	// Pin restricts a publisher to between 1 and 64 indexers.
	Pin = intents.Pin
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
	EventUpgrade = string(control.TaskUpgrade)
	EventReindex = string(control.TaskReindex)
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
	// StepState is the state of a task step. A successful upgrade step goes through the states "pending", "ready",
	// "away" (restarting), "thawing" (catching up) and "done".
	StepState = control.StepState
)

const (
	TaskUpgrade = control.TaskUpgrade
	TaskReindex = control.TaskReindex

	TaskRunning = control.TaskRunning
	TaskPaused  = control.TaskPaused
	TaskFailed  = control.TaskFailed
	TaskDone    = control.TaskDone
	TaskEnded   = control.TaskEnded

	StepPending = control.StepPending
	StepReady   = control.StepReady
	StepAway    = control.StepAway
	StepFailed  = control.StepFailed
	StepRunning = control.StepRunning

	// Defaults of UpgradeSettings.
	DefaultMaxDown    = control.DefaultMaxDown
	DefaultMinCopies  = control.DefaultMinCopies
	DefaultDownFor    = control.DefaultDownFor
	DefaultBackWithin = control.DefaultBackWithin

	CommandFailed = control.CommandFailed
)
