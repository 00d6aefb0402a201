package ingest

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/store"
)

// one is like next, but returns a single job.
func (f *feed) one() (j job, ok bool, wait <-chan struct{}) {
	jobs, wait := f.next(1)
	if len(jobs) == 0 {
		return j, false, wait
	}
	return jobs[0], true, nil
}

// asJobs adapts a function that reads a backlog from a store.
func asJobs(read func(again bool, after store.Position, limit int) ([]store.PendingAd, error)) backlogReader {
	return func(again bool, after job, limit int) (jobs []job, err error) {
		ads, err := read(again, after.Pos, limit)
		for _, ad := range ads {
			jobs = append(jobs, job{PendingAd: ad})
		}
		return jobs, err
	}
}

// TestFeedOfAnEndlessWalkStaysSmall checks that the feed (the queue of ads to apply) forgets applied ads while a long chain walk is still
// running.
func TestFeedOfAnEndlessWalkStaysSmall(t *testing.T) {
	read := func(bool, store.Position, int) ([]store.PendingAd, error) { return nil, nil }
	f := newFeed(asJobs(read), func() bool { return false })
	for n := range 100_000 {
		j := job{PendingAd: store.PendingAd{AdRef: store.AdRef{Pos: store.Position(1<<40 - n)}}, bytes: 500}
		f.beginWrite()
		f.push([]job{j}, false)
		got, ok, _ := f.one()
		if !ok || got.Pos != j.Pos {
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
	var page []store.PendingAd
	for n := range waiting {
		page = append(page, store.PendingAd{AdRef: store.AdRef{Pos: store.Position(n + 1)}})
	}
	reads := 0
	read := func(again bool, _ store.Position, _ int) ([]store.PendingAd, error) {
		if reads++; again || reads > 1 {
			return nil, nil
		}
		return page, nil
	}
	f := newFeed(asJobs(read), func() bool { return false })
	first, ok, _ := f.one()
	if !ok || first.Pos != 1 {
		t.Fatalf("first %+v", first)
	}
	last := job{PendingAd: page[waiting-1], bytes: 1}
	f.push([]job{last}, true)
	for n := range 10 * backlogPage { // enough ads to make the feed forget applied ones
		j := job{PendingAd: store.PendingAd{AdRef: store.AdRef{Pos: store.Position(1000 + n)}}, bytes: 1}
		f.push([]job{j}, false)
		got, ok, _ := f.one()
		if !ok {
			t.Fatal("nothing is given")
		}
		f.done(got, time.Time{})
	}
	f.done(first, time.Time{})
	f.setState(feedDraining)
	given := map[store.Position]int{last.Pos: 1, 1: 1}
	for {
		j, ok, _ := f.one()
		if !ok {
			break
		}
		given[j.Pos]++
		f.done(j, time.Time{})
	}
	for pos := store.Position(1); pos <= waiting; pos++ {
		if given[pos] != 1 {
			t.Errorf("ad at %d was given %d times", pos, given[pos])
		}
	}
}

// TestFeedGivesAnAdThatIsNotedWhileBusy covers an ad that is queued for reprocessing just after its commit, while the lane (the
// goroutine that applies the ad) has not yet called done. The feed must return the ad again after that call.
func TestFeedGivesAnAdThatIsNotedWhileBusy(t *testing.T) {
	ad := store.PendingAd{AdRef: store.AdRef{Pos: 7}, Again: true}
	read := func(again bool, after store.Position, _ int) ([]store.PendingAd, error) {
		if !again || after >= ad.Pos {
			return nil, nil
		}
		return []store.PendingAd{ad}, nil
	}
	f := newFeed(asJobs(read), func() bool { return false })
	j, ok, _ := f.one()
	if !ok {
		t.Fatal("the ad is not given")
	}
	f.noteOnDisk(ad.AdRef)
	if _, ok, _ := f.one(); ok { // the feed finds the ad on disk again while a lane is still applying it
		t.Fatal("the ad is given to two lanes")
	}
	f.done(j, time.Time{})
	if again, ok, _ := f.one(); !ok || again.Pos != ad.Pos {
		t.Errorf("the ad noted anew is not given: %+v, %v", again, ok)
	}
}

// TestFeedGivesNoAdThatAWalkIsWriting checks that the feed withholds ads that a chain walk has stored on disk but not yet pushed to
// the feed. These ads may be removals, which the walk applies itself.
func TestFeedGivesNoAdThatAWalkIsWriting(t *testing.T) {
	removal, content := store.PendingAd{AdRef: store.AdRef{Pos: 1}}, store.PendingAd{AdRef: store.AdRef{Pos: 2}}
	disk := []store.PendingAd{removal, content}
	read := func(again bool, _ store.Position, _ int) ([]store.PendingAd, error) {
		if again {
			return nil, nil
		}
		return disk, nil
	}
	f := newFeed(asJobs(read), func() bool { return false })
	f.beginWrite()
	if j, ok, wait := f.one(); ok || wait == nil {
		t.Fatalf("ad %d is given before it is pushed, or the lane ends", j.Pos)
	}
	disk = disk[1:]
	f.push([]job{{PendingAd: content}}, false)
	if j, ok, _ := f.one(); !ok || j.Pos != content.Pos {
		t.Fatalf("got %+v, %v; want the ad that was pushed", j, ok)
	}
	if j, ok, _ := f.one(); ok {
		t.Errorf("ad %d is given, which was not pushed, or given already", j.Pos)
	}
}

// TestFeedClosesOnceNothingIsLeft checks that the lanes (the goroutines that apply ads) wait while the scanner may find more ads, or while
// another lane is busy. They must exit once the feed is empty.
func TestFeedClosesOnceNothingIsLeft(t *testing.T) {
	read := func(bool, store.Position, int) ([]store.PendingAd, error) { return nil, nil }
	f := newFeed(asJobs(read), func() bool { return false })
	wantState := func(state feedState, when string) {
		t.Helper()
		if _, ok, wait := f.one(); ok || (wait == nil) != (state == feedClosed) || f.state != state {
			t.Fatalf("%s: state %d, want %d", when, f.state, state)
		}
	}
	f.push([]job{{PendingAd: store.PendingAd{AdRef: store.AdRef{Pos: 1}}}}, false)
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
	ad := store.PendingAd{AdRef: store.AdRef{Pos: 1}}
	read := func(again bool, after store.Position, _ int) ([]store.PendingAd, error) {
		if again || after > 0 {
			return nil, nil
		}
		return []store.PendingAd{ad}, nil
	}
	f := newFeed(asJobs(read), func() bool { return false })
	f.skipBackoff()
	j, ok, _ := f.one()
	if !ok {
		t.Fatal("nothing is given")
	}
	f.skipBackoff()
	ad.Trouble.Next = time.Now().Add(time.Hour)
	f.done(j, ad.Trouble.Next)
	if j, ok, _ = f.one(); !ok {
		t.Fatal("the ad is not tried for the second announce")
	}
	f.done(j, ad.Trouble.Next)
	if _, ok, _ = f.one(); ok {
		t.Error("the ad is tried without an announce")
	}
}
