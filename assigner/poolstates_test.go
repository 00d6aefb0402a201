package assigner

import (
	"context"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// historyOf formats the state history of an indexer, with the operator and reason for each requested state.
func historyOf(log *events.Log, id peer.ID) string {
	var words []string
	found, _ := log.Find(events.Query{States: true, Indexer: id})
	for _, e := range found {
		word := string(e.State)
		if e.By != "" || e.Reason != "" {
			word += "(" + e.By + ": " + e.Reason + ")"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// TestHistoryHasEachStateAndWhoAskedForIt follows an indexer from its first poll until it leaves the pool. The indexer's state history must
// list each state, with the operator who requested it, but must omit short outages.
func TestHistoryHasEachStateAndWhoAskedForIt(t *testing.T) {
	poolOf(t, "A ours\nB ours", func(s *story) {
		b := s.ours["B"]
		want := "joining active"
		then := func(what, adds string) {
			t.Helper()
			if want = strings.TrimSpace(want + " " + adds); historyOf(s.assigner.events, "B") != want {
				t.Fatalf("%s: %s\nwant: %s", what, historyOf(s.assigner.events, "B"), want)
			}
		}
		wish := func(change func(*intents.Requests) error) {
			t.Helper()
			if err := s.assigner.intents.Change(change); err != nil {
				t.Fatal(err)
			}
			s.pass(pool.RefreshFacts + 2*time.Second)
		}
		b.set(func() { b.change("owned", []peer.ID{"p"}) })
		s.pass(time.Minute)
		then("read", "")
		why := intents.Wish{By: "alice", Reason: "disk is dying"}
		b.set(func() { b.mode = hungSteps }) // the indexer's steps hang, so its publisher cannot move and the drain cannot finish
		wish(func(in *intents.Requests) error {
			return in.Drain(intents.Drain{Indexer: "B", Wish: why})
		})
		then("drained", "draining(alice: disk is dying)")
		b.set(func() { b.mode = up; b.change("unassign", []peer.ID{"p"}) })
		s.pass(pool.RefreshFacts + 2*time.Second)
		then("empty", "drained(alice: disk is dying)")
		s.assigner.pool.History.Asked("B", "", intents.Wish{Since: time.Now(), By: "bob"})
		wish(func(in *intents.Requests) error { return in.Undrain("B") })
		then("no longer drained", "active(bob: )")
		b.set(func() { b.change("freeze", nil) })
		s.pass(5 * time.Second)
		then("frozen", "frozen")
		b.set(func() { b.change("thaw", nil) })
		s.pass(15 * time.Minute)
		then("thawed", "active")
		s.setMode("B", isDown)
		s.pass(2 * time.Minute)
		then("down", "down")
		s.pass(DefaultGrace)
		then("down for longer", "lost")
		s.setMode("B", up)
		s.pass(time.Minute)
		then("back", "active")
		s.setMode("B", isDown)
		s.pass(3 * time.Second)
		s.setMode("B", up)
		s.pass(time.Minute)
		then("down for a moment", "")
		if err := s.assigner.SetPool(s.members[:1]); err != nil {
			t.Fatal(err)
		}
		then("out of the pool", "removed")
	})
}

// TestHistoryHasWhoAddedAndRemovedAnIndexer checks that an indexer's state history names the operators who added and removed it through the
// API.
func TestHistoryHasWhoAddedAndRemovedAnIndexer(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	if _, err := ot.client.Add(t.Context(), poolLine(t, "find=h:1 ingest=h:2 admin=h:3"), intents.Wish{By: "alice", Reason: "more room"}); err != nil {
		t.Fatal(err)
	}
	if _, err := ot.client.Remove(t.Context(), "http://h:3", false, intents.Wish{By: "bob", Reason: "it was the wrong one"}); err != nil {
		t.Fatal(err)
	}
	if got := historyOf(ot.events, ""); !strings.HasSuffix(got, " joining(alice: more room) removed(bob: it was the wrong one)") {
		t.Errorf("history %q", got)
	}
}

// TestHistoryOutlivesTheAssigner checks that the state history of indexers is stored next to the intents file, and that restarting the
// assigner adds no entry.
func TestHistoryOutlivesTheAssigner(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	for range 3 {
		ot := newOperatorTest(t, Operating{IntentsFile: file})
		if got := historyOf(ot.events, ot.x.id); got != "joining active" {
			t.Errorf("history %q", got)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := ot.events.Run(ctx); err != nil { // writes the queued events and returns, because ctx is canceled
			t.Fatal(err)
		}
		ot.Close()
	}
}

// TestHistoryAppearsOnPoolPage checks that the pool page shows an indexer's state history. Only operators may see who requested a state.
func TestHistoryAppearsOnPoolPage(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	if _, err := ot.client.Drain(t.Context(), ot.x.id.String(), intents.Wish{By: "alice", Reason: "disk is dying"}); err != nil {
		t.Fatal(err)
	}
	ot.pool.History.RecordStates(time.Now())
	path := "/?history=" + ot.x.id.String()
	for name, h := range map[string]http.Handler{"operator": ot.operatorHandler(), "anybody": ot.handler()} {
		_, body := ask(t, h, http.MethodGet, path, "127.0.0.1", "")
		if !strings.Contains(body, "History of") || !strings.Contains(body, "draining") || !strings.Contains(body, "joining") {
			t.Errorf("%s sees no history", name)
		}
		if strings.Contains(body, "requested by alice") != (name == "operator") {
			t.Errorf("%s: who asked for it is wrong", name)
		}
	}
}
