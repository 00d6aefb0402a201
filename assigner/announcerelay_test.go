package assigner

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
)

func TestForwardSendsEveryAnnounceToConfiguredURLs(t *testing.T) {
	p, q := realID(t, 1), realID(t, 2)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", p)
		s.announces.ForwardURLs = []string{"http://one.example/path", "http://hung.example"}
		var mu sync.Mutex
		got := make(map[string]int) // guarded by mu
		s.other = func(ctx context.Context, u string, an message.Announce) error {
			if u == "http://hung.example" {
				<-ctx.Done()
				return ctx.Err()
			}
			mu.Lock()
			defer mu.Unlock()
			got[string(an.Publisher.ID)+headWord(an.Head)]++
			return nil
		}
		s.mustStart()
		if w := putAnnounce(s.assigner, announceOf(p, "direct"), false); w.Code != http.StatusNoContent {
			t.Errorf("a hung receiver delays the answer: %d", w.Code)
		}
		gossiped := announceOf(q, "gossip")
		gossiped.Direct = false
		if err := s.assigner.announces.Hear(t.Context(), gossiped); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if len(got) != 2 || got[string(p)+"direct"] != 1 || got[string(q)+"gossip"] != 1 {
			t.Errorf("the receiver got %v", got)
		}
	})
}

func TestDirectAnnouncesAreGossipedOnce(t *testing.T) {
	open := func(seed int64, peers ...*gossip.Node) *gossip.Node {
		cfg := gossip.Config{Key: realKey(t, seed), Listen: []string{"/ip4/127.0.0.1/tcp/0"}}
		for _, p := range peers {
			cfg.Peers = append(cfg.Peers, peer.AddrInfo{ID: p.ID(), Addrs: p.Host().Addrs()})
		}
		g, err := gossip.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = g.Close() })
		return g
	}
	listener := open(31)
	ours := open(32, listener)
	heard := make(chan message.Announce, 10)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		_ = listener.Run(ctx, func(_ context.Context, an message.Announce) error { heard <- an; return nil })
	})
	defer wg.Wait()
	defer cancel()
	c := newCluster(t, 1, "")
	a, stop := run(t, Config{Members: c.members, Gossip: ours, Announces: AnnounceConfig{ForwardGossip: true}})
	defer stop()
	if err := ours.WaitForPeer(ctx); err != nil {
		t.Fatal(err)
	}
	p := realID(t, 1)
	for range 2 { // send the same announce twice; the assigner must gossip it only once
		if err := message.NewSender(http.DefaultClient).Send(ctx, a.URL(), announceOf(p, "1")); err != nil {
			t.Fatal(err)
		}
	}
	gossiped := func(want string) {
		t.Helper()
		select {
		case an := <-heard:
			if an.Publisher.ID != p || headWord(an.Head) != want || len(an.Publisher.Addrs) != 1 {
				t.Errorf("gossip told of %+v, want head %s of %s", an, want, p)
			}
		case <-time.After(patience):
			t.Fatalf("%s did not come by gossip", want)
		}
	}
	gossiped("1") // wait for the first announce, because the next one could otherwise replace it in the queue
	if err := message.NewSender(http.DefaultClient).Send(ctx, a.URL(), announceOf(p, "2")); err != nil {
		t.Fatal(err)
	}
	http.DefaultClient.CloseIdleConnections()
	gossiped("2")
	// Any echo of our own gossip message has arrived by now. It must not count as a new announce.
	if n := testutil.ToFloat64(a.announceMetrics.Received.WithLabelValues("gossip")); n != 0 {
		t.Errorf("%v announces heard from ourselves", n)
	}
}

func TestBadForwardsAreRefused(t *testing.T) {
	for i, cfg := range []AnnounceConfig{
		{ForwardGossip: true},
		{ForwardURLs: []string{"ftp://x"}},
		{ForwardURLs: []string{"http://x", "http://x"}},
		{StandbyFor: "ftp://x"},
	} {
		if err := cfg.validate(false); err == nil {
			t.Errorf("case %d is taken: %s", i, fmt.Sprint(cfg))
		}
	}
}
