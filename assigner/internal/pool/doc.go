// Package pool tracks the indexers of a pool and executes the planner's decisions on them.
//
//	members ─poll─▶ Facts ─▶ plan.View ─▶ plan ─▶ steps, one queue for each member ─▶ member
//	                  │                                                          │
//	                  ▼                        ◀──────── poll again ─────────────┘
//	                 Seen: snapshots for other packages
//
// # Goals
//
// The pool gives the planner an accurate view although indexers may hang, restart, change their address or lose their
// disk. It must not assign a publisher twice because of outdated information, and one slow indexer must not delay the
// others. A restarted or standby assigner must be able to rebuild its state from the indexers.
//
// # Design
//
// The indexers are the source of truth for their roles. Each [Member] has a goroutine that polls the indexer and stores
// the reported state, called its [Facts] (poll.go). An indexer without the roles API, such as storetheindex, is called "plain".
//
// [Pool.Run] computes a plan whenever the facts or the operator settings (intents) change, and once per poll interval unless that
// plan would be empty (settled.go). The [Executor] batches the steps into calls, which each member's workers execute. A step stays
// [Underway] until a later poll shows its outcome, and the planner normally leaves its publisher alone until then. A failed step is not
// retried directly: the next plan includes it again if it is still needed. Copies and drops are not steps. Each member gets the complete
// list of its outstanding ones as orders (orders.go), and carries them out by itself.
//
// The pool also stores two things at the indexers: the operators' intents (replicate.go), and the pool map, which lists
// the roles of all members (mapread.go, mapwrite.go, mappatch.go). An indexer that disappears with content that no other member has is
// kept as a lost member (lostdisk.go).
//
// # Components
//
// A [Pool] consists of the following components. Each one calls only those above it, and its struct lists which ones.
//
//   - [Registry] holds the members, and makes snapshots of them.
//   - [Router] finds the members that should receive a publisher's announces.
//   - [History] records the state changes of members as events.
//   - [Freshness] detects that the assigner was suspended or cut off.
//   - [LostMembers] keeps placeholders for indexers whose content is missing.
//   - [MapReader] reads the pool maps that other assigners have written.
//   - [Replicator] exchanges the intents with the members.
//   - [ReplicationMarks] records which members have content without a second replica.
//   - [MapWriter] writes the pool map.
//   - [Executor] executes steps, tracks their outcome, and sends orders.
//   - [Planner] computes plans.
//   - [Poller] polls the members.
//
// The components share one lock, because a plan must see either all effects of a poll or none. For example, if it saw that a step has
// ended but not the new role, it would assign the publisher twice.
//
// # Invariants
//
//   - Registry.mu guards the components and the members. It is never held during a call to an indexer. Exported methods
//     must be called without it.
//   - Facts are immutable once stored in a member, so [Seen] can share them without the lock.
//   - No two members have the same peer ID (claimID).
//   - Only a poll that started after a step's call returned can show that the step had no effect (resolveSteps).
//   - A passive assigner polls and replicates intents, but executes no steps and writes no pool map.
//   - After the assigner was suspended or cut off, it polls all members again before it plans (freshness.go).
//   - A Release step waits for the lookups that may depend on the content, and is checked again with fresh reports (release.go).
package pool
