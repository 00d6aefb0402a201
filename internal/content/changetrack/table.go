package changetrack

import (
	"crypto/rand"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Table holds a report with one entry for each publisher, and answers requests for the changes since an earlier response. Entries are
// shared with callers, so they must not be modified. A Table is not safe for concurrent use.
type Table[T any] struct {
	prefix  string // of all cursors; unique to the table
	entries map[peer.ID]*T
	log     Log
}

// NewTable returns an empty Table.
func NewTable[T any]() *Table[T] {
	return &Table[T]{prefix: rand.Text()[:16] + "-", entries: make(map[peer.ID]*T)}
}

// Set replaces a publisher's entry, or removes it if entry is nil. An equal entry does not count as a change.
func (t *Table[T]) Set(publisher peer.ID, entry *T) {
	switch {
	case reflect.DeepEqual(t.entries[publisher], entry):
		return
	case entry == nil:
		delete(t.entries, publisher)
	default:
		t.entries[publisher] = entry
	}
	t.log.Note(publisher)
}

// Publishers iterates over the publishers that have an entry, in unspecified order.
func (t *Table[T]) Publishers() iter.Seq[peer.ID] { return maps.Keys(t.entries) }

// Delta is the result of Table.Page. Its fields are described in admin.Coverage.
type Delta[T any] struct {
	Cursor, Since string
	Entries       []T
	Removed       []peer.ID
	More          bool
}

// Page returns the oldest changes since an earlier result, up to a limit and sorted by publisher. If it does not know the cursor, all
// entries count as changed. The result's cursor leads to the next page.
func (t *Table[T]) Page(cursor string, limit int) Delta[T] {
	delta := Delta[T]{Since: cursor}
	changes, more := t.log.page(t.positionOf(cursor), limit)
	if changes.All {
		// The log lists every entry, so it can be read from its start. Once it has overflowed, the entries are sent at once.
		delta.Since = ""
		changes, more = t.log.page(1, limit)
		if changes.All {
			changes.Publishers = slices.Collect(t.Publishers())
		}
	}
	delta.Cursor, delta.More = t.prefix+strconv.FormatUint(uint64(changes.Next), 10), more
	slices.Sort(changes.Publishers)
	delta.Entries = slices.Grow(delta.Entries, len(changes.Publishers))
	for _, id := range changes.Publishers {
		if entry := t.entries[id]; entry != nil {
			delta.Entries = append(delta.Entries, *entry)
		} else if delta.Since != "" {
			delta.Removed = append(delta.Removed, id)
		}
	}
	return delta
}

// positionOf returns 0 if the cursor is not one of this table.
func (t *Table[T]) positionOf(cursor string) Position {
	number, own := strings.CutPrefix(cursor, t.prefix)
	position, err := strconv.ParseUint(number, 10, 64)
	if !own || err != nil {
		return 0
	}
	return Position(position)
}
