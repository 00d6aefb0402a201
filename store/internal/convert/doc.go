// Package convert migrates one store from formats 8 to 10 to the format with segments. It is the only code of that format that reads the
// old rows. Package internal/testutil/segmentmodel specifies the rules, and reconcile/migrated.go applies those that concern later walks.
//
// # Guarantees
//
//  1. The conversion needs no publisher, rewrites no postings, and works while the store is frozen.
//  2. Lookups return the same afterwards, except that the postings of an uncommitted advertisement disappear if they have their own
//     record ID. That advertisement stays pending.
//  3. Each transaction converts a bounded number of rows and stores where the next one continues, so a crash loses only recent work.
//  4. Memory use depends on the number of publishers, but not on the number of records or advertisements.
//  5. A store does not open until it is completely converted. If the disk lacks the room for that, the store keeps the released format.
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
//	DeleteCursors       h is deleted                                                                                  chains.go
//	ConvertChains       plans → rows.Reading; m is cleared, and the other rows about the old chains are deleted
//	ResumeRequests      an operator's unfinished resync or requeue is requested again; the plans are deleted
//
// The rows of relayed records, roles, publishers' addresses and liveness, announces, registrations, the policy and the freeze stay as they
// are. The outcomes of imported advertisements go to a log of the pseudo publisher rows.Imported.
package convert
