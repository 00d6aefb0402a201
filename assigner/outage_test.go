package assigner

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// poolOf starts an assigner for the given members in a synctest bubble, waits until the assigner has polled them, and calls play.
func poolOf(t *testing.T, members string, play func(s *story)) {
	t.Helper()
	inBubble(t, "", func(t *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		s.pool(members)
		s.mustStart()
		play(s)
	})
}

func (s *story) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// said returns the texts of the events about pool members that are newer than the sequence number *since. It then sets *since to the newest
// sequence number.
func (s *story) said(since *uint64) (texts []string) {
	found, newest := s.assigner.events.Find(events.Query{Since: *since})
	*since = newest
	for _, e := range found {
		if e.Kind == pool.EventMember {
			texts = append(texts, e.Text)
		}
	}
	return texts
}

func (s *story) mustSay(texts []string, want ...string) {
	s.t.Helper()
	if len(texts) != len(want) {
		s.t.Errorf("%d events, want %d: %q", len(texts), len(want), texts)
		return
	}
	for n, text := range texts {
		if !strings.Contains(text, want[n]) {
			s.t.Errorf("event %q, want %q in it", text, want[n])
		}
	}
}

// TestOutageNamesIndexerAndRemedy checks that the health report, the events and the member state immediately show why an indexer is
// unusable. They must also show it after the grace period, and for an indexer that has never responded.
func TestOutageNamesIndexerAndRemedy(t *testing.T) {
	for _, tc := range []struct {
		mode    mode
		members string
		state   events.State
		remedy  string
	}{
		{locked, "A ours\nB ours", pool.StateRefusing, "it rejects the assigner's token: set token-file in its pool line"},
		{locked, "A\nB", pool.StateRefusing, "it rejects the assigner's token"},
		{alone, "A ours\nB ours", pool.StateStandalone, "start it with --assigned-only"},
		{alone, "A\nB", pool.StateStandalone, "set Discovery.UseAssigner in its configuration"},
	} {
		t.Run(string(tc.mode)+" "+tc.members[:3], func(t *testing.T) {
			poolOf(t, tc.members, func(s *story) {
				look := func(when string) {
					s.t.Helper()
					members, _, _ := s.assigner.members(time.Now())
					if m := members[1]; m.State != tc.state || !strings.Contains(m.Error, tc.remedy) {
						s.t.Errorf("%s it is %s: %s", when, m.State, m.Error)
					}
					if said := s.silence(); !strings.Contains(said, "admin.B: "+m(tc.remedy)) || strings.Contains(said, "down") {
						s.t.Errorf("%s health says %q", when, said)
					}
				}
				var since uint64
				s.said(&since)
				s.setMode("B", tc.mode)
				s.pass(2 * DefaultPollInterval)
				look("soon")
				s.mustSay(s.said(&since), tc.remedy)
				s.pass(DefaultGrace)
				look("after the grace")

				s.pool(strings.ReplaceAll(tc.members, "B", "C"))
				s.setMode("C", up)
				s.pool(tc.members) // B joins again
				s.pass(time.Second)
				look("never read")
			})
		})
	}
}

// m returns the text that must directly follow the indexer's name in the health message. If remedy starts with "it ", that text is the
// complete remedy. Any other remedy appears later in the message, so m returns only the prefix "it ".
func m(remedy string) string {
	if strings.HasPrefix(remedy, "it ") {
		return remedy
	}
	return "it "
}

// TestExplainNamesIndexersThatCannotBeUsed covers a publisher that cannot be assigned, because the only indexer is unusable. The result of
// explain for that publisher must say what is wrong with the indexer.
func TestExplainNamesIndexersThatCannotBeUsed(t *testing.T) {
	poolOf(t, "A ours", func(s *story) {
		s.ours["A"].set(func() { s.ours["A"].change("owned", []peer.ID{"p"}) })
		s.pass(pool.RefreshFacts)
		s.setMode("A", alone)
		s.pass(2 * DefaultPollInterval)
		if x := s.assigner.explain("p"); len(x.Places) != 1 || x.Places[0].State != pool.StateStandalone {
			t.Errorf("explained as %+v", x.Places)
		}
		s.assigner.announces.Hear(t.Context(), announceOf("new", "1"))
		s.pass(time.Second)
		if x := s.assigner.explain("new"); !strings.Contains(x.Waiting, "start it with --assigned-only") {
			t.Errorf("waits: %s", x.Waiting)
		}
	})
}

// TestOutagesAreEvents checks that the events of an outage give its cause, the time at which publishers will move, and its duration.
func TestOutagesAreEvents(t *testing.T) {
	poolOf(t, "A ours\nB ours", func(s *story) {
		s.ours["B"].set(func() { s.ours["B"].change("owned", []peer.ID{"p"}) })
		s.pass(pool.RefreshFacts)
		var since uint64
		s.said(&since)
		s.setMode("B", isDown)
		s.pass(2 * time.Minute)
		s.mustSay(s.said(&since), "admin.B is down: connection refused; its publishers move to other indexers at 00:05:")
		s.setMode("B", up)
		s.pass(30 * time.Second)
		back := s.said(&since)
		for n := range back { // the reported duration can be a second short, because an outage is detected only at the next poll
			back[n] = strings.Replace(back[n], "after 1m59s", "after 2m", 1)
		}
		s.mustSay(back, "admin.B is responding again after 2m")
		s.setMode("B", hung)
		s.pass(10 * time.Minute)
		s.setMode("B", locked)
		s.pass(2 * time.Minute)
		s.mustSay(s.said(&since), "admin.B is down: request timed out", "admin.B is lost", "it rejects the assigner's token")
		if said := s.silence(); !strings.HasSuffix(said, "; its publishers are moving to other indexers") {
			t.Errorf("after the grace health says %q", said)
		}
	})
}

// TestFlappingIndexerMakesNoEvents checks that short outages cause no events, but a long one does.
func TestFlappingIndexerMakesNoEvents(t *testing.T) {
	poolOf(t, "A ours\nB ours", func(s *story) {
		s.pass(time.Minute)
		var since uint64
		s.said(&since)
		for range 25 {
			s.setMode("B", isDown)
			s.pass(3 * time.Second)
			s.setMode("B", up)
			s.pass(17 * time.Second)
		}
		s.mustSay(s.said(&since))
		s.setMode("B", isDown)
		s.pass(2 * time.Minute)
		s.mustSay(s.said(&since), "admin.B is down")
	})
}

// TestCallErrorsStartWithCause checks that the error of a call starts with its cause, and does not repeat it.
func TestCallErrorsStartWithCause(t *testing.T) {
	ours := newOurs(newFake(realID(t, 1)))
	ours.set(func() { ours.mode = alone })
	indexer := admin.NewHandler(ours, admin.HandlerConfig{Token: "right", Node: ours, Roles: ours})
	answers := func(h http.Handler) string {
		srv := httptest.NewServer(h)
		t.Cleanup(srv.Close)
		return srv.URL
	}
	gone := httptest.NewServer(nil)
	gone.Close()
	hangs := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	says := func(status int, text string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, text, status) })
	}
	for _, tc := range []struct{ url, token, want string }{
		{gone.URL, "", "connection refused"},
		{answers(hangs), "", "request timed out"},
		{answers(indexer), "wrong", "it rejects the assigner's token: set token-file"},
		{answers(says(http.StatusForbidden, "not you")), "", "a proxy or firewall in front of the indexer responds with 403 Forbidden: allow"},
		{answers(indexer), "right", "it was started without --assigned-only: restart"},
		{answers(says(http.StatusInternalServerError, "broken disk")), "", "broken disk (500 Internal Server Error from http://"},
		{answers(says(http.StatusInternalServerError, "")), "", "500 Internal Server Error from http://"},
	} {
		hc := &http.Client{Transport: new(http.Transport)}
		timeout := 10 * time.Second
		if tc.want == "request timed out" {
			timeout = time.Millisecond
		}
		cfg := Config{Listener: newIdleListener(), Members: []admin.PoolMember{{Find: tc.url, Ingest: tc.url, Admin: tc.url}}, Replication: 1, CallTimeout: timeout}
		a, err := open(cfg, dependencies{connect: func(m admin.PoolMember, _ string) (pool.Client, error) { return pool.Connect(m, hc, tc.token) }})
		if err != nil {
			t.Fatal(err)
		}
		pollAll(t.Context(), a.pool)
		hc.CloseIdleConnections()
		members, _, _ := a.members(time.Now())
		a.Close()
		if said := members[0].Error; !strings.HasPrefix(said, tc.want) || strings.Count(said, ": ") > 1 {
			t.Errorf("%s\nwant: %s", said, tc.want)
		}
	}
}

// TestUnfetchedPublisherIsReportedWithCause covers a publisher whose head its owner has never fetched. The result of explain, the member
// list and the list of assignments must all report this problem.
func TestUnfetchedPublisherIsReportedWithCause(t *testing.T) {
	poolOf(t, "A ours", func(s *story) {
		s.ours["A"].set(func() {
			s.ours["A"].change("unfetched", []peer.ID{"p"})
			s.ours["A"].change("owned", []peer.ID{"q"})
		})
		s.pass(pool.RefreshFacts + DefaultPollInterval)
		x := s.assigner.explain("p")
		if len(x.Places) != 1 || !x.Places[0].NeverFetched || x.Waiting != "the publisher's head has not been fetched yet: no route to it" {
			t.Errorf("explained as %+v", x)
		}
		if members, _, _ := s.assigner.members(time.Now()); members[0].Unfetched != 1 {
			t.Errorf("the pool says %d", members[0].Unfetched)
		}
		rows := monitor.Placements(s.assigner.pool, time.Now())
		if len(rows) != 2 || rows[0].Unfetched != "no route to it" || rows[1].Unfetched != "" {
			t.Errorf("assignments %+v", rows)
		}
	})
}

// TestRemovalOfADeadIndexerDoesNotAskToDrainIt tries to remove an indexer that is down. The error must say when its publishers will
// move, and must not suggest a drain.
func TestRemovalOfADeadIndexerDoesNotAskToDrainIt(t *testing.T) {
	poolOf(t, "A ours\nB ours", func(s *story) {
		s.ours["B"].set(func() { s.ours["B"].change("owned", []peer.ID{"p"}) })
		s.pass(pool.RefreshFacts)
		s.setMode("B", isDown)
		s.pass(time.Minute)
		removable := func() error {
			m, _ := s.assigner.pool.Registry.Find(url("admin", "B"), "")
			return s.assigner.controller.Removable(m)
		}
		if err := removable(); err == nil || strings.Contains(err.Error(), "drain") || !strings.Contains(err.Error(), "its publishers move to other indexers at 00:05:") {
			t.Errorf("within the grace: %v", err)
		}
		s.pass(DefaultGrace)
		if err := removable(); err != nil {
			t.Errorf("after the grace: %v", err)
		}
	})
}
