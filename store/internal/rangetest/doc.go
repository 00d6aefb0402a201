// Package rangetest has a property-based test of the store's ranges. It runs random sequences of ingestion, forks, freezes, handoffs,
// fills, merges and drops on a few stores, without daemons. After each step, it compares the stores with a model in which a range is a
// set of advertisement numbers:
//
//  1. A store has the live content of each range that it claims.
//  2. A store that has read the chain and has no work left returns no removed content.
//  3. No range ends before its start. The pool derives the order of advertisements from ranges.
//  4. No transaction violates an invariant, and the rows pass the integrity check.
//
// Three cases are excluded:
//
//   - A store can take a publisher over on a branch that it has already left. Its range then crosses the fork, so property 3 is not checked
//     for a range that starts on an abandoned branch.
//   - The source of a merge has forgotten the removals below its checkpoint, so the target infers them from missing records. Property 2 is
//     therefore not checked for a context that has been removed and used again, once a merge has moved a checkpoint.
//   - A store that requests a range always asks the source where that range belongs. An indexer asks only if the publisher is unavailable.
//     Without an answer, heights decide, and after a fork they can make a new range seem old. The store then misses its removals.
//
// Seed 6885 still violates property 1. Its merge assumes that the source's newest ads precede a section that the target has not read, but
// they are a new branch. A removal on the abandoned branch then deletes their content. Neither store can tell that from a chain without
// a fork, in which the removal must apply. The publisher's next ad shows the fork, but a walk does not read known ads again.
//
// A failure prints its seed and its steps. The flags -first and -sequences select the seeds:
//
//	go test ./store/internal/rangetest -first 1 -sequences 10000
package rangetest
