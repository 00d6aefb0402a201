package assigner

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// playJoining starts an assigner with the indexers A and B, and calls play. A responds normally, and B behaves as the mode m specifies. If
// known is true, A stores a pool map that lists B.
func playJoining(t *testing.T, known bool, m mode, play func(s *story)) {
	t.Helper()
	inBubble(t, "", func(t *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		s.pool("A ours\nB ours")
		if known {
			s.ours["A"].poolMap = &admin.PoolMap{Version: 1, Members: []admin.MappedMember{{ID: "B", Admin: url("admin", "B")}}}
		}
		s.setMode("B", m)
		s.mustStart()
		play(s)
	})
}

func (s *story) setMode(name string, m mode) {
	s.fakes[name].set(func() { s.fakes[name].mode = m })
}

// silence returns the detail of the health condition for unresponsive indexers, or "" if there is none.
func (s *story) silence() string {
	for _, c := range s.assigner.Health().Report().Conditions {
		if c.Code == health.PoolNodeSilent {
			return c.Detail
		}
	}
	return ""
}

// TestJoiningWithAssignerIsNotAFault checks that an indexer that has never responded raises no health condition shortly after the assigner
// starts. This holds whether the indexer refuses connections or hangs, and even if a pool map lists it.
func TestJoiningWithAssignerIsNotAFault(t *testing.T) {
	for _, known := range []bool{false, true} {
		for _, m := range []mode{isDown, hung} {
			t.Run(map[bool]string{false: "new ", true: "known "}[known]+string(m), func(t *testing.T) {
				playJoining(t, known, m, func(s *story) {
					for range 30 {
						if said := s.silence(); said != "" {
							s.t.Fatalf("%s while the indexers start", said)
						}
						time.Sleep(time.Second)
					}
					s.setMode("B", up)
					time.Sleep(20 * time.Second)
					synctest.Wait()
					if members, _, _ := s.assigner.members(time.Now()); members[1].State != pool.StateActive {
						t.Errorf("B is %s after it has started", members[1].State)
					}
					s.setMode("B", isDown)
					time.Sleep(2 * DefaultPollInterval)
					if said := s.silence(); !strings.Contains(said, "B is down") {
						t.Errorf("%q after an indexer that was read went down", said)
					}
				})
			})
		}
	}
}

// TestJoiningIndexerThatNeverRespondsIsReported checks that an indexer that never responds is reported within two minutes, even if
// it was added to a running pool.
func TestJoiningIndexerThatNeverRespondsIsReported(t *testing.T) {
	for name, known := range map[string]bool{"is unknown": false, "is down": true} {
		playJoining(t, known, isDown, func(s *story) {
			time.Sleep(2 * time.Minute)
			if said := s.silence(); !strings.HasPrefix(said, url("admin", "B")+" "+name+": connection refused") {
				t.Errorf("%q after two minutes, want that B %s", said, name)
			}
			s.member([]string{"C", "ours"})
			s.setMode("C", isDown) // take C down before adding it, so that no poll of it succeeds
			s.pool("A ours\nC ours")
			time.Sleep(10 * time.Second)
			if said := s.silence(); said != "" {
				t.Errorf("%s ten seconds after it was added", said)
			}
			time.Sleep(110 * time.Second)
			if said := s.silence(); !strings.Contains(said, "C is unknown") {
				t.Errorf("%q two minutes after C was added", said)
			}
		})
	}
}

// TestJoiningStateIsUnknownUntilFirstPoll checks that an indexer is not reported as down before its first poll has finished, even
// if a pool map lists it.
func TestJoiningStateIsUnknownUntilFirstPoll(t *testing.T) {
	playJoining(t, true, hung, func(s *story) {
		state := func() events.State {
			members, _, _ := s.assigner.members(time.Now())
			return members[1].State
		}
		if got := state(); got != pool.StateUnknown {
			t.Errorf("%s while it is looked at for the first time", got)
		}
		down := func() float64 { return counted(t, s.registry, "signpost_assigner_indexers", string(pool.StateDown)) }
		if n := down(); n != 0 {
			t.Errorf("%v indexers are counted as down", n)
		}
		time.Sleep(time.Second + DefaultPollInterval) // one call timeout and one planning round
		synctest.Wait()
		if got := state(); got != pool.StateDown || down() != 1 {
			t.Errorf("%s after the first look has failed, want down, and to be counted", got)
		}
	})
}
