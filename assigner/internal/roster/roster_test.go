package roster

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/cluster/members"
)

// fakeDNS is an in-memory resolver. Lookups fail for a name without addresses, and block until ctx is done for a name in hangs.
type fakeDNS struct {
	members.Resolver // never called, because no pool line in these tests uses srv=

	mu    sync.Mutex
	addrs map[string][]netip.Addr
	hangs map[string]bool
}

func (f *fakeDNS) set(name string, addrs ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.addrs == nil {
		f.addrs, f.hangs = make(map[string][]netip.Addr), make(map[string]bool)
	}
	f.addrs[name] = nil
	for _, a := range addrs {
		f.addrs[name] = append(f.addrs[name], netip.MustParseAddr(a))
	}
}

func (f *fakeDNS) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	f.mu.Lock()
	addrs, hangs := f.addrs[host], f.hangs[host]
	f.mu.Unlock()
	if hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if len(addrs) == 0 {
		return nil, errors.New("no such host")
	}
	return addrs, nil
}

func poolLines(t *testing.T, text string) []admin.PoolLine {
	t.Helper()
	lines, err := admin.ParsePoolLines(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

// rosterTest wraps a Roster that stores its member list in a slice, instead of applying it to a real pool.
type rosterTest struct {
	*Roster
	dns      *fakeDNS
	requests *intents.Store

	mu      sync.Mutex
	news    []string
	pool    []admin.PoolMember
	applied int
	ids     map[string]peer.ID // IDs of the members that have responded, by admin URL
	refuse  error
}

func newRosterTest(t *testing.T, file string, added ...admin.PoolLine) *rosterTest {
	t.Helper()
	return openRosterTest(t, file, added, nil)
}

func openRosterTest(t *testing.T, file string, added, given []admin.PoolLine) *rosterTest {
	t.Helper()
	rt := &rosterTest{dns: new(fakeDNS), ids: make(map[string]peer.ID)}
	var err error
	if rt.requests, err = intents.Open(""); err != nil {
		t.Fatal(err)
	}
	for _, l := range added {
		rt.request(t, func(in *intents.Requests) error { return in.Add(l) })
	}
	note := func(text string, _ error) {
		rt.mu.Lock()
		defer rt.mu.Unlock()
		rt.news = append(rt.news, text)
	}
	rt.Roster, err = Open(t.Context(), Config{
		File: file, Ask: rt.dns, Requests: rt.requests, Logger: slog.New(slog.DiscardHandler),
		NoteFile: note, NoteName: note, Failures: prometheus.NewCounter(prometheus.CounterOpts{}),
		Apply: func(members []admin.PoolMember) error {
			rt.mu.Lock()
			defer rt.mu.Unlock()
			if rt.refuse != nil {
				return rt.refuse
			}
			rt.pool = members
			rt.applied++
			return nil
		},
		Known: func(adminURL string) (peer.ID, bool) {
			rt.mu.Lock()
			defer rt.mu.Unlock()
			return rt.ids[adminURL], false
		},
		Left: func(adminURL string) bool {
			rt.mu.Lock()
			defer rt.mu.Unlock()
			return rt.ids[adminURL] == "drained"
		},
	}, given)
	if err != nil {
		t.Fatal(err)
	}
	return rt
}

// request changes the operator's intents.
func (rt *rosterTest) request(t *testing.T, change func(*intents.Requests) error) {
	t.Helper()
	if err := rt.requests.Change(change); err != nil {
		t.Fatal(err)
	}
}

// start runs the roster until stop is called.
func (rt *rosterTest) start(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := rt.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	return func() { cancel(); wg.Wait() }
}

// after waits for d, and returns the hosts of the pool's members.
func (rt *rosterTest) after(d time.Duration) string {
	time.Sleep(d) // virtual time
	synctest.Wait()
	rt.mu.Lock()
	defer rt.mu.Unlock()
	var hosts []string
	for _, m := range rt.pool {
		hosts = append(hosts, members.AdminHost(m.Admin))
	}
	return strings.Join(hosts, " ")
}

func (rt *rosterTest) read(host string, id peer.ID) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	rt.ids["http://"+host+":3"] = id
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

const (
	nameLine = "dns=p find-port=1 ingest-port=2 admin-port=3\n"
	urlLine  = "find=h:1 ingest=h:2 admin=h:3\n"
)

// expect fails the test if the pool differs from want.
func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: pool %q, want %q", what, got, want)
	}
}

// TestRosterFollowsDNS checks that new addresses in DNS join the pool, and that addresses which disappear from DNS remain members. A
// lookup that fails or hangs must change nothing.
func TestRosterFollowsDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := newRosterTest(t, "")
		rt.dns.set("p", "10.0.0.1")
		if err := rt.SetLines(poolLines(t, nameLine+urlLine)); err != nil {
			t.Fatal(err)
		}
		if rt.Absent(time.Now(), time.Minute) != 1 || rt.Absent(time.Now().Add(2*time.Minute), time.Minute) != 0 {
			t.Error("a name without an answer is to be waited for, for a time")
		}
		defer rt.start(t)()
		expect(t, "at first", rt.after(3*time.Second), "10.0.0.1 h")
		if n := rt.Absent(time.Now(), time.Minute); n != 0 {
			t.Errorf("%d names waited for", n)
		}
		rt.read("10.0.0.1", "X")

		rt.dns.set("p", "10.0.0.1", "10.0.0.2")
		expect(t, "one more", rt.after(members.LookUpEvery+fileCheckInterval), "10.0.0.1 10.0.0.2 h")
		rt.read("10.0.0.2", "Y")
		applied := rt.applied
		rt.dns.set("p", "10.0.0.2")
		expect(t, "one less", rt.after(members.LookUpEvery+fileCheckInterval), "10.0.0.1 10.0.0.2 h")
		rt.dns.set("p")
		expect(t, "none", rt.after(time.Minute), "10.0.0.1 10.0.0.2 h")
		rt.dns.mu.Lock()
		rt.dns.hangs["p"] = true
		rt.dns.mu.Unlock()
		expect(t, "no answer", rt.after(time.Minute), "10.0.0.1 10.0.0.2 h")
		if rt.applied != applied {
			t.Errorf("the same pool was applied %d times", rt.applied-applied)
		}
		rt.dns.mu.Lock()
		rt.dns.hangs["p"] = false
		rt.dns.mu.Unlock()
		rt.dns.set("p", "10.0.0.3", "10.0.0.1")
		expect(t, "back with another", rt.after(members.LookUpEvery+members.LookUpTimeout+fileCheckInterval), "10.0.0.1 10.0.0.2 10.0.0.3 h")
	})
}

// TestRosterDropsVanishedAddress checks that an address that has left DNS is dropped if it never responded, or if
// its indexer has moved or is drained.
func TestRosterDropsVanishedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := newRosterTest(t, "")
		rt.dns.set("p", "10.0.0.1", "10.0.0.2")
		if err := rt.SetLines(poolLines(t, nameLine)); err != nil {
			t.Fatal(err)
		}
		defer rt.start(t)()
		rt.after(3 * time.Second)
		rt.read("10.0.0.1", "X")
		rt.dns.set("p", "10.0.0.3")
		expect(t, "moved", rt.after(members.LookUpEvery+fileCheckInterval), "10.0.0.1 10.0.0.3")
		rt.read("10.0.0.1", "")
		rt.read("10.0.0.3", "X") // indexer X has moved from 10.0.0.1 to this address
		expect(t, "read elsewhere", rt.after(members.LookUpEvery+fileCheckInterval), "10.0.0.3")
		rt.read("10.0.0.3", "drained")
		expect(t, "drained", rt.after(members.LookUpEvery+fileCheckInterval), "10.0.0.3")
		rt.dns.set("p", "10.0.0.4")
		expect(t, "drained, and vanished", rt.after(members.LookUpEvery+fileCheckInterval), "10.0.0.4")
	})
}

// TestRosterFollowsPoolFile checks that a changed file is loaded without a signal, once it has stopped changing. An invalid file leaves
// the pool unchanged.
func TestRosterFollowsPoolFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "pool")
		writeFile(t, file, urlLine)
		rt := newRosterTest(t, file)
		defer rt.start(t)()
		second := strings.ReplaceAll(urlLine, "h:", "h2:")
		writeFile(t, file, urlLine+second)
		expect(t, "just written", rt.after(fileCheckInterval), "h")
		expect(t, "written", rt.after(fileCheckInterval), "h h2")

		writeFile(t, file, "find=h:1 inges")
		expect(t, "damaged", rt.after(time.Minute), "h h2")
		if why := rt.Stale(time.Now()); !strings.Contains(why, "line 1") || !strings.Contains(why, "inges") {
			t.Errorf("the condition says %q, want the line and what is wrong there", why)
		}
		writeFile(t, file, "# nobody")
		expect(t, "empty", rt.after(time.Minute), "h h2")
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		expect(t, "gone", rt.after(time.Minute), "h h2")
		if n := len(rt.news); n != 1+3 {
			t.Errorf("%d events, want one for the change and for each thing that was wrong: %q", n, rt.news)
		}
		writeFile(t, file, second)
		expect(t, "back", rt.after(2*fileCheckInterval), "h2")
		if why := rt.Stale(time.Now()); why != "" {
			t.Errorf("the condition stays: %s", why)
		}
	})
}

// TestRosterAcceptsEmptyFileWithAddedMembers checks that an empty pool file is valid if the pool has other members. If a file that
// listed members is emptied later, those members must stay in the pool.
func TestRosterAcceptsEmptyFileWithAddedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "pool")
		writeFile(t, file, "# none")
		rt := newRosterTest(t, file, poolLines(t, strings.ReplaceAll(urlLine, "h:", "h2:"))...)
		defer rt.start(t)()
		expect(t, "at first", rt.after(fileCheckInterval), "h2")
		if err := rt.Reload(); err != nil || rt.Stale(time.Now()) != "" {
			t.Errorf("read again: %v, %q", err, rt.Stale(time.Now()))
		}
		writeFile(t, file, urlLine)
		expect(t, "with a line", rt.after(2*fileCheckInterval), "h h2")
		writeFile(t, file, "# none")
		expect(t, "empty again", rt.after(2*fileCheckInterval), "h h2")
		if rt.Stale(time.Now()) == "" {
			t.Error("the assigner does not say that the file is not in force")
		}
	})
}

// TestRosterKeepsGivenMembersWhenFileChanges checks that members that are passed directly to the roster stay in the pool when the pool file
// changes.
func TestRosterKeepsGivenMembersWhenFileChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "pool")
		writeFile(t, file, urlLine)
		rt := openRosterTest(t, file, nil, poolLines(t, strings.ReplaceAll(urlLine, "h:", "given:")))
		defer rt.start(t)()
		expect(t, "at first", rt.after(fileCheckInterval), "given h")
		writeFile(t, file, strings.ReplaceAll(urlLine, "h:", "h2:"))
		expect(t, "written", rt.after(2*fileCheckInterval), "given h2")
	})
}

// TestRosterFollowsOperator checks that added members join, that removed ones leave even if the file or DNS lists them, and that
// they can be added again.
func TestRosterFollowsOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := newRosterTest(t, "")
		rt.dns.set("p", "10.0.0.1", "10.0.0.2")
		if err := rt.SetLines(poolLines(t, urlLine+nameLine)); err != nil {
			t.Fatal(err)
		}
		defer rt.start(t)()
		expect(t, "at first", rt.after(3*time.Second), "h 10.0.0.1 10.0.0.2")
		rt.read("10.0.0.2", "Y")
		h3 := poolLines(t, "find=h3:1 ingest=h3:2 admin=h3:3")[0]
		remove := func(r intents.Removal) {
			rt.request(t, func(in *intents.Requests) error { return in.Remove(r, true) })
		}
		rt.request(t, func(in *intents.Requests) error { return in.Add(h3) })
		expect(t, "added", rt.after(0), "h 10.0.0.1 10.0.0.2 h3")
		remove(intents.Removal{Admin: "http://h:3"})
		expect(t, "removed by URL", rt.after(0), "10.0.0.1 10.0.0.2 h3")
		remove(intents.Removal{Indexer: "Y"})
		expect(t, "removed by ID", rt.after(0), "10.0.0.1 h3")
		rt.read("10.0.0.1", "Y")
		expect(t, "read at another address", rt.after(fileCheckInterval), "h3")
		remove(intents.Removal{Admin: h3.Admin})
		expect(t, "nobody left", rt.after(0), "")
		rt.request(t, func(in *intents.Requests) error { return in.Add(poolLines(t, urlLine)[0]) })
		expect(t, "back again", rt.after(0), "h")
	})
}

// TestRosterRetriesFailedApply checks that a failure to apply the members, such as a missing token file, is retried.
func TestRosterRetriesFailedApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := newRosterTest(t, "")
		rt.dns.set("p", "10.0.0.1")
		if err := rt.SetLines(poolLines(t, urlLine)); err != nil {
			t.Fatal(err)
		}
		rt.refuse = errors.New("no token")
		if err := rt.SetLines(poolLines(t, nameLine)); err == nil {
			t.Error("no error")
		}
		defer rt.start(t)()
		expect(t, "refused", rt.after(time.Minute), "h")
		rt.request(t, func(in *intents.Requests) error { return in.Add(poolLines(t, "find=h3:1 ingest=h3:2 admin=h3:3")[0]) })
		expect(t, "added, and refused", rt.after(0), "h")
		rt.mu.Lock()
		rt.refuse = nil
		rt.mu.Unlock()
		expect(t, "taken", rt.after(fileCheckInterval), "h h3")
	})
}

// TestRosterReloadsChangedToken checks that a changed token file causes one call of Apply, which reads the tokens.
func TestRosterReloadsChangedToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		file, token := filepath.Join(dir, "pool"), filepath.Join(dir, "token")
		writeFile(t, file, strings.TrimSpace(urlLine)+" token-file=token\n")
		writeFile(t, token, "old")
		rt := newRosterTest(t, file)
		defer rt.start(t)()
		rt.after(time.Minute)
		before := rt.applied
		writeFile(t, token, "newer")
		rt.after(2 * fileCheckInterval)
		if n := rt.applied - before; n != 1 {
			t.Errorf("the pool was applied %d times after a change of the token, want once", n)
		}
		rt.after(time.Minute)
		if n := rt.applied - before; n != 1 {
			t.Errorf("the pool was applied %d times in all, want once", n)
		}
	})
}

func TestRosterAwaitsFailingMemberOnlyForGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const grace = time.Minute
		rt := openRosterTest(t, "", nil, poolLines(t, urlLine))
		rt.refuse = errors.New("no token")
		defer rt.start(t)()
		rt.after(time.Hour)
		rt.request(t, func(in *intents.Requests) error { return in.Add(poolLines(t, "find=h3:1 ingest=h3:2 admin=h3:3")[0]) })
		rt.after(grace - time.Second)
		if got := rt.Absent(time.Now(), grace); got != 1 {
			t.Errorf("during the grace period: Absent = %d, want 1", got)
		}
		rt.after(2 * time.Second)
		if got := rt.Absent(time.Now(), grace); got != 0 {
			t.Errorf("after the grace period: Absent = %d, want 0", got)
		}
	})
}
