// Package mirrorprune drops the entries of removed contexts from a mirror.
//
// It replaces the file of a removed advertisement (ad) with one that has only the ad, which is how storetheindex stores such ads too.
// Readers can therefore still walk the whole chain in the mirror. A [Pruner] runs one round for each publisher per interval. The round
// walks the chain backward from the newest ad that the indexer knows, and collects removals on its way:
//
//	first ad ─────────── Pruned ─────────── Seen ─────────── newest ad
//	    removals that earlier │ removals that  │ removals that wait
//	    rounds have handled   │ this round     │ for the next round
//	                          │ handles        │
//
// # Guarantees
//
//  1. Entries are dropped only if a newer ad of the same chain removes their provider and context ID, and the chain's publisher has signed
//     both ads. Every reader that accepts the ad then accepts its removal, whatever its policy. The state of the store, such as
//     a provider that an operator has removed, has no influence, so indexers with different content can share a mirror.
//  2. The removal has been in the chain for at least one interval. If a publisher nevertheless abandons it in a fork, the next round
//     deletes the files without entries whose ads are live again. Readers then fetch them from the publisher.
//  3. Memory does not depend on the length of a chain. A round that finds too many removals walks the chain several times.
//  4. A round may be interrupted, and may run at several indexers concurrently.
//
// A round reads no further than Pruned unless it has found a removal. Otherwise it reads every ad of the chain, because nothing records
// which ads have added to a context.
package mirrorprune
