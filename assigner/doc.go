// Package assigner implements the daemon that distributes publishers across a pool of indexers. An indexer can have one
// of two roles for a publisher. An owner keeps the publisher's log, and stores its new content. A holder only keeps
// segments of older content. The assigner receives announces and forwards them to the indexers in both roles. It decides
// which indexers own each publisher, and orders the copies and drops that give each segment its replicas.
//
//	announce (HTTP, gossip) ─▶ table: newest per publisher ─▶ one queue per indexer ─▶ indexer /announce
//	                                   │ wanted publishers
//	indexers ─polls─▶ facts ─▶ View ─▶ plan ─▶ steps and orders, one queue per indexer ─▶ indexer
//	                    ▲                        │
//	                    └──────── poll again ◀───┘
//
// This is an implementation detail of Signpost. Run "signpost assigner" or "signpost serve", and use the HTTP API.
//
// Each indexer stores its own roles, and the assigner reads them by polling. A restarted assigner therefore loses no
// assignments. It only has to tell the owners to check their publishers for missed announces. On disk, the assigner
// stores the operator settings ([Intents]) and the progress of each [Task]. If it has a journal, it also stores the
// announces that no owner has accepted yet.
//
//	pool file ─┐
//	DNS ───────┼─▶ roster ─▶ members of the pool
//	operator ──┴─▶ Intents (a file of requests)
//
// The pool page ([github.com/signpost-index/signpost/internal/features/poolpage]) displays this state.
//
// # Guarantees
//
//   - Planning is a pure function. internal/plan/decide.go lists the properties of a plan.
//   - No publisher is assigned twice by mistake. An indexer that has never responded delays new assignments for up to
//     [Config.Grace], and an indexer that is down keeps its publishers for that long. If a call gets no response, the
//     assigner assumes that it succeeded. That assumption ends when the indexer reports otherwise, and at the latest
//     after three call timeouts.
//   - Each indexer has its own bounded goroutines, queues and backoff. No lock is held during a call, so a hung indexer
//     does not delay the others.
//   - An announce succeeds once an owner has accepted it or it is durable in the journal. Otherwise the sender gets a
//     503. The assigner retries delivery to every indexer that has the publisher, including frozen ones, until each has
//     accepted the announce or a newer one replaces it.
//   - Stored announces are limited in number and size. Unassigned publishers have a separate quota, so forged announces
//     cannot displace real ones.
//   - By default, an upgrade restarts an indexer only if others have all of its content. It restarts no indexer twice,
//     and resumes after a crash of the assigner (internal/control/upgrade.go).
//   - A standby assigner executes no steps and sends no announces to indexers while the primary responds and can reach
//     the indexers.
//   - A command at either assigner applies to the whole pool. It is stored at the indexers before it is acknowledged
//     (internal/pool/replicate.go).
//
// Announces are unsigned, so the assigner does not trust them. The indexers verify what they fetch.
//
// # Packages
//
// Dependencies between these packages point only down the list:
//
//   - assigner: configuration, HTTP routes, the client, and the public API types
//   - internal/monitor: the health and the metrics of the pool, and the data for the API and the pool page
//   - internal/control: operator commands and tasks
//   - internal/delivery: storage and delivery of announces
//   - internal/pool: the members, their state, and the execution of steps
//   - internal/plan: the assignment of publishers to indexers
package assigner
