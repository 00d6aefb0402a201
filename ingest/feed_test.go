package ingest

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/content/facts"
)

// one is like next, but returns a single job.
func (f *feed) one() (j job, ok bool, wait <-chan struct{}) {
	jobs, wait := f.next(1)
	if len(jobs) == 0 {
		return j, false, wait
	}
	return jobs[0], true, nil
}

// jobAt returns a job whose position grows with n.
func jobAt(n int) job { return job{at: facts.Position{Seen: 1, Below: uint64(1<<31 - n)}, bytes: 500} }

func emptyBacklog(facts.Position, int) ([]job, error) { return nil, nil }

func neverEnds() bool { return false }

// TestFeedOfAnEndlessWalkStaysSmall checks that the feed (the queue of ads to apply) forgets applied ads while a long chain walk is still
// running.
func TestFeedOfAnEndlessWalkStaysSmall(t *testing.T) {
	f := newFeed(emptyBacklog, neverEnds)
	for n := range 100_000 {
		j := jobAt(1<<30 - n)
		f.beginWrite()
		f.push([]job{j}, false)
		got, ok, _ := f.one()
		if !ok || got.at != j.at {
			t.Fatalf("ad %d: got %+v, %v", n, got, ok)
		}
		f.done(got, time.Time{})
	}
	if n := len(f.busy) + len(f.fresh); n > 2*backlogPage {
		t.Errorf("%d ads are remembered", n)
	}
}

// TestFeedGivesNoAdOfThePageTwice covers an ad that reaches the feed twice: in a page of the backlog that the feed reads from disk,
// and then from a chain walk. The feed must return the ad only once.
func TestFeedGivesNoAdOfThePageTwice(t *testing.T) {
	const waiting = 10
	var page []job
	for n := range waiting {
		page = append(page, jobAt(n+1))
	}
	reads := 0
	f := newFeed(func(facts.Position, int) ([]job, error) {
		if reads++; reads > 1 {
			return nil, nil
		}
		return page, nil
	}, neverEnds)
	first, ok, _ := f.one()
	if !ok || first.at != jobAt(1).at {
		t.Fatalf("first %+v", first)
	}
	last := jobAt(waiting)
	f.push([]job{last}, true)
	for n := range 10 * backlogPage { // enough ads to make the feed forget applied ones
		j := jobAt(1000 + n)
		f.push([]job{j}, false)
		got, ok, _ := f.one()
		if !ok {
			t.Fatal("nothing is given")
		}
		f.done(got, time.Time{})
	}
	f.done(first, time.Time{})
	f.setState(feedDraining)
	given := map[facts.Position]int{last.at: 1, first.at: 1}
	for {
		j, ok, _ := f.one()
		if !ok {
			break
		}
		given[j.at]++
		f.done(j, time.Time{})
	}
	for n := 1; n <= waiting; n++ {
		if got := given[jobAt(n).at]; got != 1 {
			t.Errorf("ad %d was given %d times", n, got)
		}
	}
}

// TestFeedGivesNoAdThatAWalkIsWriting checks that the feed withholds ads that a chain walk has stored on disk but not yet pushed to
// the feed. It would otherwise return them twice.
func TestFeedGivesNoAdThatAWalkIsWriting(t *testing.T) {
	content := jobAt(1)
	f := newFeed(func(facts.Position, int) ([]job, error) { return []job{content}, nil }, neverEnds)
	f.beginWrite()
	if j, ok, wait := f.one(); ok || wait == nil {
		t.Fatalf("ad %v is given before it is pushed, or the lane ends", j.at)
	}
	f.push([]job{content}, false)
	if j, ok, _ := f.one(); !ok || j.at != content.at {
		t.Fatalf("got %+v, %v; want the ad that was pushed", j, ok)
	}
	if j, ok, _ := f.one(); ok {
		t.Errorf("ad %v is given, although it has been given already", j.at)
	}
}

// TestFeedClosesOnceNothingIsLeft checks that the lanes (the goroutines that apply ads) wait while the scanner may find more ads, or while
// another lane is busy. They must exit once the feed is empty.
func TestFeedClosesOnceNothingIsLeft(t *testing.T) {
	f := newFeed(emptyBacklog, neverEnds)
	wantState := func(state feedState, when string) {
		t.Helper()
		if _, ok, wait := f.one(); ok || (wait == nil) != (state == feedClosed) || f.state != state {
			t.Fatalf("%s: state %d, want %d", when, f.state, state)
		}
	}
	f.push([]job{jobAt(1)}, false)
	j, ok, _ := f.one()
	if !ok {
		t.Fatal("the ad is not given")
	}
	wantState(feedScanning, "while the scanner works")
	if !f.setState(feedDraining) {
		t.Fatal("the feed is closed while a lane is busy")
	}
	wantState(feedDraining, "while a lane is busy")
	f.done(j, time.Time{})
	wantState(feedClosed, "after the last ad")
	if f.setState(feedScanning) {
		t.Error("a closed feed takes more ads")
	}
}

// TestAnnounceDuringAttemptCausesRetry checks that an announce during a failing attempt causes an immediate retry, because the
// publisher may just have fixed the problem.
func TestAnnounceDuringAttemptCausesRetry(t *testing.T) {
	ad := jobAt(1)
	f := newFeed(func(facts.Position, int) ([]job, error) { return []job{ad}, nil }, neverEnds)
	f.skipBackoff()
	j, ok, _ := f.one()
	if !ok {
		t.Fatal("nothing is given")
	}
	f.skipBackoff()
	ad.trouble.Next = time.Now().Add(time.Hour)
	f.done(j, ad.trouble.Next)
	if j, ok, _ = f.one(); !ok {
		t.Fatal("the ad is not tried for the second announce")
	}
	f.done(j, ad.trouble.Next)
	if _, ok, _ = f.one(); ok {
		t.Error("the ad is tried without an announce")
	}
}
