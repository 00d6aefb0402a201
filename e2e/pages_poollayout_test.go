package e2e

import (
	"context"
	"fmt"
	"math"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/chromedp"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// samplePool returns a pool that exercises every part of the page: an indexer in each state, problems of each severity, and
// publishers with each kind of problem.
func samplePool(t testing.TB) (*poolpage.Pool, *poolpage.Detail) {
	t.Helper()
	ids := make([]peer.ID, 24)
	for i := range ids {
		ids[i] = harness.NewChain(t, fmt.Sprint("sample ", i)).ID
	}
	nodes, publishers := ids[:8], ids[8:]
	now := time.Now()
	p := &poolpage.Pool{At: now, Publishers: 1204, Lagging: 3, Names: make(map[peer.ID]string), Called: map[peer.ID]string{publishers[1]: "Example Storage, Frankfurt"}, Planned: true,
		Vitals: poolpage.Vitals{UnderReplicated: 155, Asked: 31_000, AskedSeconds: 0.9, Lookups: 12_400, LookupSeconds: 0.84, SlowIndexer: nodes[1], IndexSeconds: 0.42, LongestIndex: 8000, SlowPublisher: publishers[1], FirstFull: nodes[3], FirstFullIn: 9 * time.Hour}}
	for i, state := range []string{"active", "active", "frozen", "active", "down", "draining", "active", "standby"} {
		n := poolpage.Node{
			ID: nodes[i], Name: fmt.Sprintf("indexer-%d.storage.example:3002", i+1), State: state, Usage: 41.5 + 4*float64(i), UsageOf: "disk", DiskUsage: 41.5 + 4*float64(i), FreezeAt: 90,
			FreeBytes: 3 << 40, FullIn: 61 * 24 * time.Hour, Owned: 190 - 7*i, Held: 12 * i, Rate: 18_000 / float64(i+1), Lag: 3 * i, Lookups: 1800 / float64(i+1), LookupSeconds: 0.84 / float64(i*i+1), Seen: now,
			Actions: []poolpage.Action{{Label: "Freeze", Do: "PUT /f"}, {Label: "Drain", Do: "PUT /d"}}, Keep: "To remove it, drain it first.",
		}
		n.Admin = "http://" + n.Name
		switch {
		case i == 3:
			n.NearFull, n.DiskUsage, n.Usage, n.FullIn = true, 87.3, 87.3, 9*time.Hour
		case state == "frozen":
			n.Why, n.FullIn, n.Usage, n.UsageOf, n.QuotaBytes, n.Owned, n.QuotaUsage, n.Keep = "5.0 TiB are stored, 100 % of the quota of 5.0 TiB, and the limit is 90 %", 0, 100, "quota", 5<<40, 0, 100, ""
			n.Actions = []poolpage.Action{{Label: "Drain", Do: "PUT /d"}, {Label: "Remove", Do: "DELETE /m", Apart: true}}
		case state == "down":
			n.Error, n.Moves, n.Actions = `read status: Get "http://indexer-5.storage.example:3002/status": dial tcp 10.0.0.5:3002: connect: connection refused`, now.Add(4*time.Minute), nil
			n.Old, n.Seen, n.Lookups, n.FullIn = true, now.Add(-time.Minute), -1, 0
		}
		p.Names[n.ID] = n.Name
		p.Nodes = append(p.Nodes, n)
	}
	p.Problems = []poolpage.Problem{
		{Severity: "critical", Code: "store-failed", Text: "indexer-2.storage.example:3002: A write failed; lookups continue, but nothing is stored", Remedy: "check the disk; the indexer retries automatically, with a backoff of 1 to 30 seconds", Since: now.Add(-time.Hour),
			Places: []poolpage.Trouble{{Name: p.Nodes[1].Name, Text: "write /var/lib/signpost/store/postings/000123.sst: input/output error"}}},
		{Severity: "warning", Code: "pool-node-silent", Text: "indexer-5.storage.example:3002 is down", Remedy: "restart it", Effects: []string{"155 publishers are under-replicated"}, Since: now.Add(-time.Minute),
			Places: []poolpage.Trouble{{Name: p.Nodes[4].Name, Text: "connection refused", Missing: 17, Moves: now.Add(4 * time.Minute)}}},
		{Severity: "info", Code: "gossip-alone", Text: "Nobody on gossip is connected, and announces come by HTTP only", Remedy: "name a peer with --gossip-peer"},
	}
	for i, trouble := range []string{
		`fetch head of X: fetch: Get "http://203.0.113.7:3104/ipni/v1/ad/head": dial tcp 203.0.113.7:3104: connect: connection refused`, "tls: failed to verify certificate: x509: certificate signed by unknown authority", "", "", "",
	} {
		j := judge.Judgement{
			State: []judge.State{judge.Silent, judge.Failing, judge.Waiting, judge.Indexing, judge.Indexed}[i], Missing: max(0, 4-i) * 40, Cause: trouble,
		}
		p.Worst = append(p.Worst, poolpage.Publisher{ID: publishers[i], Node: nodes[i], Owners: nodes[i].String() + " " + nodes[i+1].String(), Standing: j, LastError: trouble, Lag: j.Missing, IndexSeconds: []float64{0, 8000, 0, 12, 0.3}[i], Multihashes: 4e6 / float64(i+1)})
	}
	p.Standings = map[judge.State]int{judge.Silent: 1, judge.Failing: 1, judge.Waiting: 1, judge.Indexing: 1, judge.Indexed: 1200}
	p.Steps = []poolpage.Steps{{Kind: "handoff", Why: "its owner is frozen", On: nodes[0], From: nodes[2], Total: 120, Done: 44}}
	p.Next = []poolpage.Steps{{Kind: "handoff", Why: "load is uneven", On: nodes[6], From: nodes[0], Total: 12}, {Kind: "assign", Why: "it has too few owners", On: nodes[1], Total: 1}}
	p.Leaving = []poolpage.Leaving{{Node: nodes[5], Drained: true, Since: now.Add(-time.Hour), Why: "the machine is returned", Owned: 155, OwnedTotal: 190, Held: 60, HeldTotal: 260}}
	for i, kind := range []string{"assign", "handoff", "assign", "member", "release"} {
		e := poolpage.Event{
			Time: now.Add(-time.Duration(i) * time.Minute), Kind: kind, Indexer: nodes[i], From: nodes[2], Publisher: publishers[i], Text: "nobody has it",
		}
		if kind == "member" {
			e.Publisher, e.Text = "", "frozen: 95.1 % of the disk is in use, and the limit is 95 %"
		}
		p.Events = append(p.Events, e)
	}
	p.Events[4].Error = "503 Service Unavailable from http://indexer-5.storage.example:3002/signpost/v1/release"
	p.Actions = []poolpage.Action{{Label: "Add an indexer", Do: "POST /m"}, {Label: "Delete surplus replicas", Do: "PUT /c"}}
	d := &poolpage.Detail{ID: publishers[0], Standing: p.Worst[0].Standing, Explained: true, Wished: 2, Whole: 1, Waiting: "the previous owner is unreachable", Next: p.Next[1:], Events: p.Events[:3], Actions: p.Actions,
		Places: []poolpage.Place{{Node: nodes[0], State: "active", Role: "owner", Since: now.Add(-50 * time.Hour), Height: 12_345, Lag: 3, Rate: 120, LastError: p.Worst[0].LastError}, {Node: nodes[2], State: "frozen", Role: "holder", Continued: nodes[4], Height: 9000}}}
	return p, d
}

// sampleChart returns a chart of one day, whose samples start after the first hour.
func sampleChart(name string) poolpage.Chart {
	c := poolpage.Chart{Over: 24 * time.Hour}
	for i := range 96 {
		x, unlike := float64(i)/96, float64(len(name)+int(name[min(len(name)-1, 15)]))
		value := 0.4 * (1.2 + math.Sin(7*x+unlike) + .2*math.Sin(61*x))
		switch {
		case i < 4 || i > 60 && i < 64:
			value = math.NaN()
		case strings.HasSuffix(name, "disk"):
			value = 40 + 12*x
		case strings.HasSuffix(name, "ingest") || name == "lookups":
			value *= 10_000
		}
		c.Values = append(c.Values, value)
	}
	return c
}

// looks checks that every part of the pool page is legible on desktop and phone, in light and dark mode, and is accessible by
// keyboard and screen reader.
func (s *poolPageStory) looks(t *testing.T) {
	p, d := samplePool(t)
	srv := httptest.NewServer(poolpage.Handler(poolpage.Config{
		Access: poolpage.Operate, Pool: func() *poolpage.Pool { return p }, Publisher: func(peer.ID) *poolpage.Detail { return d }, Chart: sampleChart,
	}))
	defer srv.Close()
	tb := s.browser.open(t)
	for name, query := range map[string]string{"pool": "", "pool-publisher": "?publisher=" + d.ID.String()} {
		s.visit(tb, srv.URL, query)
		everyLook(tb, s.artefacts, name, checkPoolPage)
	}
	tb.stayedAt(srv.URL)
}

// everyLook checks the tab's page at a phone width and two desktop widths, in dark and light mode, and saves screenshots in dir.
func everyLook(tb *tab, dir, name string, check func(tb *tab, width float64) layout) {
	tb.t.Helper()
	for _, width := range []float64{phoneWidth, 1024, 1440} {
		if width == phoneWidth {
			tb.do("be a phone", chromedp.EmulateViewport(phoneWidth, phoneHeight, chromedp.EmulateMobile, chromedp.EmulateTouch, chromedp.EmulatePortrait))
		} else {
			tb.do("be a desk", chromedp.EmulateViewport(int64(width), 900))
		}
		for _, scheme := range []string{"dark", "light"} {
			tb.prefer(scheme)
			if l := check(tb, width); (l.Light <= 0.1) != (scheme == "dark") {
				tb.t.Errorf("%s, %s: luminance %.2f", name, scheme, l.Light)
			}
			tb.screenshot(dir, fmt.Sprintf("%s-%s-%.0f", name, scheme, width))
		}
	}
}

func checkPoolPage(tb *tab, width float64) layout {
	tb.t.Helper()
	checkReading(tb, fmt.Sprintf("%.0f pixels wide", width))
	if faults := read(tb, "check the finish", chromedp.Evaluate[[]string](measureFinish)); len(faults) > 0 {
		tb.t.Errorf("%.0f pixels wide: %q", width, faults)
	}
	return checkLayout(tb, width)
}

// measureFinish is a script that lists visual defects: charts that lack a time axis or are not aligned with their neighbors, and
// buttons inside running text.
const measureFinish = `(() => {
	const faults = [], bottoms = new Map();
	for (const chart of document.querySelectorAll("figure.spark")) {
		if (!chart.checkVisibility()) continue;
		const svg = chart.querySelector("svg"), name = svg.getAttribute("aria-label");
		if (!chart.innerText.includes("now")) faults.push("no time axis: " + name);
		const row = chart.closest("tr, .vitals > div").getBoundingClientRect().top, bottom = svg.getBoundingClientRect().bottom;
		if (Math.abs((bottoms.get(row) ?? bottom) - bottom) > 1) faults.push("not aligned: " + name);
		bottoms.set(row, bottom);
	}
	for (const button of document.querySelectorAll("main button")) {
		const inText = [...button.parentNode.childNodes].some(n => n.nodeType == Node.TEXT_NODE && n.data.trim());
		if (inText) faults.push("button inside text: " + button.textContent);
	}
	return faults;
})()`

// reading lists the legibility and accessibility defects of a page.
type reading struct {
	Broken  []string // words that are split across lines
	Cut     []string // truncated text
	NoTab   []string // clickable elements that the Tab key does not reach
	Outside []string // text outside the window when all details are expanded
}

const measureReading = `(() => {
	const out = {Broken: [], Cut: [], NoTab: [], Outside: []};
	const closed = [...document.querySelectorAll("details:not([open])")];
	closed.forEach(d => d.open = true);
	const exempt = ".id, code, pre, script, style, .unseen";
	const walk = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = document.createRange();
	for (let n; n = walk.nextNode();) {
		if (n.parentElement.closest(exempt) || !n.parentElement.checkVisibility()) continue;
		for (const word of n.data.matchAll(/[\p{L}\p{N}]+/gu)) {
			range.setStart(n, word.index);
			range.setEnd(n, word.index + word[0].length);
			const rects = [...range.getClientRects()];
			if (new Set(rects.map(r => Math.round(r.top))).size > 1) out.Broken.push(word[0] + " in " + n.data.trim());
			if (rects.some(r => r.left < 0 || r.right > innerWidth + 1)) out.Outside.push(n.data.trim());
		}
	}
	for (const e of document.querySelectorAll("body *")) {
		if (!e.checkVisibility() || e.closest(exempt + ", svg")) continue;
		if (getComputedStyle(e).overflowX != "visible" && e.scrollWidth > e.clientWidth + 1 && e.textContent.trim()) out.Cut.push(e.textContent.trim());
		if (e.matches("a, button, summary, input, select") && e.tabIndex < 0) out.NoTab.push(e.textContent.trim() || e.name);
	}
	closed.forEach(d => d.open = false);
	return out;
})()`

// checkReading checks that no text is truncated or split within a word, and that every control is reachable by keyboard and has a
// name for screen readers.
func checkReading(tb *tab, name string) {
	tb.t.Helper()
	if r := read(tb, "read the page", chromedp.Evaluate[reading](measureReading)); len(r.Broken)+len(r.Cut)+len(r.NoTab)+len(r.Outside) > 0 {
		tb.t.Errorf("%s: broken words %q\ncut %q\nnot reached by keyboard %q\noutside %q", name, r.Broken, r.Cut, r.NoTab, r.Outside)
	}
	var nameless []string
	tb.do("ask what a screen reader says", chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		tree, err := cdp.Call(ctx, target, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
		if err != nil {
			return err
		}
		for _, n := range tree.Nodes {
			if n.Ignored || n.Role == nil {
				continue
			}
			role := strings.Trim(string(n.Role.Value), `"`)
			switch role {
			case "button", "link", "textbox", "searchbox", "progressbar", "image", "img", "DisclosureTriangle", "navigation":
				if n.Name == nil || strings.Trim(string(n.Name.Value), `" `) == "" {
					nameless = append(nameless, role)
				}
			}
		}
		return nil
	}))
	if len(nameless) > 0 {
		tb.t.Errorf("%s: without a name for screen readers: %q", name, nameless)
	}
}
