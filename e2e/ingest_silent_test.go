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
	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// leaver is a publisher that can go offline and return on the same address.
type leaver struct {
	*chain
	listen string
	server *httptest.Server // nil while it is offline
}

// newLeaver returns a publisher that is online.
func newLeaver(t *testing.T, name string) *leaver {
	t.Helper()
	l := &leaver{chain: newChain(t, name), listen: freeAddr(t)}
	l.addr = addrOf(t, "http://"+l.listen)
	l.comeBack()
	t.Cleanup(func() {
		if l.server != nil {
			l.leave()
		}
	})
	return l
}

func (l *leaver) comeBack() {
	l.t.Helper()
	ln, err := net.Listen("tcp", l.listen)
	if err != nil {
		l.t.Fatal(err)
	}
	l.server = &httptest.Server{Listener: ln, Config: &http.Server{Handler: ipnisync.NewHandler(l.mem)}}
	l.server.Start()
}

func (l *leaver) leave() {
	l.server.CloseClientConnections()
	l.server.Close()
	l.server = nil
}

// publish adds a context with 50 multihashes that are derived from its name.
func (l *leaver) publish(want index, name string) (head cid.Cid) {
	l.t.Helper()
	head = l.add(name, l.content(name))
	want.with(newHolding(l.id, []byte(name), bitswap), l.content(name))
	return head
}

func (l *leaver) content(name string) []multihash.Multihash {
	return multihashes(l.id.String()+name, 50)
}

// startLeavers starts n publishers, and an indexer that polls them every one to two seconds. The flags are passed to the indexer. It
// waits until the indexer has indexed a context named "first" from each publisher.
func startLeavers(t *testing.T, n int, flags ...string) (ix *indexer, all []*leaver, want index) {
	t.Helper()
	ix, want = startIndexer(t, workDir(t), "indexer", append([]string{"--poll-interval", "1s", "--poll-retry", "1s"}, flags...)...), make(index)
	for k := range n {
		l := newLeaver(t, fmt.Sprint("leaver ", k))
		head := l.publish(want, "first")
		l.announce(ix.Ingest)
		untilIndexed(t, ix.Ingest, head)
		all = append(all, l)
	}
	want.mustFind(t, ix.Find, "at first")
	return ix, all, want
}

// publisher returns the indexer's status for the publisher.
func (ix *indexer) publisher(l *leaver) admin.Publisher {
	ix.t.Helper()
	p, err := ix.api().Publisher(ix.t.Context(), l.id)
	if err != nil {
		ix.t.Fatal(err)
	}
	return p
}

func (ix *indexer) untilState(l *leaver, state string) {
	ix.t.Helper()
	eventually(ix.t, "publisher "+state, func() error {
		if p := ix.publisher(l); p.State != state {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
}

// tableSays checks the publisher's row in the output of "signpost status".
func (ix *indexer) tableSays(l *leaver, state string) {
	ix.t.Helper()
	out := commandOK(ix.t, "status", "--admin", ix.Admin).stdout
	for row := range strings.Lines(out) {
		if strings.Contains(row, l.id.String()) && strings.Contains(row, state) {
			return
		}
	}
	ix.t.Errorf("status has no row with %s and %q:\n%s", l.id, state, out)
}

// without returns a copy of x without the results of one publisher.
func (x index) without(l *leaver) index {
	out := make(index)
	for mh, held := range x {
		out[mh] = nil
		for _, h := range held {
			if !strings.HasPrefix(string(h), l.id.String()) {
				out[mh] = append(out[mh], h)
			}
		}
	}
	return out
}

// inactiveProviders returns the providers that the provider list marks as inactive.
func inactiveProviders(t testing.TB, base string) (ids []peer.ID) {
	t.Helper()
	c, err := find.NewClient(base, client)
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
	untilIndexed(t, ix.Ingest, all[0].publish(want, "not announced"))
	want.mustFind(t, ix.Find, "a new head that nobody announced")

	gone := all[1]
	gone.leave()
	ix.untilState(gone, "inactive")
	want.without(gone).mustFind(t, ix.Find, "while it is away")
	if inactive := inactiveProviders(t, ix.Find); !slices.Equal(inactive, []peer.ID{gone.id}) {
		t.Errorf("inactive in the list of providers: %v, want %v", inactive, gone.id)
	}
	ix.tableSays(gone, "inactive")
	ix.tableSays(all[2], "active")

	head := gone.publish(want, "published while away")
	gone.comeBack()
	untilIndexed(t, ix.Ingest, head)
	ix.untilState(gone, "active")
	want.mustFind(t, ix.Find, "when it is back, unasked")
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
	ix.untilState(gone, "inactive")
	ix.untilState(gone, "removed")
	want.without(gone).mustFind(t, ix.Find, "after the removal")
	if info := providerInfo(t, ix.Find, gone.id); info != nil {
		t.Errorf("removed provider is still known: %+v", info)
	}
	ix.tableSays(gone, "removed")
	if p := ix.publisher(gone); p.Removals != 1 || p.Removed.IsZero() || len(p.Addrs) == 0 {
		t.Errorf("removed publisher: %+v", p)
	}

	head := gone.publish(want, "published while away")
	gone.comeBack()
	gone.announce(ix.Ingest)
	eventually(t, "all is found again", func() error { return want.check(ix.Find) })
	untilIndexed(t, ix.Ingest, head)
	ix.untilState(gone, "active")
	want.mustFind(t, ix.Find, "after the return")
	for _, l := range all[1:] {
		if p := ix.publisher(l); p.Removals != 0 {
			t.Errorf("one that was there all the time: %+v", p)
		}
	}
}

// TestDowntimeIsIgnoredWhileMostPublishersAreDown takes two of three publishers offline. The indexer must neither hide nor remove their
// content, because its own network may be at fault. Once one of the two returns, the indexer must remove the other.
func TestDowntimeIsIgnoredWhileMostPublishersAreDown(t *testing.T) {
	t.Parallel()
	const interval, expire = time.Second, 2 * time.Second
	ix, all, want := startLeavers(t, 3, "--deactivate-after", expire.String(), "--remove-after", expire.String())
	gone, back := all[0], all[1]
	gone.leave()
	back.leave()
	// Make the indexer contact both offline publishers at the same time. If it noticed one failure first, that publisher would
	// accumulate downtime, because the other would still count as reachable.
	for _, l := range []*leaver{gone, back} {
		hint := l.announced()
		hint.Head = raw(multihashes("not there", 1)[0])
		send(t, ix.Ingest, hint)
	}
	eventually(t, "both are tried in vain for longer than any would be kept", func() error {
		for _, l := range []*leaver{gone, back} {
			p := ix.publisher(l)
			if p.State != "active" && p.State != "polled" {
				t.Fatalf("two of three are out, and one is %+v", p)
			}
			if p.LastFailure.Sub(p.LastContact) < interval+expire+time.Second {
				return fmt.Errorf("%+v", p)
			}
		}
		return nil
	})
	want.mustFind(t, ix.Find, "while two of three are out")

	back.comeBack()
	ix.untilState(back, "active")
	ix.untilState(gone, "removed")
	want.without(gone).mustFind(t, ix.Find, "after the removal")
	if p := ix.publisher(back); p.Removals != 0 {
		t.Errorf("the one that is back: %+v", p)
	}
}
