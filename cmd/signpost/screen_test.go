package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

const refused = `read status: unavailable: Get "http://signpost-indexer-0.signpost:3002/status": dial tcp 10.0.0.7:3002: connect: connection refused`

// TestTablesFitATerminal checks that lines fit in 80 columns, that peer IDs are shortened, and that an error appears below its row with
// its cause first.
func TestTablesFitATerminal(t *testing.T) {
	now, full := time.Now(), 90000.0
	a, b := mustPeer(t, idA), mustPeer(t, idB)
	ad := cid.MustParse("baguqeera2ocl5mgh7zoitqrmfykahhhsgsgl7o53oluagt7ffqvaxxrazjiq")
	s := screen.Layout{Width: screen.Width}
	wish := assigner.Wish{Since: now.Add(-time.Hour), By: "root", Reason: "its disk makes noises that no disk should make"}
	step := assigner.PlannedStep{Kind: "handoff", Publisher: a, Indexer: b, From: a, Why: "its owner is frozen, and another indexer has room"}
	event := assigner.Event{Seq: 12345, Time: now, Kind: "operator", Publisher: a, From: b, Text: "indexer " + idB + " is drained", Error: refused}
	moved := assigner.Member{}.Drain
	moved.Bytes, moved.DoneBytes, moved.SecondsLeft = 4<<40, 1<<40, 90000
	for name, text := range map[string]string{
		"pool list": memberTable(s, assigner.PoolPage{Members: []assigner.Member{
			{ID: a, Admin: "http://signpost-indexer-0.signpost:3002", State: assigner.StateDraining, Publishers: 123456, Owned: 65432, Usage: 12.5,
				FreezeSeconds: &full, MultihashesPerSecond: 0.5702, PendingAds: 12345, Error: refused,
				Drain: moved, Incoming: moved},
			{Admin: "http://b:3002", State: assigner.StateUnknown, Usage: -1, Error: refused}},
			Worst: []poolpage.Publisher{{ID: a, Standing: judge.Judgement{State: judge.Failing}, Lag: 12345}}}, "1 critical, 2 warnings"),
		"wishes": intentLines(s, assigner.IntentsPage{Intents: assigner.Intents{Drains: []assigner.Drain{{Indexer: a, Wish: wish}},
			Pins: []assigner.Pin{{Publisher: a, Indexers: []peer.ID{a, b}}}}}, now),
		"publishers": publisherTable(s, []admin.Publisher{{ID: a, State: "inactive", LastContact: now.Add(-50 * time.Minute), LastAd: ad.String(), Pending: 12345,
			LastError: refused, LastErrorTime: now.Add(-time.Minute)}}, now),
		"providers": providerTable(s, []find.ProviderInfo{{AddrInfo: peer.AddrInfo{ID: a}, Publisher: &peer.AddrInfo{ID: b}, LastAdvertisement: ad,
			LastAdvertisementTime: now.Add(-300 * time.Hour), Lag: 12345, LastError: refused}}, map[string]judge.State{a.String(): judge.Partial}),
		"find": resultTable(s, []find.ProviderResult{{ContextID: make([]byte, 64), Provider: &peer.AddrInfo{ID: a}}}),
		"plan": planText(s, assigner.PlanPage{Steps: []assigner.PlannedStep{step}}),
		"explain": explainText(s, assigner.Explanation{Publisher: a, Steps: []assigner.PlannedStep{step}, Places: []assigner.Place{{Indexer: b, Role: "owner",
			Reads: true, LastError: refused}}}, now),
		"events": eventLines(s, []assigner.Event{event}),
		"tasks": taskLines(s, assigner.TasksPage{Tasks: []assigner.Task{{ID: "upgrade-3", State: assigner.TaskRunning, Wish: wish,
			Steps: []assigner.TaskStep{{Indexer: a, State: assigner.StepAway, Since: now, Text: "waits until two others that answer have what it has"}}}}}),
	} {
		text = screen.Fold(s.Lines(text), screen.Width, "")
		for line := range strings.Lines(text) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > screen.Width {
				t.Errorf("%s: a line of %d characters:\n%s", name, n, text)
			}
		}
		if strings.Contains(text, idA) || strings.Contains(text, idB) || !strings.Contains(text, "12D3…"+idA[len(idA)-6:]) {
			t.Errorf("%s: peer IDs are not short:\n%s", name, text)
		}
		if strings.Contains(text, "connection") && (!strings.Contains(text, "connection refused (http") && !strings.Contains(text, "connection refused\n") || strings.Contains(text, "dial tcp")) {
			t.Errorf("%s: the error does not begin with its cause:\n%s", name, text)
		}
	}
}

// TestEventsAreGroupedAsOnThePage checks that events that differ only in time and publisher share a line. Output for programs has
// complete IDs.
func TestEventsAreGroupedAsOnThePage(t *testing.T) {
	a, b := mustPeer(t, idA), mustPeer(t, idB)
	at := time.Date(2026, 11, 27, 3, 0, 0, 0, time.UTC)
	events := []assigner.Event{{Seq: 1, Time: at, Kind: "handoff", Publisher: a, Indexer: b, Text: "load is uneven"}, {Seq: 2, Time: at, Kind: "member", Text: "restarted"},
		{Seq: 3, Time: at, Kind: "handoff", Publisher: b, Indexer: b, Text: "load is uneven"}, {Seq: 4, Time: at, Kind: "member", Text: "restarted"}}
	s := screen.Layout{Width: 80, Names: map[string]string{idB: "ams-1:3002"}}
	want := "2026-11-27T03:00:00Z  2 publishers moved from  to ams-1:3002: load is uneven\n2026-11-27T03:00:00Z  restarted, 2 times\n"
	if got := s.Lines(eventLines(s, events)); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if got := eventLines(screen.Layout{}, events[:1]); !strings.Contains(got, idA+" moved from") || !strings.Contains(got, "to "+idB) {
		t.Errorf("for programs:\n%s", got)
	}
}

func mustPeer(t *testing.T, text string) peer.ID {
	t.Helper()
	id, err := peer.Decode(text)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TestExplainDoesNotShowUnreportedContentAsEmpty checks that an indexer that does not report its content is not described as holding
// nothing.
func TestExplainDoesNotShowUnreportedContentAsEmpty(t *testing.T) {
	text := explainText(screen.Layout{}, assigner.Explanation{Whole: -1, Places: []assigner.Place{{Indexer: "theirs", Role: admin.RoleOwner, Plain: true}}}, time.Now())
	if strings.Contains(text, "nothing") || !strings.Contains(text, "does not report what it stores") {
		t.Error(text)
	}
}

// TestShortPeerIDsAreAccepted checks that a shortened ID is accepted if it matches exactly one peer of the pool. Otherwise the error must
// say what to do.
func TestShortPeerIDsAreAccepted(t *testing.T) {
	short := func(id string) string { return id[:4] + "…" + id[len(id)-6:] }
	typed := strings.Replace(short(idB), "…", "...", 1)
	url, asked := servePool(t, map[string]string{
		"/signpost/v1/pool":        fmt.Sprintf(`{"Members":[{"ID":%q,"Admin":"https://ams-1:3002"}]}`, idA),
		"/signpost/v1/assignments": fmt.Sprintf(`[{"Publisher":%q,"Indexer":%q}]`, idB, idA),
		"/signpost/v1/intents": fmt.Sprintf(`{"Intents":{"Names":[{"Publisher":%q,"Name":"Example"},{"Publisher":%q,"Name":"Twin"},{"Publisher":%q,"Name":"Twin"}]}}`, idB,
			"12D3KooWA9dDd3UYmBzXhAKW6YV5j6Y9qSSSmQ4LVZsLsDhr3SZk", "12D3KooWBg2F7UxxfPFjGvsUsoL2qZDR7Rn9nM8AL2JBvr6yN836"),
		"/signpost/v1/events":     `{}`,
		"/signpost/v1/pool/drain": `{}`,
		"/signpost/v1/pool/pin":   `{}`,
	})
	for _, tc := range []struct {
		args, asks, says string
	}{
		{"drain " + short(idA), "PUT pool/drain?indexer=" + idA, ""},
		{"move " + typed + " " + short(idA) + " http://a:3", "PUT pool/pin?from=" + idA + "&indexer=http%3A%2F%2Fa%3A3&publisher=" + idB, ""},
		{"events --publisher " + short(idB), "GET events?limit=50&publisher=" + idB, ""},
		{"events --publisher Example", "GET events?limit=50&publisher=" + idB, ""},
		{"events --indexer ams-1:3002", "GET events?indexer=" + idA + "&limit=50", ""},
		{"history ams-1:3002", "GET events?indexer=" + idA + "&limit=50&states=true", ""},
		{"drain 12D3…zzzzzz", "", "no known peer has this short ID"},
		{"explain 12D3KooW...", "", "give a peer ID"},
		{"deny Twin", "", "2 peers have this name"},
	} {
		*asked = nil
		var out, errs strings.Builder
		code := run(append([]string{"signpost", "pool"}, append(strings.Fields(tc.args), "--admin", url)...), &out, &errs)
		last := ""
		if n := len(*asked); n > 0 {
			last = (*asked)[n-1]
		}
		if tc.asks != "" && (code != 0 || last != tc.asks) {
			t.Errorf("%s: status %d, asked %q, want %q\n%s", tc.args, code, last, tc.asks, errs.String())
		}
		if tc.says != "" && (code != exitMisused || !strings.Contains(errs.String(), tc.says)) {
			t.Errorf("%s: status %d, want %q in\n%s", tc.args, code, tc.says, errs.String())
		}
	}
	end := idA[len(idA)-1:]
	twin := []byte(mustPeer(t, idA))
	for twin[20]++; !strings.HasSuffix(peer.ID(twin).String(), end); twin[20]++ {
	}
	both := func() ([]peer.ID, error) { return []peer.ID{mustPeer(t, idA), peer.ID(twin), mustPeer(t, idA)}, nil }
	if _, err := expandID("12D3…"+end, both); err == nil || !strings.Contains(err.Error(), "2 peers have this short ID") {
		t.Errorf("two peers match: %v", err)
	}
}

// TestResultIsPrintedAsSentences checks that the parts of a one-line result are separated as sentences.
func TestResultIsPrintedAsSentences(t *testing.T) {
	url, _ := servePool(t, map[string]string{"/signpost/v1/store/reindex": `{"Publishers":3,"PassedOver":1}`})
	var errs strings.Builder
	if code := run([]string{"signpost", "store", "reindex", "--admin", url}, io.Discard, &errs); code != 0 || !strings.Contains(errs.String(), "3 publishers. Skipped") {
		t.Errorf("status %d: %s", code, errs.String())
	}
}

// TestProgressMentionsFailedSync checks that the progress summary mentions a failed sync. The lag alert directs operators
// to this summary.
func TestProgressMentionsFailedSync(t *testing.T) {
	now := time.Now()
	if first, _, _ := strings.Cut(progressStory(admin.Progress{NextTry: now.Add(time.Minute)}, now), "\n"); !strings.HasSuffix(first, "the last sync with the publisher failed") {
		t.Error(first)
	}
}
