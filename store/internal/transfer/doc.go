// Package transfer moves entries and items from one store to another. A Stream carries new entries, and the items that are still in the
// reader's spool. A copy (rule 5 in doc/engineers/replication.md) takes the items that the source has beyond the target's, for any number
// of segments and publishers, with one scan of the source's postings.
//
// # Steps of a copy
//
//  1. The target lists the source's items, and reserves a record ID for each.
//  2. The source scans its postings in the order of their hashes. The target loads them under the reserved IDs, which lookups ignore.
//  3. The target lists the items again, now with their metadata, and adds those that are still alive to their records.
//
// # Guarantees of a copy
//
//  1. Lookups find an item completely or not at all, and a store reports an item only when its postings are durable.
//  2. A copy resumes after a crash or an error, from any source that has the items. Hashes are the same at all members of a pool, so the
//     scan continues where it has stopped.
//  3. If the source drops a segment during the scan, or has lost postings, the copy fails. An item can miss postings only if it was killed
//     during the scan, and the copy has then been resumed from a source that does not know that yet.
//
// Both sides need about 40 bytes of memory for each item, so the caller must limit the number of segments in one copy.
//
// # The stream
//
// For each publisher, a follower sends a Cursor (receive.go), an owner answers with an Update (send.go), and the follower applies that and
// sends the next cursor. The owner keeps no state that the answer depends on, so updates may be lost, delayed or repeated.
//
//  1. An update has only what is durable at the owner.
//  2. Lookups find an item completely or not at all, even if it has travelled in pieces. A restart discards the pieces.
//  3. Postings and entries go through the write-ahead log, in that order, so a store has what it reports after any crash.
//  4. A follower takes no items of a segment that it is copying, has withdrawn or has dropped.
//  5. A follower that cannot get the next item of the open segment from the spool continues in a new segment, and needs a copy for the
//     rest of the old one. Such seals become rarer if they recur.
package transfer
