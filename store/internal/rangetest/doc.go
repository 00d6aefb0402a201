// Package rangetest has a property-based test of the store's ranges. It runs random sequences of ingestion, forks, freezes, handoffs,
// fills and drops on a few stores, without daemons. After each step, it compares the stores with a model in which a range is a set of
// advertisement numbers:
//
//  1. A store has the live content of each range that it claims.
//  2. A store that has read the chain and has no work left returns no removed content.
//  3. No transaction violates an invariant, and the rows pass the integrity check.
//
// The store has four known exceptions, which the test leaves out:
//
//   - No walk can reach an abandoned branch. A store that has skipped, borrowed or is backfilling ads at a fork may claim it regardless.
//   - An owner that skips ahead to a checkpoint on an abandoned branch can drop pending ads of the current one.
//   - A fill assumes that both stores have applied the removals up to its end. Otherwise it can pass removed content on.
//   - A reprocessing walk records no superseded ads. A range that ends at one gets a slot, below the older removals that the walk has
//     applied. They can then keep out newer content of the same context.
//
// About one sequence in a thousand still violates the first property:
//
//   - Seed 2338: an abandoned branch that is read last has lower positions than its ancestors, so a copy up to it omits them.
//   - Seed 2369: a backfill by copy puts its ledger entries at one position. A span at that position then offers all of those ads.
//   - Seed 2611: a request for removals never reaches its lower bound if that is abandoned. Older removals then delete newer content
//     from the ranges of an earlier epoch.
//
// A failure prints its seed and its steps. The flags -first and -sequences select the seeds:
//
//	go test ./store/internal/rangetest -first 1 -sequences 10000
package rangetest
