package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
)

// readmeSetups returns the flags of the README's two real indexes, for another upstream and a small quota.
func readmeSetups(t *testing.T, upstream string) (own, following []string) {
	t.Helper()
	page, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	local := strings.NewReplacer("https://cid.contact", upstream, "50GiB", "1MiB").Replace(string(page))
	commands := regexp.MustCompile(`(?m)^bin/signpost serve --data \S+ (.*)$`).FindAllStringSubmatch(local, -1)
	if len(commands) != 2 || strings.Contains(commands[0][1]+commands[1][1], "https:") {
		t.Fatalf("got the commands %q, want two that name only %s", commands, upstream)
	}
	return strings.Fields(commands[0][1]), strings.Fields(commands[1][1])
}

// streamedProviders returns the providers that a client of Delegated Routing gets.
func streamedProviders(t *testing.T, base string, mh multihash.Multihash, query string) map[peer.ID]bool {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, base+"/routing/v1/providers/"+rawCID(mh).String()+query, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", "application/x-ndjson")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	found := make(map[peer.ID]bool)
	for lines := json.NewDecoder(resp.Body); ; {
		var record struct{ ID peer.ID }
		err := lines.Decode(&record)
		if errors.Is(err, io.EOF) {
			return found
		}
		if err != nil || found[record.ID] {
			t.Fatalf("got status %d, the record %v after %v, and the error %v, want distinct providers", resp.StatusCode, record, found, err)
		}
		found[record.ID] = true
	}
}

// awaitLocal waits until an index has a provider of mh itself.
func awaitLocal(t *testing.T, index ready, mh multihash.Multihash) {
	t.Helper()
	eventually(t, "the index has the content itself", func(context.Context) error {
		if len(streamedProviders(t, index.HTTP, mh, "?fallback=false")) == 0 {
			return errors.New("not found")
		}
		return nil
	})
}

// listShows returns an error unless the output of pool list matches all patterns.
func listShows(t *testing.T, dir string, patterns ...string) error {
	out := tell(t, "pool", "list", "--data", dir)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).Match(out) {
			return fmt.Errorf("got %s, want %s", out, pattern)
		}
	}
	return nil
}

// TestReadmeSetupsLoseNoProvider runs the README's indexes behind indexstar and storetheindex, whose providers all have the same CIDs. It
// runs alone, because the fallback has a short timeout.
func TestReadmeSetupsLoseNoProvider(t *testing.T) {
	const providers, adsEach, perAd = 3, 20, 1500
	ref := startReference(t)
	var shared [][]multihash.Multihash
	for n := range adsEach {
		shared = append(shared, multihashes(fmt.Sprint("shared ", n), perAd))
	}
	for p := range providers {
		c := startChain(t)
		var head cid.Cid
		for n, mhs := range shared {
			// Each provider uses another order, so that its entry chunks are its own. storetheindex deletes a chunk after indexing it, even
			// if it has yet to index that chunk for another publisher.
			head = c.put(fmt.Sprint(n), slices.Concat(mhs[p:], mhs[:p]), overBitswap)
		}
		c.tell(ref.ready, head)
	}
	eventually(t, "storetheindex has all providers", func(ctx context.Context) error {
		for _, mhs := range shared {
			found, err := findClient(t, ref.Find).Find(ctx, mhs[perAd-1])
			if err != nil || len(found.MultihashResults) == 0 || len(found.MultihashResults[0].ProviderResults) < providers {
				return fmt.Errorf("got %v and the error %v", found, err)
			}
		}
		return nil
	})
	star := startTheirs(t, 2, theirs(t, "indexstar", workDir(t), "--listen", "127.0.0.1:0", "--metrics", "127.0.0.1:0",
		"--backends", ref.Find, "--providersBackends", ref.Find))["finder"]
	ownFlags, followingFlags := readmeSetups(t, star)
	passes := 0
	lookUpEachAd := func(index ready) {
		passes++
		for _, mhs := range shared {
			if got := streamedProviders(t, index.HTTP, mhs[1+passes%(perAd-1)], ""); len(got) != providers {
				t.Fatalf("got the providers %v, want %d", got, providers)
			}
		}
	}
	ours := startChain(t)
	ourHead := ours.put("ours", shared[0][:1], overBitswap)

	dir := filepath.Join(workDir(t), "own")
	index := startServe(t, dir, ownFlags...)
	lookUpEachAd(index)
	ours.tell(ready{Ingest: index.HTTP}, ourHead)
	awaitLocal(t, index, shared[0][0])
	eventually(t, "the first index is healthy", func(context.Context) error { return listShows(t, dir, `health +ok`, `fallback-merge true`) })
	if got := streamedProviders(t, index.HTTP, shared[0][0], ""); len(got) != providers+1 {
		t.Errorf("got the providers %v, want ours and %d others", got, providers)
	}

	dir = filepath.Join(workDir(t), "following")
	index = startServe(t, dir, followingFlags...)
	eventually(t, "the second index is full and healthy", func(context.Context) error {
		lookUpEachAd(index)
		return listShows(t, dir, `frozen`, `health +ok`)
	})
	lookUpEachAd(index)
	ours.tell(ready{Ingest: index.HTTP}, ourHead)
	eventually(t, "a waiting publisher of its own is a warning", func(context.Context) error { return listShows(t, dir, `health +1 warning`) })
}

// TestKuboFetchesDespiteAnOfflineLocalProvider advertises a file of one Kubo node only to storetheindex. A second node must fetch it
// through a Signpost that has another provider.
func TestKuboFetchesDespiteAnOfflineLocalProvider(t *testing.T) {
	needKubo(t)
	ref := startReference(t)
	flags, _ := readmeSetups(t, ref.Find)
	index := startServe(t, filepath.Join(workDir(t), "data"), flags...)
	root, want := ref.advertiseKuboFile(startKubo(t, index.HTTP))

	c := startChain(t)
	c.listing(content{contextID: "file", mhs: []multihash.Multihash{root.Hash()}})
	offline := peer.AddrInfo{ID: c.id, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/127.0.0.1/tcp/" + stablePort(t))}}
	ad, err := c.NotifyPut(t.Context(), &offline, []byte("file"), overBitswap)
	if err != nil {
		t.Fatal(err)
	}
	c.tell(ready{Ingest: index.HTTP}, ad)
	awaitLocal(t, index, root.Hash())

	if got := startKubo(t, index.HTTP).output("cat", root.String()); !bytes.Equal(got, want) {
		t.Errorf("got %d bytes that differ from the %d of the file", len(got), len(want))
	}
}
