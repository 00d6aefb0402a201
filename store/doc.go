// Package store is the data directory of an indexer: which multihashes belong to which
// records, what is known of providers and publishers, how far each publisher's chain is
// applied, which publishers the indexer owns, and whether it is frozen. It knows nothing of
// networks or of how advertisements (ads) are encoded.
//
// # Promises
//
//  1. The outcome within a publisher is that of applying its ads from the oldest to the
//     newest, whatever the order of work.
//
//  2. Commit makes an ad visible at once, as a whole. A lookup may see postings of an ad
//     that is not committed, if its record has metadata already.
//
//  3. Commits become durable in their order. What Durable, DurableProgress and
//     AdState.Durable report survives power loss. A progress mark is never there without
//     the postings below it.
//
//  4. Everything before Commit can be done again with the same result; so can Commit.
//
//  5. After Freeze no Put succeeds, and that is on disk before Freeze returns. Lookups,
//     removals, and changes of metadata and addresses go on. The same holds while the disk
//     has less than a reserve free.
//
//  6. A lookup never writes, and its answer is that of one moment.
//
//  7. After a failed write the store writes nothing, and lookups go on: ErrFailed. When the
//     disk works again, and has room if that was missing, the store goes on by itself from
//     exactly what was durable.
//
//  8. What is read from disk is checked. A row that this package did not write is
//     ErrCorrupt, never a panic.
//
//  9. A record of any size is removed, or gets other metadata, with one change of a few
//     rows; so is a provider. Space comes back by itself.
//
//  10. A large ad whose writer used PutTo is resumed where it was.
//
// Callers have to use one AdWriter at a time for an ad, and for a record among those of a
// publisher. They give positions that grow along a chain, verify ads, and decide when to
// freeze. Not promised: an ad that is rejected or skipped after some Puts may leave these
// behind, if it had joined older ads in order.
//
// # Words
//
// A record is (provider, context ID) with its metadata. A posting leads from a multihash to
// a record, by a record ID. A generation is what one publisher put for a record between two
// removals. Each generation has a record ID of its own, which is never used again: so a
// removal deletes a row or two, however many multihashes it removes. A mark is the newest ad
// of a publisher with nothing undone at or below it. A record remembers its removal until the
// mark has passed that.
//
// # Layers
//
// This package has the names that programs use. The work is done below internal/, where a
// layer calls only those under it. A Store has the methods of engine, records, chains and roles:
//
//	apply    one ad: Begin, Put, Commit        repair  check, quarantine
//	roles    owner, holder, frozen, handover
//	chains   marks, pending ads, walks, verdicts
//	records  records, providers, removal, lookups
//	state    what is kept in memory; one change of it and of the rows
//	engine   two databases under one log; durability, recovery
//	rows     keys and values
//
// # Files
//
//	         ┌──────── log ─────────┐   one order for both
//	changes ─┤                      ├─► rows      a Pebble database without a log
//	Puts ────┘                      └─► postings  keyed hash → record IDs
//
//	FORMAT    one line "signpost-store 9\n", written and synced before anything else is made
//	LOCK      held while a process has the store open
//	rows/     package pebble; store/internal/rows has its keys and values
//	postings/ package store/postings
//	log/      package store/wal
//
// Open refuses a directory with another format number, and one made with another
// Config.Secret, which keys the hashes. It leaves both untouched.
package store
