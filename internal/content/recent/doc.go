// Package recent keeps the blocks that an indexer has recently fetched from publishers. When a publisher fails, the other
// members of the pool fetch from this cache what they have missed.
//
// A [Cache] does not promise to keep anything. It drops blocks when the disk is slow, evicts them when it is full, and never syncs. Readers
// check every block against its CID, so a lost or damaged record costs only that block. [Cache.Changes] is reliable nevertheless.
//
// # What is written
//
// Blocks are several times as large as the index that is built from them, and healthy replicas never ask for them. New records therefore
// stay in memory, where readers find them too. The cache writes a publisher's records only if another replica (see [Demand])
//
//   - is down, or cannot ingest from the publisher;
//   - is slightly behind, and has made no progress for 10 seconds; or
//   - is still behind when the cache stops, or when the publisher has been idle for 10 minutes.
//
// The first two rules do not apply once a part of what the replica has missed is evicted from memory. The only member of a pool keeps
// nothing, because a machine that joins copies its store.
//
// # Limits
//
//   - The records in memory use at most 32 MiB. Those with the lowest [Need] are evicted first.
//   - After a burst of [MaxBytes], the cache writes at most that much per hour.
//   - The files use at most [MaxBytes], or less after [Cache.SetLimit]. The cache evicts the oldest blocks of the publishers that
//     use the most space, so a first sync does not displace the last advertisements of small publishers.
//   - One publisher uses at most 128 MiB.
//   - A file is deleted three days after its last write.
//
// # Files
//
// Each publisher has a series of append-only files, named PUBLISHER.NUMBER.blocks. The cache starts a new file after 8 MiB,
// after a day, after a failed write and after a restart, so only the end of a file can be incomplete. It ignores files with
// other names. A file is a sequence of records, with big-endian lengths:
//
//	┌──────┬────────────┬─────────────┬─────┬──────┐
//	│ kind │ CID length │ data length │ CID │ data │
//	└──────┴────────────┴─────────────┴─────┴──────┘
//	   1         2             4
//
// The constants of type kind describe the records. A reader stops at the first record that it does not understand.
package recent
