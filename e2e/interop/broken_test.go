package interop

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"slices"
	"sync"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/ipni/go-libipni/find/client"
	"github.com/ipni/go-libipni/maurl"
	"github.com/multiformats/go-multihash"
)

// brokenChain is a reference publisher whose server fails to deliver some blocks.
type brokenChain struct {
	chain
	name        string
	head        cid.Cid
	broken      sync.Map // the set of CIDs, as strings, of the blocks that the server fails to deliver
	all, intact []multihash.Multihash
}

func startBrokenChain(t *testing.T, name string, fault http.HandlerFunc) *brokenChain {
	t.Helper()
	c := &brokenChain{chain: startChain(t), name: name}
	serve, err := c.GetPublisherHttpFunc()
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, broken := c.broken.Load(path.Base(r.URL.Path)); broken {
			fault(w, r)
		} else {
			serve(w, r)
		}
	}))
	t.Cleanup(srv.Close)
	if c.at.Addrs[0], err = maurl.FromURL(&url.URL{Scheme: "http", Host: srv.Listener.Addr().String()}); err != nil {
		t.Fatal(err)
	}
	return c
}

// add appends one advertisement for each character of pattern. For 'e', the server fails to deliver the advertisement's entries. For '.',
// it delivers them normally.
func (c *brokenChain) add(pattern string) {
	c.t.Helper()
	for _, kind := range pattern {
		contextID := fmt.Sprint(c.name, " ", len(c.all))
		mhs := multihashes(contextID, 1)
		c.all = append(c.all, mhs...)
		c.head = c.put(contextID, mhs, overBitswap)
		switch kind {
		case 'e':
			ad, err := c.GetAdv(c.t.Context(), c.head)
			if err != nil {
				c.t.Fatal(err)
			}
			c.broken.Store(ad.Entries.String(), true)
		default:
			c.intact = append(c.intact, mhs...)
		}
	}
}

// TestFollowersFindWhatTheReferenceFindsInBrokenChains announces chains with unavailable entries only to storetheindex. An indexer and a
// pool follow storetheindex, and another indexer follows that pool. Each follower must find the content of all intact advertisements, and
// return the same results as storetheindex for everything that storetheindex finds.
func TestFollowersFindWhatTheReferenceFindsInBrokenChains(t *testing.T) {
	t.Parallel()
	ref := startReference(t)
	var chains, skipped []*brokenChain
	for name, fault := range map[string]http.HandlerFunc{
		"404":       http.NotFound,
		"500":       func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) },
		"closed":    func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"garbage":   func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>") },
		"truncated": func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "100") },
		"hang": func(_ http.ResponseWriter, r *http.Request) {
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		},
	} {
		for _, pattern := range []string{"....eeeeeeee", "..eeeeeeee..", "eeeeeeee...."} {
			c := startBrokenChain(t, name+pattern, fault)
			c.add(pattern)
			c.tell(ref.ready, c.head)
			chains = append(chains, c)
			if name == "404" { // storetheindex skips missing entries, and stops at any other failure
				skipped = append(skipped, c)
			}
		}
	}

	follow := []string{"--follow", ref.Find, "--follow-interval", "1s"}
	_, standalone := startIndexer(t, "none", follow...)
	_, member := startIndexer(t, "none", "--assigned-only")
	file := poolFile(t, member.member())
	_, frontend := startDaemon(t, "frontend", "--listen", "127.0.0.1:0", "--pool", file)
	startDaemon(t, append([]string{"assigner", "--listen", "127.0.0.1:0", "--listen-admin", "127.0.0.1:0", "--listen-p2p", "none",
		"--pool", file, "--poll-interval", "200ms", "--replication", "1", "--allow-private"}, follow...)...)
	_, third := startIndexer(t, "none", "--follow", frontend.HTTP)
	followers := []string{standalone.Find, frontend.HTTP, third.Find}

	awaitIntact := func(index string, chains []*brokenChain) {
		t.Helper()
		for _, c := range chains {
			eventually(t, "the intact part of "+c.name+" at "+index, func(ctx context.Context) error {
				resp, err := client.FindBatch(ctx, findClient(t, index), c.intact)
				if err == nil && len(answersOf(resp)) != len(c.intact) {
					err = fmt.Errorf("found %d of %d multihashes", len(answersOf(resp)), len(c.intact))
				}
				return err
			})
		}
	}
	for round := range 4 {
		if round > 0 {
			for _, c := range skipped {
				c.add(".")
				c.tell(ref.ready, c.head)
			}
		}
		awaitIntact(ref.Find, skipped)
		for _, follower := range followers {
			awaitIntact(follower, chains)
		}
	}
	for _, c := range chains {
		want := answers(t, findClient(t, ref.Find), c.all)
		t.Logf("%s: storetheindex finds %d of %d intact multihashes", c.name, len(want), len(c.intact))
		// A follower that is still trying to fetch a broken chain answers misses with 503, so only the reference's hits are compared.
		hits := slices.DeleteFunc(slices.Clone(c.all), func(mh multihash.Multihash) bool { return want[mh.B58String()] == "" })
		for _, follower := range followers {
			got := answers(t, findClient(t, follower), hits)
			for mh := range want {
				if got[mh] != want[mh] {
					t.Errorf("%s at %s: got %v for %s, want %v", c.name, follower, got[mh], mh, want[mh])
				}
			}
		}
	}
}
