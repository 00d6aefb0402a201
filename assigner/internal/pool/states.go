package pool

import "github.com/signpost-index/signpost/assigner/internal/events"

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
