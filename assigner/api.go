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
	PoolPage    = monitor.PoolPage
	Member      = monitor.Member
	Progress    = pool.Progress
	Placement   = monitor.Placement
	Explanation = control.Explanation
	Place       = control.Place
	PlanPage    = control.PlanPage
	PlannedStep = control.PlannedStep
	Advice      = plan.Advice
	State       = events.State
)

const (
	StateActive     = pool.StateActive // accepts publishers
	StateFrozen     = pool.StateFrozen // keeps its content, but ingests no new content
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
	Done        = control.Done
	IntentsPage = control.IntentsPage
	Intents     = intents.Intents
	Drain       = intents.Drain
	Pin         = intents.Pin
	// Wish records who requested a change to the pool, when and why.
	Wish = intents.Wish
)

// The event log.
type (
	Event      = events.Event
	EventQuery = events.Query
	EventPage  = control.EventPage
)

// Long-running tasks.
type (
	Task            = control.Task
	TaskStep        = control.TaskStep
	TasksPage       = control.TasksPage
	UpgradeSettings = control.UpgradeSettings
	ReindexSettings = control.ReindexSettings
	TaskKind        = control.TaskKind
	StepState       = control.StepState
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

	DefaultMaxDown    = control.DefaultMaxDown
	DefaultMinCopies  = control.DefaultMinCopies
	DefaultDownFor    = control.DefaultDownFor
	DefaultBackWithin = control.DefaultBackWithin

	CommandFailed = control.CommandFailed
)
