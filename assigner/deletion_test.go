package assigner

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// withSurplusReplica calls play with a pool in which B owns a publisher, and A holds a second replica that the pool does not need.
// keeps reports whether A still has that replica.
func withSurplusReplica(t *testing.T, play func(s *story, publisher string, keeps func() bool)) {
	p := realID(t, 11)
	inBubble(t, "", func(_ *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		s.pool("A ours\nB ours")
		s.ours["A"].roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleHolder, Ranges: []admin.Range{{To: "2"}}, Mark: "2", Height: 2}
		s.ours["B"].roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: "2", Height: 2}
		s.callTimeout = DefaultCallTimeout
		s.mustStart()
		s.pass(time.Minute)
		play(s, p.String(), func() (keeps bool) {
			s.ours["A"].set(func() { keeps = s.ours["A"].roles[p] != nil })
			return keeps
		})
	})
}

func TestDiscardIsRefusedIfTheSurvivorHangs(t *testing.T) {
	withSurplusReplica(t, func(s *story, publisher string, keeps func() bool) {
		discard := control.DiscardPath + "?dry-run=false&publisher=" + publisher + "&indexer=" + url("admin", "A")
		s.setMode("B", hung)
		if w := s.command(http.MethodPut, discard, ""); w.Code == http.StatusOK || !keeps() {
			s.t.Fatalf("got %d %s, want a refusal that keeps the replica", w.Code, w.Body)
		}
		s.setMode("B", up)
		s.pass(time.Minute)
		s.mustCommand(http.MethodPut, discard, "")
		if keeps() {
			s.t.Error("the replica remains although the survivor responds")
		}
	})
}

// TestPlannedDeletionsWaitForASurvivorThatHangs lets the survivor hang at different times before a planned deletion.
func TestPlannedDeletionsWaitForASurvivorThatHangs(t *testing.T) {
	for name, command := range map[string]string{
		"drain": control.DrainPath + "?indexer=" + url("admin", "A"),
		"clean": control.CleanPath + "?dry-run=false",
	} {
		for delay := holdings.LookupTime - time.Second; delay < holdings.LookupTime+3*time.Second; delay += 330 * time.Millisecond {
			t.Run(fmt.Sprint(name, " after ", delay), func(t *testing.T) {
				withSurplusReplica(t, func(s *story, _ string, keeps func() bool) {
					s.mustCommand(http.MethodPut, command, "")
					s.pass(delay)
					s.setMode("B", hung)
					kept := keeps()
					s.pass(20 * time.Second)
					if kept && !keeps() {
						s.t.Fatal("the replica was deleted while the only other one did not respond")
					}
					s.setMode("B", up)
					s.pass(time.Minute)
					s.mustCommand(http.MethodPut, command, "")
					s.pass(time.Minute)
					if keeps() {
						s.t.Errorf("the replica remains although the survivor responds:\n%s", s.calls())
					}
				})
			})
		}
	}
}
