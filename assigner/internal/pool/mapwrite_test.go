package pool

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
)

// TestMapOfALargePool writes the map of 100,000 publishers with two replicas each to 100 servers. With -v it prints the costs.
func TestMapOfALargePool(t *testing.T) {
	const indexers, replicas = 100, 2
	publishers := 100_000
	if testing.Short() {
		publishers = 5000
	}
	hash := func(what string, n int) multihash.Multihash {
		h, _ := multihash.Sum(fmt.Append(nil, what, n), multihash.SHA2_256, -1)
		return h
	}
	roles := make([][]admin.PublisherRole, indexers)
	for n := range publishers {
		for replica := range replicas {
			at := (n + replica*(1+n/indexers%(indexers-1))) % indexers
			roles[at] = append(roles[at], admin.PublisherRole{
				Publisher: peer.ID(hash("publisher", n)), Role: admin.RoleOwner, Height: uint64(n),
				Log:  roletest.Owner("", uint64(n+1)).Log,
				Mark: cid.NewCidV1(cid.DagJSON, hash("mark", n)).String(),
				Addr: fmt.Sprintf("/dns4/publisher-%d.example.com/tcp/443/https", n),
			})
		}
	}
	var mu sync.Mutex
	var bodies [][]byte
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, admin.MaxPoolMapBytes))
		if err != nil {
			t.Errorf("an indexer refuses the map: %v", err)
		}
		mu.Lock()
		defer mu.Unlock()
		bodies = append(bodies, b)
	}))
	defer srv.Close()

	p := newPool()
	p.cfg.Active = func() (bool, <-chan struct{}) { return true, nil }
	p.cfg.CallTimeout, p.MapReader.mapMerged = time.Minute, true
	for n := range indexers {
		m, url := newMember(time.Now()), fmt.Sprint(srv.URL, "/", n)
		m.PoolMember, m.facts = admin.PoolMember{Find: url, Ingest: url, Admin: url}, &Facts{ID: peer.ID(hash("indexer", n))}
		m.facts.SetRoles(roles[n])
		var err error
		if m.indexer, err = Connect(m.PoolMember, srv.Client(), ""); err != nil {
			t.Fatal(err)
		}
		p.Registry.members = append(p.Registry.members, m)
	}
	began := time.Now()
	sent, _ := p.MapWriter.distributeMap(t.Context(), nil)
	t.Logf("one write sends %.1f MiB in %v", float64(sent)/(1<<20), time.Since(began))
	if limit := 2<<20 + 1000*publishers; sent > limit || len(bodies) != indexers {
		t.Errorf("sent %d bytes to %d indexers, want at most %d bytes to %d", sent, len(bodies), limit, indexers)
	}

	keepers := 0
	for _, b := range bodies {
		var stored admin.PoolMap
		if err := json.Unmarshal(b, &stored); err != nil || len(stored.Summary) != indexers || stored.Replicas != 1 {
			t.Fatalf("an indexer got %d members and %d replicas (error %v)", len(stored.Summary), stored.Replicas, err)
		}
		if stored.Packed == nil {
			continue
		}
		if keepers++; keepers > 1 {
			continue
		}
		began := time.Now()
		whole, err := poolmap.Unpack(stored)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("the packed map takes %.1f MiB, and %v to read", float64(len(b))/(1<<20), time.Since(began))
		if !reflect.DeepEqual(whole.Members, nextMap(p, time.Now()).Members) {
			t.Error("the map that the next assigner reads differs from the pool")
		}
	}
	if keepers != mapKeepers {
		t.Errorf("%d indexers have the whole map, want %d", keepers, mapKeepers)
	}
}
