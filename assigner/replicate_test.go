package assigner

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/internal/testutil/ownertest"
)

// withPool calls play in a synctest bubble, with an assigner that has polled a pool of fake Signpost indexers.
func withPool(t *testing.T, members string, play func(t *testing.T, s *story)) {
	inBubble(t, "", func(t *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		s.pool(members)
		s.mustStart()
		time.Sleep(time.Second)
		play(t, s)
	})
}

// startStandby starts a passive assigner for the same indexers. The caller stops it.
func (s *story) startStandby() *story {
	standby := &story{t: s.t, fakes: s.fakes, ours: s.ours, members: s.members}
	standby.announces.StandbyFor = "http://primary.example"
	standby.primary = func(context.Context, string) error { return nil }
	standby.mustStart()
	return standby
}

// command sends a request to the operator's API.
func (s *story) command(method, target, body string) *httptest.ResponseRecorder {
	r := ownertest.NewRequest(method, "http://127.0.0.1"+target, strings.NewReader(body))
	w := httptest.NewRecorder()
	s.assigner.operatorHandler().ServeHTTP(w, r)
	return w
}

func (s *story) mustCommand(method, target, body string) {
	s.t.Helper()
	if w := s.command(method, target, body); w.Code != http.StatusOK {
		s.t.Fatalf("%s %s: status %d: %s", method, target, w.Code, w.Body)
	}
}

func (s *story) add(name string) {
	s.t.Helper()
	s.mustCommand(http.MethodPost, control.MembersPath, admin.PoolLine{PoolMember: s.member([]string{name, "ours"})}.String())
}

func (s *story) condition(code health.Code) string {
	for _, c := range s.assigner.Health().Report().Conditions {
		if c.Code == code {
			return c.Detail
		}
	}
	return ""
}

func TestCommandThatNoIndexerStoresIsNotAcknowledged(t *testing.T) {
	withPool(t, "a ours", func(t *testing.T, s *story) {
		standby := s.startStandby()
		defer standby.stop()
		s.setMode("a", isDown)
		if w := standby.command(http.MethodPut, control.RebalancePath+"?on=false", ""); w.Code != http.StatusBadGateway {
			t.Errorf("got status %d (%s), want 502", w.Code, w.Body)
		}
		time.Sleep(time.Minute)
		if !standby.poolPage().Incomplete {
			t.Error("an assigner that reaches no indexer claims to know all members")
		}
		s.setMode("a", up)
		time.Sleep(time.Minute)
		if !s.assigner.intents.Current().NoRebalance || standby.poolPage().Incomplete {
			t.Error("the assigners have not converged after the indexer's return")
		}
	})
}

// An upgrade can restart the primary's machine before the standby has polled again.
func TestStandbyListsATaskImmediately(t *testing.T) {
	withPool(t, "a ours valid-id", func(t *testing.T, s *story) {
		standby := s.startStandby()
		defer standby.stop()
		time.Sleep(time.Minute + time.Millisecond)
		s.mustCommand(http.MethodPost, control.TasksPath, "")
		if got := standby.command(http.MethodGet, control.TasksPath, "").Body.String(); !strings.Contains(got, "upgrade-1") {
			t.Errorf("the standby lists %s, want upgrade-1", got)
		}
	})
}

func TestIndexerFromAnotherPoolBringsNoIntents(t *testing.T) {
	withPool(t, "a ours\nmoved ours", func(t *testing.T, old *story) {
		old.add("b")
		old.mustCommand(http.MethodPut, control.PolicyPath+"?deny=all", "")
		s := &story{t: t, fakes: old.fakes, ours: old.ours}
		s.pool("x ours")
		s.mustStart()
		defer s.stop()
		time.Sleep(time.Second)
		s.add("moved")
		time.Sleep(time.Minute)
		if got := s.condition(health.PoolMapFailed); !strings.Contains(got, "another pool") {
			t.Errorf("while both pools have the indexer, health says %q", got)
		}
		old.mustCommand(http.MethodDelete, control.MembersPath+"?indexer="+url("admin", "moved"), "")
		time.Sleep(time.Minute)
		if in := s.assigner.intents.Current(); len(in.Added) != 1 || in.Policy.Deny || len(in.Removed) > 0 {
			t.Errorf("got intents %+v, want only the moved indexer", in)
		}
		if got := s.condition(health.PoolMapFailed); got != "" {
			t.Errorf("after the move, health says %q", got)
		}
	})
}

func TestLostIndexerIsKnownToTheStandbyAndCanBeGivenUpThere(t *testing.T) {
	withPool(t, "a ours valid-id", func(t *testing.T, s *story) {
		standby := s.startStandby()
		defer standby.stop()
		s.member([]string{"b", "ours", "valid-id"})
		b, publisher := s.ours["b"], realID(t, 11)
		b.roles[publisher] = &admin.PublisherRole{Publisher: publisher, Role: admin.RoleOwner, Mark: "ad", Height: 1}
		s.pool("a ours\nb ours") // b is listed only in the primary's pool file
		time.Sleep(10 * time.Second)
		s.pool("a ours")
		time.Sleep(10 * time.Second)
		for _, assigner := range []*story{s, standby} {
			if m, _ := assigner.assigner.pool.Registry.Find("", b.id); !m.LostDisk {
				t.Fatalf("an assigner (passive: %v) has no lost indexer among %+v", assigner == standby, assigner.poolPage().Members)
			}
		}
		standby.mustCommand(http.MethodDelete, control.MembersPath+"?accept-loss=true&indexer="+b.id.String(), "")
		time.Sleep(10 * time.Second)
		for _, assigner := range []*story{s, standby} {
			if _, found := assigner.assigner.pool.Registry.Find("", b.id); found {
				t.Error("an assigner still has the indexer that was given up")
			}
		}
	})
}

func TestAssignerMovesNothingWhenItsPartitionFromAllIndexersEnds(t *testing.T) {
	withPool(t, "a ours\nb ours\nc ours", func(t *testing.T, s *story) {
		for n := range int64(6) {
			if err := s.assigner.announces.Hear(t.Context(), announceOf(realID(t, n), "1")); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		for _, name := range s.names() { // stop the indexers one at a time, so that the assigner retries them at different times
			s.setMode(name, isDown)
			time.Sleep(3 * time.Second)
		}
		time.Sleep(2 * DefaultGrace)
		s.calls()
		for _, name := range s.names() {
			s.setMode(name, up)
		}
		time.Sleep(time.Minute)
		if calls := s.calls(); calls != "none" {
			t.Errorf("got calls\n%s\nwant none", calls)
		}
	})
}

func TestAssignerWithoutItsFileFindsThePoolThroughARemovedIndexer(t *testing.T) {
	withPool(t, "a ours valid-id", func(t *testing.T, s *story) {
		s.add("b")
		s.mustCommand(http.MethodDelete, control.MembersPath+"?indexer="+url("admin", "a"), "")
		time.Sleep(time.Minute)
		s.add("c") // indexer a has been removed, so it never learns that c was added
		s.stop()
		s.setMode("b", isDown)
		s.mustStart()
		time.Sleep(time.Minute)
		if page := s.poolPage(); !page.Incomplete {
			t.Errorf("the members %+v are called complete, although only a removed indexer was read", page.Members)
		}
		s.setMode("b", up)
		time.Sleep(time.Minute)
		if page := s.poolPage(); page.Incomplete || len(page.Members) != 2 {
			t.Errorf("got the members %+v, incomplete: %v; want b and c", page.Members, page.Incomplete)
		}
	})
}

func TestPoolMapReachesANewIndexerImmediately(t *testing.T) {
	withPool(t, "a ours", func(t *testing.T, s *story) {
		s.add("b")
		time.Sleep(100 * time.Millisecond)
		for name, o := range s.ours {
			o.set(func() {
				if o.poolMap == nil || len(o.poolMap.Members) != 2 || o.poolMap.Replicas != 1 {
					t.Errorf("indexer %s has the map %+v, want one with both members", name, o.poolMap)
				}
			})
		}
	})
}

func TestFailedWritesOfThePoolMapAreReported(t *testing.T) {
	withPool(t, "a ours\nb ours", func(t *testing.T, s *story) {
		b := s.ours["b"]
		b.set(func() { b.mapErr = admin.ErrDiskFull })
		time.Sleep(2 * time.Minute)
		if got := s.condition(health.PoolMapFailed); !strings.Contains(got, url("admin", "b")) || strings.Contains(got, url("admin", "a")) {
			t.Errorf("health says %q, want it to name indexer b", got)
		}
		b.set(func() { b.mapErr = nil })
		time.Sleep(5 * time.Second)
		if got := s.condition(health.PoolMapFailed); got != "" {
			t.Errorf("after the recovery, health says %q", got)
		}
	})
}
