// Package roles tracks the store's role for each publisher, and the ranges of the publisher's chain that the store has.
// An owner ingests new content. A holder is a former owner after a handoff, and ingests no new content. A frozen store
// ingests no new content in either role.
//
// Each role change is a single transaction that is durable before the method returns, so it can safely be
// retried after a crash. The changes are assignment (assign.go), the two sides of a handoff (close.go,
// takeover.go), freezing (freeze.go), and releasing or removing a publisher (release.go).
package roles
