package assigner

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/testutil/ownertest"
)

func TestStandbyIsPassiveUntilPrimaryIsGone(t *testing.T) {
	for name, journal := range map[string]bool{"with a journal": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			p, q, r := realID(t, 1), realID(t, 2), realID(t, 3)
			inBubble(t, "A\nB", func(t *testing.T, s *story) {
				var gone atomic.Bool
				s.announces.StandbyFor = "http://primary.example"
				s.announces.ForwardURLs = []string{"http://other.example"}
				var others atomic.Int64
				var passed atomic.Int64
				answer := errors.New("connection refused")
				s.other = func(_ context.Context, u string, _ message.Announce) error {
					if u == s.announces.StandbyFor {
						passed.Add(1)
						return answer
					}
					others.Add(1)
					return nil
				}
				s.primary = func(_ context.Context, u string) error {
					if gone.Load() || u != s.announces.StandbyFor {
						return errors.New("connection refused")
					}
					return nil
				}
				if journal {
					s.announces.Journal = t.TempDir()
				}
				s.assign("A", p)
				s.mustStart()
				heard := func(what string) {
					t.Helper()
					for _, id := range []peer.ID{p, q} {
						if err := s.assigner.announces.Hear(t.Context(), announceOf(id, what)); err != nil {
							t.Fatal(err)
						}
					}
				}
				heard("1")
				time.Sleep(time.Minute)
				for err, want := range map[error]int{
					nil:                             http.StatusNoContent,
					&message.StatusError{Code: 403}: http.StatusForbidden,
					&message.StatusError{Code: 503}: http.StatusServiceUnavailable,
				} {
					answer = err
					for range 2 { // send the same announce twice, as Curio publishers do
						w := putAnnounce(s.assigner, announceOf(r, "direct"), false)
						if w.Code != want || want == http.StatusServiceUnavailable && w.Header().Get("Retry-After") == "" {
							t.Errorf("direct announce to which the primary says %v: %d %s", err, w.Code, w.Body)
						}
					}
				}
				if passed.Load() != 6 {
					t.Errorf("%d announces reached the primary", passed.Load())
				}
				if got := s.calls(); got != "none" || others.Load() > 0 || s.announcesTaken("A")+s.announcesTaken("B") > 0 {
					t.Errorf("while passive: calls %s, %d announces passed on", got, others.Load())
				}
				if got := s.pageAndHealth(); got != "assigner standing by passive=true" {
					t.Errorf("while passive: %s", got)
				}
				if n := s.fakes["A"].lookedAt(); n < 10 {
					t.Errorf("the pool was looked at %d times: it is not warm", n)
				}

				gone.Store(true)
				time.Sleep(1500 * time.Millisecond)
				if s.announcesTaken("A") > 0 {
					t.Error("it acted before three checks had failed")
				}
				time.Sleep(3 * time.Second)
				if s.headOf("A", p) != "1" || s.headOf("A", q)+s.headOf("B", q) != "1" || others.Load() != 3 {
					t.Errorf("once active: %s; %d announces passed on", s.show(), others.Load())
				}
				if got := s.pageAndHealth(); got != "assigner ready passive=false" {
					t.Errorf("while active: %s", got)
				}
				if w := putAnnounce(s.assigner, announceOf(p, "2"), false); w.Code != http.StatusNoContent {
					t.Errorf("direct announce while active: %d", w.Code)
				}

				gone.Store(false)
				time.Sleep(4 * time.Second)
				s.calls()
				taken := s.announcesTaken("A") + s.announcesTaken("B")
				heard("3")
				time.Sleep(time.Minute)
				if n := s.announcesTaken("A") + s.announcesTaken("B"); n != taken || s.calls() != "none" {
					t.Errorf("after the primary came back: %d announces sent", n-taken)
				}
				if got := s.pageAndHealth(); got != "assigner standing by passive=true" {
					t.Errorf("once passive again: %s", got)
				}
			})
		})
	}
}

func TestStandbyAcceptsAnnounceWhilePrimaryStarts(t *testing.T) {
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.announces.StandbyFor = "http://primary.example"
		s.announces.Journal = t.TempDir()
		s.primary = func(context.Context, string) error { return nil }
		s.other = func(context.Context, string, message.Announce) error {
			return &message.StatusError{Code: http.StatusServiceUnavailable, Vacant: true}
		}
		s.mustStart()
		if w := putAnnounce(s.assigner, announceOf(realID(t, 1), "direct"), false); w.Code != http.StatusNoContent {
			t.Errorf("got %d %s, want 204", w.Code, w.Body)
		}
	})
}

// pageAndHealth returns the assigner's /health response, and whether it reports itself as passive.
func (s *story) pageAndHealth() string {
	get := func(path string) string {
		w := httptest.NewRecorder()
		s.assigner.handler().ServeHTTP(w, ownertest.NewRequest(http.MethodGet, "http://127.0.0.1"+path, nil))
		return w.Body.String()
	}
	passive := "false"
	if strings.Contains(get(PoolPath), `"Passive":true`) {
		passive = "true"
	}
	return strings.TrimSpace(get("/health")) + " passive=" + passive
}

func TestStandbyFinishesCallWhenItBecomesPassive(t *testing.T) {
	p := realID(t, 1)
	inBubble(t, "A", func(t *testing.T, s *story) {
		var gone atomic.Bool
		gone.Store(true)
		s.announces.StandbyFor = "http://primary.example"
		s.primary = func(context.Context, string) error {
			if gone.Load() {
				return errors.New("connection refused")
			}
			return nil
		}
		s.assign("A", p)
		s.fakes["A"].syncTakes = 900 * time.Millisecond
		s.mustStart()
		time.Sleep(3 * time.Second)
		synctest.Wait()
		gone.Store(false)
		time.Sleep(time.Minute)
		var synced int
		s.fakes["A"].set(func() { synced = len(s.fakes["A"].synced) })
		if synced != 1 {
			t.Errorf("%d polls came to their end, want 1", synced)
		}
	})
}

func TestHealthOfThePrimaryIsItsStatus(t *testing.T) {
	status := http.StatusOK
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/below/health" || r.Method != http.MethodGet {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.WriteHeader(status)
		_, _ = w.Write([]byte("assigner ready\n"))
	}))
	defer srv.Close()
	hc := api.NewHTTPClient()
	defer hc.CloseIdleConnections()
	ask := func(ctx context.Context, baseURL string) error { return delivery.Healthy(ctx, hc, baseURL) }
	if err := ask(t.Context(), srv.URL+"/below"); err != nil {
		t.Error(err)
	}
	status = http.StatusServiceUnavailable
	if err := ask(t.Context(), srv.URL+"/below"); err == nil {
		t.Error("503 counts as an answer")
	}
	if err := ask(t.Context(), "http://127.0.0.1:1"); err == nil {
		t.Error("nobody there counts as an answer")
	}
}

// TestStandbyKnowsMembersAddedAtPrimary covers a member that an operator added at the primary assigner. The standby assigner has no intent
// for that member, so it must learn the member from the pool map on the indexers.
func TestStandbyKnowsMembersAddedAtPrimary(t *testing.T) {
	inBubble(t, "", func(t *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		s.pool("A ours")
		added := s.member([]string{"b", "ours"})
		var gone atomic.Bool
		s.announces.StandbyFor = "http://primary.example"
		s.primary = func(context.Context, string) error {
			if gone.Load() {
				return errors.New("connection refused")
			}
			return nil
		}
		s.mustStart()
		time.Sleep(time.Hour)
		a := s.ours["A"]
		a.set(func() {
			a.poolMap = &admin.PoolMap{Version: uint64(time.Now().UnixMilli()), Added: []string{admin.PoolLine{PoolMember: added}.String()}}
		})
		gone.Store(true)
		time.Sleep(10 * time.Second)
		if members, _, _ := s.assigner.members(time.Now()); len(members) != 2 || members[1].State != pool.StateActive {
			t.Errorf("members are %+v", members)
		}
	})
}

// TestStandbyForwardsAnnounceToReturningPrimary sends an announce to a standby assigner while the primary is briefly down. The primary
// returns before the standby becomes active. The standby must then forward the announce, even if it has restarted in the meantime.
func TestStandbyForwardsAnnounceToReturningPrimary(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		inBubble(t, "A", func(t *testing.T, s *story) {
			var gone atomic.Bool
			var reached atomic.Int64
			s.announces.StandbyFor, s.announces.Journal = "http://primary.example", t.TempDir()
			s.primary = func(context.Context, string) error {
				if gone.Load() {
					return errors.New("connection refused")
				}
				return nil
			}
			s.other = func(ctx context.Context, u string, _ message.Announce) error {
				err := s.primary(ctx, u)
				if err == nil {
					reached.Add(1)
				}
				return err
			}
			s.mustStart()
			for n, away := range []bool{false, true} {
				gone.Store(away)
				if w := putAnnounce(s.assigner, announceOf(realID(t, int64(n+1)), "1"), false); w.Code != http.StatusNoContent {
					t.Fatalf("%d %s", w.Code, w.Body)
				}
			}
			if time.Sleep(time.Second); restarts {
				s.stop()
				s.mustStart()
			}
			gone.Store(false)
			time.Sleep(time.Minute)
			if got := s.calls(); reached.Load() != 2 || got != "none" {
				t.Errorf("restarts %v: %d of 2 announces reached the primary; calls %s", restarts, reached.Load(), got)
			}
		})
	}
}
