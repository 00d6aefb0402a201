// Package segmentmodel is an executable specification of the design in doc/engineers/replication.md, for one publisher.
//
// It leaves out timers, bytes and the network's protocol. Each method is one atomic, durable step of one machine, and
// history_test.go runs those steps in a random order, with faults between them. Nothing is indexed, so it is slow.
//
//	log.go        entries, and their names
//	machine.go    what every machine does: follow, copy, drop
//	chain.go      the fold of a log, and the reader's work as pure queries on it
//	reader.go     the steps of the reader, which alone contacts the publisher
//	planner.go    the assigner and the frontend, which compare numbers
//	migration.go  the conversion of old stores, and the rules for their items
//
// Tests of the real store compare its tables with [Fold]. For a long run of the model itself, use
//
//	go test ./internal/testutil/segmentmodel -run TestHistories -v -histories 20000 -timeout 0
package segmentmodel

import (
	"cmp"
	"maps"
	"slices"
)

// Time is a hybrid logical clock: the wall clock, but always later than everything that the machine has seen.
type Time int64

// A Segment is a run of log entries that one process has written. It is never reopened.
type Segment struct {
	Born  Time
	Nonce int // random, so that a restored or cloned disk never repeats a name
}

func (s Segment) Compare(t Segment) int {
	return cmp.Or(cmp.Compare(s.Born, t.Born), cmp.Compare(s.Nonce, t.Nonce))
}

// A Name identifies one entry in the whole pool, for ever. The entries of a segment are numbered from 1.
type Name struct {
	Segment Segment
	N       int
}

func (a Name) Compare(b Name) int {
	return cmp.Or(a.Segment.Compare(b.Segment), cmp.Compare(a.N, b.N))
}

// Lengths describes a set of names: the first n of each segment.
type Lengths map[Segment]int

// Contains reports whether l has every name of other.
func (l Lengths) Contains(other Lengths) bool {
	for s, n := range other {
		if l[s] < n {
			return false
		}
	}
	return true
}

// Op is the kind of an entry.
type Op int

const (
	Read      Op = iota // Ad has been verified, and is at Position
	Stored              // the entries of Ad are an item with this entry's name, and its context has Metadata
	Described           // the context of Ad has Metadata
	Killed              // Item is gone
	Adopted             // Item exists, although the log does not have its Stored entry
	Reset               // all walks that started earlier are void, so the chain is read again
	Converted           // old stores have been converted, and walks end at their floor
	Inherited           // an old store had this ledger
	Waived              // Ad is not to be stored, but an item that it already has stays; only Ad.ID is set
	Requeued            // the waiver of Ad is cancelled; only Ad.ID is set
)

// An Entry is one fact in a publisher's log. The state depends only on the set of entries, and not on their order.
type Entry struct {
	Name     Name
	Time     Time
	Op       Op
	Ad       Ad
	Position Position
	Metadata AdID // stands for the metadata of that advertisement
	Item     Name
	StoredAt Time // the time of an adopted item's Stored entry

	Migration *Migration // only in the entries of a conversion, and in those that adopt its items
}

// compare is a total order of entries. An entry comes after all that its writer knew.
func (e Entry) compare(f Entry) int {
	return cmp.Or(cmp.Compare(e.Time, f.Time), e.Name.Compare(f.Name))
}

func (e Entry) newerThan(f Entry) bool { return e.compare(f) > 0 }

func segments[V any](m map[Segment]V) []Segment {
	return slices.SortedFunc(maps.Keys(m), Segment.Compare)
}

func names[V any](m map[Name]V) []Name {
	return slices.SortedFunc(maps.Keys(m), Name.Compare)
}
