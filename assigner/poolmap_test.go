package assigner

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
)

// TestPoolMapCannotLeakTokens checks the members that the assigner learns from an indexer's pool map. Such a member may use only the
// token of the indexer that supplied the map, so that a map cannot leak other tokens. Invalid lines are skipped. A map that is read
// much later is ignored, because it may come from another pool.
func TestPoolMapCannotLeakTokens(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "pool.txt")
	own, other := filepath.Join(dir, "own"), filepath.Join(dir, "other")
	lines := "find=http://a:1 ingest=http://a:2 admin=http://a:3 token-file=" + own + "\nfind=http://b:1 ingest=http://b:2 admin=http://b:3 token-file=" + other + "\n"
	for name, text := range map[string]string{file: lines, own: "0123456789abcdef0123456789abcdef", other: "fedcba9876543210fedcba9876543210"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ot := newOperatorTest(t, Operating{PoolFile: file})
	take := func(version uint64, now time.Time, added ...string) {
		recordMap(ot.pool, "http://a:3", &admin.PoolMap{Version: version, Added: added}, now)
	}
	take(1, time.Now(), "find=http://c:1 ingest=http://c:2 admin=http://c:3 token-file="+own, "nonsense", "find=http://u:p@d:1 ingest=http://d:2 admin=http://d:3",
		"find=http://e:1 ingest=http://e:2 admin=http://e:3 token-file="+other, lines[:len(lines)/2-1])
	take(2, time.Now().Add(time.Hour), "find=http://f:1 ingest=http://f:2 admin=http://f:3")
	var got []string
	for _, l := range ot.intents.Current().Added {
		got = append(got, l.String())
	}
	want := []string{"find=http://c:1 ingest=http://c:2 admin=http://c:3 token-file=" + own, "find=http://e:1 ingest=http://e:2 admin=http://e:3"}
	if !slices.Equal(got, want) {
		t.Errorf("added are\n%q\nwant\n%q", got, want)
	}
}

// poolPage returns the description of the pool that the assigner serves to frontends.
func (s *story) poolPage() monitor.PoolPage {
	s.assigner.pool.AwaitFirstPlan()
	return s.assigner.monitor.Summary(time.Now(), false)
}

// TestPoolMapIsAwaitedAfterIntentsAreLost restarts an assigner without its intents, so only one indexer's pool map still lists the
// added members. The assigner must report the pool as incomplete until it has read that map.
func TestPoolMapIsAwaitedAfterIntentsAreLost(t *testing.T) {
	inBubble(t, "", func(t *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		s.pool("A ours")
		s.mustStart()
		if p := s.poolPage(); p.Incomplete {
			t.Error("members of a new pool are said to be missing")
		}
		if err := s.assigner.intents.Change(func(in *intents.Requests) error {
			return in.Add(admin.PoolLine{PoolMember: s.member([]string{"b"})})
		}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		s.stop()
		s.fakes["A"].set(func() { s.fakes["A"].mode = isDown })
		s.mustStart()
		for range 2 { // the pool must still be incomplete after 10 minutes, when the grace period has passed
			if p := s.poolPage(); !p.Incomplete || len(p.Members) != 1 {
				t.Errorf("%d members, incomplete %v: the indexer with the map does not answer", len(p.Members), p.Incomplete)
			}
			time.Sleep(10 * time.Minute)
		}
		s.fakes["A"].set(func() { s.fakes["A"].mode = up })
		for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if p := s.poolPage(); !p.Incomplete {
				if len(p.Members) != 2 {
					t.Errorf("%d members are said to be all", len(p.Members))
				}
				return
			}
		}
		t.Error("it is never said that all members are known")
	})
}

// TestPoolMapLetsSuccessorReportCompletePool restarts an assigner several times. Once one run has read the pool maps of all indexers, later
// runs must report the member list as complete even if a member is down.
func TestPoolMapLetsSuccessorReportCompletePool(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	inBubble(t, "", func(t *testing.T, s *story) {
		s.ours, s.intents = make(map[string]*oursIndexer), file
		s.pool("A ours\nB ours")
		s.setMode("B", isDown)
		for _, c := range []struct {
			down, incomplete bool
		}{{true, true}, {true, true}, {false, false}, {true, false}} {
			s.fakes["A"].set(func() { s.fakes["A"].mode = map[bool]mode{true: isDown, false: up}[c.down] })
			if !c.down {
				s.setMode("B", up) // B stays up for the remaining cases
			}
			s.mustStart()
			time.Sleep(time.Minute)
			if got := s.poolPage().Incomplete; got != c.incomplete {
				t.Errorf("%+v: incomplete %v", c, got)
			}
			s.stop()
		}
	})
}

// TestPoolMapOwnerReceivesEarlierAnnounce gives a new assigner an announce before it has polled any indexer. This can happen when the
// assigner replays its journal at startup. The owner that the pool map names must still receive the announce.
func TestPoolMapOwnerReceivesEarlierAnnounce(t *testing.T) {
	publisher := realID(t, 11)
	inBubble(t, "", func(t *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		s.pool("A ours")
		for _, word := range []string{"first", "second"} { // the first run writes the pool map, which the second run reads
			s.fakes["A"].set(func() { s.fakes["A"].mode = isDown })
			s.mustStart()
			if err := s.assigner.announces.Hear(t.Context(), announceOf(publisher, word)); err != nil {
				t.Fatal(err)
			}
			s.fakes["A"].set(func() { s.fakes["A"].mode = up })
			time.Sleep(2 * time.Minute)
			if got := s.headOf("A", publisher); got != word {
				t.Errorf("the owner was told of head %q, want %q", got, word)
			}
			s.stop()
		}
	})
}
