// Package changetrack records which publishers have changed, so that periodic work costs in proportion to the changes and not to the
// number of publishers.
//
// Each store has a [Log]. The store notes a publisher when a commit changes its rows, and again when that commit is durable. The other
// components of an indexer note the changes of their own state in the same Log. Readers then examine only those publishers, either
// directly or through a [Subset]. A [Table] passes the changes on to other daemons.
//
// No change is missed if both of these rules hold:
//
//  1. A writer notes a publisher after the change has become visible.
//  2. A reader calls [Log.Since] before it reads the state of the publishers.
package changetrack

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
)

// maxPublishers limits the memory of a Log. It exceeds the number of publishers that an indexer can own.
const maxPublishers = 1 << 18

// Position is a reader's place in a Log. A reader starts at 0, where everything counts as changed.
type Position uint64

// Log remembers the last change of each publisher. The zero value is ready for use. It is safe for concurrent use, and its methods
// acquire no other locks.
type Log struct {
	mu      sync.Mutex
	last    Position // of the newest change
	lastAll Position // of the newest change to all publishers
	changes []change // oldest first; may include changes that newer ones have superseded
	newest  map[peer.ID]Position
}

type change struct {
	publisher peer.ID
	position  Position
}

// Note records that the publishers have changed.
func (l *Log) Note(publishers ...peer.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newest == nil {
		l.newest = make(map[peer.ID]Position)
	}
	for _, id := range publishers {
		l.last++
		l.newest[id] = l.last
		l.changes = append(l.changes, change{id, l.last})
	}
	switch {
	case len(l.newest) > maxPublishers:
		l.noteAll()
	case len(l.changes) > 2*len(l.newest):
		l.changes = slices.DeleteFunc(l.changes, l.superseded)
	}
}

func (l *Log) superseded(c change) bool { return l.newest[c.publisher] != c.position }

// NoteAll records that any publisher may have changed.
func (l *Log) NoteAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noteAll()
}

func (l *Log) noteAll() {
	l.last++
	l.lastAll, l.changes, l.newest = l.last, nil, nil
}

// Changes is the result of Log.Since.
type Changes struct {
	All        bool      // any publisher may have changed; Publishers is then empty
	Publishers []peer.ID // without duplicates
	Next       Position  // the argument for the next call
}

// Since returns the changes that a reader at the given position has not seen.
func (l *Log) Since(from Position) Changes {
	changes, _ := l.page(from, math.MaxInt)
	return changes
}

// page is like Since, but returns only the oldest changes, up to a limit. It also reports whether there are more.
func (l *Log) page(from Position, limit int) (result Changes, more bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	result.Next = l.last + 1
	if from <= l.lastAll || from > result.Next {
		result.All = true
		return result, false
	}
	first, _ := slices.BinarySearchFunc(l.changes, from, func(c change, p Position) int { return cmp.Compare(c.position, p) })
	for _, c := range l.changes[first:] {
		if l.superseded(c) {
			continue
		}
		if len(result.Publishers) == limit {
			result.Next = c.position
			return result, true
		}
		result.Publishers = append(result.Publishers, c.publisher)
	}
	return result, false
}
