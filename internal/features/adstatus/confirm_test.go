package adstatus

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

func TestPoolReportsOnlyWhatSurvivesACrash(t *testing.T) {
	one, err := peer.Decode(somebody)
	if err != nil {
		t.Fatal(err)
	}
	other := one[:len(one)-1] + "x"
	has := func(indexer peer.ID, seconds float64) Ad {
		return Ad{State: Indexed, Indexed: true, Complete: true, Recent: &Recent{Indexer: indexer, Replicas: 2, AgeSeconds: seconds}}
	}
	pending, unknown := Ad{State: Pending}, Ad{State: Unknown}
	for _, c := range []struct {
		name string
		a, b Ad
		want bool
	}{
		{"both replicas have it", has(one, 0), has(other, 0), true},
		{"one replica has just indexed it", has(one, 14), unknown, false},
		{"one indexer answers at two addresses", has(one, 1), has(one, 1), false},
		{"frontends know that one replica has it", has(one, 15), unknown, true},
		{"the other replica is working on it", has(one, 59), pending, false},
		{"it is old", Ad{State: Indexed, Indexed: true, Complete: true}, pending, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := poolOf(t, shelf{anAd: c.a}, shelf{anAd: c.b}).Ads(t.Context(), []cid.Cid{cid.MustParse(anAd)})
			if err != nil {
				t.Fatal(err)
			}
			a := got[0]
			if a.Indexed != c.want || a.Complete != c.want || a.Replicating == c.want || (a.State == Pending) == c.want || a.Recent != nil {
				t.Errorf("got %+v, want Indexed %v", a, c.want)
			}
		})
	}
}

func TestPoolHungIndexerDelaysOnlyFirstStatus(t *testing.T) {
	var hung atomic.Bool
	hung.Store(true)
	handler := NewHandler(shelf{anAd: {State: Indexed, Indexed: true}}, nil)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hung.Load() {
			<-r.Context().Done()
			return
		}
		time.Sleep(2 * hungTimeout) // the indexer has recovered, but is slow
		handler.ServeHTTP(w, r)
	}))
	defer server.Close()
	defer server.CloseClientConnections()
	p := NewPool(func() []Indexer { return []Indexer{{Find: server.URL}} }, nil)
	ask := func() (time.Duration, error) {
		start := time.Now()
		_, err := p.Ads(t.Context(), []cid.Cid{cid.MustParse(anAd)})
		return time.Since(start), err
	}
	if took, err := ask(); err == nil || took < queryTimeout {
		t.Fatalf("the first status took %v, error %v; want a timeout", took, err)
	}
	if took, err := ask(); err == nil || took >= queryTimeout {
		t.Errorf("the second status took %v, error %v; want a prompt partial answer", took, err)
	}
	hung.Store(false)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, err := ask(); err != nil; _, err = ask() {
		if ctx.Err() != nil {
			t.Fatalf("the recovered indexer is still missing: %v", err)
		}
	}
}

// TestPoolAwaitsEveryIndexerThatKeepsThePublisher uses an advertisement that both replicas have indexed, but that a third indexer has not
// seen. If the third indexer also stores content of the publisher, the advertisement must not be reported as indexed yet. It may remove
// content that the third indexer still returns.
func TestPoolAwaitsEveryIndexerThatKeepsThePublisher(t *testing.T) {
	publisher, err := peer.Decode(somebody)
	if err != nil {
		t.Fatal(err)
	}
	change := segment.Name{Segment: segment.ID{Born: 1}, N: 7}
	has := func(indexer peer.ID) shelf {
		recent := &Recent{Indexer: indexer, Replicas: 2, AgeSeconds: 20, Publisher: publisher, Change: change}
		return shelf{anAd: {State: Indexed, Indexed: true, Recent: recent}}
	}
	for _, keeps := range []bool{false, true} {
		p := poolOf(t, has(publisher), has(publisher[:len(publisher)-1]+"x"), shelf{anAd: {State: Unknown}})
		third := p.indexers()[2].Find
		p.Awaiting(func(find string, id peer.ID, name segment.Name) bool {
			return keeps && find == third && id == publisher && name == change
		})
		got, err := p.Ads(t.Context(), []cid.Cid{cid.MustParse(anAd)})
		if err != nil || got[0].Indexed == keeps {
			t.Errorf("the third indexer keeps the publisher: %v; got %+v, %v", keeps, got, err)
		}
	}
}
