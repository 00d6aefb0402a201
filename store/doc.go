// Package store manages the data directory of an indexer. It maps multihashes to records, keeps the registry of
// providers and publishers, keeps a log of facts about each publisher's chain, and records which publishers
// the indexer owns and whether it is frozen. It does no networking and does not decode advertisements (ads).
//
// This is an implementation detail of Signpost. To embed an index, use [github.com/signpost-index/signpost/indexer].
//
// # Finding a method
//
// [Open] returns a [Store]. These are its main methods, by subject:
//
//   - Lookups: [Store.Find], [Store.FindBatch].
//   - Writing content: Store.Reader records ads and stores their multihashes, and [Store.Relay] stores content without an ad.
//   - Replication: Store.Stream exchanges the entries of logs with other members, and Store.Copies their items.
//   - The provider registry: [Store.Provider], [Store.Providers], [Store.Register], [Store.RemoveProvider].
//   - The progress of a chain: [Store.ProgressSummary], [Store.AdState], [Store.Backlog], [Store.Scans].
//   - Requests of operators: [Store.AddRevisit], [Store.SetMark].
//   - Publishers: [Store.Publishers], [Store.PublisherStates], [Store.SetAnnounced], [Store.RetirePublisher].
//   - Roles and handoff: [Store.Assignments], [Store.Own], [Store.Hold], [Store.CloseRoles], [Store.TakeOver], [Store.Release].
//   - Freezing: [Store.FreezeFor], [Store.Unfreeze], [Store.Frozen].
//   - Durability: [Store.Sync], [Store.WaitDurable], [Store.Recovered].
//   - Following the index keys, for the filters of frontends: [Store.OpenKeys], [Store.FollowKeys].
//   - Status: [Store.Condition], [Store.Counts], [Store.Stats].
//   - Maintenance: [Store.Compact], [Store.Checkpoint].
//   - Checks and repair: [Store.Check], [Store.Repair].
//
// # Guarantees
//
//  1. For each publisher, the result is the same as applying its ads from oldest to newest, regardless of the
//     order in which they are actually applied.
//
//  2. Upload.Commit makes the multihashes of an ad visible atomically and immediately.
//
//  3. Commits become durable in order. The state reported by Durable, DurableProgressSummary and AdState.Durable survives a
//     power loss. A checkpoint is never durable before the postings of the ads that it covers.
//
//  4. Every step of applying an ad can be repeated after an error or a crash.
//
//  5. After Freeze returns, the freeze is durable and no Put succeeds. Lookups, removals, and updates of
//     metadata and addresses continue. The same restrictions apply while the free disk space is below the
//     reserve.
//
//  6. A lookup never writes, and its result reflects a single point in time.
//
//  7. After a disk write fails, the store rejects all writes with ErrFailed and continues to serve lookups.
//     Once the disk works again (and has free space, if it was full), the store automatically resumes from
//     exactly the last durable state.
//
//  8. Data read from disk is validated. A malformed row causes ErrCorrupt, never a panic.
//
//  9. Removing an item or replacing the metadata of a record changes only a few rows, regardless of the number of multihashes. Disk space
//     is reclaimed in the background.
//
//  10. If a large ad is written with Upload.PutTo, an interrupted attempt resumes where it stopped.
//
// Callers are responsible for verifying ads, and for deciding when to freeze.
//
// # Terminology
//
// doc/engineers/replication.md explains logs, entries, segments, owners and holders.
//
//   - A record is a (provider, context ID) pair with its metadata.
//   - A posting is an index entry that maps a multihash to a record ID.
//   - An item is the postings of one ad. It has its own record ID, which is never reused. A removal therefore invalidates IDs instead of
//     deleting postings.
//   - The checkpoint (or mark) of a publisher is the newest ad such that it and all older ads are done.
//
// # Layers
//
// A Store consists of these layers, which are packages in internal/ and document their own methods. Each calls only the layers
// below it.
//
//	integrity  checks, quarantine and repair
//	inventory  reconciliation of content with roles
//	convert    older formats, and imports
//	roles      ownership, freezing, handoff
//	chains     checkpoints, backlogs and outcomes of ads, as the logs determine them
//	transfer   the stream of entries and the copies of items between two stores
//	reconcile  the reader's decisions
//	factlog    the publishers' logs, and the tables that are derived from them
//	records    records, providers, lookups
//	state      in-memory state, and transactions that update it together with the rows
//	engine     two databases with one write-ahead log; durability and recovery
//	rows       encoding of keys and values
//
// # Files
//
//	             ┌──────── log ─────────┐   orders the writes to both databases
//	row changes ─┤                      ├─► rows      a Pebble database without its own log
//	Puts ────────┘                      └─► postings  keyed hash → record IDs
//
//	FORMAT    the line "signpost-store 11\n"; written and synced before the databases are created
//	LOCK      locked while a process has the store open
//	rows/     a Pebble database; see store/internal/rows for its schema
//	postings/ see store/internal/postings
//	log/      see store/internal/wal
//
// Open rejects a directory that has an unsupported format number or was created with a different Config.Secret.
// In both cases the stored content is left unchanged.
package store
