package assigner

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/replicas/judge"
	"github.com/signpost-index/signpost/internal/testutil/ownertest"
)

// problemLines returns the problems on the operator's or the public page, one per line.
func problemLines(a *Assigner, operator bool) string {
	full, open := a.monitor.Make(time.Now())
	p := open
	if operator {
		p = full
	}
	var lines []string
	for _, pr := range p.Problems {
		line := pr.Severity + ": " + pr.Text
		for _, at := range pr.Places {
			line += " | " + at.Name + ": " + at.Text
		}
		lines = append(lines, line+" -> "+pr.Remedy)
	}
	return strings.Join(lines, "\n")
}

// TestPageShowsProblemsAndRemedies checks the problems and remedies for the assigner, indexers and frontends. Details from admin
// ports are shown only to operators.
func TestPageShowsProblemsAndRemedies(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	if got := problemLines(ot.Assigner, true); got != "info: admin.z has not responded yet | admin.z:  -> wait a minute; it may still be starting" {
		t.Errorf("a pool that starts has problems:\n%s", got)
	}
	if _, page := ask(t, ot.handler(), http.MethodGet, "/", "127.0.0.1", ""); strings.Contains(page, "All is well") || !strings.Contains(page, "Waiting for 1 indexer") {
		t.Error("the page calls a pool fine that was not read whole")
	}
	if r := ot.monitor.Health(time.Now()); r.Doubt != "Waiting for 1 indexer" {
		t.Errorf("signpost health calls a pool fine that was not read whole: %+v", r)
	}
	r := ownertest.NewRequest(http.MethodGet, "http://127.0.0.1"+PoolPath, nil)
	r.RemoteAddr = "10.0.0.9:54321"
	r.Header.Set(checkin.Header, "3000 id=a no-quorum")
	ot.insideHandler().ServeHTTP(httptest.NewRecorder(), r)
	if got := problemLines(ot.Assigner, true); !strings.HasPrefix(got, "critical: admin.z has never responded") {
		t.Errorf("lookups fail for want of an indexer, and the page says\n%s", got)
	}
	now := time.Now()
	f := pool.PlainFacts(admin.Status{ID: ot.x.id, Frozen: true}, []admin.Assignment{{Publisher: ot.p}})
	f.Node = admin.NodeStatus{FrozenBy: admin.FrozenByQuota, FrozenWhy: "the quota is used up", Conditions: []health.Condition{
		{Code: health.Frozen, Severity: health.Warning, Meaning: "twice"},
		{Code: health.StoreFailed, Severity: health.Critical, Since: now, Detail: "write /secret/dir", Meaning: "a write failed", Remedy: "look at the disk"},
		{Code: "of-a-newer-version", Severity: health.Info, Meaning: "something new", Remedy: "read on"},
	}}
	recordPoll(ot.pool, url("admin", "x"), f, nil, now)
	recordPoll(ot.pool, url("admin", "y"), nil, pool.WithCause(admin.ErrUnauthorized), now)
	if err := ot.SetPool(ot.cfg.Members[:2]); err != nil {
		t.Fatal(err)
	}
	last := ot.cfg.Members[2]
	ot.pool.SetMembers([]pool.Connected{{PoolMember: ot.cfg.Members[0], Client: ot.x}, {PoolMember: ot.cfg.Members[1], Client: ot.y}, {PoolMember: last, Client: newFake("Z")}}, now.Add(-time.Hour))
	recordPoll(ot.pool, last.Admin, nil, pool.WithCause(admin.ErrUnavailable), now)
	r.Header.Set(checkin.Header, "3000 id=a backend-down denylist-stale assigner-silent frozen <script> lookups=12/0.9")
	ot.insideHandler().ServeHTTP(httptest.NewRecorder(), r)

	all := problemLines(ot.Assigner, true)
	for _, want := range []string{
		"critical: admin.x: A write failed | " + "admin.x" + ": write /secret/dir -> look at the disk",
		"admin.x is full and ingests no new content | " + "admin.x" + ": the quota is used up -> restart the indexer with a larger --disk-quota",
		"admin.y refuses the assigner | " + "admin.y" + ": it rejects the assigner's token -> set token-file in its pool line",
		"admin.z has never responded | " + "admin.z",
		"| frontend 10.0.0.9:3000: ",
		"info: admin.x: Something new",
	} {
		if !strings.Contains(all, want) {
			t.Errorf("no %q in\n%s", want, all)
		}
	}
	if !strings.HasPrefix(all, "critical") || strings.Contains(all, "twice") || strings.Contains(all, "lookups may be incomplete") || strings.Contains(all, "script") || strings.Count(all, "| frontend 10") != 1 {
		t.Errorf("got\n%s", all)
	}
	var told []string
	for _, p := range health.Problems(ot.monitor.Health(now).Conditions) {
		told = append(told, string(p.Severity)+": .* -> "+regexp.QuoteMeta(p.Remedy))
	}
	if !regexp.MustCompile("^" + strings.Join(told, "\n") + "$").MatchString(all) {
		t.Errorf("signpost health has\n%s\nand the page\n%s", strings.Join(told, "\n"), all)
	}
	open := problemLines(ot.Assigner, false)
	if !strings.Contains(open, "A write failed") || strings.Contains(open, "secret") || strings.Contains(open, "10.0.0.9") {
		t.Errorf("everybody reads\n%s", open)
	}
	for operator, h := range map[bool]http.Handler{true: ot.operatorHandler(), false: ot.insideHandler()} {
		if _, page := ask(t, h, http.MethodGet, PoolPath, "127.0.0.1", ""); strings.Contains(page, `"AskedSeconds":0.9`) != operator {
			t.Errorf("operator: %v, who reads of lookups at frontends\n%s", operator, page)
		}
	}

	r.Header.Set(checkin.Header, "3000 id=a")
	ot.insideHandler().ServeHTTP(httptest.NewRecorder(), r)
	if got := problemLines(ot.Assigner, true); strings.Contains(got, "frontend 10") {
		t.Errorf("the frontend is well again, and the page says\n%s", got)
	}
}

// TestPageSearchListsUnavailablePublishersFirst searches for the publishers of an indexer that is down. The results are truncated, so they
// must start with the publishers that have no replica on another indexer.
func TestPageSearchListsUnavailablePublishersFirst(t *testing.T) {
	a, now := idleAssigner(t, "up", "down"), time.Now()
	learn := func(name string, publishers ...peer.ID) {
		f := &pool.Facts{ID: peer.ID(name)}
		var roles []admin.PublisherRole
		for _, id := range publishers {
			roles = append(roles, roletest.Owner(id, 1))
		}
		f.SetRoles(roles)
		recordPoll(a.pool, url("admin", name), f, nil, now)
	}
	var both []peer.ID
	for n := range 60 {
		both = append(both, peer.ID(fmt.Sprintf("both-%02d", n)))
	}
	learn("up", both...)
	learn("down", append(both, "only-there")...)
	recordPoll(a.pool, url("admin", "down"), nil, pool.WithCause(admin.ErrUnavailable), now)
	_, body := ask(t, a.handler(), http.MethodGet, "/?part=live&publisher=admin.down", "pool.example", "")
	if _, found, _ := strings.Cut(body, "The first 50 "); !strings.Contains(found, peer.ID("only-there").String()) {
		t.Errorf("the only publisher that is not found is not among\n%.3000s", found)
	}
}

// TestHealthNamesUnplacedPublisher checks that the health condition names a publisher that no indexer can accept, and gives the cause.
// The cause matters because adding an indexer does not help a publisher that is pinned to a frozen one.
func TestHealthNamesUnplacedPublisher(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	members := slices.Clone(ot.cfg.Members)
	freeze := func(name string, id peer.ID, assigned ...admin.Assignment) {
		recordPoll(ot.pool, url("admin", name), pool.PlainFacts(admin.Status{ID: id, Frozen: true}, assigned), nil, time.Now())
	}
	members[0].Preset = []peer.ID{ot.p}
	if err := ot.SetPool(members); err != nil {
		t.Fatal(err)
	}
	freeze("x", ot.x.id, admin.Assignment{Publisher: ot.p})
	look := func() string {
		ot.pool.Planner.Plan(time.Now())
		return ot.says(health.AssignerNoRoom, time.Now())
	}
	if got, want := look(), ot.p.String()+" is pinned, and "+ot.x.id.String()+" is frozen"; !strings.Contains(got, want) {
		t.Errorf("bound to a frozen indexer: %q, want %q", got, want)
	}
	if err := ot.SetPool(ot.cfg.Members); err != nil {
		t.Fatal(err)
	}
	freeze("y", ot.y.id)
	if got := look(); !strings.Contains(got, "such as "+ot.p.String()+"; indexers: 2 frozen") {
		t.Errorf("all frozen: %q", got)
	}
	if j := ot.explain(ot.p).Standing; j.State == judge.Indexed {
		t.Errorf("explained as %+v", j)
	}
}
