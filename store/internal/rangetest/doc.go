// Package rangetest has a property-based test of the store's ranges. It runs random sequences of ingestion, forks, freezes, handoffs,
// fills and drops on a few stores, without daemons. After each step, it compares the stores with a model in which a range is a set of
// advertisement numbers:
//
//  1. A store has the live content of each range that it claims.
//  2. A store that has read the chain and has no work left returns no removed content.
//  3. No transaction violates an invariant, and the rows pass the integrity check.
//
// The store has two known exceptions, which the test leaves out:
//
//   - No walk can reach an abandoned branch. A store that has skipped, borrowed or is backfilling ads at a fork may claim it regardless.
//   - A transfer assumes that neither store is still waiting for requested removals up to its end. Otherwise removed content can remain.
//
// About one sequence in 3,000 still fails:
//
//   - Seed 3171: a copied span of an earlier epoch also spares the store's own content at its positions, although that has been removed.
//   - Seed 4809: a store that has not seen an abandoned branch calls it newer than the current one. A copy is then placed below that
//     branch, whose removals keep out current content.
//
// A failure prints its seed and its steps. The flags -first and -sequences select the seeds:
//
//	go test ./store/internal/rangetest -first 1 -sequences 10000
package rangetest
