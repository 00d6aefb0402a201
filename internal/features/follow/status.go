package follow

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

const (
	// maxLag is the lag at which a follower reports health.FollowBehind.
	maxLag = 10 * time.Minute
	// rateWindow is the time constant of the moving average of advertisements applied per second.
	rateWindow = time.Minute

	progressBarWidth = 20
)

// incompleteStates are the states in which content is missing although the local index has processed the listed
// advertisements.
var incompleteStates = []judge.State{judge.Partial, judge.Refused, judge.Failing, judge.Waiting, judge.Silent}

// summary accumulates the status of a followed index during one pass over all its publishers.
type summary struct {
	admin.Followed
	finished uint64  // advertisements finished since the previous pass
	done     uint64  // total finished advertisements of reachable publishers
	unknown  bool    // the length of a chain in the initial sync is not known yet
	initial  bool    // the initial sync of at least one publisher is unfinished
	late     bool    // a publisher has a lag of maxLag, and is not making progress in the initial sync
	example  peer.ID // the publisher that UnreachableError describes

	leftOut        int // publishers for which describeLeftOut has a result
	leftOutExample string
}

// add counts one allowed publisher in the summary. It also removes the publisher from the initial sync if the local
// index has caught up with it, or if its head or the rest of its chain cannot be fetched.
func (s *summary) add(e *entry, p Progress, now time.Time) {
	problem := e.err
	// The local index keeps reporting a sync error until the whole chain is done. Use that error only if there was no
	// recent progress.
	if e.announced.Defined() && now.Sub(e.progressedAt) > rateWindow {
		problem = cmp.Or(problem, p.Error)
	}
	j := e.standing
	responds := e.err == "" && j.State != "" && !j.Unreachable
	switch {
	case j.State == judge.Excluded:
		s.Excluded++
		e.behindSince, e.initial = now, false
	case j.State == judge.Unreachable, !e.caughtUp && problem != "" && !responds:
		s.Unreachable++
		e.behindSince = now // restart the lag, so that it excludes the publisher's outage
		if s.example == "" || e.publisher < s.example {
			s.example = e.publisher
			s.UnreachableError = cmp.Or(problem, j.Cause, j.Detail)
		}
	case e.caughtUp:
		if slices.Contains(incompleteStates, j.State) {
			s.Incomplete++
		} else {
			s.CaughtUp++
		}
		s.done += e.done
		s.PendingAds += e.skipped
		e.initial = false
	case problem != "":
		s.Incomplete++
		s.done += e.done
		e.behindSince = now
		e.initial = false
	default:
		s.Behind++
		s.done += e.done
		pending := max(p.Pending, e.skipped) // after a freeze has ended, skipped advertisements become pending
		s.PendingAds += pending
		s.LagSeconds = max(s.LagSeconds, now.Sub(e.behindSince).Seconds())
		s.initial = s.initial || e.initial
		expected := e.initial && !s.Paused && now.Sub(e.progressedAt) < maxLag
		s.late = s.late || !expected && now.Sub(e.behindSince) >= maxLag
		// The length of a chain is unknown both during its walk and before the walk has found anything.
		s.unknown = s.unknown || e.initial && (p.Walking || pending == 0)
	}
	if e.err != "" {
		e.initial = false
	}
	e.noteFreeze(s.Paused, problem, now)
	s.Lacking = s.Lacking || !e.heldUpAt.IsZero()
	if e.leftOut != "" {
		s.leftOut++
		s.leftOutExample = max(s.leftOutExample, e.leftOut) // independent of the order of the publishers
	}
}

// describeLeftOut returns the detail of health.FollowIncomplete, or "" if the condition does not hold.
func (s *summary) describeLeftOut() string {
	if s.leftOut == 0 {
		return ""
	}
	return fmt.Sprintf("the policy rejects advertisements of %s; for example, %s", text.Count(s.leftOut, "publisher"), s.leftOutExample)
}

// status converts the summary to the status that the admin API reports.
func (s *summary) status(adsPerSecond float64) admin.Followed {
	if s.Paused {
		adsPerSecond = 0 // the moving average would take minutes to get there
	}
	status := s.Followed
	status.AdsPerSecond = adsPerSecond
	status.Lacking = s.Lacking || s.initial || s.LagSeconds >= maxLag.Seconds() || reachesNoPublisher(status)
	if s.example != "" {
		status.UnreachableError = fmt.Sprintf("%s: %s", s.example, api.PlainText(s.UnreachableError, maxErrorLength))
	}
	if !s.initial {
		return status
	}
	if s.unknown {
		status.InitialSync = &admin.InitialSync{TotalUnknown: true, FinishedAds: s.done}
		return status
	}
	total := float64(s.done) + float64(s.PendingAds)
	status.InitialSync = &admin.InitialSync{Done: float64(s.done) / max(total, 1)}
	if adsPerSecond > 0 {
		status.InitialSync.SecondsLeft = (total - float64(s.done)) / adsPerSecond
	}
	return status
}

// adRate is an exponentially weighted average of the advertisements finished per second.
type adRate struct {
	last         time.Time
	ads, seconds float64
}

// update adds the advertisements finished since the last call, and returns the rate. Rates below one advertisement in
// 100 seconds are reported as 0.
func (r *adRate) update(finished uint64, now time.Time) float64 {
	if !r.last.IsZero() {
		elapsed := now.Sub(r.last).Seconds()
		decay := math.Exp(-elapsed / rateWindow.Seconds())
		r.ads = r.ads*decay + float64(finished)
		r.seconds = r.seconds*decay + elapsed
	}
	r.last = now
	if r.seconds == 0 || r.ads/r.seconds < 0.01 {
		return 0
	}
	return r.ads / r.seconds
}

// ProgressBar returns a progress bar of the initial sync, followed by the rate and the remaining time. s.InitialSync must not be nil.
func ProgressBar(s admin.Followed) string {
	sync, pace := s.InitialSync, text.Rate(s.AdsPerSecond)+" ads/s"
	if s.Paused {
		pace = "paused"
	}
	done := min(max(sync.Done, 0), 1)
	filled := int(done * progressBarWidth)
	bar := strings.Repeat("#", filled) + strings.Repeat("-", progressBarWidth-filled)
	if sync.TotalUnknown {
		return fmt.Sprintf("[%s] %s done, %s, total not known yet", bar, text.Count(int(sync.FinishedAds), "ad"), pace)
	}
	line := fmt.Sprintf("[%s] %d %%, %s", bar, int(100*done), pace)
	if sync.SecondsLeft > 0 {
		line += ", about " + text.Seconds(sync.SecondsLeft) + " left"
	}
	return line
}

// Checks returns the follower's health checks.
func (f *Follower) Checks() []health.Check {
	check := func(code health.Code, problem func(*tracker, admin.Followed) string) health.Check {
		return health.Check{Code: code, Look: func(time.Time) string {
			var details []string
			for n, s := range f.Status() {
				if detail := problem(f.trackers[n], s); detail != "" {
					details = append(details, s.URL+": "+detail)
				}
			}
			return strings.Join(details, "; ")
		}}
	}
	return []health.Check{
		check(health.FollowFailing, func(_ *tracker, s admin.Followed) string { return cmp.Or(s.Error, DescribeUnmatched(s.Selection)) }),
		check(health.FollowBehind, (*tracker).describeLag),
		check(health.FollowIncomplete, func(t *tracker, _ admin.Followed) string { return *t.leftOut.Load() }),
	}
}

// describeLag returns the detail of health.FollowBehind, or "" if the condition does not hold.
func (t *tracker) describeLag(s admin.Followed) string {
	switch {
	case reachesNoPublisher(s):
		return "no publisher is reachable; for example " + s.UnreachableError
	case !t.late.Load():
		return ""
	case s.InitialSync != nil && s.InitialSync.TotalUnknown:
		return fmt.Sprintf("the initial sync has finished %s, with %s behind",
			text.Count(int(s.InitialSync.FinishedAds), "advertisement"), text.Count(s.Behind, "publisher"))
	case s.InitialSync != nil:
		return fmt.Sprintf("the initial sync is %d %% done, with %s behind", int(100*s.InitialSync.Done), text.Count(s.Behind, "publisher"))
	}
	return fmt.Sprintf("%s behind, by up to %s", text.Count(s.Behind, "publisher"), text.Seconds(s.LagSeconds))
}

func reachesNoPublisher(s admin.Followed) bool {
	return s.Unreachable > 0 && s.CaughtUp+s.Behind+s.Incomplete == 0
}

// Shortfall returns the reasons why a site lacks content of the indexes that it follows.
func Shortfall(followed []admin.Followed) (all judge.Shortfall) {
	for _, s := range followed {
		all.FirstSync = all.FirstSync || s.InitialSync != nil || s.LastRead.IsZero() && s.Error == ""
		all.Behind = all.Behind || s.LagSeconds >= maxLag.Seconds()
		all.CutOff = all.CutOff || s.Error != "" && s.Error != noPublishers || reachesNoPublisher(s)
		all.Lacking = all.Lacking || s.Lacking
	}
	return all
}
