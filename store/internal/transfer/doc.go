// Package transfer copies segments from one store to another (rule 5 in doc/engineers/segments.md). A copy takes the items that the source
// has beyond the target's, for any number of segments and publishers, with one scan of the source's postings.
//
// # Steps
//
//  1. The target lists the source's items, and reserves a record ID for each.
//  2. The source scans its postings in the order of their hashes. The target loads them under the reserved IDs, which lookups ignore.
//  3. The target lists the items again, now with their metadata, and adds those that are still alive to their records.
//
// # Guarantees
//
//  1. Lookups find an item completely or not at all, and a store reports an item only when its postings are durable.
//  2. A copy resumes after a crash or an error, from any source that has the items. Hashes are the same at all members of a pool, so the
//     scan continues where it has stopped.
//  3. If the source drops a segment during the scan, or has lost postings, the copy fails. An item can miss postings only if it was killed
//     during the scan, and the copy has then been resumed from a source that does not know that yet.
//
// Both sides need about 40 bytes of memory for each item, so the caller must limit the number of segments in one copy.
package transfer
