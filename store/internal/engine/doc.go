// Package engine manages two databases that share one write-ahead log. The row database is a Pebble instance,
// and the postings index maps multihashes to record IDs. The engine knows nothing about publishers or
// advertisements. It provides these guarantees:
//
//  1. A transaction on rows is applied as one atomic batch and is visible immediately (tx.go).
//  2. Transactions and postings become durable in the order in which they were written (log.go, durable.go).
//  3. After a write fails, nothing more reaches the disk, and reads continue (failstop.go). When the disk works
//     again, the engine reopens the databases with exactly the last durable state (recovery.go).
//  4. Lookups and compactions skip the postings of removed records (dead.go).
//
// The period between opening the databases and closing or reopening them is called an incarnation. The layers above
// pass two things to Open: a function that loads their in-memory state for each incarnation, and the tasks to run in
// the background (task.go). Those layers acquire the engine's locks only through the methods in locks.go.
package engine
