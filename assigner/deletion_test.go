package assigner

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// withTwoReplicas calls play with a pool in which A and B each have all of a publisher. secretOfA is the index secret of A, and B has the
// pool's. keeps reports whether A still has its replica.
func withTwoReplicas(t *testing.T, secretOfA string, play func(s *story, publisher string, keeps func() bool)) {
	p := realID(t, 11)
	inBubble(t, "", func(_ *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		s.pool("A ours\nB ours")
		s.ours["A"].secret, s.ours["B"].secret = secretOfA, "secret"
		for _, o := range s.ours {
			o.roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleOwner, Mark: "2", Height: 2}
		}
		s.callTimeout = DefaultCallTimeout
		s.start(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{Key: "replication", Vals: []string{"2"}}}})
		s.pass(time.Minute)
		play(s, p.String(), func() (keeps bool) {
			s.ours["A"].set(func() { keeps = s.ours["A"].roles[p] != nil })
			return keeps
		})
	})
}

func TestDiscardIsRefusedIfTheSurvivorHangs(t *testing.T) {
	withTwoReplicas(t, "secret", func(s *story, publisher string, keeps func() bool) {
		discard := control.DiscardPath + "?dry-run=false&publisher=" + publisher + "&indexer=" + url("admin", "A")
		s.setMode("B", hung)
		if w := s.command(http.MethodPut, discard, ""); w.Code == http.StatusOK || !keeps() {
			s.t.Fatalf("got %d %s, want a refusal that keeps the replica", w.Code, w.Body)
		}
		s.setMode("B", up)
		s.pass(time.Minute)
		s.ours["A"].set(func() { s.ours["A"].refuses[realID(t, 11)] = true }) // so that the pool cannot restore the replica immediately
		s.mustCommand(http.MethodPut, discard, "")
		if keeps() {
			s.t.Error("the replica remains although the survivor responds")
		}
	})
}

// TestReleaseWaitsForASurvivorThatHangs drains a member that cannot ask the others before it deletes, because it has no index secret. The
// survivor hangs at different times before the deletion.
func TestReleaseWaitsForASurvivorThatHangs(t *testing.T) {
	for delay := holdings.LookupTime - time.Second; delay < holdings.LookupTime+3*time.Second; delay += 330 * time.Millisecond {
		t.Run(fmt.Sprint("after ", delay), func(t *testing.T) {
			withTwoReplicas(t, roleops.NoSecret, func(s *story, publisher string, keeps func() bool) {
				s.mustCommand(http.MethodPut, control.DrainPath+"?indexer="+url("admin", "A"), "")
				s.mustCommand(http.MethodPut, control.ReplicationPath+"?copies=1&publisher="+publisher, "")
				s.pass(delay)
				s.setMode("B", hung)
				kept := keeps()
				s.pass(20 * time.Second)
				if kept && !keeps() {
					s.t.Fatal("the replica was deleted while the only other one did not respond")
				}
				s.setMode("B", up)
				s.pass(2 * time.Minute)
				if keeps() {
					s.t.Errorf("the replica remains although the survivor responds:\n%s", s.calls())
				}
			})
		})
	}
}

func TestDrainNamesTheNewOwners(t *testing.T) {
	inBubble(t, "", func(_ *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		s.pool("A ours\nB ours")
		s.ours["A"].change("owned", ids("p q"))
		s.mustStart()
		s.pass(time.Minute)
		w := s.command(http.MethodPut, control.DrainPath+"?dry-run=true&indexer="+url("admin", "A"), "")
		if want := "2 to " + peer.ID("B").String(); !strings.Contains(w.Body.String(), want) {
			s.t.Errorf("got %s, want it to contain %q", w.Body, want)
		}
	})
}
