// Package reconcile is the part of the reader that runs inside the store's transactions. It turns the advertisements that package ingest
// has fetched into entries of the publisher's log, and compares the log with the chain one context at a time: it stores the additions that
// no removal follows, kills the items that a removal follows, and corrects the metadata (rule 1 in doc/engineers/replication.md).
//
// It never asks why work is due. A first sync, a fork, a closed gap, a thaw and a resync differ only in what the log's tables say.
//
//	walk.go        Record: the advertisements of a walk become Read entries
//	step.go        what follows from them: corrected positions, kills and descriptions
//	upload.go      the multihashes of an addition become an item, and enter the spool
//	registry.go    addresses and extended providers
//	echo.go        effects without a walk: on another publisher's content, and while the disk is full
//	migrated.go    items of an older format, which have no advertisement
//	checkpoint.go  how much of the chain is done
//	operator.go    waivers, resyncs and deletions
//	follow.go      the entries and new items of other writers
//	members.go     adoption, lost items and duplicates, for which the log is compared with what the members of a pool have
//	status.go      outcomes and backlogs
//
// Each transaction does a bounded share of the work that follows from it, which is all of it unless a context has hundreds of items. A
// background task does the rest.
package reconcile
