package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// fakeRoles returns fixed results, and records the last call and its arguments.
type fakeRoles struct {
	err     error
	call    string
	asked   []peer.ID
	orders  []roleops.Order
	roles   Roles
	covered Coverage
	poolMap PoolMap
}

func (f *fakeRoles) outcomes(call string, ids []peer.ID) ([]Outcome, error) {
	f.call, f.asked = call, ids
	out := make([]Outcome, len(ids))
	for i, id := range ids {
		out[i] = Outcome{Publisher: id, Error: "so"}
	}
	return out, f.err
}

func (f *fakeRoles) Roles(_ context.Context, version string) (*Roles, error) {
	f.call = "roles"
	if version == f.roles.Version {
		return nil, f.err
	}
	return &f.roles, f.err
}

func (f *fakeRoles) SetOrders(_ context.Context, orders []roleops.Order) error {
	f.call, f.orders = "orders", orders
	return f.err
}

func (f *fakeRoles) Forget(_ context.Context, requests []roleops.Forget) ([]Outcome, error) {
	ids := make([]peer.ID, len(requests))
	for i, r := range requests {
		ids[i] = r.Publisher
	}
	return f.outcomes("forget", ids)
}

func (f *fakeRoles) UseOwnShare(_ context.Context, ids []peer.ID) ([]Outcome, error) {
	return f.outcomes("own share", ids)
}

func (f *fakeRoles) Open(_ context.Context, ids []peer.ID) ([]Outcome, error) {
	return f.outcomes("open", ids)
}

func (f *fakeRoles) AnnounceRelease(_ context.Context, ids []peer.ID) ([]Outcome, error) {
	return f.outcomes("releasing", ids)
}

func (f *fakeRoles) Release(_ context.Context, ids []peer.ID) ([]Outcome, error) {
	return f.outcomes("release", ids)
}

func (f *fakeRoles) Coverage(context.Context) (Coverage, error) {
	f.call = "coverage"
	return f.covered, f.err
}

func (f *fakeRoles) PoolMap(context.Context) (PoolMap, error) {
	f.call = "poolmap"
	return f.poolMap, f.err
}

func (f *fakeRoles) SetPoolMap(_ context.Context, m PoolMap) error {
	f.call, f.poolMap = "set poolmap", m
	return f.err
}

func testRoles() *fakeRoles {
	log := &Log{Report: segment.Report{Role: segment.Owner}, Replaces: []peer.ID{frozen}}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	return &fakeRoles{
		roles: Roles{Version: "7 of 9", Publishers: []PublisherRole{{
			Publisher: publisher, Role: RoleOwner, Since: at, Continued: frozen, Log: log, Mark: "m", Height: 5,
			Pending: 1, Gaps: 2, MultihashesPerSecond: 1.5, Multihashes: 9, LastError: "e",
		}}},
		orders: []roleops.Order{{Publisher: publisher, Others: []peer.ID{frozen}, Disown: true}},
		covered: Coverage{ID: frozen, Version: "7", AsOf: at, Frozen: true, Publishers: []CoveredPublisher{{
			Publisher: publisher, Role: RoleHolder, Log: log, Mark: "m", Hidden: true,
		}}},
		poolMap: PoolMap{Version: 3, Time: at, Assigner: frozen, Members: []MappedMember{{
			ID: frozen, Admin: "http://x", Frozen: true, Publishers: []MappedPublisher{{Publisher: publisher, Role: RoleOwner, Log: log}},
		}}},
	}
}

// everyRoleCall returns a map with one function for each RoleKeeper method. Each function calls its method on k. Its key is the name under
// which fakeRoles records that call.
func everyRoleCall(ctx context.Context, k RoleKeeper) map[string]func() error {
	ids := []peer.ID{publisher}
	return map[string]func() error{
		"roles":       func() error { _, err := k.Roles(ctx, ""); return err },
		"orders":      func() error { return k.SetOrders(ctx, nil) },
		"forget":      func() error { _, err := k.Forget(ctx, []roleops.Forget{{Publisher: publisher}}); return err },
		"own share":   func() error { _, err := k.UseOwnShare(ctx, ids); return err },
		"open":        func() error { _, err := k.Open(ctx, ids); return err },
		"releasing":   func() error { _, err := k.AnnounceRelease(ctx, ids); return err },
		"release":     func() error { _, err := k.Release(ctx, ids); return err },
		"coverage":    func() error { _, err := k.Coverage(ctx); return err },
		"poolmap":     func() error { _, err := k.PoolMap(ctx); return err },
		"set poolmap": func() error { return k.SetPoolMap(ctx, PoolMap{Version: 1}) },
	}
}

// TestRolesAreTheSameLocallyAndRemotely checks that calls, results and kinds of errors are preserved over HTTP.
func TestRolesAreTheSameLocallyAndRemotely(t *testing.T) {
	f, want := testRoles(), testRoles()
	client := dial(t, &fake{}, HandlerConfig{Roles: f}, "")
	roles, err := client.Roles(t.Context(), "6 of 9")
	if diff := cmp.Diff(&want.roles, roles); diff != "" || err != nil {
		t.Errorf("roles: %v (-want +got):\n%s", err, diff)
	}
	if roles, err := client.Roles(t.Context(), "7 of 9"); roles != nil || err != nil {
		t.Errorf("roles of the same version: %v, %v; want nothing", roles, err)
	}
	f.orders = nil
	err = client.SetOrders(t.Context(), want.orders)
	if diff := cmp.Diff(want.orders, f.orders); diff != "" || err != nil {
		t.Errorf("orders: %v (-want +got):\n%s", err, diff)
	}
	if out, err := client.Open(t.Context(), []peer.ID{publisher}); err != nil || out[0] != (Outcome{publisher, "so"}) {
		t.Errorf("open: got %v, %v; want the indexer's outcome", out, err)
	}
	cov, err := client.Coverage(t.Context())
	if diff := cmp.Diff(want.covered, cov); diff != "" || err != nil {
		t.Errorf("coverage: %v (-want +got):\n%s", err, diff)
	}
	if err := client.SetPoolMap(t.Context(), want.poolMap); err != nil {
		t.Error(err)
	}
	m, err := client.PoolMap(t.Context())
	if diff := cmp.Diff(want.poolMap, m); diff != "" || err != nil {
		t.Errorf("pool map: %v (-want +got):\n%s", err, diff)
	}
	for name, call := range everyRoleCall(t.Context(), client) {
		for _, kind := range []error{nil, ErrNotAssigner, ErrFrozen, ErrNotFound} {
			f.err = kind
			if err := call(); !errors.Is(err, kind) || f.call != name || errors.Is(err, ErrNotSupported) {
				t.Errorf("%s: called %s, %v; want %v", name, f.call, err, kind)
			}
		}
	}
}

// TestRolesAreUnsupportedByForeignIndexer calls the RoleKeeper methods on an indexer that does not implement them. The indexer's 404 must
// become ErrNotSupported, not ErrNotFound.
func TestRolesAreUnsupportedByForeignIndexer(t *testing.T) {
	foreign := httptest.NewServer(http.NotFoundHandler())
	defer foreign.Close()
	client, err := NewClient(foreign.URL, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	defer client.CloseIdleConnections()
	for _, c := range []*Client{client, dial(t, &fake{}, HandlerConfig{}, "")} {
		for name, call := range everyRoleCall(t.Context(), c) {
			if err := call(); !errors.Is(err, ErrNotSupported) || errors.Is(err, ErrNotFound) {
				t.Errorf("%s: %v, want ErrNotSupported", name, err)
			}
		}
	}
}

// TestBatchesAreBounded checks that a batch request is rejected, with an error that gives the reason, if it is too large or too expensive
// to decode. The largest valid request must still be accepted.
func TestBatchesAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	f := testRoles()
	h := NewHandler(&fake{}, HandlerConfig{Roles: f, Insecure: true})
	post := func(path string, body []byte) (int, string) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body)))
		return w.Code, w.Body.String()
	}
	many := make([]peer.ID, MaxBatch+1)
	for i := range many {
		many[i] = publisher
	}
	text := func(v any) []byte {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for _, path := range []string{openPath, releasePath, roleops.ReleasingPath, roleops.OwnSharePath} {
		if code, body := post(path, text(many)); code != 400 || !strings.Contains(body, "batch of 257 publishers, want at most 256") {
			t.Errorf("%s: %d %q", path, code, body)
		}
		if code, body := post(path, text(many[1:])); code != 200 {
			t.Errorf("%s: %d %q", path, code, body)
		}
		for _, hostile := range []string{"", "x", `["x"]`, `["1` + strings.Repeat("1", 1<<19) + `"]`, strings.Repeat(" ", maxRequestBody+1)} {
			if code, body := post(path, []byte(hostile)); code != 400 || len(body) > 200 {
				t.Errorf("%s %.20q: %d %q", path, hostile, code, body)
			}
		}
	}
	for path, method := range map[string]string{RolesPath: "POST", CoveragePath: "PUT", PoolMapPath: "POST", openPath: "GET"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, path, nil))
		if w.Code != http.StatusMethodNotAllowed {
			t.Errorf("%s %s: %d, want 405", method, path, w.Code)
		}
	}
}

// TestCoverageIsServedAlone tests NewCoverageHandler, which serves an indexer's coverage report on a public listener without the rest of
// the admin API.
func TestCoverageIsServedAlone(t *testing.T) {
	f := testRoles()
	h := NewCoverageHandler(f, HandlerConfig{})
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, CoveragePath, nil))
	var got Coverage
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != 200 || cmp.Diff(f.covered, got) != "" {
		t.Errorf("%d %v %v", w.Code, err, got)
	}
	f.err = fmt.Errorf("%w: no roles", ErrNotAssigner)
	w = httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, CoveragePath, nil))
	if w.Code != http.StatusServiceUnavailable {
		t.Errorf("%d of a node without roles, want 503", w.Code)
	}
}
