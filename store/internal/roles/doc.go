// Package roles tracks which publishers the store owns or holds, and which ranges of their chains it has. An
// owner ingests new content. A holder, which is a former owner after a handoff, does not, and neither does a
// frozen store.
//
// Each role change is a single transaction that is durable before the method returns, so it can safely be
// retried after a crash. The changes are assignment (assign.go), the two sides of a handoff (close.go,
// takeover.go), freezing (freeze.go), and releasing or removing a publisher (release.go).
package roles
