// Package roles tracks the store's role for each publisher. An owner ingests new content, and a holder does not. A frozen store ingests no
// new content in either role.
//
// Each role change is durable before the method returns, and can safely be retried after a crash. The changes are assignment (assign.go),
// the two sides of a handoff between indexers that cannot share a log (handoff.go), freezing (freeze.go), and releasing or removing a
// publisher (release.go).
package roles
