// Package tracker tracks which content the members of a pool store, and which of them a frontend can therefore do without. It sends no
// lookups, and does not depend on how they are served.
//
// Each polling round has two steps:
//
//  1. A [Poller] asks each [Member] for its [Holdings]. For a member that does not answer, it uses an earlier report or the assigner's.
//  2. [Reports.Evaluate] turns the reports into an immutable [Coverage].
//
// A Coverage says whether an answer is complete without some members (coverage.go), which members may have missed removals (stale.go), and
// which sets of members are redundant (reserve.go). It only compares the lengths of segments, and knows no advertisement.
package tracker
