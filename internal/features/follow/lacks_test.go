package follow

import (
	"errors"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

func TestLacksContentOnlyWhileABacklogIsKnown(t *testing.T) {
	site, stored := &slowSite{world: newWorld()}, memoryEnforcer{values: make(map[string]string)}
	frozen, now := false, time.Now()
	var f *Follower
	start := func(url string) {
		var err error
		if f, err = New(Config{URLs: []string{url}, Site: site, Enforcer: stored, Frozen: func() bool { return frozen }}); err != nil {
			t.Fatal(err)
		}
	}
	sync := func(listed, done int) {
		f.trackers[0].apply(update{hints: listOf([]find.ProviderInfo{infoOf(1, listed)}), complete: true}, now)
		site.progress = Progress{Mark: adOf(1, done), Done: uint64(done), Pending: listed - done, Lag: time.Hour}
	}
	restartDuringOutage := func(url string) {
		start(url)
		f.trackers[0].apply(update{err: errors.New("down")}, now)
	}
	const first, second = "http://first.invalid", "http://second.invalid"
	for _, step := range []struct {
		name  string
		do    func()
		lacks bool
	}{
		{"the list is not read yet", func() { start(first) }, true},
		{"the initial sync runs", func() { sync(100, 10) }, true},
		{"a restart during that sync", func() { restartDuringOutage(first) }, true},
		{"the initial sync is done", func() { sync(100, 100) }, false},
		{"a new advertisement is pending", func() { sync(101, 100) }, false},
		{"it has been pending for long", func() { now = now.Add(maxLag) }, true},
		{"it is done", func() { sync(101, 101) }, false},
		{"a freeze holds up nothing", func() { frozen = true }, false},
		{"the freeze holds up advertisements", func() { sync(200, 101) }, true},
		{"the freeze has ended", func() { frozen = false }, true},
		{"its backlog is done", func() { sync(200, 200) }, false},
		{"a restart after that", func() { restartDuringOutage(first) }, false},
		{"a restart with another index", func() { restartDuringOutage(second) }, true},
	} {
		step.do()
		now = now.Add(time.Second)
		f.trackers[0].survey(now)
		f.recordSync(false)
		isStored := stored.values[poolpolicy.SyncKey] == poolpolicy.Lacking
		if reported := Shortfall(f.Status()).Lacking; f.Lacks() != step.lacks || reported != step.lacks || isStored != step.lacks {
			t.Errorf("%s: got %t, reported as %t and stored as %t; want %t", step.name, f.Lacks(), reported, isStored, step.lacks)
		}
	}

	f, _ = New(Config{Site: site, Enforcer: stored})
	f.recordSync(true)
	if f.Lacks() || len(stored.values) > 0 {
		t.Errorf("got %t and the stored values %v without a followed index, want nothing", f.Lacks(), stored.values)
	}
}
