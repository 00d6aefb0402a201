package publisher

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// newListServer returns a Server that has published each of the lists in turn. Its HTTP client reaches fake indexes, which behave as
// their host names say.
func newListServer(t *testing.T, o Order, lists ...string) *Server {
	t.Helper()
	key, _, err := crypto.GenerateKeyPair(crypto.Ed25519, 0)
	if err != nil {
		t.Fatal(err)
	}
	pub, err := publish.Open(publish.Config{Dir: t.TempDir(), Key: key})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pub.Close() })
	indexes := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Host == "down":
			w.WriteHeader(http.StatusBadGateway)
		case r.Host == "unrelated" || r.Method == http.MethodPut:
			w.WriteHeader(http.StatusNoContent)
		case r.Host == "announces-only" || r.URL.Path == "/announce":
			w.WriteHeader(http.StatusMethodNotAllowed)
		case r.URL.Path == "/multihash/0": // find.Client.Identify
			w.WriteHeader(http.StatusBadRequest)
		case r.Host == "current" && strings.HasPrefix(r.URL.Path, adstatus.Path+"ad/"):
			_ = json.NewEncoder(w).Encode(adstatus.Ad{Indexed: true})
		case r.Host == "fetching" && strings.HasPrefix(r.URL.Path, adstatus.Path+"ad/"):
			_ = json.NewEncoder(w).Encode(adstatus.Ad{State: adstatus.Pending})
		case r.Host == "empty" || !strings.HasPrefix(r.URL.Path, "/providers/"):
			http.NotFound(w, r)
		default:
			info := find.ProviderInfo{AddrInfo: peer.AddrInfo{ID: pub.ID()}}
			if head, err := pub.Head(r.Context()); err == nil && r.Host != "behind" {
				info.LastAdvertisement = head.Head
			}
			if r.Host == "frozen" {
				info.FrozenAtTime = time.Now()
			}
			_ = json.NewEncoder(w).Encode(info)
		}
	})
	s := &Server{
		Publisher: pub,
		Addrs:     []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/127.0.0.1/tcp/3104/http")},
		HTTP:      &http.Client{Transport: handlerTransport{indexes}},
		Reporter:  NewReporter(io.Discard, io.Discard, false),
	}
	o.Addrs = []string{"/ip4/127.0.0.1/tcp/4001"}
	file := filepath.Join(t.TempDir(), "pins.txt")
	for _, list := range lists {
		if o.CIDs, err = ReadCIDList(t.Context(), t.TempDir(), "-", strings.NewReader(withCIDs(list)), false); err != nil {
			t.Fatal(err)
		}
		defer o.CIDs.Close()
		if len(lists) > 1 { // only a list from a file replaces the previous one
			o.CIDs.Path = file
		}
		if err := s.execute(t.Context(), o, s.Reporter); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestDroppedCIDsAreWithdrawnWhenIndexesHaveTheRest(t *testing.T) {
	const never = 24 * time.Hour
	for _, c := range []struct {
		find, announce string
		delay          time.Duration
	}{
		{"http://current", "http://current", 0},
		{"http://current,http://empty", "http://announces-only", 0},
		{"none", "http://current/ingest/announce", 0},
		{"none", "http://announces-only", unconfirmedLimit},
		{"http://down", "http://current", unconfirmedLimit},
		{"http://current", "http://down", unconfirmedLimit},
		{"http://current", "http://behind", never},
		{"http://fetching", "http://current", never},
		{"http://fetching-without-status", "http://current", never},
		{"http://frozen", "http://current", never},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newListServer(t, Order{Find: c.find, Announce: []string{c.announce}}, "$A $B", "$A")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go s.KeepRemovingSuperseded(ctx)
			start := time.Now()
			for _, at := range []time.Duration{2 * supersededInterval, unconfirmedLimit - time.Minute, unconfirmedLimit + time.Minute} {
				time.Sleep(at - time.Since(start))
				if got, want := s.Publisher.Superseded() == nil, at > c.delay; got != want {
					t.Errorf("--find %s --announce %s, after %v: got withdrawn = %t, want %t", c.find, c.announce, at, got, want)
				}
			}
		})
	}
}
