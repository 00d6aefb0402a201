package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// This file has the subtests of TestServePool and TestServeAlone about announces, publishers and followed indexes.

// forgedAnnounce returns an announce of a publisher that does not exist.
func forgedAnnounce(t *testing.T, n int, addrs ...multiaddr.Multiaddr) message.Announce {
	id, err := peer.IDFromPrivateKey(harness.KeyOf(t, fmt.Sprint("forged ", n)))
	if err != nil {
		t.Fatal(err)
	}
	return message.Announce{Head: schema.LinkOf(schema.DagJSON, []byte(id)), Publisher: peer.AddrInfo{ID: id, Addrs: addrs}}
}

// publishMore checks that the pool still ingests a publisher's new content.
func (p *threatPool) publishMore(t *testing.T, b *harness.Ledger) {
	t.Helper()
	b.Publish(5)
	harness.Send(t, p.forward.HTTP, b.Announced())
	harness.Eventually(t, "the new content is found", func() error { return b.Want.Check(p.forward.HTTP) })
}

func (p *threatPool) testThirdParty(t *testing.T) {
	other, mhs := harness.NewChain(t, "third party"), harness.Multihashes("forged", 5)
	ad := other.Ad("forged", other.Entries(mhs, len(mhs))[0])
	ad.Provider = p.content.ID.String()
	forged := other.Push(ad)
	other.Announce(p.forward.HTTP)
	harness.Eventually(t, "the ad is rejected", func() error {
		status, err := harness.GetAdStatus(p.forward.HTTP, forged)
		if err == nil && status.Verdict != "rejected" {
			err = fmt.Errorf("its status is %+v", status)
		}
		return err
	})
	p.content.Want.With("", mhs)
	p.publishMore(t, p.content)
}

func (p *threatPool) testForgedAddresses(t *testing.T) {
	b := publishAndFind(t, p.forward.HTTP, "impersonated")
	old := ipnihttp.NewMemory(b.Key, gossip.DefaultTopic)
	if err := old.SetHead(b.Head); err != nil {
		t.Fatal(err)
	}
	replaying, hanging := harness.NewChain(t, "replaying"), harness.NewChain(t, "hanging")
	hanging.Gate.Close("head")
	for _, addr := range []multiaddr.Multiaddr{replaying.Serve(ipnihttp.NewHandler(old)), hanging.Addr} {
		// The publisher itself does not announce this ad, so the pool finds it only if it has kept the working address.
		b.Publish(5)
		forged := b.Announced()
		forged.Publisher.Addrs = []multiaddr.Multiaddr{addr}
		harness.Send(t, p.forward.HTTP, forged)
		harness.Eventually(t, "the new content is found", func() error { return b.Want.Check(p.forward.HTTP) })
	}
}

func (p *threatPool) testHostilePublishers(t *testing.T) {
	startHostiles(t, len(hostileKinds), 1).attack(p.forward.HTTP)
	for began := time.Now(); time.Since(began) < hostileSeconds*time.Second; {
		p.publishMore(t, p.content)
		harness.UntilIndexed(t, p.forward.HTTP, p.content.Head)
	}
}

func (p *threatPool) testVictim(t *testing.T) {
	// Each publisher has its own path, so that the victim can count publishers instead of the requests of each attempt.
	var contacted sync.Map
	var count atomic.Int64
	victim := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, seen := contacted.LoadOrStore(strings.Split(r.URL.Path, "/")[1], true); !seen {
			count.Add(1)
		}
		http.NotFound(w, r)
	}))
	defer victim.Close()
	began := time.Now()
	for n := range 100 {
		harness.Send(t, p.forward.HTTP, forgedAnnounce(t, n, harness.AddrOf(t, fmt.Sprint(victim.URL, "/publisher", n))))
	}
	harness.Eventually(t, "the indexers contact the address", func() error {
		if count.Load() == 0 {
			return errors.New("it has received no request")
		}
		return nil
	})
	for range 3 {
		p.publishMore(t, p.content)
		harness.UntilIndexed(t, p.forward.HTTP, p.content.Head)
	}
	got := count.Load()
	if limit := int64(len(p.machines())) * (7 + int64(6*time.Since(began).Minutes())); got > limit {
		t.Errorf("the address was contacted for %d forged publishers, want at most %d", got, limit)
	}
}

// serveProviderList starts an index that lists the given publishers, and returns its URL.
func serveProviderList(t *testing.T, listed ...message.Announce) string {
	var providers []find.ProviderInfo
	for _, a := range listed {
		providers = append(providers, find.ProviderInfo{AddrInfo: a.Publisher, Publisher: &a.Publisher, LastAdvertisement: a.Head})
	}
	return serveProviders(t, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(providers) })
}

func serveProviders(t *testing.T, list http.HandlerFunc) string {
	mux := http.NewServeMux()
	mux.Handle("/providers", list)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

func (m *threatMachine) testFollow(t *testing.T) {
	honest := harness.NewLedger(t, "followed")
	honest.Publish(5)
	forged, dead := forgedAnnounce(t, 0, honest.Addr), forgedAnnounce(t, 1, harness.AddrOf(t, newCountingServer(t).URL))
	endlessList := serveProviders(t, func(w http.ResponseWriter, _ *http.Request) {
		_, err := io.WriteString(w, "[")
		for err == nil {
			_, err = io.WriteString(w, strings.Repeat("{},", 1000))
		}
	})
	s := m.start(t, "--follow", serveProviderList(t, forged, dead, honest.Announced()), "--follow", endlessList)
	s.AwaitOutput(t, "pool list", "1 caught up", "2 unreachable", "more than 250000 providers")
	harness.Eventually(t, "the honest publisher's content is found", func() error { return honest.Want.Check(s.HTTP) })
	_, roles, err := ask(memberHTTP(t, s.Dir), http.MethodGet, "https://"+s.Pool+"/signpost/v1/roles", "")
	for id, want := range map[peer.ID]bool{honest.ID: true, forged.Publisher.ID: false, dead.Publisher.ID: false} {
		if got := strings.Contains(roles, id.String()); err != nil || got != want {
			t.Errorf("%s is assigned: got %v and error %v, want %v", id, got, err, want)
		}
	}
}

func (m *threatMachine) testPrivateAddresses(t *testing.T) {
	private := newCountingServer(t)
	byAddress, byName := harness.AddrOf(t, private.URL), harness.AddrOf(t, strings.Replace(private.URL, "127.0.0.1", "localhost", 1))
	s := m.start(t, "--allow-private=false", "--follow", serveProviderList(t, forgedAnnounce(t, 2, byAddress)))
	s.AwaitOutput(t, "pool list", "1 unreachable")
	for n, addr := range []multiaddr.Multiaddr{byAddress, byName} {
		a := forgedAnnounce(t, 3+n, addr)
		harness.Send(t, s.HTTP, a)
		s.AwaitOutput(t, "status "+a.Publisher.ID.String(), "not on the public internet")
	}
	if n := private.requests.Load(); n > 0 {
		t.Errorf("the private address has received %d requests, want none", n)
	}
}

func (m *threatMachine) testAnnounceQuota(t *testing.T) {
	s := m.start(t, "--follow", "none")
	harness.CommandOK(t, "pool", "freeze", s.Pool, "--data", s.Dir) // so that new publishers stay unassigned
	url := newCountingServer(t).URL
	var addrs []multiaddr.Multiaddr
	for n := range 16 {
		addrs = append(addrs, harness.AddrOf(t, fmt.Sprintf("%s/%0200d", url, n)))
	}
	const count = 4000 // about 14 MiB, and the quota is at most 8 MiB
	// Other tests close the idle connections of the shared client, which can break a request whose response has no body.
	own := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 32}, Timeout: harness.Patience}
	defer own.CloseIdleConnections()
	senders, ctx := errgroup.WithContext(t.Context())
	senders.SetLimit(32)
	for n := 0; n < count && ctx.Err() == nil; n++ {
		a := forgedAnnounce(t, 10+n, addrs...)
		senders.Go(func() error { return message.NewSender(own).Send(t.Context(), s.HTTP, a) })
	}
	err := senders.Wait()
	if refusal, ok := errors.AsType[*message.StatusError](err); !ok || refusal.Code != http.StatusServiceUnavailable {
		t.Errorf("%d announces of unknown publishers: got error %v, want status 503", count, err)
	}
	m.content.WithdrawOldest()
	if err := harness.SendOnce(t, s.HTTP, m.content.Announced()); err != nil {
		t.Errorf("the announce of a known publisher: %v", err)
	}
}
