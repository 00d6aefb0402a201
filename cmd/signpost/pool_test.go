package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// servePool starts a fake admin API of an assigner. It returns the given response for each path, and records the requests.
func servePool(t *testing.T, answers map[string]string) (url string, asked *[]string) {
	t.Helper()
	asked = new([]string)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, ok := answers[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		q := r.URL.Query()
		q.Del("by") // depends on the user who runs the test
		*asked = append(*asked, strings.TrimSpace(fmt.Sprintf("%s %s?%s %s", r.Method, strings.TrimPrefix(r.URL.Path, "/signpost/v1/"), q.Encode(), body)))
		fmt.Fprint(w, answer)
	}))
	t.Cleanup(srv.Close)
	return srv.URL, asked
}

func TestPoolCommandsAskTheAssigner(t *testing.T) {
	done := `{"Text":"done","Note":"not saved: the assigner has no --intents file"}`
	answers := make(map[string]string)
	for _, path := range strings.Fields("members discard drain freeze unfreeze replication pin policy rebalance tasks advice proposals") {
		answers["/signpost/v1/pool/"+path] = done
	}
	url, asked := servePool(t, answers)
	for _, tc := range []struct{ args, want string }{
		{"add find=a:1 ingest=a:2 admin=a:3 standby", "POST pool/members? find=http://a:1 ingest=http://a:2 admin=http://a:3 standby"},
		{"remove " + idA + " --dry-run", "DELETE pool/members?dry-run=true&indexer=" + idA},
		{"remove http://a:3", "DELETE pool/members?indexer=http%3A%2F%2Fa%3A3"},
		{"drain " + idA + " --reason dying", "PUT pool/drain?indexer=" + idA + "&reason=dying"},
		{"undrain " + idA, "DELETE pool/drain?indexer=" + idA},
		{"discard " + idA + " " + idB, "PUT pool/discard?indexer=" + idB + "&publisher=" + idA},
		{"freeze " + idA, "PUT pool/freeze?indexer=" + idA},
		{"unfreeze " + idA, "PUT pool/unfreeze?indexer=" + idA},
		{"replication " + idA + " 3", "PUT pool/replication?copies=3&publisher=" + idA},
		{"assign " + idA + " " + idB, "PUT pool/pin?indexer=" + idB + "&publisher=" + idA},
		{"assign " + idA, "PUT pool/pin?indexer=&publisher=" + idA},
		{"move " + idA + " " + idB + " http://a:3", "PUT pool/pin?from=" + idB + "&indexer=http%3A%2F%2Fa%3A3&publisher=" + idA},
		{"allow " + idA, "PUT pool/policy?allow=" + idA},
		{"deny all", "PUT pool/policy?deny=all"},
		{"rebalance off", "PUT pool/rebalance?on=false"},
		{"reindex --detach --then-mark-whole --reason damage " + idA + " " + idB,
			"POST pool/tasks?back-within=4m0s&indexer=" + idA + "%2C" + idB + "&kind=reindex&mark-whole=true&reason=damage"},
		{"reindex --detach", "POST pool/tasks?back-within=4m0s&indexer=&kind=reindex&mark-whole=false"},
		{"tasks pause upgrade-1", "PUT pool/tasks?do=pause&id=upgrade-1&indexer="},
		{"tasks skip upgrade-1 " + idA + " --reason old", "PUT pool/tasks?do=skip&id=upgrade-1&indexer=" + idA + "&reason=old"},
		{"tasks retry upgrade-1", "PUT pool/tasks?do=retry&id=upgrade-1&indexer="},
		{"tasks end upgrade-1", "PUT pool/tasks?do=end&id=upgrade-1&indexer="},
		{"advice exempt " + idA + " --reason new", "PUT pool/advice?indexer=" + idA + "&reason=new"},
		{"advice include " + idA, "DELETE pool/advice?indexer=" + idA},
		{"confirm k3jf7a", "PUT pool/proposals?id=k3jf7a"},
		{"confirm k3jf7a --override --reason fire", "PUT pool/proposals?id=k3jf7a&override=true&reason=fire"},
		{"withdraw k3jf7a", "DELETE pool/proposals?id=k3jf7a"},
	} {
		*asked = nil
		var out, errs bytes.Buffer
		code := run(append([]string{"signpost", "pool"}, append(strings.Fields(tc.args), "--admin", url)...), &out, &errs)
		if got := strings.Join(*asked, "\n"); code != 0 || got != tc.want {
			t.Errorf("%s: status %d, asked %q, want %q", tc.args, code, got, tc.want)
		}
		if errs.String() != "done (not saved: the assigner has no --intents file)\n" || out.Len() > 0 {
			t.Errorf("%s: prints %q and %q", tc.args, out.String(), errs.String())
		}
	}
}

// TestPoolListShowsMembersAndIntents checks that the list shows members and operator intents, and that escape sequences in a
// response do not reach the terminal.
func TestPoolListShowsMembersAndIntents(t *testing.T) {
	url, _ := servePool(t, map[string]string{
		"/signpost/v1/pool": fmt.Sprintf(`{"Members":[
			{"ID":%q,"Admin":"http://a:3","State":"draining","Publishers":1300,"Owned":1234,"Usage":12.5,"FreezeSeconds":90,"MultihashesPerSecond":1500000,"PendingAds":7,"LostShare":0.031},
			{"Admin":"http://b:3","State":"\u001b[31munknown","Usage":-1,"Error":"connection refused\u001b[2J"}],"Publishers":1234,"Unplaced":7}`, idA),
		"/signpost/v1/intents": fmt.Sprintf(`{"Kept":false,"Intents":{"Added":["find=http://c:1 ingest=http://c:2 admin=http://c:3"],
			"Drains":[{"Indexer":%q,"Since":%q,"By":"root","Reason":"disk\u001b is dying"}],"Copies":[{"Publisher":%q,"Copies":3}],
			"Pins":[{"Publisher":%q,"Indexers":[%q]}],"Policy":{"Deny":true,"Except":[%q]},"NoRebalance":true,
			"Proposals":[{"ID":"k3jf7a","Ask":"PUT x","Text":"it is drained","By":"alice"}]}}`, idA, stamp(time.Hour), idB, idB, idA, idB),
		"/signpost/v1/health": `{"Conditions":[{"Code":"pool-file-stale","Severity":"warning","Detail":"line 1: ingst","Remedy":"correct it"},
			{"Code":"store-failed","Severity":"critical","From":"a:3","Detail":"input/output error"},
			{"Code":"gossip-alone","Severity":"info","Detail":"needs no action"},
			{"Code":"no-quorum","Severity":"critical","From":"fe-1:3000","Detail":"2 of 3 are down"}]}`,
	})
	var out, errs bytes.Buffer
	if code := run([]string{"signpost", "pool", "list", "--admin", url}, &out, &errs); code != 0 {
		t.Fatalf("status %d: %s", code, errs.String())
	}
	lines := strings.Split(out.String(), "\n")
	for _, want := range [][]string{
		{"2 indexers", "1,234 publishers", "7 that no indexer has"},
		{idA, "http://a:3", "draining", "1,234", "66", "1.5 M", "7", "12.5 %", "90 s", "3.1 % of its postings may be lost"},
		{"(not read yet)", "http://b:3", "unknown", "connection refused"},
		{"added", "admin=http://c:3"},
		{"draining", idA + ", 1 hour ago by root: disk  is dying"},
		{"replicas", idB + " has 3"}, {"assigned", idB + " to " + idA}, {"denied", "all publishers"}, {"allowed", idB}, {"rebalance", "off"},
		{"waiting", "it is drained, by alice; confirm with signpost pool confirm k3jf7a --admin http://"}, {"no --intents file"},
		{"warning", "pool-file-stale"}, {"line 1: ingst"}, {"do: correct it"}, {"fe-1:3000: 2 of 3 are down"},
		{"health", "2 critical, 1 warning"}, {"a:3: input/output error"},
	} {
		if !hasLine(lines, want) {
			t.Errorf("no line with %q in\n%s", want, out.String())
		}
	}
	if strings.Contains(out.String(), "needs no action") {
		t.Errorf("a note is among the problems:\n%s", out.String())
	}
	if strings.ContainsRune(out.String(), 0x1b) {
		t.Error("an escape is printed")
	}
}

// TestPoolListStartsWithSummary checks the summary at the top of the list: what delays lookups, the slowest publisher, the
// indexer that will be full first, and the publishers that clients cannot find.
func TestPoolListStartsWithSummary(t *testing.T) {
	url, _ := servePool(t, map[string]string{"/signpost/v1/intents": `{}`, "/signpost/v1/pool": fmt.Sprintf(`{"Members":[
		{"ID":%q,"Admin":"http://a:3","State":"down","Usage":-1},{"ID":%q,"Admin":"http://b:3","State":"active","Usage":1}],
		"Vitals":{"Asked":12,"AskedSeconds":0.9,"LookupSeconds":0.042,"SlowIndexer":%[2]q,"NoAnswer":"a:3","StillWaits":true,"IndexSeconds":0.5,"LongestIndex":12,"SlowPublisher":%[1]q,"FirstFull":%[2]q,"FirstFullIn":7200000000000},
		"Worst":[{"ID":%[1]q,"Node":%[1]q,"Standing":{"State":"silent"},"Lag":3},{"ID":%[2]q,"Standing":{"State":"indexed"}}]}`, idA, idB)})
	var out, errs bytes.Buffer
	if code := run([]string{"signpost", "pool", "list", "--admin", url}, &out, &errs); code != 0 {
		t.Fatalf("status %d: %s", code, errs.String())
	}
	lines := strings.Split(out.String(), "\n")
	for _, want := range [][]string{
		{"lookups", "12/s", "p99 latency 900 ms; no answer from a:3: lookups are delayed or fail"}, {"slowest publisher is " + idA + ", waiting for 12 s"}, {"health", "not known"},
		{"first full: " + idB + ", in 2 h"}, {idA, "not findable", idA, "3"},
	} {
		if !hasLine(lines, want) {
			t.Errorf("no line with %q in\n%s", want, out.String())
		}
	}
	if regexp.MustCompile(`down +0 +0 +0`).MatchString(out.String()) {
		t.Errorf("it knows figures of an indexer that was not read:\n%s", out.String())
	}
	if strings.Contains(out.String(), idB+"  indexed") {
		t.Errorf("it lists a publisher that needs nothing:\n%s", out.String())
	}
}

func TestPoolEventsAreLines(t *testing.T) {
	url, asked := servePool(t, map[string]string{"/signpost/v1/events": fmt.Sprintf(`{"Newest":9,"Events":[
		{"Seq":8,"Time":"2026-11-27T03:00:00Z","Kind":"operator","Indexer":%q,"Text":"indexer %s is drained"},
		{"Seq":8,"Time":"2026-11-27T03:00:01Z","Kind":"member","Indexer":%[1]q,"Text":"restarted"},
		{"Seq":8,"Time":"2026-11-27T03:00:02Z","Kind":"member","Indexer":%[1]q,"Text":"restarted"},
		{"Seq":9,"Time":"2026-11-27T03:00:05Z","Kind":"move","Publisher":%[3]q,"From":%[1]q,"Error":"no\nroute\u001b"}]}`, idA, idA, idB)})
	var out, errs bytes.Buffer
	if code := run([]string{"signpost", "pool", "events", "--since", "7", "--publisher", idB, "--admin", url}, &out, &errs); code != 0 {
		t.Fatalf("status %d: %s", code, errs.String())
	}
	want := "8  2026-11-27T03:00:00Z  operator  Operator: indexer " + idA + " is drained\n" +
		"8  2026-11-27T03:00:01Z  member    " + idA + " restarted\n8  2026-11-27T03:00:02Z  member    " + idA + " restarted\n" +
		"9  2026-11-27T03:00:05Z  move      " + idB + " move, failed: no; route\n"
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Error(diff)
	}
	if got := (*asked)[0]; got != "GET events?limit=50&publisher="+idB+"&since=7" {
		t.Errorf("asked %s", got)
	}
}

// TestPoolHistoryHasStatesWithTheirTimes checks that the history lists each state with its time, and that an indexer can be
// selected by its admin URL.
func TestPoolHistoryHasStatesWithTheirTimes(t *testing.T) {
	url, asked := servePool(t, map[string]string{
		"/signpost/v1/pool": fmt.Sprintf(`{"Members":[{"ID":%q,"Admin":"http://a:3"}]}`, idA),
		"/signpost/v1/events": fmt.Sprintf(`{"Newest":9,"Events":[
			{"Seq":7,"Time":"2026-11-27T03:00:00Z","Kind":"member","Admin":"http://a:3","State":"joining","Text":"indexer at http://a:3 joins the pool"},
			{"Seq":8,"Time":"2026-11-27T03:00:05Z","Kind":"member","Admin":"http://a:3","Indexer":%[1]q,"State":"draining","Text":"draining","By":"alice","Reason":"disk is dying"},
			{"Seq":9,"Time":"2026-11-28T03:00:05Z","Kind":"member","Admin":"http://a:3","Indexer":%[1]q,"State":"removed","Text":"it leaves"}]}`, idA),
	})
	var out, errs bytes.Buffer
	if code := run([]string{"signpost", "pool", "history", "a:3", "--admin", url}, &out, &errs); code != 0 {
		t.Fatalf("status %d: %s", code, errs.String())
	}
	lines := strings.Split(out.String(), "\n")
	for _, want := range [][]string{
		{"(not read yet)", "joining", "2026-11-27T03:00:00Z", "5s"}, {idA, "draining", "24h0m0s", "alice", "disk is dying"}, {idA, "removed", "it leaves"},
	} {
		if !hasLine(lines, want) {
			t.Errorf("no line with %q in\n%s", want, out.String())
		}
	}
	if got := (*asked)[len(*asked)-1]; got != "GET events?indexer="+idA+"&limit=50&states=true" {
		t.Errorf("asked %s", got)
	}
}

func TestPoolAdviceSaysWhatADrainCosts(t *testing.T) {
	for answer, want := range map[string][]string{
		fmt.Sprintf(`{"Indexer":%q,"Admin":"http://a:3","Owned":1200,"Held":3,"Fetched":7,"Bytes":2147483648,"FullDays":290}`, idA): {
			"without indexer " + idA + " at http://a:3.", "1,200 publishers", "of 7 publishers, at most 2.0 GiB", "290 days"},
		`{"Why":"no indexer has room"}`: {"The assigner advises keeping all indexers: no indexer has room."},
	} {
		url, _ := servePool(t, map[string]string{"/signpost/v1/pool/advice": answer})
		var out, errs bytes.Buffer
		code := run([]string{"signpost", "pool", "advice", "--admin", url}, &out, &errs)
		for _, part := range want {
			if code != 0 || !strings.Contains(out.String(), part) {
				t.Errorf("status %d, no %q in\n%s%s", code, part, out.String(), errs.String())
			}
		}
	}
}

// TestPoolChangesWhileRunning adds one member through the pool file and another through an operator's command, while a real
// assigner runs with its normal flags and receives no signal. The operator's intent must survive a restart.
func TestPoolChangesWhileRunning(t *testing.T) {
	if ranAside(t) {
		return
	}
	dir := t.TempDir()
	file, intents := filepath.Join(dir, "pool"), filepath.Join(dir, "intents")
	first := "find=127.0.0.1:1 ingest=127.0.0.1:2 admin=127.0.0.1:3\n"
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(first)
	start := func() (url string, stop func()) {
		pr, pw := io.Pipe()
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			err := newApp(pw, io.Discard).RunContext(ctx, []string{"signpost", "assigner", "--pool", file, "--intents", intents,
				"--events", filepath.Join(dir, "events"), "--listen", "127.0.0.1:0", "--listen-admin", "127.0.0.1:0", "--listen-p2p", "none"})
			_ = pw.CloseWithError(io.EOF)
			ended <- err
		}()
		var ready readyLine
		if err := json.NewDecoder(pr).Decode(&ready); err != nil {
			t.Fatalf("%v: %v", err, <-ended)
		}
		return ready.Admin, func() {
			cancel()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
	}
	members := func(url string) int {
		t.Helper()
		var out, errs bytes.Buffer
		if code := run([]string{"signpost", "pool", "list", "--json", "--admin", url}, &out, &errs); code != 0 {
			t.Fatal(errs.String())
		}
		var l poolList
		if err := json.Unmarshal(out.Bytes(), &l); err != nil {
			t.Fatal(err)
		}
		return len(l.Pool.Members)
	}
	url, stop := start()
	if n := members(url); n != 1 {
		t.Errorf("%d members, want 1", n)
	}
	var out, errs bytes.Buffer
	if code := run([]string{"signpost", "pool", "add", "find=127.0.0.1:4", "ingest=127.0.0.1:5", "admin=127.0.0.1:6", "--admin", url}, &out, &errs); code != 0 {
		t.Fatal(errs.String())
	}
	if n := members(url); n != 2 {
		t.Errorf("%d members after one was added, want 2", n)
	}
	client, err := assigner.NewClient(url, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	write(first + "find=127.0.0.1:7 ingest=127.0.0.1:8 admin=127.0.0.1:9\n")
	deadline, tick := time.After(20*time.Second), time.NewTicker(100*time.Millisecond)
	defer tick.Stop()
	for members(url) != 3 {
		select {
		case <-tick.C:
		case <-deadline:
			page, err := client.Events(t.Context(), assigner.EventQuery{})
			t.Fatalf("the file's new line is not in the pool: %+v, %v", page, err)
		}
	}
	stop()
	url, stop = start()
	defer stop()
	if n := members(url); n != 3 {
		t.Errorf("%d members after a restart, want 3", n)
	}
}

// TestPoolCommandNamesWrongPort checks the error when --admin points to the lookup port, which responds but has no admin API.
func TestPoolCommandNamesWrongPort(t *testing.T) {
	url := serveOne(t, idA)
	for _, args := range []string{"store status", "status", "pool list"} {
		var out, errs bytes.Buffer
		code := run(append([]string{"signpost"}, append(strings.Fields(args), "--admin", url)...), &out, &errs)
		if code != exitFailed || !strings.Contains(errs.String(), "running, and does its --listen-admin match --admin?") {
			t.Errorf("%s: status %d, %s", args, code, errs.String())
		}
	}
}

func TestPoolListNamesALostIndexerByItsID(t *testing.T) {
	placeholder := lost.Indexer(idA).URL()
	url, _ := servePool(t, map[string]string{"/signpost/v1/intents": `{}`, "/signpost/v1/pool": fmt.Sprintf(`{
		"Members":[{"ID":%q,"Find":%[2]q,"Admin":%[2]q,"State":"lost","Usage":-1}],
		"Frontends":[{"Address":"fe:3000","State":"up","Indexers":[{"Find":%[2]q,"State":"unreachable"}]}]}`, idA, placeholder)})
	var out, errs bytes.Buffer
	if code := run([]string{"signpost", "pool", "list", "--admin", url}, &out, &errs); code != 0 {
		t.Fatalf("status %d: %s", code, errs.String())
	}
	lines := strings.Split(out.String(), "\n")
	if strings.Contains(out.String(), ".invalid") || !hasLine(lines, []string{idA, "lost"}) || !hasLine(lines, []string{idA, "unreachable"}) {
		t.Errorf("got\n%s\nwant the peer ID instead of the placeholder", out.String())
	}
	id, _ := peer.Decode(idA)
	if got := indexerName(screen.Layout{Width: 80}, id, placeholder); got != idA {
		t.Errorf("got the name %q on a terminal, want the peer ID", got)
	}
}
