package assigner

import (
	"context"
	"fmt"
	"html"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/internal/testutil/ownertest"
)

const pageToken = "a token that is long enough"

// ask sends a request with the given Host header and token to h, and returns the status and body.
func ask(t testing.TB, h http.Handler, method, target, host, token string) (int, string) {
	t.Helper()
	r := ownertest.NewRequest(method, target, nil)
	r.Host = host
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	b, err := io.ReadAll(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	return w.Code, string(b)
}

// TestPageIsReadOnlyWithoutToken checks that the page is visible without a token, but omits operators' names and reasons. The
// request behind each button must be rejected.
func TestPageIsReadOnlyWithoutToken(t *testing.T) {
	ot := newOperatorTest(t, Operating{Access: admin.Access{Token: pageToken}})
	if _, err := ot.client.Drain(t.Context(), ot.x.id.String(), intents.Wish{By: "a private name", Reason: "a private reason"}); err != nil {
		t.Fatal(err)
	}
	ot.events.Add(events.Event{Kind: pool.EventMember, Indexer: ot.x.id, Text: "for everybody"})
	h, public := ot.operatorHandler(), ot.handler()
	for name, seen := range map[string]func(query string) (int, string){
		"admin": func(query string) (int, string) { return ask(t, h, http.MethodGet, "/?"+query, "pool.example", "") },
		"public": func(query string) (int, string) {
			return ask(t, public, http.MethodGet, "/?"+query, "pool.example", "")
		},
	} {
		for _, query := range []string{"", "part=live", "publisher=" + ot.p.String(), "publisher=" + ot.p.String() + "&part=live"} {
			code, body := seen(query)
			if code != http.StatusOK || !strings.Contains(body, ot.x.id.String()) || !strings.Contains(body, "draining") || !strings.Contains(body, "for everybody") {
				t.Errorf("%s %q: status %d, want the pool in\n%s", name, query, code, body)
			}
			for _, private := range []string{"a private reason", "a private name", "operate"} {
				if strings.Contains(regexp.MustCompile(`(?s)<script>.*</script>`).ReplaceAllString(body, ""), private) {
					t.Errorf("%s %q tells %q", name, query, private)
				}
			}
			if all := buttons(body, ">"); all != buttons(body, " disabled>") || (all > 0) != (name == "admin") {
				t.Errorf("%s %q: a button can be pressed", name, query)
			}
		}
	}
	code, body := ask(t, h, http.MethodGet, "/?part=live&publisher="+ot.p.String(), "pool.example", pageToken)
	if code != http.StatusOK || !strings.Contains(body, "a private reason") || strings.Contains(body, " disabled") || !strings.Contains(body, `data-access="operate"`) {
		t.Errorf("with the token: status %d\n%s", code, body)
	}
	if code, _ := ask(t, h, http.MethodGet, "/?part=live", "pool.example", "another token, just as long"); code != http.StatusUnauthorized {
		t.Errorf("with a wrong token: status %d, want 401", code)
	}
	actions := regexp.MustCompile(`data-do="([^ "]*) ([^"]*)"`).FindAllStringSubmatch(body, -1)
	if len(actions) < 10 {
		t.Fatalf("%d actions in\n%s", len(actions), body)
	}
	for _, a := range actions {
		target := html.UnescapeString(a[2])
		for _, wrong := range []string{"", "another token, just as long"} {
			if code, _ := ask(t, h, a[1], target, "pool.example", wrong); code != http.StatusUnauthorized {
				t.Errorf("%s %s with token %q: status %d, want 401", a[1], target, wrong, code)
			}
		}
		if code, _ := ask(t, public, a[1], target, "pool.example", pageToken); code != http.StatusNotFound {
			t.Errorf("%s %s where anybody asks: status %d, want 404", a[1], target, code)
		}
		if code, body := ask(t, h, a[1], target, "pool.example", pageToken); code == http.StatusNotFound && strings.HasPrefix(body, "404 page") || code == http.StatusMethodNotAllowed {
			t.Errorf("%s %s is no address of the operator's API: status %d", a[1], target, code)
		}
	}
}

func buttons(body, end string) int {
	return len(regexp.MustCompile(`<button[^>]*data-do="[^>]*`+end).FindAllString(body, -1))
}

// TestPageOnLoopbackRejectsForeignHosts checks that without a token, requests with a foreign Host or Origin are rejected.
func TestPageOnLoopbackRejectsForeignHosts(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	h := ot.operatorHandler()
	if code, body := ask(t, h, http.MethodGet, "/", "127.0.0.1:3004", ""); code != http.StatusOK || !strings.Contains(body, `data-access="operate"`) {
		t.Errorf("status %d", code)
	}
	if code, _ := ask(t, h, http.MethodGet, "/", "rebound.example", ""); code != http.StatusForbidden {
		t.Errorf("by another name: status %d, want 403", code)
	}
	r := ownertest.NewRequest(http.MethodPut, control.FreezePath+"?indexer="+ot.x.id.String(), nil)
	r.Host = "127.0.0.1:3004"
	r.Header.Set("Origin", "https://elsewhere.example")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code != http.StatusForbidden {
		t.Errorf("from another page: status %d, want 403", w.Code)
	}
	if code, _ := ask(t, h, http.MethodGet, "/nothing", "127.0.0.1:3004", ""); code != http.StatusNotFound {
		t.Error("the page is at other paths too")
	}
}

// largeFacts returns the facts of an indexer that owns many publishers. One in 100 lags, and one in 1,000 fails.
func largeFacts(n, publishers int) *pool.Facts {
	f := &pool.Facts{ID: peer.ID(fmt.Sprintf("node-%05d", n)), Node: admin.NodeStatus{Version: "1.2.3", Disks: []admin.Disk{{FreeBytes: 1 << 30, Usage: 12.5}}}, Usage: 12.5}
	var roles []admin.PublisherRole
	for i := range publishers {
		r := roletest.Owner(peer.ID(fmt.Sprintf("publisher-%05d-%06d", n, i)), 1)
		r.Log.Duty = placement.Read
		if i%100 == 0 {
			r.Pending = i + 1
		}
		if i%1000 == 7 {
			r.LastError, r.Pending = "connection refused", 1
		}
		roles = append(roles, r)
	}
	f.SetRoles(roles)
	return f
}

// largePool returns an assigner with 1,000 indexers, steps in progress and a day of charts. The n-th indexer owns publishers(n)
// publishers.
func largePool(t testing.TB, steps int, publishers func(n int) int) *Assigner {
	const nodes = 1000
	a := idleAssigner(t, "seed")
	now := time.Now()
	samples := make(map[string]float64)
	var members []pool.Connected
	var drains []intents.Drain
	for n := range nodes {
		m := admin.PoolMember{Admin: fmt.Sprintf("http://indexer-%d.storage.example:3002", n)}
		members = append(members, pool.Connected{PoolMember: m})
		samples[m.Admin+" ingest"], samples[m.Admin+" disk"], samples[m.Admin+" lookup"] = 0, 0, 0
	}
	a.pool.SetMembers(members, now)
	d := plan.Decision{Pool: new(placement.Pool)}
	for n, m := range members {
		f := largeFacts(n, publishers(n))
		recordPoll(a.pool, m.Admin, f, nil, now)
		drains = append(drains, intents.Drain{Indexer: f.ID})
		for i := range steps {
			d.Steps = append(d.Steps, plan.Step{Kind: plan.Assign, Publisher: peer.ID(fmt.Sprint("moving ", n, i)), Indexer: f.ID, Why: plan.Reason(fmt.Sprint("reason ", i))})
		}
	}
	err := a.intents.Change(func(in *intents.Requests) error {
		in.Drains = drains
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	a.pool.Planner.Dispatch(d, now)
	random := rand.New(rand.NewPCG(1, 2))
	for at := now.Add(-24 * time.Hour); at.Before(now); at = at.Add(15 * time.Minute) {
		for name := range samples {
			samples[name] = 100 * random.Float64()
		}
		a.charts.Add(at, samples)
	}
	for i := range 10_000 {
		a.events.Add(events.Event{Kind: pool.EventMember, Text: fmt.Sprint(i, strings.Repeat(" long", 1000))})
	}
	return a
}

// TestPageOfLargePoolIsBounded checks that the size of the page does not grow with the number of publishers, steps and events.
func TestPageOfLargePoolIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	a := largePool(t, 200, func(n int) int {
		if n == 0 {
			return 100_000
		}
		return 100
	})
	p := a.monitor.Page(true)
	if len(p.Worst) != monitor.WorstShown || len(p.Steps) != monitor.StepsShown || p.MoreSteps != 1000*200-monitor.StepsShown || len(p.Leaving) != 1000 || len(p.Events) != monitor.EventsShown {
		t.Errorf("%d publishers, %d steps and %d more, %d leaving, %d events", len(p.Worst), len(p.Steps), p.MoreSteps, len(p.Leaving), len(p.Events))
	}
	if p.Standings[judge.Indexing] != 1000+999 || p.Standings[judge.Failing] != 100+999 || p.Lagging != 1000+999+100+999 {
		t.Errorf("%v, %d lag", p.Standings, p.Lagging)
	}
	for _, w := range p.Worst {
		if w.Standing.State != judge.Failing {
			t.Errorf("a publisher that is %s is shown before those that fail", w.Standing.State)
		}
	}
	for name, h := range map[string]http.Handler{"public": a.handler(), "operator": a.operatorHandler()} {
		code, body := ask(t, h, http.MethodGet, "/", "127.0.0.1", "")
		if code != http.StatusOK || len(body) > 300_000 {
			t.Errorf("%s: status %d, %d bytes", name, code, len(body))
		}
		t.Logf("%s page of %d bytes", name, len(body))
	}
	if again := a.monitor.Page(true); again != p && time.Since(p.At) < time.Second {
		t.Error("a second reader has the page data made of his own")
	}
}

func leavingOf(full, _ *poolpage.Pool) []poolpage.Leaving { return full.Leaving }

// TestPageMeasuresHandoffProgressFromFreeze checks that the page shows the progress of a frozen indexer's handoffs relative to the number
// of publishers that the indexer had when it froze.
func TestPageMeasuresHandoffProgressFromFreeze(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	show := func(frozen bool, owned, held int) []string {
		t.Helper()
		f := largeFacts(0, owned+held)
		f.ID, f.Frozen = ot.x.id, frozen
		var roles []admin.PublisherRole
		for i, r := range f.Roles {
			roles = append(roles, *r)
			if i < held {
				roles[i].Role = admin.RoleHolder
			}
		}
		f.SetRoles(roles)
		recordPoll(ot.pool, url("admin", "x"), f, nil, time.Now())
		ot.pool.Planner.Dispatch(plan.Decision{Pool: new(placement.Pool)}, time.Now())
		var out []string
		for _, l := range leavingOf(ot.monitor.Make(time.Now())) {
			out = append(out, fmt.Sprintf("%d of %d, %d of %d, drained %v", l.OwnedDone(), l.OwnedTotal, l.HeldDone(), l.HeldTotal, l.Drained))
		}
		return out
	}
	for _, step := range []struct {
		frozen      bool
		owned, held int
		want        string
	}{
		{false, 10, 5, "[]"}, {true, 10, 5, "[0 of 10, 0 of 15, drained false]"}, {true, 4, 11, "[6 of 10, 0 of 15, drained false]"},
		{true, 0, 15, "[]"}, {false, 0, 15, "[]"}, {true, 1, 14, "[0 of 1, 0 of 15, drained false]"},
	} {
		if got := fmt.Sprint(show(step.frozen, step.owned, step.held)); got != step.want {
			t.Errorf("%+v: %s", step, got)
		}
	}
	if _, err := ot.client.Drain(context.Background(), ot.x.id.String(), intents.Wish{}); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(show(false, 0, 3)); got != "[1 of 1, 12 of 15, drained true]" {
		t.Errorf("drained: %s", got)
	}
}

// TestPageIsReadOnlyForViewer checks that with a viewer's token, all buttons are disabled and their requests are rejected.
func TestPageIsReadOnlyForViewer(t *testing.T) {
	const viewer = "viewer-0123456789abcdef"
	file := filepath.Join(t.TempDir(), "callers")
	if err := os.WriteFile(file, []byte("viewer eve token="+viewer+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	callers, err := admin.OpenCallers(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	ot := newOperatorTest(t, Operating{Access: admin.Access{Callers: callers}})
	h := ot.operatorHandler()
	code, body := ask(t, h, http.MethodGet, "/", "pool.example", viewer)
	if code != http.StatusOK || !strings.Contains(body, ot.x.id.String()) || buttons(body, ">") != buttons(body, " disabled>") {
		t.Errorf("status %d, %d buttons, %d disabled", code, buttons(body, ">"), buttons(body, " disabled>"))
	}
	if code, _ := ask(t, h, http.MethodPut, control.FreezePath+"?indexer="+ot.x.id.String(), "pool.example", viewer); code != http.StatusForbidden {
		t.Errorf("freeze by a viewer: status %d, want 403", code)
	}
}
