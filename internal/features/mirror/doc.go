// Package mirror stores advertisements and their entries as CAR files in a directory or an object storage bucket. One
// indexer writes each advertisement that it has applied. Other indexers read advertisements from the mirror, and fetch
// from the publisher only what the mirror does not have.
//
//	<mirror>/<ad CID>.car.gz     one advertisement        <mirror>/<provider ID>.head
//	┌──────────────────────┐                              ┌──────────────────────────┐
//	│ CARv1 header: roots  │                              │ CID of the newest ad, as │
//	│   [ad] or            │                              │ text, no newline         │
//	│   [ad, entries]      │                              └──────────────────────────┘
//	│ ad                   │     Create ─▶ Block … Block ─▶ Commit ─▶ visible
//	│ entries: 1st block   │       │         (spool file)     │
//	│ entries: 2nd block … │       └────────── Abort ◀────────┘ error: nothing
//	└──────────────────────┘
//	                             Ad(ad CID)      only the first block
//	                             Entries(ad CID) the remaining blocks, in order
//
// This is an implementation detail of Signpost. Set Config.MirrorTo or Config.MirrorFrom in
// [github.com/signpost-index/signpost/indexer].
//
// The layout is compatible in both directions with the reference implementation (carstore and filestore in
// storetheindex). See "CAR mirror" in doc/reference/wire.md.
//
// A [Handler] serves the files over HTTP, and [Open] can read from such a server.
//
// # Guarantees
//
//  1. A file becomes visible atomically, even if the process crashes. If an advertisement is written repeatedly or
//     concurrently, one of the equivalent files remains. A file without entries does not replace an existing file, except when the
//     indexer drops the entries of a removed context (package internal/features/mirrorprune).
//  2. Writing an advertisement of any size needs memory for only one block, because blocks are compressed and streamed
//     to a spool file. The total size of the spool files is limited. [Open] deletes the unfinished ones.
//  3. Every returned block matches its CID. An attacker who can write to the mirror can only withhold blocks and waste
//     a bounded amount of time. There are limits on the decompressed size of a file, the number and size of its blocks,
//     the size of its headers, and the response time of a bucket or server.
//  4. If the bucket or server is down, reads are suspended for a while.
//  5. [Writer.Enqueue], [Mirror.EnqueueHead] and [Mirror.Status] never wait for the mirror. Neither does [Open] with
//     Config.Optional.
//
// The caller must check signatures and the structure of blocks, and should fall back to the publisher after any error.
// A mirror is a cache, and files may be missing after a power loss.
//
// # Errors
//
// Callers can test for [ErrNotFound], [ErrCorrupt], [ErrTooLarge], [ErrSpoolFull], [ErrReadOnly] and [ErrLocked].
package mirror
