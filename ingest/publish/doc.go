// Package publish implements the provider side of IPNI. It converts content into CAR files and signed advertisements,
// stores both on disk, and serves them. It does not send announces; the caller should announce the new head after each
// change.
//
// # Guarantees
//
//  1. Adding content is idempotent. The context ID is the sha2-256 multihash of the content's sorted multihashes, so
//     the same blocks have the same context ID whether they come from a directory, a CARv1 or a CARv2. Adding them
//     again creates no new advertisement. If a path's content has changed, the old context is removed, unless another
//     path still has it, and then the new one is advertised. [Options.KeepPrevious] postpones the removal,
//     and [Options.Incremental] advertises little more than the difference.
//  2. Advertised content can be fetched. The advertisements for a CAR list the multihash of each of its blocks once,
//     and [Publisher.Handler] serves the same CARs as a trustless gateway. Identity multihashes are omitted, because
//     they contain their block. Superseded content is an exception: it is still advertised, but no longer served.
//  3. A corrupt block is never served. Each block is verified against its CID when its CAR is imported, and again every
//     time it is served.
//  4. Changes are atomic and durable. A change syncs all its files and then commits by appending one line to the
//     manifest, so a crash at any time leaves the state of the last committed change. [Publisher.AddAll] and
//     [Publisher.RemoveAll] combine many paths into one change.
//  5. Only one process at a time can open a state directory (see [ErrLocked]).
//  6. Memory use is bounded. Multihashes are sorted on disk, and blocks are written as they are created. Only three
//     things grow with the content: Bloom filters of ten to twenty bits per multihash, which locate the CAR that has a
//     block, the names and links of a directory while it is being imported, and two bytes per multihash of a list while
//     [Publisher.UpdateList] or [Options.Incremental] compares it with the previous one. Pruning needs about 200 bytes per
//     advertisement and entry chunk.
//
// # The state directory
//
//	lock       locked by the process that has the directory open
//	socket     where a running "signpost publish" accepts commands from other invocations
//	manifest   one line per change: head, contents, addresses, metadata (manifest.go)
//	chain/xy/  advertisements and entry chunks, one file per block, named by CID
//	cars/      *.car: CARv2 with index, built from files and directories
//	           *.idx: index of a user's CAR file, which stays in place (index.go)
//	.signpost-tmp/  temporary files, deleted by Open
//
// A CAR file that the user provides is read in place, not copied. Because blocks are verified when they are served,
// changing, moving or deleting the file results in errors, never in wrong data. [Publisher.Contents] reports such
// problems. For [Publisher.AddMultihashes] and for lists, only the advertisements and their entries are
// stored, and the calling program or another node serves the blocks.
//
// By default, chain blocks are never deleted, even for removed contexts, so an indexer that syncs the entire chain finds
// every link. [Config.Prune] deletes the entry chunks that only removed contexts refer to. Files in cars/ that are no
// longer referenced are deleted once the change is durable, or by the next [Open].
package publish
