package changetrack

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

type entry struct {
	publisher peer.ID
	value     int
}

// TestReadersMissNoChange changes random publishers, while a Subset and the clients of a Table read at random times. The clients read
// one page at a time. A client must be up to date whenever it has read the last page.
func TestReadersMissNoChange(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	var log Log
	table, values := NewTable[entry](), make(map[peer.ID]int)
	all := func() []peer.ID { return slices.Sorted(maps.Keys(values)) }
	isOdd := func(id peer.ID) bool { return values[id]%2 == 1 }
	odd := NewSubset(&log, all, isOdd)
	clients := make([]struct {
		cursor string
		values map[peer.ID]int
	}, 3)
	for step := range 10_000 {
		id := peer.ID(fmt.Sprint(rng.IntN(20)))
		switch n := rng.IntN(100); {
		case n < 50:
			values[id] = rng.IntN(4)
			table.Set(id, &entry{id, values[id]})
			log.Note(id)
		case n < 60:
			delete(values, id)
			table.Set(id, nil)
			log.Note(id)
		case n < 61:
			log.NoteAll()
			if step > 5_000 { // in the second half, also make the table send its complete contents in a single page
				table.log.NoteAll()
			}
			clients[0].cursor = ""
		case n < 75:
			want := slices.DeleteFunc(all(), func(id peer.ID) bool { return !isOdd(id) })
			if got := odd.Current(); !slices.Equal(got, want) {
				t.Fatalf("the subset is %q, want %q", got, want)
			}
		default:
			c := &clients[rng.IntN(len(clients))]
			delta := table.Page(c.cursor, 1+rng.IntN(20))
			if delta.Since == "" {
				c.values = make(map[peer.ID]int)
			}
			for _, e := range delta.Entries {
				c.values[e.publisher] = e.value
			}
			for _, id := range delta.Removed {
				delete(c.values, id)
			}
			c.cursor = delta.Cursor
			if !delta.More && !maps.Equal(c.values, values) {
				t.Fatalf("a client has %v, want %v", c.values, values)
			}
		}
	}
	if len(log.changes) > 40 {
		t.Errorf("the log keeps %d changes of 20 publishers, want at most 40", len(log.changes))
	}
}

func TestUnknownCursorGetsAllEntries(t *testing.T) {
	table, other := NewTable[entry](), NewTable[entry]()
	table.Set("a", &entry{"a", 1})
	other.Set("a", &entry{"a", 1})
	current := table.Page("", math.MaxInt).Cursor
	for _, cursor := range []string{"", "x", "2", other.Page("", math.MaxInt).Cursor, current + "0", table.prefix + "-1"} {
		if delta := table.Page(cursor, math.MaxInt); delta.Since != "" || len(delta.Entries) != 1 {
			t.Errorf("cursor %q: got %+v, want all entries", cursor, delta)
		}
	}
	table.Set("a", &entry{"a", 1})
	if delta := table.Page(current, math.MaxInt); delta.Since != current || len(delta.Entries) != 0 {
		t.Errorf("after setting an equal entry: got %+v, want an empty delta", delta)
	}
}
