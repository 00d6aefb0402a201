// Package factlog stores the log of each publisher, and the tables that are derived from it. It decides nothing: package reconcile
// chooses which entries to write. doc/engineers/segments.md describes the design, and package facts the entries.
//
// # Guarantees
//
//  1. The tables depend only on the set of entries, and not on their order or on who wrote them. They equal the fold of the model.
//     The only additions are the items and subjects that the store has copied before their entries have arrived.
//  2. An entry, its effect on the tables and its effect on lookups are in one transaction.
//  3. A transaction takes time in proportion to the entries that it adds. Work that follows from them without such a bound is done in
//     steps, and survives a crash.
//  4. Memory use and the time to open a store depend on the number of segments, but not on the number of entries.
//  5. A process writes only to segments that it has created since it last opened the databases. A name is therefore never used twice,
//     even if the disk has lost writes or was restored.
//
// # Rows
//
// The log is stored as it is, with one row for each entry. Two indexes refer to those rows by name, and four lists say what needs work:
//
//	entries     name → entry                                           rows.LogEntry    entries.go, apply.go
//	ads         advertisement → its entries, and the link to it        rows.AdIndex     ad.go
//	contexts    context → its advertisements and items, by position    rows.ContextIndex  context.go, members.go
//	queues      the advertisements that need work, by position                          queue.go
//	dirty       the contexts that need work                                             context.go
//	uploads     the advertisements whose postings are incomplete                        commit.go
//	duplicates  the advertisements that have several items                              lookup.go
//
// The rows of a copy are separate from these: each item has a reservation while its postings arrive (incoming.go). The items of the
// stream share one row for that time (arrival.go).
//
// The state of an advertisement is the fold of its few entries. Its place in its context and in a queue is a function of that state. A
// transaction loads what it touches, computes those places again, and writes the differences when it ends (commit.go).
//
// # In a pool
//
//	follow.go    entries from and for other members
//	report.go    what the store promises
//	durable.go   the summary of a log in the durable state, which reports and other members get
//	holder.go    a store that has items, but no log
//	outgoing.go  the source's side of a copy; incoming.go has the target's
//	runs.go      the sender's side of the stream of new items; arrival.go has the follower's
//	drop.go      withdrawing and deleting segments or the log
//	naming.go    a converted log whose old records are becoming items; migrated.go has what concerns those items afterwards
//
// # Staying small
//
// An entry that later entries have made irrelevant is deleted, and leaves a hole in its segment. These are the Stored entry of a killed
// item, the older descriptions of a context or a provider, older waivers, and void Read entries once their advertisement has been read
// again. The other entries stay, but lose the payload that is no longer needed (trim.go). No fact about the order of advertisements is
// ever dropped, so entries that arrive late, or that correct a position, have the same effect as in a complete log.
package factlog
