// Package keymap implements an on-disk map from a key to the nodes (indexers) that may have it. Because it is on
// disk, it can hold far more keys than fit in memory, and a restarted frontend does not have to download them
// again.
//
// A key is a fingerprint: the first 64 bits of a keyed hash, so keys are uniformly distributed. The map stores only
// the leading bits of a key, called its value. An entry is a value together with a node number.
//
// The map is a small log-structured merge tree. New entries go into an in-memory hash table. A full table is
// written as a run, an immutable file of sorted entries. Runs of similar size are merged in the background:
//
//	Add ──► table ──► run ─┐
//	                  run ─┼──► run        a lookup reads the table and one block of each run
//	AddEntries ─────► run ─┘
//
// A run is divided into blocks by the leading bits of the values, with a few hundred entries per block. A block
// consists of a CRC-32C followed by the delta-encoded entries as uvarints. The block index is stored at the end of
// the file and kept in memory, where it takes about two bytes per block. The blocks of the smallest runs are also
// kept in memory, as far as the budget allows. The other runs are merged more eagerly, so that a lookup reads two or
// three files.
//
// There are no false negatives: a lookup returns every node for which the key was added. For any other key, the
// probability that it returns some node is entries / 2^bits, where bits is the length of a value. If a file cannot
// be read, the lookup returns an error instead of an incomplete result.
package keymap
