// Package chains tracks how much of each publisher's chain of advertisements (ads) is applied.
//
//   - The progress mark is the checkpoint in a chain: the newest ad that is done along with all older ads (mark.go).
//   - Above the mark, the store tracks completed ads, pending ads (pending.go), and chain walks that have not
//     reached a known ad yet (scans.go).
//   - Ads that already have an outcome can be reprocessed (pending.go, revisit.go).
//   - The ledger records the outcome and the position of each ad (ledger.go). The progress mark is stored separately.
package chains
