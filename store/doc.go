// Package store manages the data directory of an indexer. It maps multihashes to records, keeps the registry of
// providers and publishers, tracks how much of each publisher's chain is applied, and records which publishers
// the indexer owns and whether it is frozen. It does no networking and does not decode advertisements (ads).
//
// This is an implementation detail of Signpost. To embed an index, use [github.com/signpost-index/signpost/indexer].
//
// # Finding a method
//
// [Open] returns a [Store]. These are its main methods, by subject:
//
//   - Lookups: [Store.Find], [Store.FindBatch].
//   - Writing content: [Store.Begin] applies an ad, and [Store.Relay] stores content without one.
//   - The provider registry: [Store.Provider], [Store.Providers], [Store.Register], [Store.RemoveProvider].
//   - The progress of a chain: [Store.Progress], [Store.DurableProgress], [Store.AdState], [Store.SetMark].
//   - The backlog of ads and chain walks: [Store.AddScanned], [Store.Backlog], [Store.Scans].
//   - Reprocessing ads: [Store.AddRevisit], [Store.AddAgain], [Store.AgainBacklog].
//   - Publishers: [Store.Publishers], [Store.PublisherStates], [Store.SetAnnounced], [Store.RetirePublisher].
//   - Roles and handoff: [Store.Assignments], [Store.Open], [Store.CloseRoles], [Store.TakeOver], [Store.Release].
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
//  2. Commit makes an ad visible atomically and immediately. However, if the ad's record already has metadata,
//     a lookup may see the ad's multihashes before the commit.
//
//  3. Commits become durable in order. The state reported by Durable, DurableProgress and AdState.Durable survives a
//     power loss. A progress mark is never durable before the postings of the ads that it covers.
//
//  4. Every step of applying an ad, including Commit, is idempotent.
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
//  9. Removing a record, replacing its metadata or removing a provider changes only a few rows in one
//     transaction, regardless of the number of multihashes. Disk space is reclaimed in the background.
//
//  10. If a large ad is written with PutTo, an interrupted attempt resumes where it stopped.
//
// Callers must not use two AdWriters concurrently for the same ad, or for two ads of one publisher that write the same
// record. Callers are also responsible for assigning positions that increase along a chain, for verifying ads, and for
// deciding when to freeze.
//
// There is one known limitation. An ad can be rejected or skipped after some of its multihashes were put. If that ad
// shares a generation with older ads, those multihashes may remain in the index.
//
// # Terminology
//
//   - A record is a (provider, context ID) pair with its metadata.
//   - A posting is an index entry that maps a multihash to a record ID.
//   - A generation is the set of postings that one publisher added to a record between two removals. Each
//     generation has its own record ID, which is never reused. A removal therefore invalidates IDs instead of
//     deleting postings, and changes only one or two rows.
//   - A position is the sequence number that this indexer gives an ad in its publisher's chain.
//   - The progress mark (or mark) of a publisher is the checkpoint in its chain: the newest ad such that it and all
//     older ads are done. A record's row stores the position of a removal until the mark has reached that position.
//   - The owner of a publisher ingests its new content. A holder keeps existing content and applies removals
//     and updates, but ingests no new content.
//
// # Layers
//
// A Store consists of these layers, which are packages in internal/ and document their own methods. Each calls only the layers
// below it.
//
//	merge      adding what another replica has of a chain
//	load       bulk import and export
//	inventory  reconciliation of records with roles
//	integrity  checks, quarantine and repair
//	apply      applying one ad: Begin, Put, Commit
//	roles      ownership, freezing, handoff
//	chains     progress marks, pending ads, chain walks, outcomes of ads
//	records    records, providers, removals, lookups
//	state      in-memory state, and transactions that update it together with the rows
//	engine     two databases with one write-ahead log; durability and recovery
//	rows       encoding of keys and values
//	exchange   values that the layers exchange with their callers
//
// # Files
//
//	             ┌──────── log ─────────┐   orders the writes to both databases
//	row changes ─┤                      ├─► rows      a Pebble database without its own log
//	Puts ────────┘                      └─► postings  keyed hash → record IDs
//
//	FORMAT    the line "signpost-store 10\n"; written and synced before the databases are created
//	LOCK      locked while a process has the store open
//	rows/     a Pebble database; see store/internal/rows for its schema
//	postings/ see store/internal/postings
//	log/      see store/internal/wal
//
// Open rejects a directory that has an unsupported format number or was created with a different Config.Secret.
// In both cases the stored content is left unchanged.
package store
