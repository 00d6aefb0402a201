package assigner

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/cluster/members"
	"github.com/signpost-index/signpost/internal/testutil/ownertest"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// thawing is a fake that can be frozen and unfrozen.
type thawing struct{ *fakeIndexer }

func (f thawing) Freeze(context.Context) error {
	f.set(func() { f.frozen = true })
	return nil
}

func (f thawing) Unfreeze(context.Context) error {
	f.set(func() { f.frozen = false })
	return nil
}

func (f thawing) Node(context.Context) (admin.NodeStatus, error) {
	return admin.NodeStatus{}, errNotUsed
}

// operatorTest is an assigner that is not running, with three members. Indexer x owns the publisher p, y owns nothing, and z has never
// responded.
type operatorTest struct {
	*Assigner
	client *Client
	x, y   thawing
	p      peer.ID
}

func newOperatorTest(t *testing.T, o Operating) *operatorTest {
	t.Helper()
	ot := &operatorTest{x: thawing{newFake(realID(t, 1))}, y: thawing{newFake(realID(t, 2))}, p: realID(t, 11)}
	cfg := Config{Listener: newIdleListener(), Replication: 2, Operating: o, Logger: slog.New(slog.DiscardHandler), ReadToken: admin.ReadTokenFile}
	if o.PoolFile == "" {
		for _, name := range []string{"x", "y", "z"} {
			cfg.Members = append(cfg.Members, admin.PoolMember{Find: url("find", name), Ingest: url("ingest", name), Admin: url("admin", name)})
		}
	}
	fakes := map[string]pool.Client{url("admin", "x"): ot.x, url("admin", "y"): ot.y}
	var err error
	ot.Assigner, err = open(cfg, dependencies{connect: func(m admin.PoolMember, _ string) (pool.Client, error) {
		if f := fakes[m.Admin]; f != nil {
			return f, nil
		}
		return newFake("Z"), nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ot.Close)
	recordPoll(ot.pool, url("admin", "x"), pool.PlainFacts(admin.Status{ID: ot.x.id}, []admin.Assignment{{Publisher: ot.p}}), nil, time.Now())
	recordPoll(ot.pool, url("admin", "y"), pool.PlainFacts(admin.Status{ID: ot.y.id}, nil), nil, time.Now())
	srv := httptest.NewServer(ot.operatorHandler())
	t.Cleanup(srv.Close)
	if ot.client, err = NewClient(srv.URL, srv.Client(), o.Access.Token); err != nil {
		t.Fatal(err)
	}
	return ot
}

// hosts returns the host names of the pool's members.
func (ot *operatorTest) hosts() string {
	all, _, _ := ot.members(time.Now())
	var hosts []string
	for _, m := range all {
		hosts = append(hosts, strings.TrimPrefix(members.AdminHost(m.Admin), "admin."))
	}
	return strings.Join(hosts, " ")
}

// TestOperatorIntentsAreStored checks that each intent is accepted over HTTP, stored in the file, and recorded as an event.
func TestOperatorIntentsAreStored(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	ot := newOperatorTest(t, Operating{IntentsFile: file})
	ctx, c := t.Context(), ot.client
	x, y := ot.x.id.String(), ot.y.id.String()
	why := intents.Wish{By: "root", Reason: "disk is dying"}
	for _, step := range []struct {
		name string
		do   func() (control.Done, error)
		says string // expected substring of the response
	}{
		{"drain", func() (control.Done, error) { return c.Drain(ctx, x, why) }, "indexer " + x + " hands off its 1 publisher"},
		{"drain by URL", func() (control.Done, error) { return c.Drain(ctx, url("admin", "y"), why) }, "indexer " + y},
		{"undrain", func() (control.Done, error) { return c.Undrain(ctx, y, why) }, "accepts publishers again"},
		{"replication", func() (control.Done, error) { return c.SetReplication(ctx, ot.p, 3, why) }, "3 replicas"},
		{"move", func() (control.Done, error) { return c.Move(ctx, ot.p, x, y, why) }, "moves from " + x + " to " + y},
		{"deny all", func() (control.Done, error) { return c.SetAllowed(ctx, "", false, why) }, "all publishers are refused"},
		{"allow one", func() (control.Done, error) { return c.SetAllowed(ctx, ot.p, true, why) }, "are accepted"},
		{"no rebalance", func() (control.Done, error) { return c.SetRebalance(ctx, false, why) }, "no longer moved"},
		{"add", func() (control.Done, error) { return c.Add(ctx, poolLine(t, "find=h:1 ingest=h:2 admin=h:3"), why) }, "added to the pool: find=http://h:1"},
		{"remove", func() (control.Done, error) { return c.Remove(ctx, y, false, why) }, y + " at http://admin.y is removed"},
	} {
		done, err := step.do()
		if err != nil || !strings.Contains(done.Text, step.says) || done.Note != "" {
			t.Errorf("%s: %+v, %v", step.name, done, err)
		}
	}
	if got := ot.hosts(); got != "x z h" {
		t.Errorf("pool %q, want x z h", got)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	again := newOperatorTest(t, Operating{IntentsFile: file})
	for _, want := range []string{
		"add find=http://h:1", "remove admin=http://admin.y indexer=" + y, "drain " + x + " since=", `by="root" reason="disk is dying"`,
		"replication " + ot.p.String() + " 3", "pin " + ot.p.String() + " " + y, "policy deny\nexcept " + ot.p.String(), "rebalance off",
	} {
		if !strings.Contains(string(b), want) {
			t.Errorf("no %q in\n%s", want, b)
		}
	}
	asked, err := c.Intents(ctx)
	if diff := cmp.Diff(again.intents.Current().Intents, asked.Intents, cmpopts.EquateEmpty()); err != nil || !asked.Kept || diff != "" {
		t.Errorf("%v, kept %v; other requests than in the file:\n%s", err, asked.Kept, diff)
	}
	page, err := c.Events(ctx, events.Query{Indexer: ot.x.id, Publisher: ot.p})
	if err != nil || len(page.Events) != 1 || page.Events[0].Kind != control.EventOperator || !strings.Contains(page.Events[0].Text, "(root: disk is dying)") {
		t.Errorf("events of the move: %+v, %v", page, err)
	}
	if got := again.hosts(); got != "x z h" {
		t.Errorf("pool %q after a restart, want x z h", got)
	}
}

func TestOperatorIsWarnedWithoutIntentsFile(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	done, err := ot.client.SetRebalance(t.Context(), false, intents.Wish{})
	if err != nil || done.Note != control.NotKept || !ot.intents.Current().NoRebalance {
		t.Errorf("%+v, %v", done, err)
	}
	if page, err := ot.client.Intents(t.Context()); err != nil || page.Kept {
		t.Errorf("%+v, %v", page, err)
	}
}

func TestOperatorFreezesNamedIndexer(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	if done, err := ot.client.Freeze(t.Context(), ot.x.id.String(), intents.Wish{}); err != nil || !ot.x.frozen || ot.y.frozen || done.Note != "" {
		t.Errorf("%+v, %v", done, err)
	}
	if _, err := ot.client.Unfreeze(t.Context(), url("admin", "x")+"/", intents.Wish{}); err != nil || ot.x.frozen {
		t.Errorf("unfreeze: %v", err)
	}
	_, err := ot.client.Unfreeze(t.Context(), url("admin", "z"), intents.Wish{})
	if !errors.Is(err, admin.ErrNotSupported) {
		t.Errorf("an indexer that cannot: %v", err)
	}
	page, err := ot.client.Events(t.Context(), events.Query{Limit: 1})
	if err != nil || len(page.Events) != 1 || page.Events[0].Error == "" {
		t.Errorf("the failure is no event: %+v, %v", page, err)
	}
}

// TestRemovalIsRefusedWhereItWouldDoHarm checks that a running indexer with the only replica of a publisher cannot be removed. It also
// checks that a dry run changes nothing.
func TestRemovalIsRefusedWhereItWouldDoHarm(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	for _, dry := range []bool{true, false} {
		if _, err := ot.client.Remove(t.Context(), ot.x.id.String(), dry, intents.Wish{}); !errors.Is(err, admin.ErrRefused) || !strings.Contains(err.Error(), "drain it first") {
			t.Errorf("dry %v: %v", dry, err)
		}
	}
	if done, err := ot.client.Remove(t.Context(), ot.y.id.String(), true, intents.Wish{}); err != nil || !done.DryRun || ot.hosts() != "x y z" || len(ot.intents.Current().Removed) > 0 {
		t.Errorf("%+v, %v, pool %s", done, err, ot.hosts())
	}
	recordPoll(ot.pool, url("admin", "x"), nil, admin.ErrUnavailable, time.Now().Add(-time.Hour)) // down for longer than the grace period
	if done, err := ot.client.Remove(t.Context(), ot.x.id.String(), false, intents.Wish{}); err != nil || !strings.Contains(done.Note, "content of 1 publisher is only on a removed indexer") || !strings.HasPrefix(ot.hosts(), "y z "+strings.ToLower(ot.x.id.String())) {
		t.Errorf("one that is lost: %+v, %v, pool %s", done, err, ot.hosts())
	}
}

// TestRemovalOfAnIndexerThatRunsDoesNotCallItDown removes a running indexer whose content other indexers also have. The response must
// not describe the indexer as down.
func TestRemovalOfAnIndexerThatRunsDoesNotCallItDown(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	read := func(itemsOfOthers string) {
		for host, id := range map[string]peer.ID{"x": ot.x.id, "y": ot.y.id, "z": realID(t, 3)} {
			f, items := &pool.Facts{ID: id}, itemsOfOthers
			if host == "x" {
				items = "+"
			}
			f.SetRoles([]admin.PublisherRole{roletest.WithSegments(ot.p, admin.RoleOwner, items)})
			recordPoll(ot.pool, url("admin", host), f, nil, time.Now())
		}
	}
	read("-")
	if done, err := ot.client.Remove(t.Context(), ot.x.id.String(), true, intents.Wish{}); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("the others lack its content: %+v, %v", done, err)
	}
	read("+")
	done, err := ot.client.Remove(t.Context(), ot.x.id.String(), true, intents.Wish{})
	if err != nil || done.Note != "other indexers take over its 1 publisher" {
		t.Errorf("%+v, %v", done, err)
	}
	if _, err := ot.client.Drain(t.Context(), ot.x.id.String(), intents.Wish{}); err != nil {
		t.Fatal(err)
	}
	if done, err := ot.client.Remove(t.Context(), ot.x.id.String(), true, intents.Wish{}); !errors.Is(err, admin.ErrRefused) || !strings.Contains(err.Error(), "it still has 1 publisher") {
		t.Errorf("before its drain is over: %+v, %v", done, err)
	}
}

// TestOperatorAddsAndRemovesDNSName checks that an operator can add and remove a DNS name.
func TestOperatorAddsAndRemovesDNSName(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	l := poolLine(t, "dns=p.example find-port=1 ingest-port=2 admin-port=3")
	if _, err := ot.client.Add(t.Context(), l, intents.Wish{}); err != nil {
		t.Fatal(err)
	}
	if ot.controller.Roster.Absent(time.Now(), time.Minute) != 1 {
		t.Error("the name is not waited for")
	}
	if _, err := ot.client.Remove(t.Context(), "p.example", false, intents.Wish{}); err != nil || len(ot.intents.Current().Added) > 0 {
		t.Errorf("%v, %v", ot.intents.Current().Added, err)
	}
}

func TestOperatorBadRequestsAreRejected(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secret, strings.Repeat("s", 40))
	pool := filepath.Join(dir, "pool")
	writeFile(t, pool, "find=find.x ingest=ingest.x admin=admin.x\nfind=find.y ingest=ingest.y admin=admin.y\nfind=find.z ingest=ingest.z admin=admin.z\n")
	ot := newOperatorTest(t, Operating{PoolFile: pool})
	x, p := ot.x.id.String(), ot.p.String()
	for _, test := range []struct {
		method, path, body string
		status             int
	}{
		{http.MethodPost, control.MembersPath, "", 400},
		{http.MethodPost, control.MembersPath, "find=a:1", 400},
		{http.MethodPost, control.MembersPath, "find=a:1 ingest=a:2 admin=a:3\nfind=b:1 ingest=b:2 admin=b:3", 400},
		{http.MethodPost, control.MembersPath, strings.Repeat("x", intents.MaxLine+1), 400},
		{http.MethodPost, control.MembersPath, "find=a:1 ingest=a:2 admin=admin.x", 409},
		{http.MethodPost, control.MembersPath, "find=u:p@a:1 ingest=a:2 admin=a:3", 400},
		{http.MethodPost, control.MembersPath, "find=a:1 ingest=a:2 admin=a:3 token-file=" + secret, 403},
		{http.MethodPost, control.MembersPath, "find=a:1 ingest=a:2 admin=a:3 token-file=pool", 403},
		{http.MethodPost, control.MembersPath, "find=a:1 ingest=a:2 admin=a:3 token-file=" + dir + "/../" + filepath.Base(filepath.Dir(secret)) + "/secret", 403},
		{http.MethodPost, control.MembersPath, "find=a:1 ingest=a:2 admin=a:3 token-file=" + filepath.Join(dir, "none"), 400},
		{http.MethodDelete, control.MembersPath + "?indexer=nobody", "", 404},
		{http.MethodDelete, control.MembersPath, "", 400},
		{http.MethodDelete, control.MembersPath + "?dry-run=perhaps&indexer=" + x, "", 400},
		{http.MethodPut, control.DrainPath, "", 400},
		{http.MethodPut, control.DrainPath + "?indexer=http://admin.z", "", 502},
		{http.MethodDelete, control.DrainPath + "?indexer=" + x, "", 404},
		{http.MethodPut, control.FreezePath + "?indexer=" + p, "", 404},
		{http.MethodPut, control.ReplicationPath + "?publisher=" + p, "", 400},
		{http.MethodPut, control.ReplicationPath + "?publisher=nobody&copies=1", "", 400},
		{http.MethodPut, control.ReplicationPath + "?copies=1000&publisher=" + p, "", 400},
		{http.MethodPut, control.ReplicationPath + "?dry-run=true&copies=1000&publisher=" + p, "", 400},
		{http.MethodPut, control.ReplicationPath + "?dry-run=true&copies=3&publisher=" + p, "", 200},
		{http.MethodPut, control.PinPath + "?publisher=" + p + "&indexer=nobody", "", 404},
		{http.MethodPut, control.PinPath + "?publisher=" + p + "&from=" + x, "", 400},
		{http.MethodPut, control.PinPath + "?publisher=" + p + "&from=" + x + "&indexer=" + x, "", 400},
		{http.MethodPut, control.PinPath + "?publisher=" + p + "&from=" + ot.y.id.String() + "&indexer=" + x, "", 404},
		{http.MethodPut, control.PolicyPath, "", 400},
		{http.MethodPut, control.PolicyPath + "?allow=all&deny=all", "", 400},
		{http.MethodPut, control.PolicyPath + "?deny=nobody", "", 400},
		{http.MethodPut, control.RebalancePath, "", 400},
		{http.MethodPost, control.RebalancePath + "?on=true", "", 405},
		{http.MethodGet, EventsPath + "?since=-1", "", 400},
		{http.MethodGet, EventsPath + "?publisher=nobody", "", 400},
		{http.MethodGet, control.MembersPath, "", 405},
		{http.MethodPut, "/announce", "", 404},
	} {
		w := httptest.NewRecorder()
		r := ownertest.NewRequest(test.method, "http://127.0.0.1"+test.path, strings.NewReader(test.body))
		ot.operatorHandler().ServeHTTP(w, r)
		if w.Code != test.status {
			t.Errorf("%s %s %.60s: %d %s, want %d", test.method, test.path, test.body, w.Code, w.Body, test.status)
		}
	}
	if diff := cmp.Diff(intents.Intents{}, ot.intents.Current().Intents, cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("something was requested:\n%s", diff)
	}
	if ot.hosts() != "x y z" {
		t.Errorf("pool %s", ot.hosts())
	}
}

// TestOperatorAPIIsGuarded checks that the operator's API requires the token if one is set. If none is set, the API must reject requests
// whose Host header names another host. The public listener must not serve the API.
func TestOperatorAPIIsGuarded(t *testing.T) {
	ot := newOperatorTest(t, Operating{Access: admin.Access{Token: "a token of some length"}})
	if _, err := ot.client.Intents(t.Context()); err != nil {
		t.Errorf("with the token: %v", err)
	}
	stranger, err := NewClient(ot.client.String(), ot.client.server.HTTP, "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stranger.Drain(t.Context(), ot.x.id.String(), intents.Wish{}); !errors.Is(err, admin.ErrUnauthorized) {
		t.Errorf("without the token: %v", err)
	}
	open := newOperatorTest(t, Operating{})
	r := ownertest.NewRequest(http.MethodPut, "http://evil.example"+control.RebalancePath+"?on=false", nil)
	w := httptest.NewRecorder()
	if open.operatorHandler().ServeHTTP(w, r); w.Code != http.StatusForbidden {
		t.Errorf("from elsewhere: %d", w.Code)
	}
	r = ownertest.NewRequest(http.MethodPut, "http://127.0.0.1"+control.RebalancePath+"?on=false", nil)
	w = httptest.NewRecorder()
	if open.handler().ServeHTTP(w, r); w.Code != http.StatusNotFound {
		t.Errorf("at the public listener: %d", w.Code)
	}
	var status *api.StatusError
	if _, err := open.client.Remove(t.Context(), "nobody", false, intents.Wish{}); !errors.As(err, &status) || !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("the client's error: %v", err)
	}
}

// TestMoveKeepsRestartingOwner moves one replica of a publisher while the owner of the other replica is restarting. A move pins the
// publisher to a list of indexers. That list must include the restarting owner, or the publisher would permanently lose a replica.
func TestMoveKeepsRestartingOwner(t *testing.T) {
	ot, now := newOperatorTest(t, Operating{}), time.Now()
	z := &pool.Facts{ID: realID(t, 3), Frozen: true, HeldUntil: now.Add(time.Minute), Node: admin.NodeStatus{FrozenBy: admin.FrozenByMaintenance}}
	z.SetRoles([]admin.PublisherRole{{Publisher: ot.p, Role: admin.RoleOwner}})
	recordPoll(ot.pool, url("admin", "z"), z, nil, now)
	if _, err := ot.client.Move(t.Context(), ot.p, ot.x.id.String(), ot.y.id.String(), intents.Wish{}); err != nil {
		t.Fatal(err)
	}
	if to := ot.intents.Current().PinnedTo(ot.p); len(to) != 2 || !slices.Contains(to, ot.y.id) || !slices.Contains(to, z.ID) {
		t.Errorf("the publisher is bound to %v, want %s and %s", to, ot.y.id, z.ID)
	}
}
