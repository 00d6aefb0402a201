package poolpage

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

func newID(t testing.TB) peer.ID {
	t.Helper()
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	id, err := peer.IDFromPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// get requests a page with the given query, from a handler that serves p as the pool and d as the details of any publisher.
func get(t testing.TB, access Access, p *Pool, d *Detail, query string) *http.Response {
	t.Helper()
	h := Handler(Config{Access: access, Pool: func() *Pool { return p }, Publisher: func(peer.ID) *Detail { return d },
		History: func(peer.ID) []Turn {
			return []Turn{{Since: p.At, State: hostile, Why: hostile, By: hostile, Reason: hostile}}
		}})
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/?"+query, nil))
	return w.Result()
}

func textOf(t testing.TB, resp *http.Response) string {
	t.Helper()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// hostile is a string that would be interpreted as markup, script or control codes wherever it is not escaped.
const hostile = `"><script>document.title="taken"</script><img src=x onerror="1">'` + "`\u202e\x1b[2J{{.}}"

// hostilePool returns a pool with hostile in every field that a third party can influence.
func hostilePool(t testing.TB) (*Pool, *Detail) {
	now, a, b := time.Now(), newID(t), newID(t)
	act := []Action{{Label: hostile, Do: "PUT /x?indexer=" + url.QueryEscape(hostile), Ask: hostile, Field: "copies", FieldLabel: "copies"}}
	event := Event{Time: now, Kind: hostile, Publisher: b, Indexer: a, Text: hostile, Error: hostile}
	p := &Pool{
		At: now, Publishers: 1,
		Nodes: []Node{{ID: a, Name: hostile, Admin: hostile, State: "frozen", Why: hostile, Error: hostile, Usage: 50, UsageOf: hostile, Keep: hostile, Actions: act},
			{Name: hostile, State: hostile}},
		Problems: []Problem{{Severity: "warning", Text: hostile, Remedy: hostile, Places: []Trouble{{Name: hostile, Text: hostile, Missing: 2, Moves: now, Actions: act}, {Name: hostile}}}, {Severity: "info", Text: hostile, Remedy: hostile}},
		Names:    map[peer.ID]string{a: hostile}, Called: map[peer.ID]string{b: hostile}, Vitals: Vitals{Lookups: 1, LookupSeconds: 1, SlowIndexer: a, SlowPublisher: b, FirstFull: a, FirstFullIn: 1},
		Planned: true, Next: []Steps{{Kind: hostile, Why: hostile, On: a, Total: 1}}, Tasks: []Task{{ID: hostile, State: hostile, Why: hostile, Node: a, Step: hostile, Text: hostile}},
		Leaving: []Leaving{{Node: a, Since: now, Why: hostile, Owned: 1, OwnedTotal: 3}},
		Steps:   []Steps{{Kind: hostile, Why: hostile, On: a, From: b, Total: 2}},
		Worst:   []Publisher{{ID: b, Node: a, LastError: hostile}},
		Events:  []Event{event}, Actions: act,
		Proposals: []Proposal{{ID: hostile, Text: hostile, By: hostile, Reason: hostile, Actions: act}}, Spare: &Spare{Node: a, Actions: act},
	}
	return p, &Detail{
		ID: b, Explained: true, Waiting: hostile, Refused: []string{hostile}, Next: p.Steps, Underway: p.Steps, Actions: act,
		Places: []Place{{Node: a, State: "frozen", Role: hostile, LastError: hostile}}, Events: p.Events,
	}
}

// TestPageEscapesUntrustedText checks that untrusted text is escaped, both in the full page and in the part that refreshes.
func TestPageEscapesUntrustedText(t *testing.T) {
	p, d := hostilePool(t)
	p.Following = []admin.Followed{
		{URL: hostile, Error: hostile, UnreachableError: hostile, Behind: 1, InitialSync: &admin.InitialSync{Done: 0.5, SecondsLeft: 60}},
	}
	for _, query := range []string{"", "part=live", "publisher=" + d.ID.String(), "history=" + d.ID.String(), "publisher=%22%3E%3Cscript%3Ealert(1)%3C/script%3E"} {
		for _, access := range []Access{ReadOnly, AskToken, Operate} {
			page := textOf(t, get(t, access, p, d, query))
			if n := strings.Count(page, "<script"); n > 1 || n == 1 && query == "part=live" {
				t.Errorf("%q: %d scripts", query, n)
			}
			for _, bad := range []string{`<img`, `"><scr`, "\x1b"} {
				if strings.Contains(page, bad) {
					t.Errorf("%q has %q", query, bad)
				}
			}
			if end := strings.TrimSpace(page); !strings.HasSuffix(end, "</html>") && !strings.HasSuffix(end, "</main>") {
				t.Errorf("%q: a template failed after %s", query, end[max(0, len(end)-200):])
			}
			if query == "" && !strings.Contains(page, "&lt;script&gt;") {
				t.Error("the text is not shown at all")
			}
		}
	}
}

// TestPageSetsContentSecurityPolicy checks that each response has a Content Security Policy that allows only the page's inline
// style and script.
func TestPageSetsContentSecurityPolicy(t *testing.T) {
	resp := get(t, Operate, new(Pool), nil, "")
	csp := resp.Header.Get("Content-Security-Policy")
	for _, want := range []string{"default-src 'none'", "frame-ancestors 'none'", "base-uri 'none'", "form-action 'self'", "connect-src 'self'"} {
		if !strings.Contains(csp, want) {
			t.Errorf("policy %q lacks %s", csp, want)
		}
	}
	if strings.Contains(csp, "unsafe") || strings.Contains(csp, "*") || strings.Contains(csp, "http") {
		t.Errorf("policy %q", csp)
	}
	body := textOf(t, resp)
	inside := func(tag string) string {
		_, rest, _ := strings.Cut(body, "<"+tag+">")
		in, _, _ := strings.Cut(rest, "</"+tag+">")
		return in
	}
	source := func(text string) string {
		sum := sha256.Sum256([]byte(text))
		return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
	}
	if !strings.Contains(csp, "style-src "+source(inside("style"))+";") || !strings.Contains(csp, "script-src "+source(inside("script"))+";") {
		t.Errorf("the policy %q is not about what is in the page", csp)
	}
	for _, name := range []string{"X-Content-Type-Options", "Referrer-Policy", "Cache-Control"} {
		if resp.Header.Get(name) == "" {
			t.Errorf("no %s", name)
		}
	}
	if strings.Contains(strings.ReplaceAll(body, "http://www.w3.org/2000/svg", ""), "://") || strings.Contains(body, " style=") {
		t.Error("the page names something elsewhere, or has style in an element")
	}
}

// TestPageOffersNoActionsIfReadOnly checks that a read-only page has no buttons, and that buttons are disabled until a token is entered.
func TestPageOffersNoActionsIfReadOnly(t *testing.T) {
	p := &Pool{Nodes: []Node{{ID: newID(t), State: "active", Actions: []Action{{Label: "Freeze", Do: "PUT /f"}}}}}
	for access, want := range map[Access]string{ReadOnly: "", AskToken: ` disabled>Freeze`, Operate: `>Freeze`} {
		body := textOf(t, get(t, access, p, nil, "part=live"))
		if has := strings.Contains(body, "Freeze"); has != (want != "") || !strings.Contains(body, want) {
			t.Errorf("access %d: want %q in\n%s", access, want, body)
		}
		if access == Operate && strings.Contains(body, "disabled") {
			t.Error("who may act cannot")
		}
	}
	if body := textOf(t, get(t, ReadOnly, p, nil, "")); strings.Contains(body, `id="token"`) {
		t.Error("a token is asked for where it is of no use")
	}
}

// TestPageListsProblemIndexersFirst checks that indexers with problems are listed first, with 50 indexers per page and no duplicates.
func TestPageListsProblemIndexersFirst(t *testing.T) {
	p := new(Pool)
	for n := range 2*NodesShown + 20 {
		p.Nodes = append(p.Nodes, Node{Admin: fmt.Sprintf("node-%d", n), State: "active", Usage: -1})
	}
	p.Nodes[70].NearFull, p.Nodes[80].State, p.Nodes[90].State, p.Nodes[100].State = true, "frozen", "down", "draining"
	for query, want := range map[string]struct {
		nodes int
		first string
	}{
		"": {NodesShown, "90 80 100 70 0 1"}, "page=2": {NodesShown, "46 47"}, "page=3": {20, ""}, "page=99": {20, ""},
		"page=-1": {NodesShown, "90 80"}, "page=x": {NodesShown, "90 80"},
	} {
		body := textOf(t, get(t, Operate, p, nil, query))
		var shown []string
		for _, m := range regexp.MustCompile(`<tr data-key="node-(\d+)"`).FindAllStringSubmatch(body, -1) {
			shown = append(shown, m[1])
		}
		if got := strings.Join(shown, " "); len(shown) != want.nodes || !strings.HasPrefix(got, want.first) {
			t.Errorf("%q: %d nodes, want %d from %s: %s", query, len(shown), want.nodes, want.first, got)
		}
		if !strings.Contains(body, "1 down, 1 frozen, 1 draining, 1 filling up, 116 active") {
			t.Errorf("%q does not count all", query)
		}
	}
	if body := textOf(t, get(t, Operate, p, nil, "page=2")); !strings.Contains(body, `href="./?page=1#nodes"`) || !strings.Contains(body, `href="./?page=3#nodes"`) {
		t.Error("no way to the other pages")
	}
}

// TestPublisherPage checks the page of a publisher, and the errors for unknown and invalid IDs.
func TestPublisherPage(t *testing.T) {
	d := &Detail{ID: newID(t), Explained: true, Wished: 2, Whole: 1, Waiting: "its owner cannot be reached",
		Places: []Place{{Node: newID(t), State: "down", Role: "owner", Lag: 7, LastError: "connection refused"}}}
	for _, tc := range []struct {
		query  string
		detail *Detail
		status int
		says   string
	}{
		{"publisher=" + d.ID.String(), d, http.StatusOK, "its owner cannot be reached"},
		{"publisher=" + d.ID.String(), nil, http.StatusNotFound, "No indexer has this publisher"},
		{"publisher=nonsense", d, http.StatusBadRequest, "not a peer ID"},
		{"publisher=" + strings.Repeat("1", 10_000), d, http.StatusBadRequest, "not a peer ID"},
		{"part=live&publisher=nonsense", d, http.StatusOK, "not a peer ID"},
	} {
		resp := get(t, Operate, new(Pool), tc.detail, tc.query)
		if body := textOf(t, resp); resp.StatusCode != tc.status || !strings.Contains(body, tc.says) || len(body) > 50_000 {
			t.Errorf("%.60s: status %d, %d bytes; want %d and %q", tc.query, resp.StatusCode, len(body), tc.status, tc.says)
		}
	}
}

// TestSearchByPartialPeerID checks that a search for part of a peer ID shows a single match directly, and several matches as a list.
func TestSearchByPartialPeerID(t *testing.T) {
	one, two := newID(t), newID(t)
	h := Handler(Config{
		Pool:      func() *Pool { return new(Pool) },
		Publisher: func(id peer.ID) *Detail { return &Detail{ID: id, Waiting: "all is told"} },
		Find: func(part string) (found []Publisher, more bool) {
			for _, id := range []peer.ID{one, two} {
				if strings.Contains(id.String(), part) || part == "both" {
					found = append(found, Publisher{ID: id})
				}
			}
			return found, false
		},
	})
	for text, want := range map[string]string{
		one.String()[20:]: "all is told", "both": "2 publishers matching “both”", "zzzz": "No publisher or indexer matches", "zz": "not a peer ID",
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/?publisher="+text, nil))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: no %q in\n%s", text, want, w.Body)
		}
	}
}

// TestPageShowsProgress checks that the page shows the progress of handoffs, drains and individual steps.
func TestPageShowsProgress(t *testing.T) {
	a, b := newID(t), newID(t)
	body := textOf(t, get(t, Operate, &Pool{
		At: time.Now(), Names: map[peer.ID]string{a: "a:3002", b: "b:3002"},
		Nodes:   []Node{{ID: a, Name: "a:3002", State: "draining", Actions: []Action{{Label: "Undrain", Do: "DELETE /d"}}}, {ID: b, Name: "b:3002", State: "frozen"}},
		Leaving: []Leaving{{Node: a, Drained: true, Since: time.Now(), Owned: 3, OwnedTotal: 10, Held: 12, HeldTotal: 20}, {Node: b, Since: time.Now(), Owned: 1, OwnedTotal: 1}},
		Steps:   []Steps{{Kind: "handoff", Why: "its owner is none of those it is bound to", On: b, From: a, Total: 1234, Done: 5, Unsure: 1}},
	}, nil, "part=live"))
	for _, want := range []string{"7 of 10 publishers moved; content of 8 of 20 publishers is on other indexers", "0 of 1 publisher moved", `data-do="DELETE /d" data-ask="">Undrain`,
		"1,234 publishers from a:3002 to b:3002: it is pinned to other indexers", "5 done", "1 unconfirmed"} {
		if !strings.Contains(body, want) {
			t.Errorf("no %q in\n%s", want, body)
		}
	}
}

// TestEventsAreInPlainWords checks that events are described in plain words, and that repeated events share one line.
func TestEventsAreInPlainWords(t *testing.T) {
	a, b := newID(t), newID(t)
	now := time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)
	p := &Pool{At: now, Names: map[peer.ID]string{a: "a:3002", b: "b:3002"}, Events: []Event{
		{Time: now, Kind: "assign", Publisher: newID(t), Indexer: b, Text: "nobody has it"},
		{Time: now, Kind: "member", Indexer: a, Text: "restarted"},
		{Time: now.Add(-time.Minute), Kind: "assign", Publisher: newID(t), Indexer: b, Text: "nobody has it"},
		{Time: now.Add(-time.Hour), Kind: "member", Indexer: a, Text: "restarted"},
		{Time: now.Add(-25 * time.Hour), Kind: "member", Indexer: b, Text: "frozen: the disk is full"},
		{Time: now.Add(-25 * time.Hour), Kind: "operator", Indexer: a, Text: "indexer " + a.String() + " is unfrozen"},
		{Time: now.Add(-25 * time.Hour), Kind: "member", Text: "indexer at http://c:3002 joins the pool"},
	}}
	body := regexp.MustCompile(`<[^>]*>`).ReplaceAllString(textOf(t, get(t, Operate, p, nil, "part=live")), "")
	for _, want := range []string{
		"12:00:00 UTC 2 publishers assigned to b:3002: they had no owner\n", "12:00:00 UTC a:3002 restarted 2 times since 11:00:00 UTC\n",
		"3 Mar 11:00 UTC b:3002 is frozen: the disk is full\n", "Operator: indexer a:3002 is unfrozen\n", "indexer at c:3002 joins the pool\n",
	} {
		if !strings.Contains(body, want) {
			t.Errorf("no %q in\n%s", want, body)
		}
	}
}

// TestEventNamesPublisherOnce checks that an event's line names its publisher only once, even if the event's text contains
// the publisher's ID.
func TestEventNamesPublisherOnce(t *testing.T) {
	id := newID(t)
	p := &Pool{Called: map[peer.ID]string{id: "Example"}}
	if l := p.Tell([]Event{{Kind: "operator", Publisher: id, Text: "publisher " + id.String() + " is refused"}}, 1)[0]; l.Publisher != "" || l.Text != "Operator: publisher Example is refused" {
		t.Errorf("%+v", l)
	}
}

// TestPageLimitsConcurrentRenders checks the limit on concurrent renders. Further requests wait, and get a 503 with Retry-After
// if their context ends first.
func TestPageLimitsConcurrentRenders(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	h := Handler(Config{Pool: func() *Pool { entered <- struct{}{}; <-release; return new(Pool) }})
	done := make(chan int)
	for range maxRenders {
		go func() {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
			done <- w.Code
		}()
		<-entered
	}
	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(impatient, http.MethodGet, "/", nil))
	if w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") == "" {
		t.Errorf("status %d, want 503", w.Code)
	}
	close(release)
	for range maxRenders {
		if code := <-done; code != http.StatusOK {
			t.Errorf("status %d", code)
		}
	}
	for _, method := range []string{http.MethodPost, http.MethodPut} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, "/", nil))
		if w.Code != http.StatusMethodNotAllowed {
			t.Errorf("%s: status %d", method, w.Code)
		}
	}
}

// TestFiguresAreLabelled checks the formatting of an indexer's row. Storage usage must be labelled as disk or quota, a rate below 1 must
// have no SI prefix, and an error message must start with its cause.
func TestFiguresAreLabelled(t *testing.T) {
	body := textOf(t, get(t, ReadOnly, &Pool{Nodes: []Node{{ID: newID(t), Name: "10.0.0.7:3", State: "active", Usage: 50, UsageOf: "quota", QuotaUsage: 50, QuotaBytes: 1 << 30, DiskUsage: 12.5, FreeBytes: 1 << 30, Rate: 0.5702,
		Error: `read status: Get "http://a:3/status": dial tcp 10.0.0.7:3: connect: connection refused`}}}, nil, "part=live"))
	for _, want := range []string{">disk 12.5\u00a0%, 1.0\u00a0GiB free<", ">quota 50\u00a0% of 1.0\u00a0GiB<",
		">10.0.0.7:3<", ">0.57/s<", "<small>connection refused (http://<wbr>a:3/<wbr>status)<"} {
		if !strings.Contains(body, want) {
			t.Errorf("no %q in\n%s", want, body)
		}
	}
}

// TestFiguresAreUnknownIfNotReported checks that figures that an indexer does not report are shown as unknown rather than
// zero. storetheindex reports neither its ingest rate nor its lookups, and older Signpost indexers do not report their lookups.
func TestFiguresAreUnknownIfNotReported(t *testing.T) {
	for plain, want := range map[bool]string{false: ">0/s<", true: "unknown"} {
		page := textOf(t, get(t, ReadOnly, &Pool{Nodes: []Node{{ID: newID(t), Name: "a", State: "active", Usage: -1, Plain: plain}}}, nil, ""))
		if _, row, _ := strings.Cut(page, `data-is="Ingest"`); !strings.Contains(row[:min(len(row), 100)], want) {
			t.Errorf("plain %v: ingest is %.100q, want %q", plain, row, want)
		}
	}
}

// TestGreenNeedsEvidence checks that the page does not say "All is well" if an indexer has not responded yet or will be full
// within hours.
func TestGreenNeedsEvidence(t *testing.T) {
	node := []Node{{ID: newID(t), Name: "a:3002", State: "active"}}
	down, silent := []Node{{State: "down"}}, []Problem{{Severity: "warning", Code: "pool-node-silent"}}
	for want, p := range map[string]*Pool{
		"All is well": {Nodes: node}, "No indexers yet": {}, "2 publishers not findable yet": {Nodes: node, Lagging: 2},
		"An indexer will be full in 86 min":      {Nodes: node, Vitals: Vitals{FirstFullIn: 86 * time.Minute}},
		"Waiting for 1 indexer":                  {Nodes: node, Unread: 1, Problems: []Problem{{Severity: "info", Text: "a:3002 has not answered yet", Places: []Trouble{{Name: "a:3002", Text: "connection refused"}}}}},
		"One machine is down; lookups work":      {Nodes: down, Problems: silent},
		"One machine is down; some lookups fail": {Nodes: down, Problems: silent, Vitals: Vitals{FailedShare: 0.1}},
		"1 critical, 2 warnings":                 {Nodes: node, Problems: []Problem{{Severity: "critical"}, {Severity: "warning"}, {Severity: "warning"}}},
	} {
		body := textOf(t, get(t, ReadOnly, p, nil, "part=live"))
		if _, h1, _ := strings.Cut(body, "<h1>"); !strings.Contains(h1[:min(len(h1), 100)], want) || strings.Contains(body, "All is well") != (want == "All is well") {
			t.Errorf("want %q, got %.100s", want, h1)
		}
		if p.Unread > 0 && !strings.Contains(body, "a:3002 has not answered yet</strong>") {
			t.Errorf("what is waited for is not named:\n%s", body)
		}
	}
}

// visibleText returns the text of the part of the page that refreshes, without markup and with single spaces.
func visibleText(t *testing.T, p *Pool) string {
	t.Helper()
	body := textOf(t, get(t, Operate, p, nil, "part=live"))
	return strings.Join(strings.Fields(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(strings.ReplaceAll(body, "<wbr>", ""), " ")), " ")
}

func TestTimeUntilFull(t *testing.T) {
	node := Node{ID: newID(t), Name: "a:3002", State: "active"}
	plain := node
	plain.Plain = true
	for want, p := range map[string]*Pool{
		"No forecast":              {Nodes: []Node{node}},
		"Unknown":                  {Nodes: []Node{plain}},
		"Full now 1 of 2 indexers": {Nodes: []Node{node, node}, Vitals: Vitals{FullNow: 1, FirstFullIn: time.Hour, Needed: &health.Machines{Machines: 1}}},
		"Full now no indexer can":  {Nodes: []Node{node}, Vitals: Vitals{FullNow: 1, PoolFull: true}},
	} {
		if _, got, _ := strings.Cut(visibleText(t, p), "Time until full "); !strings.HasPrefix(got, want) {
			t.Errorf("got %.60q, want %q", got, want)
		}
	}
}

func TestDiskBarMarksTheReserve(t *testing.T) {
	p := &Pool{Nodes: []Node{{
		ID: newID(t), State: "active", Usage: 5, DiskUsage: 5, FreezeAt: 95, FreeBytes: 95 << 30, ReserveBytes: 90 << 30, ReserveAt: 10,
	}}}
	if got := visibleText(t, p); !strings.Contains(got, "disk 5 %, 95 GiB free limit 10 % (90 GiB reserve)") {
		t.Errorf("the page does not name the reserve as the limit: %s", got)
	}
	if body := textOf(t, get(t, ReadOnly, p, nil, "part=live")); !strings.Contains(body, `class="limit" x1="16.0"`) {
		t.Errorf("the bar is not marked at a tenth of its width:\n%s", body)
	}
}

func TestPublisherListShowsAllOwners(t *testing.T) {
	a, b := newID(t), newID(t)
	got := visibleText(t, &Pool{
		Names: map[peer.ID]string{a: "a:3002", b: "b:3002"},
		Nodes: []Node{{ID: a, State: "active"}, {ID: b, State: "down"}},
		Worst: []Publisher{{ID: newID(t), Node: a, Owners: a.String() + " " + b.String()}},
	})
	if !strings.Contains(got, "a:3002 b:3002 (down)") {
		t.Errorf("the page does not list both owners: %s", got)
	}
}

// TestPageDoesNotClaimThatPublishersCanBeFound checks that the page makes no claim about lookups. The assigner knows which replicas
// exist, but not whether lookups succeed.
func TestPageDoesNotClaimThatPublishersCanBeFound(t *testing.T) {
	now := time.Now()
	down := Problem{Severity: "warning", Text: "a:3002 is down", Places: []Trouble{{Name: "a:3002", Moves: now.Add(4 * time.Minute)}}}
	got := visibleText(t, &Pool{At: now, Problems: []Problem{down}})
	if strings.Contains(got, "can be found") || !strings.Contains(got, "move to other indexers in 4 min") {
		t.Errorf("got %s", got)
	}
}

// TestUnknownPathsLeadBack checks the response for an unknown path. Browsers get a page with a relative link to the pool page, so that
// the link works behind a proxy with any path prefix. Other clients get a plain 404.
func TestUnknownPathsLeadBack(t *testing.T) {
	h := Handler(Config{Pool: func() *Pool { return new(Pool) }})
	for accept, want := range map[string]string{"": "404 page not found\n", "text/html,*/*": `<a href="../.././">Pool</a>`} {
		r := httptest.NewRequest(http.MethodGet, "/no/such/page", nil)
		r.Header.Set("Accept", accept)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%q: status %d, no %q in\n%s", accept, w.Code, want, w.Body)
		}
	}
	if body := textOf(t, get(t, Operate, new(Pool), nil, "")); regexp.MustCompile(`(href|action)="/`).MatchString(body) {
		t.Error("a link does not work below a path")
	}
}

func TestEventsAreFoundByAPeerIDInCIDForm(t *testing.T) {
	id := newID(t)
	var searched string
	h := Handler(Config{
		Pool: func() *Pool { return &Pool{At: time.Now()} },
		Events: func(about string) []Event {
			searched = about
			return nil
		},
	})
	h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/?about="+peer.ToCid(id).String(), nil))
	if searched != id.String() {
		t.Errorf("searched the events for %q, want %q", searched, id)
	}
}

func TestPageHasOneHeadline(t *testing.T) {
	one, two := []Node{{Name: "a"}}, []Node{{Name: "a"}, {Name: "b"}}
	atRisk := Vitals{Survival: "the pool would not survive"}
	for want, p := range map[string]*Pool{
		"1 critical; lookups may be affected The pool would not survive.": {Nodes: two, Vitals: atRisk, Problems: []Problem{{Severity: "critical"}}},
		"Not fully redundant The pool would not survive.":                 {Nodes: two, Vitals: atRisk},
		"All is well The pool would survive.":                             {Nodes: two, Vitals: Vitals{Survives: true, Survival: "the pool would survive"}},
		"All is well The index is on one machine":                         {Nodes: one, Vitals: Vitals{Survival: judge.OneReplica}},
		"All is well The pool is set to keep one replica":                 {Nodes: two, Vitals: Vitals{Survival: judge.OneReplica}},
	} {
		if got := visibleText(t, p); !strings.HasPrefix(got, want) {
			t.Errorf("got %.100q, want it to start with %q", got, want)
		}
	}
}
