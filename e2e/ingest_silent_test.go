package e2e

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// leaver is a publisher that can go offline and return on the same address.
type leaver struct {
	*harness.Chain
	listen string
	server *httptest.Server // nil while it is offline
}

// newLeaver returns a publisher that is online.
func newLeaver(t *testing.T, name string) *leaver {
	t.Helper()
	l := &leaver{Chain: harness.NewChain(t, name), listen: harness.FreeAddr(t)}
	l.Addr = harness.AddrOf(t, "http://"+l.listen)
	l.comeBack()
	t.Cleanup(func() {
		if l.server != nil {
			l.leave()
		}
	})
	return l
}

func (l *leaver) comeBack() {
	l.T.Helper()
	ln, err := net.Listen("tcp", l.listen)
	if err != nil {
		l.T.Fatal(err)
	}
	l.server = &httptest.Server{Listener: ln, Config: &http.Server{Handler: ipnihttp.NewHandler(l.Mem)}}
	l.server.Start()
}

func (l *leaver) leave() {
	l.server.CloseClientConnections()
	l.server.Close()
	l.server = nil
}

// publish adds a context with 50 multihashes that are derived from its name.
func (l *leaver) publish(want harness.Index, name string) (head cid.Cid) {
	l.T.Helper()
	head = l.Add(name, l.content(name))
	want.With(harness.NewHolding(l.ID, []byte(name), harness.Bitswap), l.content(name))
	return head
}

func (l *leaver) content(name string) []multihash.Multihash {
	return harness.Multihashes(l.ID.String()+name, 50)
}

// startLeavers starts n publishers, and an indexer that polls them every one to two seconds. The flags are passed to the indexer. It
// waits until the indexer has indexed a context named "first" from each publisher.
func startLeavers(t *testing.T, n int, flags ...string) (ix *harness.Indexer, all []*leaver, want harness.Index) {
	t.Helper()
	ix, want = harness.StartIndexer(t, harness.WorkDir(t), "indexer",
		append([]string{"--poll-interval", "1s", "--poll-retry", "1s"}, flags...)...), make(harness.Index)
	for k := range n {
		l := newLeaver(t, fmt.Sprint("leaver ", k))
		head := l.publish(want, "first")
		l.Announce(ix.Ingest)
		harness.UntilIndexed(t, ix.Ingest, head)
		all = append(all, l)
	}
	want.MustFind(t, ix.Find, "at first")
	return ix, all, want
}

// publisherAt returns the indexer's status for the publisher.
func publisherAt(ix *harness.Indexer, l *leaver) admin.Publisher {
	ix.T.Helper()
	p, err := ix.API().Publisher(ix.T.Context(), l.ID)
	if err != nil {
		ix.T.Fatal(err)
	}
	return p
}

func untilState(ix *harness.Indexer, l *leaver, state string) {
	ix.T.Helper()
	harness.Eventually(ix.T, "publisher "+state, func() error {
		if p := publisherAt(ix, l); p.State != state {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
}

// tableSays checks the publisher's row in the output of "signpost status".
func tableSays(ix *harness.Indexer, l *leaver, state string) {
	ix.T.Helper()
	out := harness.CommandOK(ix.T, "status", "--admin", ix.Admin).Stdout
	for row := range strings.Lines(out) {
		if strings.Contains(row, l.ID.String()) && strings.Contains(row, state) {
			return
		}
	}
	ix.T.Errorf("status has no row with %s and %q:\n%s", l.ID, state, out)
}

// indexWithout returns a copy of x without the results of one publisher.
func indexWithout(x harness.Index, l *leaver) harness.Index {
	out := make(harness.Index)
	for mh, held := range x {
		out[mh] = nil
		for _, h := range held {
			if !strings.HasPrefix(string(h), l.ID.String()) {
				out[mh] = append(out[mh], h)
			}
		}
	}
	return out
}

// inactiveProviders returns the providers that the provider list marks as inactive.
func inactiveProviders(t testing.TB, base string) (ids []peer.ID) {
	t.Helper()
	c, err := find.NewClient(base, harness.Client)
	if err != nil {
		t.Fatal(err)
	}
	all, err := c.Providers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		if p.Inactive {
			ids = append(ids, p.AddrInfo.ID)
		}
	}
	return ids
}

// TestUnresponsivePublisherIsPolledHiddenAndFoundAgain uses publishers that announce only their first ad, so the indexer must discover
// later ads by polling. While a publisher is offline, its content must be hidden. When it returns, that content must be found again, along
// with what it published meanwhile.
func TestUnresponsivePublisherIsPolledHiddenAndFoundAgain(t *testing.T) {
	t.Parallel()
	ix, all, want := startLeavers(t, 3, "--deactivate-after", "1s", "--remove-after", "0")
	harness.UntilIndexed(t, ix.Ingest, all[0].publish(want, "not announced"))
	want.MustFind(t, ix.Find, "a new head that nobody announced")

	gone := all[1]
	gone.leave()
	untilState(ix, gone, "inactive")
	indexWithout(want, gone).MustFind(t, ix.Find, "while it is away")
	if inactive := inactiveProviders(t, ix.Find); !slices.Equal(inactive, []peer.ID{gone.ID}) {
		t.Errorf("inactive in the list of providers: %v, want %v", inactive, gone.ID)
	}
	tableSays(ix, gone, "inactive")
	tableSays(ix, all[2], "active")

	head := gone.publish(want, "published while away")
	gone.comeBack()
	harness.UntilIndexed(t, ix.Ingest, head)
	untilState(ix, gone, "active")
	want.MustFind(t, ix.Find, "when it is back, unasked")
}

// TestGonePublisherIsRemovedAndIndexedAgainWhenItReturns checks that an offline publisher is eventually removed with its content,
// without affecting other publishers, and that it is indexed again when it returns.
func TestGonePublisherIsRemovedAndIndexedAgainWhenItReturns(t *testing.T) {
	t.Parallel()
	// The indexer adds at most two seconds to a publisher's downtime at each poll. The two limits are three seconds apart, so the publisher
	// always becomes inactive before it is removed.
	ix, all, want := startLeavers(t, 3, "--deactivate-after", "1s", "--remove-after", "4s")
	gone := all[0]
	gone.leave()
	untilState(ix, gone, "inactive")
	untilState(ix, gone, "removed")
	indexWithout(want, gone).MustFind(t, ix.Find, "after the removal")
	if info := harness.ProviderInfo(t, ix.Find, gone.ID); info != nil {
		t.Errorf("removed provider is still known: %+v", info)
	}
	tableSays(ix, gone, "removed")
	if p := publisherAt(ix, gone); p.Removals != 1 || p.Removed.IsZero() || len(p.Addrs) == 0 {
		t.Errorf("removed publisher: %+v", p)
	}

	head := gone.publish(want, "published while away")
	gone.comeBack()
	gone.Announce(ix.Ingest)
	harness.Eventually(t, "all is found again", func() error { return want.Check(ix.Find) })
	harness.UntilIndexed(t, ix.Ingest, head)
	untilState(ix, gone, "active")
	want.MustFind(t, ix.Find, "after the return")
	for _, l := range all[1:] {
		if p := publisherAt(ix, l); p.Removals != 0 {
			t.Errorf("one that was there all the time: %+v", p)
		}
	}
}

// TestDowntimeIsIgnoredWhileNoPublisherResponds takes both publishers offline. The indexer must neither hide nor remove their
// content, because its own network may be at fault. Once one of the two returns, the indexer must remove the other.
func TestDowntimeIsIgnoredWhileNoPublisherResponds(t *testing.T) {
	t.Parallel()
	const interval, expire = time.Second, 2 * time.Second
	ix, all, want := startLeavers(t, 2, "--deactivate-after", expire.String(), "--remove-after", expire.String())
	gone, back := all[0], all[1]
	gone.leave()
	back.leave()
	harness.Eventually(t, "both are tried in vain for longer than any would be kept", func() error {
		for _, l := range []*leaver{gone, back} {
			p := publisherAt(ix, l)
			if p.State != "active" && p.State != "polled" {
				t.Fatalf("both are offline, and one is %+v", p)
			}
			if p.LastFailure.Sub(p.LastContact) < interval+expire+time.Second {
				return fmt.Errorf("%+v", p)
			}
		}
		return nil
	})
	want.MustFind(t, ix.Find, "while both are offline")

	back.comeBack()
	untilState(ix, back, "active")
	untilState(ix, gone, "removed")
	indexWithout(want, gone).MustFind(t, ix.Find, "after the removal")
	if p := publisherAt(ix, back); p.Removals != 0 {
		t.Errorf("the one that is back: %+v", p)
	}
}
