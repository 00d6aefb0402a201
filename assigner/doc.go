// Package assigner is the assigner. It takes announces for a pool of indexers, and
// forwards each to the indexers that have the publisher. It decides which indexer owns
// which publisher, and gives the publishers of frozen indexers new owners.
//
//	announce (HTTP, gossip) ─▶ table: newest per publisher ─▶ one queue per indexer ─▶ indexer /announce
//	                                   │ wanted publishers
//	indexers ─looks─▶ facts ─▶ View ─▶ Plan ─▶ steps, one queue per indexer ─▶ indexer /ingest/assign, /ingest/handoff
//	                    ▲                        │
//	                    └──────── look again ◀───┘
//
// The indexers keep the roles, and the assigner reads them from there. After a restart
// it only makes the owners poll. On disk it keeps operator requests ([Intents]), the
// progress of upgrades ([Task]) and, if it has a journal, announces that no owner has
// taken yet.
//
//	pool file ─┐
//	DNS ───────┼─▶ roster ─▶ members of the pool
//	operator ──┴─▶ Intents (a file of requests)
//
// The pool page shows all of this
// ([github.com/signpost-index/signpost/assigner/page]).
//
// What it promises:
//
//   - [Plan] is a pure function. internal/plan/plan.go lists what a plan may do.
//   - No publisher is assigned twice by mistake. An indexer that has never been read
//     delays new assignments, for [Config.Grace] at most. An indexer that is down keeps its
//     publishers. A call whose outcome is unknown counts as done until the indexer
//     reports otherwise, or for three call time-outs.
//   - Each indexer has its own goroutines, queues and back-off, all bounded. No lock
//     is held during a call, so an indexer that hangs delays no other.
//   - The sender of an announce gets success when an owner has taken it, or when it
//     is on disk in the journal, and 503 otherwise. The assigner offers the announce
//     to every indexer that has the publisher, also to frozen ones, until each has
//     taken it or a newer announce replaces it.
//   - Kept announces are bounded in number and bytes. Unassigned publishers have a
//     separate quota, so forged announces cannot displace real ones.
//   - An upgrade takes an indexer out of service only if others have all its
//     content. It restarts none twice, and goes on after the assigner was killed
//     (internal/operators/upgrade.go).
//   - A standby assigner takes no step and sends nothing while the other assigner
//     answers and reaches the indexers.
//   - A command at either assigner applies to the pool. It is stored at the indexers before
//     it is acknowledged (internal/pool/replicate.go).
//
// Its jobs are packages, and calls go down this list only:
//
//   - assigner: configuration, HTTP routes, the client, and the names of the API
//   - internal/pages: what the API and the pool page show
//   - internal/operators: what operators ask for
//   - internal/announces: announces on their way to the indexers
//   - internal/pool: which indexers are in the pool, and what each member has
//   - internal/plan: which indexer gets which publisher
//
// Announces are unsigned, so the assigner does not believe them. The indexers verify
// what they fetch.
package assigner
