// Package convert migrates a store, or a pool, from formats 8 to 10 to the current one. No other code reads the rows that only those
// formats have. Package internal/testutil/segmentmodel specifies the rules, and reconcile/migrated.go applies those that concern later
// walks. An import writes format 10 (import.go, loader.go), because only its first start shows whether the store is a member of a pool.
//
// # Guarantees
//
//  1. The conversion needs no publisher, rewrites no postings, and works while the store is frozen.
//  2. Lookups return the same afterwards, except that the postings of an uncommitted advertisement disappear if they have their own
//     record ID. That advertisement stays pending. The content of a released publisher disappears too, which the old store had yet to
//     delete.
//  3. Each transaction converts a bounded number of rows and stores where the next one continues, so a crash loses only recent work.
//  4. Memory use depends on the number of publishers, but not on the number of records or advertisements.
//  5. A store does not open until it is completely converted. If the disk lacks the room for that, the store keeps format 10.
//
// # Phases
//
// A survey first reads the ledger, and stores a rows.ChainPlan for each publisher (plan.go). The phases then follow in this order:
//
//	ConvertGenerations  d → Stored entries; the row moves aside, because its new key may be the old key of another    items.go
//	RekeyGenerations    those rows move back, under their new keys
//	ConvertRecords      i → Stored entries; tombstones and records without generations are deleted
//	ConvertProviders    g → Registered entries                                                                        registry.go
//	ConvertExtensions   x → Extended entries; tombstones are deleted
//	ConvertLedger       l → Inherited entries                                                                         ledger.go
//	ConvertChains       plans → rows.Reading; m is cleared, and the other rows about the old chains are deleted          chains.go
//	ResumeRequests      an operator's unfinished resync or requeue is requested again; the plans are deleted
//
// Roles lose their ranges. The rows of relayed records, publishers' addresses and liveness, announces, registrations, the policy and the
// freeze stay as they are. The outcomes of imported advertisements go to a log of the pseudo publisher rows.Imported. Relayed records
// become migrated items when a pool adopts them (relayed.go).
//
// # A pool
//
// If each member named its own items, equal replicas would look different, and the planner would copy all of them. The conversion of a
// member (engine.Config.PoolMember) therefore lists its generations as rows.OldItem instead of writing Stored entries, and makes a holder
// an owner. The store then opens and answers lookups, but its logs accept no changes until the indexers have made these calls:
//
//  1. Each indexer calls [Store.Scan] after every start. It computes a digest of each item's postings (scan.go).
//  2. Each indexer reports [Store.Unnamed]. While a responding member lists a publisher, nobody plans for it, reads its chain or adopts its
//     items. The reports omit unnamed items, so a miss is inconclusive while a member that has listed any publisher is down.
//  3. For each listed publisher, one indexer calls [Name] with all members, and repeats that after an error. The others serve the methods
//     of [Member] for it. The caller should wait for members that are down, because the items of an omitted one are stored twice.
//  4. All members that knew the publisher are now its owners. They follow each other as usual, and the reader starts once it has the
//     entries in Result.Lengths. The planner makes the surplus owners holders.
//
// A store that returns later, or a restored snapshot, takes the same steps, and is then the only member that Name does not ignore.
//
// Name merges the members' lists, which are sorted by context and digest, so no member has to store the lists of the others. It gives each
// distinct record one name, in a segment that exactly the members with that record have. Each of them writes the same Stored entry, so the
// segment has its replicas without a copy. A list also shows the names so far, from which a repeated call completes the other members.
// The part of a record that an unfinished copy has loaded is deleted instead, if a member still has the record that it was copied from.
//
// Each member's ledger stays in segments of its own, and its positions carry a random rows.LedgerID, so that those of different stores
// are never compared. An item has the position that it had at the member with the highest checkpoint. Walks end only where all ledgers
// have their floor, so the reader applies the removals and updates that a member had missed. Until then, a context has the metadata of
// the member with the highest checkpoint. A member deletes its ledger if it has given no item its position and another member has the same
// progress, so equal replicas leave one ledger and need no walk. If a ledger arrives after the chain has been read, the owner that receives
// it makes the reader read the whole chain again.
//
// Guarantees 1 to 3 hold for these steps too. Scan reads the postings once, needs about 30 bytes of memory for each item, and saves its
// progress whenever it has read 1,024 postings for each. A repeated call of Name reads the lists again, but writes only what is missing.
package convert
