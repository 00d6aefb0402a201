package events

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/assigner/internal/announcetest"
)

func seqs(found []Event) string {
	var out []uint64
	for _, e := range found {
		out = append(out, e.Seq)
	}
	return fmt.Sprint(out)
}

func TestEventsAreFoundByNumberAndSubject(t *testing.T) {
	l := &Log{log: slog.New(slog.DiscardHandler)}
	for i := range 6 {
		l.Add(Event{Publisher: peer.ID([]string{"P", "Q"}[i%2]), Indexer: "X", From: peer.ID([]string{"Y", "", "Z"}[i%3])})
	}
	for _, test := range []struct {
		q    Query
		want string
	}{
		{Query{}, "[1 2 3 4 5 6]"},
		{Query{Since: 4}, "[5 6]"},
		{Query{Since: 6}, "[]"},
		{Query{Since: 600}, "[1 2 3 4 5 6]"}, // Since is beyond the newest event, as after a restart, so all events match
		{Query{Limit: 2}, "[5 6]"},
		{Query{Publisher: "P"}, "[1 3 5]"},
		{Query{Indexer: "X", Limit: 1}, "[6]"},
		{Query{Indexer: "Y"}, "[1 4]"},
		{Query{Indexer: "Y", Publisher: "Q"}, "[4]"},
	} {
		if got, newest := l.Find(test.q); seqs(got) != test.want || newest != 6 {
			t.Errorf("%+v: %s, newest %d, want %s", test.q, seqs(got), newest, test.want)
		}
	}
}

func TestEventsInMemoryAreBounded(t *testing.T) {
	l := &Log{log: slog.New(slog.DiscardHandler)}
	const over = 7
	for range maxEvents + over {
		l.Add(Event{})
	}
	found, _ := l.Find(Query{})
	if len(found) != maxEvents || found[0].Seq != over+1 || found[maxEvents-1].Seq != maxEvents+over {
		t.Errorf("%d events from %d", len(found), found[0].Seq)
	}
	for i, e := range found {
		if e.Seq != uint64(over+1+i) {
			t.Fatalf("event %d has number %d", i, e.Seq)
		}
	}
}

func TestFrequentEventsDoNotDisplaceOthers(t *testing.T) {
	l := &Log{log: slog.New(slog.DiscardHandler)}
	l.Add(Event{Kind: "assign"})
	l.Add(Event{Kind: "drain"})
	for range 2 * maxEvents {
		l.Add(Event{Kind: "assign"})
	}
	found, newest := l.Find(Query{})
	if len(found) != maxEvents || found[0].Kind != "drain" || found[1].Seq != newest-maxEvents+2 {
		t.Errorf("got %d events that start with %+v, want the drain and the newest others", len(found), found[:2])
	}
}

// readEvents reads an events file, and fails the test if a line is not a valid event.
func readEvents(t *testing.T, path string) (all []Event) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(bytes.NewReader(b))
	for lines.Scan() {
		var e Event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			t.Fatalf("%s: %q: %v", path, lines.Text(), err)
		}
		all = append(all, e)
	}
	return all
}

// runEvents opens a log that writes events to path until stop is called.
func runEvents(t *testing.T, path string, limit int64) (l *Log, stop func()) {
	t.Helper()
	l, err := Open(path, "", prometheus.NewCounter(prometheus.CounterOpts{}), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if limit > 0 {
		l.files[0].limit = limit
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = l.Run(ctx) })
	return l, func() { cancel(); wg.Wait() }
}

func TestEventsContinueInTheirFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events")
	l, stop := runEvents(t, path, 0)
	l.Add(Event{Kind: "operator", Text: "one", Publisher: announcetest.Publisher(1)})
	l.Add(Event{Kind: "operator", Text: "two"})
	stop()
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString(`{"Seq":900,"Ti`); err != nil { // a partial line, as after a crash
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	l, stop = runEvents(t, path, 0)
	l.Add(Event{Text: "three"})
	stop()
	if _, newest := l.Find(Query{}); newest != 3 {
		t.Errorf("newest %d, want 3", newest)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines := bytes.Split(bytes.TrimSpace(b), []byte("\n"))
	var last Event
	if err := json.Unmarshal(lines[len(lines)-1], &last); err != nil || last.Seq != 3 || len(lines) != 4 {
		t.Errorf("last of %d lines: %+v, %v", len(lines), last, err)
	}
}

func TestEventsFileIsBounded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events")
	l, stop := runEvents(t, path, 2000)
	for range 100 {
		l.Add(Event{Text: "something happened"})
	}
	stop()
	old, now := readEvents(t, path+".old"), readEvents(t, path)
	if len(now) == 0 || len(old) == 0 || now[len(now)-1].Seq != 100 || old[len(old)-1].Seq+1 != now[0].Seq {
		t.Errorf("%d old, %d new", len(old), len(now))
	}
	for _, p := range []string{path, path + ".old"} {
		if info, err := os.Stat(p); err != nil || info.Size() > 2000 {
			t.Errorf("%s: %v, %v", p, info, err)
		}
	}
}

// TestEventsStayInMemoryIfDiskStalls simulates a stalled disk by never running the writer. Events are dropped from the file's queue, but
// stay in memory.
func TestEventsStayInMemoryIfDiskStalls(t *testing.T) {
	dropped := prometheus.NewCounter(prometheus.CounterOpts{})
	l, err := Open(filepath.Join(t.TempDir(), "events"), "", dropped, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for range maxQueue + 5 {
		l.Add(Event{})
	}
	l.Add(Event{State: "lost"})
	if n := testutil.ToFloat64(dropped); n != 5 {
		t.Errorf("%v dropped, want 5, and no state", n)
	}
	if found, _ := l.Find(Query{}); len(found) != maxQueue+6 {
		t.Errorf("%d in memory", len(found))
	}
}

// TestHistoryFollowsTheIndexer checks the state history of an indexer that moves to another address. The history must include the indexer's
// states at both addresses, but not the states of other indexers that have used those addresses.
func TestHistoryFollowsTheIndexer(t *testing.T) {
	l := &Log{log: slog.New(slog.DiscardHandler)}
	for _, e := range []Event{
		{Admin: "u", State: "joining"}, {Admin: "u", Indexer: "X", State: "active"}, {Admin: "u", Indexer: "X", State: "removed"},
		{Admin: "u", State: "joining"}, {Admin: "u", Indexer: "Y", State: "active"}, {Admin: "v", Indexer: "Z", State: "frozen"},
		{Admin: "v", State: "joining"}, {Admin: "v", Indexer: "X", State: "frozen"},
	} {
		l.Add(e)
	}
	for id, want := range map[peer.ID]string{
		"X": "joining active removed joining frozen", "Y": "joining active", "Z": "frozen", "": "joining active removed joining active frozen joining frozen",
	} {
		found, _ := l.Find(Query{States: true, Indexer: id})
		var states []string
		for _, e := range found {
			states = append(states, string(e.State))
		}
		if got := strings.Join(states, " "); got != want {
			t.Errorf("%q: %s, want %s", id, got, want)
		}
	}
	if last, _ := l.Find(Query{States: true, Limit: 2}); seqs(last) != "[7 8]" {
		t.Errorf("the last two are %s", seqs(last))
	}
	if l.LastState("u") != "active" || l.LastState("w") != "" {
		t.Errorf("last states %q and %q", l.LastState("u"), l.LastState("w"))
	}
}
