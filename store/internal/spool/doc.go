// Package spool keeps the keyed hashes of the items that a reader has just stored, until the other owners of their logs have received
// them. Reading an item back from the postings would take a scan of the whole index.
//
// # Life of an item
//
//  1. An upload collects its hashes in a Buffer, if anybody follows the publisher.
//  2. The commit makes them a pending Item.
//  3. The item is released when each follower has it, cannot use it, or has stalled. It stays for a while, for a follower that arrives
//     late or has lost it in a crash.
//
// # Guarantees
//
//  1. Buffers and items together stay within the capacity. A buffer that does not fit is dropped, and its item must then be copied.
//  2. An Item is complete, and never changes.
//  3. Buffer.Await blocks only for the publisher's own pending items and uploads, and for at most about Patience without their progress.
//
// The spool is only in memory, and is a cache: the log decides which items exist and are durable.
package spool
