package follow

import (
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/coverage/judge"
)

// statusAfter returns the status of a follower of one responsive publisher whose progress has stopped at p.
func statusAfter(t *testing.T, p Progress) admin.Followed {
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
	site.progress = p
	tracker.survey(start.Add(time.Second))
	tracker.survey(start.Add(2 * rateWindow))
	return f.Status()[0]
}

func TestInitialSyncHasNoEstimateDuringAWalk(t *testing.T) {
	s := statusAfter(t, Progress{Done: 123, Pending: 1, Walking: true})
	bar := ProgressBar(*s.InitialSync, s.AdsPerSecond)
	if strings.ContainsAny(bar, "#%") || strings.Contains(bar, "left") || !strings.Contains(bar, "123 ads done") {
		t.Errorf("got %q, want only the number of finished advertisements", bar)
	}
}

func TestStatusCountsPublishersByTheirContent(t *testing.T) {
	progress := func(err string, o admin.Obstacles) Progress {
		p := Progress{Walking: o.Walking, Error: err}
		role := admin.PublisherRole{Role: admin.RoleOwner, Ranges: []admin.Range{{}}, LastError: err, Obstacles: o}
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
