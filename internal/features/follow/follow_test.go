package follow

import (
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
	"go.uber.org/goleak"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func hashOf(text string) multihash.Multihash {
	sum := sha256.Sum256([]byte(text))
	return append([]byte{multihash.SHA2_256, sha256.Size}, sum[:]...)
}

func idOf(n int) peer.ID { return peer.ID(hashOf(fmt.Sprint("peer ", n))) }

func adOf(n, height int) cid.Cid {
	return cid.NewCidV1(cid.DagJSON, hashOf(fmt.Sprint(n, " ", height)))
}

// infoOf returns the record of publisher n. Its address is never dialed, because the tests replace HeadFunc.
func infoOf(n, height int) find.ProviderInfo {
	addr := multiaddr.StringCast(fmt.Sprintf("/dns/p%d.invalid/tcp/80/http", n))
	return find.ProviderInfo{
		AddrInfo:          peer.AddrInfo{ID: idOf(n)},
		LastAdvertisement: adOf(n, height),
		Publisher:         &peer.AddrInfo{ID: idOf(n), Addrs: []multiaddr.Multiaddr{addr}},
	}
}

// world simulates publishers, the index that is followed, and the local index (the Site), which applies each announce immediately.
type world struct {
	mu        sync.Mutex
	listed    []find.ProviderInfo
	heads     map[peer.ID]cid.Cid // a publisher without a head does not respond
	marks     map[peer.ID]cid.Cid
	addrs     map[peer.ID]string
	blocked   map[peer.ID]bool
	fetches   map[peer.ID]int
	announces int

	// If timeOut is not nil, requests to dead publishers fail when timeOut is closed, instead of at their deadline. The field hanging
	// counts those requests.
	timeOut <-chan struct{}
	hanging atomic.Int64
}

func newWorld() *world {
	return &world{
		heads: make(map[peer.ID]cid.Cid), marks: make(map[peer.ID]cid.Cid), addrs: make(map[peer.ID]string),
		blocked: make(map[peer.ID]bool), fetches: make(map[peer.ID]int),
	}
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// publish sets the head of publisher n, and lists the publisher with that head in the followed index.
func (w *world) publish(n, height int) {
	w.locked(func() {
		w.heads[idOf(n)] = adOf(n, height)
		id := idOf(n)
		w.listed = slices.DeleteFunc(w.listed, func(p find.ProviderInfo) bool { return p.AddrInfo.ID == id })
		w.listed = append(w.listed, infoOf(n, height))
	})
}

func (w *world) has(n, height int) (has bool) {
	w.locked(func() { has = w.marks[idOf(n)] == adOf(n, height) })
	return has
}

func (w *world) providers(context.Context) (all []find.ProviderInfo, _ error) {
	w.locked(func() { all = slices.Clone(w.listed) })
	return all, nil
}

func (w *world) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	all, _ := w.providers(r.Context())
	api.JSON(rw, http.StatusOK, all)
}

func (w *world) head(ctx context.Context, info peer.AddrInfo) (head cid.Cid, _ multiaddr.Multiaddr, _ error) {
	w.locked(func() {
		head = w.heads[info.ID]
		w.fetches[info.ID]++
	})
	if !head.Defined() {
		w.hanging.Add(1)
		<-cmp.Or(w.timeOut, ctx.Done())
		return cid.Undef, nil, errors.New("no response")
	}
	return head, info.Addrs[0], nil
}

func (w *world) Active() bool { return true }

func (w *world) Allows(publisher, _ peer.ID) (allowed bool) {
	w.locked(func() { allowed = !w.blocked[publisher] })
	return allowed
}

func (w *world) Progress() func(peer.ID) Progress {
	return func(id peer.ID) (p Progress) {
		w.locked(func() { p = Progress{Mark: w.marks[id], Addr: w.addrs[id]} })
		return p
	}
}

func (w *world) Announce(_ context.Context, a message.Announce) error {
	w.locked(func() {
		w.announces++
		w.marks[a.Publisher.ID] = a.Head
		w.addrs[a.Publisher.ID] = a.Publisher.Addrs[0].String()
	})
	return nil
}

// follow serves index and follows it until the test ends.
func (w *world) follow(t *testing.T, index http.Handler, interval time.Duration) *Follower {
	t.Helper()
	srv := httptest.NewServer(index)
	t.Cleanup(srv.Close)
	f, err := New(Config{URLs: []string{srv.URL}, Interval: interval, Site: w, Head: w.head})
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = f.Run(t.Context()) })
	t.Cleanup(wg.Wait)
	return f
}

func await(t *testing.T, f *Follower, what string, so func(admin.Followed) bool) {
	t.Helper()
	timeout := time.After(2 * time.Minute)
	for !so(f.Status()[0]) {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-timeout:
			t.Fatalf("timed out waiting until %s; the status is %+v", what, f.Status()[0])
		}
	}
}

func detailOf(f *Follower, code health.Code) string {
	checks := f.Checks()
	return checks[slices.IndexFunc(checks, func(c health.Check) bool { return c.Code == code })].Look(time.Now())
}

func TestFollowAnnouncesOnlySignedHeadsOfAllowedPublishers(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.publish(1, 1)
	w.publish(2, 1)
	w.blocked[idOf(2)] = true
	w.publish(3, 1)
	w.heads[idOf(3)] = adOf(3, 7) // the publisher serves a different head from the one that the index lists
	f := w.follow(t, w, 10*time.Millisecond)
	await(t, f, "both allowed publishers are caught up", func(s admin.Followed) bool { return s.CaughtUp == 2 && s.Excluded == 1 })
	w.locked(func() {
		if w.announces != 2 || w.marks[idOf(3)] != adOf(3, 7) || w.fetches[idOf(2)] > 0 {
			t.Errorf("got %d announces, marks %v and fetches %v; want the signed heads of publishers 1 and 3", w.announces, w.marks, w.fetches)
		}
		w.blocked[idOf(2)] = false
	})
	await(t, f, "the unblocked publisher is caught up", func(s admin.Followed) bool { return s.CaughtUp == 3 })

	// The followed index may stop listing a publisher that has removed all its content. That publisher's last head must still be applied.
	w.locked(func() {
		w.heads[idOf(1)] = adOf(1, 2)
		w.listed = w.listed[1:]
	})
	await(t, f, "the dropped publisher's last head is applied", func(s admin.Followed) bool { return w.has(1, 2) && s.CaughtUp == 2 })
}

func TestFollowReportsBrokenIndexAndChangesNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status     int
		body, want string
	}{
		"down":      {502, "bad gateway", "bad gateway"},
		"elsewhere": {404, "", "serves lookups"},
		"empty":     {200, "[]", "no publishers"},
		"null":      {200, "null", "no publishers"},
		"html":      {200, "<html>", "not a provider list"},
		"object":    {200, "{}", "not a provider list"},
		"numbers":   {200, "[1, 2]", "no element is a valid provider"},
		"truncated": {200, `[{"AddrInfo":{"ID":"` + idOf(9).String() + `"}}`, "list"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld()
			w.publish(1, 1)
			var broken atomic.Bool
			f := w.follow(t, http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
				if !broken.Load() {
					w.ServeHTTP(rw, r)
					return
				}
				rw.WriteHeader(c.status)
				_, _ = io.WriteString(rw, c.body)
			}), 20*time.Millisecond)
			await(t, f, "it is caught up", func(s admin.Followed) bool { return s.CaughtUp == 1 })
			broken.Store(true)
			await(t, f, "the failure is reported", func(s admin.Followed) bool { return s.Error != "" })
			if detail := detailOf(f, health.FollowFailing); f.Status()[0].CaughtUp != 1 || !strings.Contains(detail, c.want) {
				t.Errorf("got detail %q and status %+v, want %q and one publisher", detail, f.Status()[0], c.want)
			}
			w.publish(1, 2)
			broken.Store(false)
			await(t, f, "it has recovered", func(s admin.Followed) bool { return s.Error == "" && w.has(1, 2) })
		})
	}
}

// endless repeats a text forever.
type endless struct {
	text string
	at   int
}

func (e *endless) Read(p []byte) (int, error) {
	n := copy(p, e.text[e.at:])
	e.at = (e.at + n) % len(e.text)
	return n, nil
}

func TestEndlessListsAreRejected(t *testing.T) {
	t.Parallel()
	for want, r := range map[string]io.Reader{
		"more than 250000 providers": io.MultiReader(strings.NewReader("["), &endless{text: strings.Repeat("{},", 1000)}),
		"record is larger":           io.MultiReader(strings.NewReader(`["`), &endless{text: strings.Repeat("x", 1<<20)}),
	} {
		if _, _, err := readList(r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestSourceIsAPoliteClient(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.publish(1, 1)
	var busy atomic.Bool
	srv := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.URL.RequestURI() != "/providers" || !strings.Contains(r.UserAgent(), "Signpost") || r.Header.Get("Accept-Encoding") != "gzip" {
			t.Errorf("got a request for %s with %v, want a compressed /providers for Signpost", r.URL, r.Header)
		}
		switch {
		case busy.Load():
			rw.Header().Set("Retry-After", "1800")
			rw.WriteHeader(http.StatusTooManyRequests)
		case r.Header.Get("If-None-Match") == `"1"`:
			rw.WriteHeader(http.StatusNotModified)
		default:
			rw.Header().Set("ETag", `"1"`)
			w.ServeHTTP(rw, r)
		}
	}))
	defer srv.Close()
	bases, err := parseURLs([]string{srv.URL + "/providers/"})
	if err != nil {
		t.Fatal(err)
	}
	s := newSource(bases[0], time.Minute)
	for _, want := range []int{1, 0} {
		if u, pause := s.poll(t.Context()); u.err != nil || len(u.hints) != want || pause != time.Minute {
			t.Errorf("got %+v and a pause of %v, want %d hints and a minute", u, pause, want)
		}
	}
	busy.Store(true)
	if u, pause := s.poll(t.Context()); u.err == nil || pause != 30*time.Minute {
		t.Errorf("got %+v and a pause of %v, want an error and the 30 minutes of Retry-After", u, pause)
	}
	srv.Close()
	for _, least := range []time.Duration{2 * time.Minute, 4 * time.Minute} {
		if u, pause := s.poll(t.Context()); u.err == nil || pause < least {
			t.Errorf("got %+v and a pause of %v, want an error and at least %v", u, pause, least)
		}
	}
}

func TestFollowHundredThousandProviders(t *testing.T) {
	if testing.Short() {
		t.Skip("takes several seconds of CPU")
	}
	const providers, behind = 100_000, 50
	w := newWorld()
	var body strings.Builder
	compressed, _ := gzip.NewWriterLevel(&body, gzip.BestSpeed)
	separator := "["
	for n := range providers {
		id, ad, addr := idOf(n), adOf(n, 1), fmt.Sprintf("/dns/p%d.invalid/tcp/80/http", n)
		fmt.Fprintf(compressed, `%s{"AddrInfo":{"ID":%q},"LastAdvertisement":{"/":%q},"Publisher":{"ID":%[2]q,"Addrs":[%[4]q]}}`,
			separator, id.String(), ad.String(), addr)
		separator = ","
		w.heads[id] = ad
		if n >= behind {
			w.marks[id] = ad
			w.addrs[id] = addr
		}
	}
	fmt.Fprint(compressed, "]")
	if err := compressed.Close(); err != nil {
		t.Fatal(err)
	}
	f := w.follow(t, http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		rw.Header().Set("Content-Encoding", "gzip")
		_, _ = io.WriteString(rw, body.String())
	}), time.Hour)
	await(t, f, "all are caught up", func(s admin.Followed) bool { return s.CaughtUp == providers })
	w.locked(func() {
		if len(w.fetches) != behind {
			t.Errorf("%d publishers were contacted, want only the %d that were behind", len(w.fetches), behind)
		}
	})
}

// A third of the listed publishers never respond, and the followed index does not mark them as failing. They must not be announced to the
// local index, and must not delay a new publisher.
func TestDeadPublishersDoNotReachTheSiteOrDelayNewContent(t *testing.T) {
	t.Parallel()
	publishers := slowtest.Size(1500, 3000)
	w := newWorld()
	hang, timeOut := context.WithCancel(t.Context())
	defer timeOut()
	w.timeOut = hang.Done()
	for n := range publishers {
		w.listed = append(w.listed, infoOf(n, 1))
		if n%3 > 0 {
			w.heads[idOf(n)] = adOf(n, 1)
		}
	}
	f := w.follow(t, NewFeed(w.providers).Handler(w), time.Hour)
	await(t, f, "dead publishers occupy all slots for the backlog", func(admin.Followed) bool { return w.hanging.Load() >= maxBacklogChecks })
	w.publish(publishers, 1)
	await(t, f, "the new publisher is applied", func(admin.Followed) bool { return w.has(publishers, 1) })
	timeOut()
	await(t, f, "all are sorted out", func(s admin.Followed) bool {
		return s.CaughtUp == publishers*2/3+1 && s.Unreachable == publishers/3 && s.InitialSync == nil
	})
	w.locked(func() {
		if w.announces != publishers*2/3+1 {
			t.Errorf("got %d announces, want one for each live publisher", w.announces)
		}
	})
}

func TestFeedReportsChangesWithoutPolling(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.publish(1, 1)
	w.publish(2, 1)
	f := w.follow(t, NewFeed(w.providers).Handler(w), time.Hour)
	await(t, f, "the long poll is used", func(s admin.Followed) bool { return s.Live && s.CaughtUp == 2 })
	for height := 2; height < 5; height++ {
		w.publish(1, height)
		await(t, f, "the change arrives", func(admin.Followed) bool { return w.has(1, height) })
	}
}

func TestFeedCursors(t *testing.T) {
	t.Parallel()
	var state *feedState
	set := func(partial bool, infos ...find.ProviderInfo) string {
		state = state.withList(listOf(infos), partial)
		return state.cursor()
	}
	want := func(cursor string, wantRecords int, wantComplete bool) {
		t.Helper()
		seen := state.versionOf(cursor)
		if records, complete := state.changesSince(seen), seen == 0; len(records) != wantRecords || complete != wantComplete {
			t.Errorf("got %d records, complete %t; want %d, %t", len(records), complete, wantRecords, wantComplete)
		}
	}
	first := set(false, infoOf(1, 1), infoOf(2, 1), infoOf(3, 1))
	second := set(false, infoOf(1, 2), infoOf(2, 1), infoOf(3, 1))
	third := set(true, infoOf(2, 2)) // a partial list, as when an indexer of the pool is down
	want("", 3, true)
	want(first, 2, false)
	want(second, 1, false)
	want(third, 0, false)
	set(false, infoOf(1, 2), infoOf(2, 2))
	want(third, 2, true)

	state = nil // simulates switching to another frontend that has the same list
	set(false, infoOf(3, 1), infoOf(2, 2), infoOf(1, 2))
	want(third, 0, false)
}

func TestFeedFallsBackToListIfHiddenByProxy(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.publish(1, 1)
	proxy := http.NewServeMux()
	proxy.Handle("/providers", NewFeed(w.providers).Handler(w))
	f := w.follow(t, proxy, time.Second)
	await(t, f, "it is caught up", func(s admin.Followed) bool { return s.CaughtUp == 1 })
	w.publish(1, 2)
	await(t, f, "the change arrives", func(s admin.Followed) bool { return w.has(1, 2) && s.Error == "" })
}

// slowSite is a local index that reports the same progress for every publisher. The test sets that progress.
type slowSite struct {
	*world
	progress Progress
}

func (s *slowSite) Progress() func(peer.ID) Progress {
	return func(peer.ID) Progress { return s.progress }
}

func TestProgressAndLag(t *testing.T) {
	t.Parallel()
	site := &slowSite{world: newWorld()}
	f, err := New(Config{URLs: []string{"http://index.invalid"}, Site: site})
	if err != nil {
		t.Fatal(err)
	}
	tracker, start := f.trackers[0], time.Now()
	list := func(height int, at time.Duration) {
		tracker.apply(update{hints: listOf([]find.ProviderInfo{infoOf(1, height)}), complete: true}, start.Add(at))
	}
	survey := func(at time.Duration, done, pending int, lag time.Duration) admin.Followed {
		site.progress = Progress{Mark: adOf(1, done), Done: uint64(done), Pending: pending, Lag: lag}
		tracker.survey(start.Add(at))
		return f.Status()[0]
	}
	list(4000, 0)
	survey(0, 0, 4000, 0)
	s := survey(1000*time.Second, 1000, 3000, 1000*time.Second)
	if want := (admin.InitialSync{Done: 0.25, SecondsLeft: 3000}); s.InitialSync == nil || *s.InitialSync != want || s.AdsPerSecond != 1 {
		t.Errorf("got %+v with %+v, want one advertisement per second and %+v", s, s.InitialSync, want)
	}
	if detail := detailOf(f, health.FollowBehind); detail != "" {
		t.Errorf("got the warning %q, want none while the initial sync makes progress", detail)
	}
	survey(2000*time.Second, 1000, 3000, 2000*time.Second)
	if detail := detailOf(f, health.FollowBehind); !strings.Contains(detail, "25 %") {
		t.Errorf("got the detail %q, want the progress of the initial sync", detail)
	}
	if s := survey(time.Hour, 4000, 0, 0); s.InitialSync != nil || s.CaughtUp != 1 || detailOf(f, health.FollowBehind) != "" {
		t.Errorf("got %+v, want it caught up and healthy", s)
	}

	// A publisher that is always one advertisement ahead is not lagging, but one that makes no progress is.
	for n := 1; n < 30; n++ {
		at := time.Hour + time.Duration(n)*time.Minute
		list(4001+n, at)
		if s := survey(at, 4000+n, 1, time.Second); s.Behind != 1 || s.LagSeconds > 1 {
			t.Fatalf("minute %d: got %+v, want a lag of at most a second", n, s)
		}
	}
	survey(2*time.Hour, 4029, 1, time.Second)
	if detail := detailOf(f, health.FollowBehind); !strings.Contains(detail, "1 publisher behind") {
		t.Errorf("got the detail %q, want one publisher behind", detail)
	}
}

func TestFollowReportsEmptyListAfterOutage(t *testing.T) {
	t.Parallel()
	f, err := New(Config{URLs: []string{"http://index.invalid"}, Site: newWorld()})
	if err != nil {
		t.Fatal(err)
	}
	notModified := update{}
	for _, u := range []update{{hints: list{}, complete: true}, {err: errors.New("down")}, {refused: true}, notModified} {
		f.trackers[0].apply(u, time.Now())
		f.trackers[0].survey(time.Now())
		if detailOf(f, health.FollowFailing) == "" {
			t.Errorf("after %+v: got no %s, want it to stay", u, health.FollowFailing)
		}
	}
}

// TestFollowReportsOnlyPersistentSiteErrors checks that an error from the local index is reported only if it persists. A brief error is
// normal: the owner of a newly assigned publisher reports one until it has received the announce.
func TestFollowReportsOnlyPersistentSiteErrors(t *testing.T) {
	t.Parallel()
	site := &slowSite{world: newWorld(), progress: Progress{Error: "never fetched"}}
	site.publish(1, 1)
	var log strings.Builder
	f, err := New(Config{URLs: []string{"http://index.invalid"}, Site: site, Head: site.head, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	tracker, start := f.trackers[0], time.Now()
	tracker.apply(update{hints: listOf(site.listed), complete: true}, start)
	tracker.survey(start)
	tracker.dispatch(t.Context())
	tracker.finish(<-tracker.results, start)
	tracker.survey(start.Add(logProgressEvery))
	if s := f.Status()[0]; s.Behind != 1 || s.InitialSync == nil || !strings.Contains(log.String(), "[---") {
		t.Errorf("after a minute: got %+v and the log %s, want an initial sync with a progress bar", s, &log)
	}
	tracker.survey(start.Add(2 * rateWindow))
	if s := f.Status()[0]; s.Unreachable != 1 || !strings.Contains(log.String(), "never fetched") {
		t.Errorf("after two minutes: got %+v and the log %s, want an unreachable publisher and its error", s, &log)
	}
}

// stepper returns a function that advances a tracker to the given time since the start. That function passes the world's list of
// publishers to the tracker, and runs all checks that are due.
func (w *world) stepper(t *testing.T) func(at time.Duration) {
	f, err := New(Config{URLs: []string{"http://index.invalid"}, Site: w, Head: w.head})
	if err != nil {
		t.Fatal(err)
	}
	tracker, start := f.trackers[0], time.Now()
	return func(at time.Duration) {
		now := start.Add(at)
		tracker.apply(update{hints: listOf(w.listed), complete: true}, now)
		tracker.survey(now)
		tracker.dispatch(t.Context())
		for tracker.running > 0 {
			tracker.finish(<-tracker.results, now)
		}
		tracker.survey(now)
	}
}

func TestFollowRefetchesCachedHead(t *testing.T) {
	t.Parallel()
	w := newWorld()
	for n := range 2 {
		w.publish(n, 2)
		w.heads[idOf(n)] = adOf(n, 1)
	}
	step := w.stepper(t)
	for minute := range 24 * 60 {
		if minute == 10 {
			w.heads[idOf(0)] = adOf(0, 2) // publisher 0 stops serving an outdated head, as when a cache expires
		}
		step(time.Duration(minute) * time.Minute)
		if minute == 30 && !w.has(0, 2) {
			t.Error("the site lacks the listed advertisement 20 minutes after the publisher began to serve it")
		}
	}
	if got := w.fetches[idOf(1)]; got > 10 {
		t.Errorf("got %d fetches in a day for an advertisement that the publisher never serves, want at most 10", got)
	}
}

func TestFollowRetriesMovedPublisher(t *testing.T) {
	t.Parallel()
	w := newWorld()
	timedOut := make(chan struct{})
	close(timedOut)
	w.timeOut = timedOut
	w.listed = []find.ProviderInfo{infoOf(1, 1)}
	w.marks[idOf(1)] = adOf(1, 1)
	w.addrs[idOf(1)] = "/dns/old.invalid/tcp/80/http"
	step := w.stepper(t)
	step(0) // the publisher responds at neither its old nor its new address
	w.heads[idOf(1)] = adOf(1, 1)
	step(time.Minute)
	if got, want := w.addrs[idOf(1)], w.listed[0].Publisher.Addrs[0].String(); got != want {
		t.Errorf("the site has the address %s, want %s", got, want)
	}
}

func TestFeedFailureFallsBackToList(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.publish(1, 1)
	index := NewFeed(w.providers).Handler(w)
	var broken atomic.Bool
	broken.Store(true)
	srv := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.URL.Path == FeedPath && broken.Load() {
			rw.WriteHeader(http.StatusGatewayTimeout)
			return
		}
		index.ServeHTTP(rw, r)
	}))
	defer srv.Close()
	bases, err := parseURLs([]string{srv.URL})
	if err != nil {
		t.Fatal(err)
	}
	s := newSource(bases[0], time.Minute)
	lists := 0
	for elapsed := time.Duration(0); elapsed < time.Hour; {
		u, pause := s.poll(t.Context())
		if len(u.hints) > 0 {
			lists++
		}
		if u.err != nil && elapsed > time.Minute {
			t.Fatalf("after %v: got %v, want no error because the provider list works", elapsed, u.err)
		}
		elapsed += pause
	}
	if lists < 40 || lists > 70 {
		t.Errorf("read the list %d times in an hour, want about once per minute", lists)
	}
	broken.Store(false)
	first, _ := s.poll(t.Context())
	if !first.live {
		if second, _ := s.poll(t.Context()); !second.live {
			t.Errorf("got %+v and %+v, want the feed to be used again", first, second)
		}
	}
}
