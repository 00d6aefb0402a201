package follow

import (
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// statusAfter returns the status of a follower of one responsive publisher whose progress has stopped at p.
func statusAfter(t *testing.T, p Progress) admin.Followed {
	return statusDuring(t, func(int) Progress { return p })
}

// statusDuring is like statusAfter, for progress that depends on the number of seconds since the announce.
func statusDuring(t *testing.T, progress func(seconds int) Progress) admin.Followed {
	site := &slowSite{world: newWorld()}
	site.publish(1, 5000)
	f, err := New(Config{URLs: []string{"http://index.invalid"}, Site: site, Head: site.head})
	if err != nil {
		t.Fatal(err)
	}
	tracker, start := f.trackers[0], time.Now()
	tracker.apply(update{hints: listOf([]find.ProviderInfo{infoOf(1, 5000)}), complete: true}, start)
	tracker.survey(start)
	tracker.dispatch(t.Context())
	tracker.finish(<-tracker.results, start)
	for seconds := 1; seconds <= 2*int(rateWindow.Seconds()); seconds++ {
		site.progress = progress(seconds)
		tracker.survey(start.Add(time.Duration(seconds) * time.Second))
	}
	return f.Status()[0]
}

func TestInitialSyncEndsAlthoughABrokenPublisherKeepsPublishing(t *testing.T) {
	for name, tc := range map[string]struct {
		progress func(seconds int) Progress
		ended    bool
	}{
		"only new advertisements": {func(s int) Progress { return Progress{Done: uint64(100 + s/10), Pending: 5} }, true},
		"a slow backlog":          {func(s int) Progress { return Progress{Done: uint64(100 + s/10), Pending: 50 - s/10} }, false},
		"a walk":                  {func(s int) Progress { return Progress{Done: uint64(4 * s), Pending: 5, Walking: true} }, false},
	} {
		s := statusDuring(t, func(seconds int) Progress {
			p := tc.progress(seconds)
			p.Error = "entries: status 404"
			return p
		})
		if (s.InitialSync == nil) != tc.ended || (s.LagSeconds == 0) != tc.ended {
			t.Errorf("%s: got initial sync %+v and a lag of %v s, want both to have ended: %v", name, s.InitialSync, s.LagSeconds, tc.ended)
		}
	}
}

func TestInitialSyncHasNoEstimateDuringAWalk(t *testing.T) {
	s := statusAfter(t, Progress{Done: 123, Pending: 1, Walking: true})
	bar := ProgressBar(s)
	if strings.ContainsAny(bar, "#%") || strings.Contains(bar, "left") || !strings.Contains(bar, "123 ads done") {
		t.Errorf("got %q, want only the number of finished advertisements", bar)
	}
}

func TestStatusCountsPublishersByTheirContent(t *testing.T) {
	progress := func(err string, o admin.Obstacles) Progress {
		p := Progress{Walking: o.Walking, Error: err}
		role := admin.PublisherRole{Role: admin.RoleOwner, LastError: err, Obstacles: o}
		if !o.Walking {
			p.Mark, role.Mark, role.Height = adOf(1, 5000), "head", 5000
		}
		p.Readings = []judge.Reading{{PublisherRole: role}}
		return p
	}
	type counts struct{ caughtUp, incomplete, unreachable, excluded int }
	for name, c := range map[string]struct {
		progress Progress
		want     counts
	}{
		"indexed":       {progress("", admin.Obstacles{}), counts{caughtUp: 1}},
		"all rejected":  {progress("", admin.Obstacles{Rejected: 1, ByPolicy: true, Finds: judge.None}), counts{excluded: 1}},
		"some rejected": {progress("", admin.Obstacles{Rejected: 1, Finds: judge.Some}), counts{incomplete: 1}},
		"gap":           {progress("not found", admin.Obstacles{Walking: true, Responds: true}), counts{incomplete: 1}},
		"died":          {progress("refused", admin.Obstacles{Walking: true, Unreachable: true}), counts{unreachable: 1}},
		"inactive":      {progress("refused", admin.Obstacles{Inactive: true, Finds: judge.None}), counts{unreachable: 1}},
	} {
		s := statusAfter(t, c.progress)
		if got := (counts{s.CaughtUp, s.Incomplete, s.Unreachable, s.Excluded}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestFrozenSyncHasNoRateAndCountsSkippedAds(t *testing.T) {
	frozen := judge.Reading{Frozen: true, PublisherRole: admin.PublisherRole{Role: admin.RoleOwner, LeftOut: 10}}
	p, now := Progress{Done: 40, Readings: []judge.Reading{frozen}}, time.Now()
	e := &entry{initial: true}
	e.setHint(&hint{providers: []listedProvider{{}}}, now)
	e.observe(p, now)
	e.judge(p, newWorld(), now)
	sum := summary{Followed: admin.Followed{Paused: true}}
	sum.add(e, p, now)
	s := sum.status(2.8)
	if bar := ProgressBar(s); s.PendingAds != 10 || s.AdsPerSecond != 0 || !strings.HasSuffix(bar, "] 75 %, paused") {
		t.Errorf("got %+v and %q, want 10 pending advertisements, 75 %% and no rate", s, bar)
	}
}

func TestShortfall(t *testing.T) {
	read := time.Now()
	for name, test := range map[string]struct {
		followed admin.Followed
		want     judge.Shortfall
	}{
		"not read yet":       {admin.Followed{}, judge.Shortfall{FirstSync: true}},
		"never reached":      {admin.Followed{Error: "refused"}, judge.Shortfall{CutOff: true}},
		"empty":              {admin.Followed{LastRead: read, Error: noPublishers}, judge.Shortfall{}},
		"only dead":          {admin.Followed{LastRead: read, Unreachable: 3}, judge.Shortfall{CutOff: true}},
		"some dead, or busy": {admin.Followed{LastRead: read, Unreachable: 3, Behind: 1, LagSeconds: 5}, judge.Shortfall{}},
		"far behind":         {admin.Followed{LastRead: read, Behind: 1, LagSeconds: 3600}, judge.Shortfall{Behind: true}},
	} {
		if got := Shortfall([]admin.Followed{test.followed}); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}
