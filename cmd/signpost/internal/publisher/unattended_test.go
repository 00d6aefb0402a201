package publisher

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// A fakeIndex answers from the state of a publisher, unless its fields say otherwise. It has only the GET routes of storetheindex.
type fakeIndex struct {
	s       *Server
	from    time.Time // it knows nothing before this time
	record  func(*find.ProviderInfo)
	status  adstatus.Ad
	lostFor cid.Cid // lookups find nothing while this is the head
}

func (ix *fakeIndex) head() cid.Cid {
	head, _ := ix.s.Publisher.Head(context.Background())
	return head.Head
}

func (ix *fakeIndex) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	dir, name := path.Split(r.URL.Path)
	provider := peer.AddrInfo{ID: ix.s.Publisher.ID(), Addrs: ix.s.Addrs}
	key, notKey := multihash.FromHexString(name)
	id, _ := peer.Decode(name)
	w.Header().Set("Content-Type", "application/json")
	switch {
	case r.Method != http.MethodGet:
		w.WriteHeader(http.StatusMethodNotAllowed)
	case dir == "/multihash/" && notKey != nil:
		w.WriteHeader(http.StatusBadRequest)
	case time.Now().Before(ix.from):
		http.NotFound(w, r)
	case id == provider.ID:
		info := find.ProviderInfo{AddrInfo: provider, LastAdvertisement: ix.head()}
		if ix.record != nil {
			ix.record(&info)
		}
		_ = json.NewEncoder(w).Encode(info)
	case dir == adstatus.Path+"ad/" && ix.status.State != "":
		_ = json.NewEncoder(w).Encode(ix.status)
	case dir == "/multihash/" && ix.head() != ix.lostFor:
		results := []find.ProviderResult{{ContextID: []byte(stdinList), Provider: &provider}}
		_ = json.NewEncoder(w).Encode(find.Response{MultihashResults: []find.MultihashResult{{Multihash: key, ProviderResults: results}}})
	default:
		http.NotFound(w, r)
	}
}

// waitAt runs signpost publish --wait against an index, and returns its messages.
func waitAt(t *testing.T, s *Server, index http.Handler, o Order) (string, error) {
	var said strings.Builder
	s.HTTP = &http.Client{Transport: handlerTransport{index}}
	o.Wait, o.Find = true, "http://index"
	err := s.execute(t.Context(), o, NewReporter(io.Discard, &said, false))
	return said.String(), err
}

func TestWaitIsNotMisledByItsOwnCachedMisses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newListServer(t, Order{}, "$A")
		index := &fakeIndex{s: s, from: time.Now().Add(3 * time.Second)}
		cache := make(map[string]*httptest.ResponseRecorder)
		cdn := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			key := r.Method + r.URL.Path
			if cache[key] == nil {
				cache[key] = httptest.NewRecorder()
				index.ServeHTTP(cache[key], r)
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(cache[key].Code)
			_, _ = w.Write(cache[key].Body.Bytes())
		})
		if said, err := waitAt(t, s, cdn, Order{}); err != nil || time.Since(index.from) > longPollFor {
			t.Errorf("got error %v, %v after the content was indexed; want success within %v:\n%s", err, time.Since(index.from), longPollFor, said)
		}
	})
}

// TestOnlyLostContentIsAdvertisedAgain uses an index that responds with 404 both in an outage and after it has lost content.
func TestOnlyLostContentIsAdvertisedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newListServer(t, Order{}, "$A")
		index := &fakeIndex{s: s, record: func(info *find.ProviderInfo) { info.LastAdvertisementTime = time.Unix(1, 0) }}
		s.HTTP = &http.Client{Transport: handlerTransport{index}}
		for n, run := range []struct {
			after        time.Duration
			misses, want bool
		}{
			{0, true, false},
			{10 * time.Minute, true, false},
			{24 * time.Hour, false, false},
			{24 * time.Hour, true, false}, // another outage
			{24 * time.Hour, true, true},
			{0, false, false},
		} {
			time.Sleep(run.after)
			before := index.head()
			if index.lostFor = cid.Undef; run.misses {
				index.lostFor = before
			}
			said, _ := waitAt(t, s, index, Order{Limit: time.Minute})
			if got := index.head() != before; got != run.want {
				t.Fatalf("run %d: advertised again: got %t, want %t:\n%s", n+1, got, run.want, said)
			}
		}
	})
}

func TestConclusiveMissIsRepairedImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newListServer(t, Order{}, "$A")
		index := &fakeIndex{s: s, record: func(info *find.ProviderInfo) { info.LastAdvertisementTime = time.Unix(1, 0) }}
		index.lostFor = index.head()
		signpost := http.NewServeMux()
		signpost.Handle("POST /multihash", find.NewHandler(emptyIndex{}, find.Config{}))
		signpost.Handle("/", index)
		if said, _ := waitAt(t, s, signpost, Order{}); index.head() == index.lostFor {
			t.Errorf("the content is not advertised again:\n%s", said)
		}
	})
}

type emptyIndex struct{ find.Finder }

func (emptyIndex) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(func(find.ProviderResult, error) bool) {}
}

func TestWaitEndsAndSaysWhy(t *testing.T) {
	const long = 2 * stalledLimit
	behind := func(info *find.ProviderInfo) { info.LastAdvertisement = cid.Undef }
	frozen := func(info *find.ProviderInfo) { info.FrozenAtTime = time.Now() }
	for name, c := range map[string]struct {
		index       fakeIndex
		order       Order
		after       time.Duration
		says, fails string
	}{
		"frozen":              {fakeIndex{record: frozen}, Order{}, blockedLimit, "full or frozen", "full or frozen"},
		"frozen with a limit": {fakeIndex{record: frozen}, Order{Limit: long}, long, "full or frozen", "full or frozen"},
		"refused": {
			fakeIndex{record: behind, status: adstatus.Ad{State: adstatus.Skipped, Skipped: true, SkipReason: "too large"}},
			Order{}, 0, "", "too large",
		},
		"starting": {
			fakeIndex{record: behind, status: adstatus.Ad{State: adstatus.Pending, Reason: "waiting for the frontends"}},
			Order{}, stalledLimit, "waiting for the frontends", "no progress",
		},
		"another index":   {fakeIndex{from: time.Unix(1<<40, 0)}, Order{}, stalledLimit, "does not know this provider", "no progress"},
		"slow but moving": {fakeIndex{}, Order{}, long, "ads left", "<nil>"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.index.s = newListServer(t, Order{}, "$A")
			start := time.Now()
			if name == "slow but moving" {
				c.index.record = func(info *find.ProviderInfo) {
					if left := long - time.Since(start); left > 0 {
						info.LastAdvertisement, info.Lag = cid.Undef, int(left/time.Minute)+2
					}
				}
			}
			said, err := waitAt(t, c.index.s, &c.index, c.order)
			if took := time.Since(start); took < c.after || took > c.after+2*longPollFor || !strings.Contains(fmt.Sprint(err), c.fails) {
				t.Errorf("%s: got error %v after %v, want %q after %v", name, err, took, c.fails, c.after)
			}
			if !strings.Contains(said, c.says) || strings.Count(said, "\n") > 20 {
				t.Errorf("%s: want a few lines with %q:\n%s", name, c.says, said)
			}
		})
	}
}

// TestWarningsAboutProviderAddress sends nothing to its addresses.
func TestWarningsAboutProviderAddress(t *testing.T) {
	const local, private, public = "http://127.0.0.1:3000", "http://10.0.0.1:3000", "http://11.0.0.1:3000"
	for _, c := range []struct{ provider, index, want string }{
		{local, local, ""},
		{private, private, ""},
		{private, "http://index.example", ""},
		{public, public, ""},
		{local, private, "loopback or private"},
		{"http://localhost", "http://index.example", "loopback or private"},
		{private, public, "loopback or private"},
		{"http://[fe80::1]", public, "loopback or private"},
		{"/ip4/11.0.0.1", public, "names no port"},
		{"/ip4/11.0.0.1/tcp/4001", public, "only for HTTP"},
	} {
		s := newListServer(t, Order{}, "$A")
		addr, err := ParseAddr(c.provider)
		if err == nil {
			_, err = s.Publisher.SetAddrs(t.Context(), []multiaddr.Multiaddr{addr})
		}
		if err == nil {
			_, err = s.Publisher.UpdateMetadata(t.Context(), []byte{0xa0, 0x12, 0}) // transport-ipfs-gateway-http
		}
		if err != nil {
			t.Fatal(err)
		}
		var said strings.Builder
		o := Order{Announce: []string{c.index}, awaited: map[string]bool{stdinList: true}}
		s.warnOfUnusableAddrs(t.Context(), o, NewReporter(io.Discard, &said, false))
		if got := said.String(); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s at %s: got %q, want %q", c.provider, c.index, got, c.want)
		}
	}
}
