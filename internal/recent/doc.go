// Package recent keeps the blocks that an indexer has recently fetched from publishers. When a publisher fails, the other
// members of the pool fetch from this cache what they have missed.
//
// A [Cache] promises nothing. It drops blocks when the disk is slow, evicts them when it is full, and never syncs. Readers
// check every block against its CID, so a lost or damaged record costs only that block.
//
// # Limits
//
//   - The cache uses at most [MaxBytes], or less after [Cache.SetLimit]. It evicts the oldest blocks of the publishers that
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
