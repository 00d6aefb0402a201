// Package chains tracks how much of each publisher's chain of advertisements (ads) is applied.
//
//   - The checkpoint (Progress.Mark) is the newest ad that has been processed along with all older ads (mark.go). An ad is
//     processed once it has an outcome, such as applied, skipped or rejected. Identifiers call such an ad "done".
//   - Beyond the checkpoint, the store tracks processed ads, pending ads (pending.go), and chain walks that have not
//     reached a known ad yet (scans.go).
//   - Ads that already have an outcome can be reprocessed (pending.go, revisit.go).
//   - The ledger records the outcome and the position of each ad (ledger.go). The checkpoint is stored separately.
package chains
