package frontend

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/members"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// TestMembershipQueriesNewMemberBeforeRelease checks that the frontend promptly starts to query an indexer that joins the pool. This
// matters because another indexer may delete its replica only six seconds after the new one has copied the content. The test also checks
// that the frontend reports its own port when it polls the assigner.
func TestMembershipQueriesNewMemberBeforeRelease(t *testing.T) {
	members := make(chan string, 1)
	members <- `{"Members":[{"Find":"http://127.0.0.1:1"}]}`
	reports := make(chan string, 100)
	asn := httptest.NewServer(protocol.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if report := r.Header.Get(checkin.Header); report != "" {
			reports <- report
		}
		now := <-members
		members <- now
		fmt.Fprint(w, now)
	})))
	defer asn.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f, err := Open(t.Context(), Config{Listener: ln, Assigner: asn.URL})
	if err != nil {
		t.Fatal(err)
	}
	if n := len(f.asked.Load().indexers); n != 1 {
		t.Fatalf("%d indexers at the start, want 1", n)
	}
	<-members
	members <- `{"Members":[{"Find":"http://127.0.0.1:1"},{"Find":"http://127.0.0.1:2"}]}`
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- f.Run(ctx) }()
	for end := time.Now().Add(frontendPollInterval / 2); len(f.asked.Load().indexers) < 2; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the new indexer is not asked until the pool is read again")
		}
	}
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	if got := <-reports; !strings.HasPrefix(got, port+" ") {
		t.Errorf("it reported %q, want %q", got, port)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// emptyPool is an HTTP transport that simulates an assigner and empty indexers. Every request to the assigner gets the value of the field
// "assigner" as its response body.
type emptyPool struct {
	find.Finder
	assigner string
}

func (*emptyPool) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(func(find.ProviderResult, error) bool) {}
}

func (p *emptyPool) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch r.URL.Host {
	case "assigner":
		fmt.Fprint(w, p.assigner)
	case "a", "b", "10.0.0.1:80":
		find.NewHandler(p, find.Config{}).ServeHTTP(w, r)
	default:
		return nil, errors.New("no such host")
	}
	return w.Result(), nil
}

// TestMembershipIncompleteMakesMissesInconclusive covers an assigner that marks its member list as incomplete, as it does after losing
// its disk. The frontend must keep querying the members that it already knew. Once the last complete list is older than failoverGrace,
// every miss must be inconclusive.
func TestMembershipIncompleteMakesMissesInconclusive(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	pool := &emptyPool{assigner: `{"Members":[{"Find":"http://a"},{"Find":"http://b"}]}`}
	f, err := open(t.Context(), Config{Listener: ln, Assigner: "http://assigner"}, &http.Client{Transport: pool})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		says   string
		asked  []string
		absent bool
	}{
		{`{"Members":[{"Find":"http://a"},{"Find":"http://b"}]}`, []string{"http://a", "http://b"}, true},
		{`{"Members":[{"Find":"http://a"}],"Incomplete":true}`, []string{"http://a", "http://b"}, true},
		{`{"Members":[{"Find":"http://a"}],"Incomplete":true}`, []string{"http://a", "http://b", incompleteMark}, false},
		{`{"Members":[{"Find":"http://a"},{"Find":"http://c"}],"Incomplete":true}`, []string{"http://a", "http://c", "http://b", incompleteMark}, false},
		{`{"Members":[{"Find":"http://a"}]}`, []string{"http://a"}, true},
	} {
		pool.assigner = c.says
		if !c.absent {
			f.completeAt = f.completeAt.Add(-failoverGrace)
		}
		f.assigners.configured[0].pollPool(t.Context(), "")
		f.useAssigners()
		f.setIndexers(f.members())
		if got := describeList(*f.asked.Load()); !slices.Equal(got, c.asked) {
			t.Errorf("%s: it asks %v, want %v", c.says, got, c.asked)
		}
		var missing *find.PartialError
		for _, err := range f.finder.Find(t.Context(), []byte{0x12, 1, 1}) {
			if err != nil && !errors.As(err, &missing) {
				t.Fatal(err)
			}
		}
		if (missing == nil) != c.absent {
			t.Errorf("%s: a key that no indexer has: %v", c.says, missing)
		}
	}
}

// pods is a fake DNS resolver that returns addrs for every name.
type pods struct {
	members.Resolver
	addrs []netip.Addr
}

func (p *pods) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	return p.addrs, nil
}

// TestMembershipHandlesReusedPodAddress starts with pods at 10.0.0.1 and 10.0.0.2. The first pod disappears, and the second restarts at
// the first one's address. Misses must be inconclusive, even without an assigner, because the missing pod may have the content.
func TestMembershipHandlesReusedPodAddress(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	f, err := open(t.Context(), Config{Listener: ln, Members: []admin.PoolMember{{Find: "http://a"}}}, &http.Client{Transport: new(emptyPool)})
	if err != nil {
		t.Fatal(err)
	}
	if f.lines, err = admin.ParsePoolLines(strings.NewReader("dns=p find-port=80 ingest-port=81 admin-port=82")); err != nil {
		t.Fatal(err)
	}
	first, second := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	for _, addrs := range [][]netip.Addr{{first, second}, {first}} {
		f.names.Ask = &pods{addrs: addrs}
		f.names.LookUp(t.Context(), f.lines)
		f.setIndexers(f.members())
		var missing *find.PartialError
		for _, err := range f.finder.Find(t.Context(), []byte{0x12, 1, 1}) {
			errors.As(err, &missing)
		}
		if missing == nil {
			t.Errorf("DNS has %v, and a key that only a pod has which is gone is called absent", addrs)
		}
	}
}

// TestMembershipDropsRemovedAddressPromptly covers a pod that is removed by scaling down. The frontend must stop querying the pod
// before its 30-second maintenance hold ends, but only if the assigner confirms that the pod is no longer a member.
func TestMembershipDropsRemovedAddressPromptly(t *testing.T) {
	for _, c := range []struct {
		name, assigner string
		wantQueried    bool
	}{
		{"removed", `{"Members":[{"Find":"http://10.0.0.1:80"}]}`, false},
		{"still a member", `{"Members":[{"Find":"http://10.0.0.1:80"},{"Find":"http://10.0.0.2:80"}]}`, true},
		{"incomplete list", `{"Members":[{"Find":"http://10.0.0.1:80"}],"Incomplete":true}`, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, err := open(t.Context(), Config{Assigner: "http://assigner"}, &http.Client{Transport: &emptyPool{assigner: c.assigner}})
				if err != nil {
					t.Fatal(err)
				}
				f.lines, err = admin.ParsePoolLines(strings.NewReader("dns=p find-port=80 ingest-port=81 admin-port=82"))
				if err != nil {
					t.Fatal(err)
				}
				dns := &pods{addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")}}
				f.names.Ask = dns
				f.names.LookUp(t.Context(), f.lines)
				dns.addrs = dns.addrs[:1]
				for range 5 {
					time.Sleep(filePollInterval)
					f.assigners.configured[0].pollPool(t.Context(), "")
					f.useAssigners()
					f.names.LookUp(t.Context(), f.lines)
				}
				queried := f.members().has("http://10.0.0.2:80")
				if queried != c.wantQueried {
					t.Errorf("the address is queried after 10 s: %v, want %v", queried, c.wantQueried)
				}
			})
		})
	}
}

// noLookups is an HTTP transport that responds to every request with 404, like a server that is not an indexer.
type noLookups struct{}

func (noLookups) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	http.NotFound(w, r)
	return w.Result(), nil
}

func TestPoolFileErrorNamesAllInvalidURLs(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	f, err := open(t.Context(), Config{Listener: ln, Members: []admin.PoolMember{{Find: "http://a"}}}, &http.Client{Transport: noLookups{}})
	if err != nil {
		t.Fatal(err)
	}
	lines, err := admin.ParsePoolLines(strings.NewReader("find=http://b ingest=http://b:1 admin=http://b:2\nfind=http://c ingest=http://c:1 admin=http://c:2"))
	if err != nil {
		t.Fatal(err)
	}
	if err := f.applyPoolFile(t.Context(), lines); err == nil || !strings.Contains(err.Error(), "http://b:") || !strings.Contains(err.Error(), "http://c:") {
		t.Errorf("got %v", err)
	}
}
