package plan

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"
)

const gigabyte = 1 << 30

// aDay converts a growth in bytes per day to bytes per second.
func aDay(bytes float64) float64 { return bytes / (24 * time.Hour).Seconds() }

// roomy returns a view of n indexers named A, B, and so on. They store 10 GB, 20 GB, and so on. Each has 100 GB of room, grows by 0.25
// GB per day, and owns one publisher.
func roomy(n int) View {
	v := View{Replication: 1}
	for i := range n {
		name := string(rune('A' + i))
		ix := ours(name, strings.ToLower(name))
		ix.Room, ix.Stored, ix.Growth, ix.Watched = 100*gigabyte, int64(i+1)*10*gigabyte, aDay(gigabyte/4), true
		v.Indexers = append(v.Indexers, ix)
	}
	return v
}

// TestAdviceNamesDispensableIndexer checks the advice on which indexer the pool can do without. It must name the indexer with the least
// content, provided that the others have room for 90 days of growth.
func TestAdviceNamesDispensableIndexer(t *testing.T) {
	for name, test := range map[string]struct {
		change func(v *View)
		want   string // the indexer that the advice names, or a substring of the reason why it names none
	}{
		"room for all":     {func(*View) {}, "A"},
		"A is exempt":      {func(v *View) { v.Indexers[0].Exempt = true }, "B"},
		"A has a preset":   {func(v *View) { v.Indexers[0].Presets = ids("a") }, "B"},
		"no growth":        {func(v *View) { eachIndexer(v, func(ix *Indexer) { ix.Growth = 0 }) }, "A"},
		"quick growth":     {func(v *View) { eachIndexer(v, func(ix *Indexer) { ix.Growth *= 4 }) }, "full in 72 days"},
		"all exempt":       {func(v *View) { eachIndexer(v, func(ix *Indexer) { ix.Exempt = true }) }, "exempt"},
		"no room":          {func(v *View) { eachIndexer(v, func(ix *Indexer) { ix.Room = gigabyte }) }, "full in 0 days"},
		"much load":        {func(v *View) { eachIndexer(v, func(ix *Indexer) { ix.Held[0].Load = 1e6 }) }, "1333333 multihashes per second"},
		"three copies":     {func(v *View) { v.Copies = map[peer.ID]int{"a": 3} }, "replicas: 3"},
		"one is a day old": {func(v *View) { v.Indexers[2].Watched = false }, "growth rate of indexer"},
		"one is unread":    {func(v *View) { v.Unread = 1 }, "not responded yet"},
		"one drains":       {func(v *View) { v.Indexers[3].Draining = true }, "A"},
		"two drain":        {func(v *View) { v.Indexers[3].Draining, v.Indexers[2].Draining = true, true }, "replicas: 1"},
	} {
		v := roomy(4)
		test.change(&v)
		got := Advise(v)
		if string(got.Indexer) != test.want && (got.Indexer != "" || !strings.Contains(got.Why, test.want)) {
			t.Errorf("%s: %+v, want %s", name, got, test.want)
		}
	}
	want := Advice{Indexer: "A", Owned: 1, Fetched: 1, Bytes: 10 * gigabyte, FullDays: 290}
	if diff := cmp.Diff(want, Advise(roomy(4))); diff != "" {
		t.Error(diff)
	}
}

func eachIndexer(v *View, change func(*Indexer)) {
	for i := range v.Indexers {
		change(&v.Indexers[i])
	}
}

// TestAdviceForALargePoolIsQuick checks that the advice on which indexer the pool can do without is fast enough to compute on demand.
func TestAdviceForALargePoolIsQuick(t *testing.T) {
	const indexers, publishers = 1000, 100_000
	v := View{Replication: 2}
	for n := range indexers {
		ix := ours(fmt.Sprintf("indexer %04d", n), "")
		ix.Room, ix.Stored, ix.Growth, ix.Watched = 100*gigabyte, 10*gigabyte, aDay(gigabyte/4), true
		v.Indexers = append(v.Indexers, ix)
	}
	for p := range publishers {
		for k := range 2 {
			ix := &v.Indexers[(p+k*7)%indexers]
			ix.Held = append(ix.Held, ours("", fmt.Sprint("publisher", p, ":+")).Held...)
		}
	}
	start := time.Now()
	got := Advise(v)
	took := time.Since(start)
	t.Logf("advice for %d indexers with %d publishers: %v", indexers, publishers, took)
	if got.Indexer == "" || got.Owned != 200 || got.Fetched != 200 || took > time.Second {
		t.Errorf("%+v after %v", got, took)
	}
}
