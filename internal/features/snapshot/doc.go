// Package snapshot backs up a node's data directory to a directory or an S3 bucket, and restores it from there. The
// backup location is called a place (see package objects).
//
//	store.Checkpoint ──► directory of links ──Take──► place ──Restore──► data directory
//	 (in the node)        (point in time)                                 (of a new node)
//
// This is an implementation detail of Signpost. Use the command "signpost snapshot".
//
// A place holds content-addressed files and one manifest per snapshot:
//
//	snapshots/20260102T150405.000Z.json   lists the files of the data directory, and has the pool's state
//	files/<sha256, hex>                   stored once, shared between snapshots
//	.signpost-uploaded/<sha256, hex>      marks the file of that name as written by Signpost
//
// # Guarantees
//
//  1. A snapshot exists exactly when its manifest does. The manifest is written last, and atomically. An
//     interrupted Take leaves only unreferenced files, which the next Take removes if TakeConfig.Keep is set.
//  2. Snapshots are incremental. A file that the place already has is not copied again. A file whose path, size and
//     modification time all match the previous snapshot is not even read. Tables are immutable, so a snapshot copies
//     only what was written since the previous one. It also reads back a bounded share of the files that it reuses, and
//     copies damaged ones again; see verify.go.
//  3. Restore verifies the size and checksum of every file against the manifest. The store directory gets its final
//     name only when it is complete and durable. An interrupted Restore leaves a temporary directory that nodes
//     ignore, and the next Restore continues there. It verifies the data that it keeps.
//  4. A place belongs to a single node. Pruning removes only valid manifests of that node, and files that have a
//     marker or that such a manifest lists.
//  5. Once a bucket has responded, Take and Restore outlast outages of up to 30 minutes.
//
// The caller must ensure that the files do not change while they are copied, and that only one Take uses a place at
// a time. The node does this by leasing its checkpoint to one caller; see TakeConfig.Held.
//
// Restore trusts the place, so an attacker with write access to the place controls what a node restores. However, a
// manifest can name only a bounded number of files, all within the data directory.
//
// Callers can test for ErrNotFound, ErrDamaged, ErrOtherNode, ErrNotEmpty and ErrNoSecret, and for
// store.ErrNewerFormat, store.ErrOldFormat and store.ErrOtherSecret.
package snapshot
