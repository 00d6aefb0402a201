// Package rangetest has a property-based test of the store's ranges. It runs random sequences of ingestion, forks, freezes, handoffs,
// fills, merges and drops on a few stores, without daemons. After each step, it compares the stores with a model in which a range is a
// set of advertisement numbers:
//
//  1. A store has the live content of each range that it claims.
//  2. A store that has read the chain and has no work left returns no removed content.
//  3. No transaction violates an invariant, and the rows pass the integrity check.
//
// The source of a merge has forgotten the removals below its checkpoint, so the target infers them from missing records. Property 2 is
// therefore not checked for a context that has been removed and used again, once a merge has moved a checkpoint.
//
// A few sequences in 10,000 still fail:
//
//   - Seed 6885: a merge puts a new branch into an unread section of an abandoned one, whose removals then keep out current content.
//   - Seed 8167: after a fork, an estimated height makes a new ad seem old, so its copy gets a slot.
//   - Seed 8229: a range of the current epoch spares unclaimed content of an earlier one from a removal.
//   - Seed 8726: a copy from a lagging source ends within another copy, and so shares its position with the removals that it has missed.
//
// A failure prints its seed and its steps. The flags -first and -sequences select the seeds:
//
//	go test ./store/internal/rangetest -first 1 -sequences 10000
package rangetest
