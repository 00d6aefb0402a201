package plansim

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// TestFreezeWaveIsHandedOffWithinAMinute freezes three of ten nodes simultaneously. The others have different amounts of free space.
func TestFreezeWaveIsHandedOffWithinAMinute(t *testing.T) {
	slowtest.Mark(t)
	publishers := 2_000
	if soak() {
		publishers = 10_000
	}
	w := NewWorld(Config{Seed: seedtest.Seed(t), Nodes: 10, Moves: -1, Sample: time.Second})
	for i, n := range w.nodes { // scale the disks by 0.7 to 1.5
		n.disk *= 0.7 + 0.8*float64(i%5)/4
	}
	w.AddPublishers(publishers, 0.8, 1e5, time.Hour, 0)
	w.RunUntil(time.Hour, func() bool { return w.now > 30*time.Minute && w.allOwned() })
	before := w.last().loads
	var rooms float64
	for _, n := range w.nodes[3:] {
		rooms += n.disk
	}
	for _, n := range w.nodes[:3] {
		w.freeze(n)
	}
	w.Run(w.cfg.Sample)
	took, ok := w.RunUntil(time.Minute, w.allOwned)
	if !ok {
		t.Errorf("%d publishers without owner a minute after the freeze", w.last().noOwner)
	}
	total := 0.0
	for _, n := range w.nodes[3:] {
		total += w.last().loads[n.at]
	}
	table := &Table{Columns: []string{"node", "share of room", "load before", "load after", "load after / its share"}}
	for _, n := range w.nodes[3:] {
		share := n.disk / rooms
		table.Add(string(n.id), share, before[n.at], w.last().loads[n.at], w.last().loads[n.at]/total/share)
		if over := w.last().loads[n.at] / total / share; over > 1.3 {
			t.Errorf("%s has %.2f times its share of load", n.id, over)
		}
	}
	t.Logf("freeze wave: %d publishers, all handed off after %s\n%s", publishers, took, table)
}
