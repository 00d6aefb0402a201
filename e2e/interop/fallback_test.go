package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/ipni/go-libipni/find/model"
	"github.com/multiformats/go-multihash"
)

// startServe starts a pool of one machine.
func startServe(t *testing.T, dir string, flags ...string) ready {
	t.Helper()
	_, r := startDaemon(t, append([]string{
		"serve", "--data", dir, "--listen", "127.0.0.1:0", "--listen-pool", "127.0.0.1:" + stablePort(t),
		"--allow-private", "--away-for", "0", "--disk-reserve", "0",
	}, flags...)...)
	return r
}

func TestFallBackToTheReference(t *testing.T) {
	t.Parallel()
	ref, c := startReference(t), startChain(t)
	ref.put(c, "fallback")
	want := answers(t, findClient(t, ref.Find), ref.asked)
	star := startTheirs(t, 2, theirs(t, "indexstar", workDir(t), "--listen", "127.0.0.1:0", "--metrics", "127.0.0.1:0",
		"--backends", ref.Find, "--providersBackends", ref.Find))["finder"]
	absent := sum([]byte("nobody has this"))
	keys := append([]multihash.Multihash{absent}, ref.asked...)
	_, stranger := newIdentity(t)

	for name, other := range map[string]string{"storetheindex": ref.Find, "indexstar": star} {
		t.Run(name, func(t *testing.T) {
			_, indexer := startIndexer(t, "none", "--fallback", other)
			_, frontend := startDaemon(t, "frontend", "--listen", "127.0.0.1:0", "--pool", poolFile(t, "find="+indexer.Find),
				"--fallback", other)
			dir := filepath.Join(workDir(t), "data")
			serve := startServe(t, dir, "--fallback", other, "--follow", other, "--follow-only", stranger.String())
			eventually(t, "the selective index excludes the publisher", func(context.Context) error {
				if out := tell(t, "pool", "list", "--data", dir); !strings.Contains(string(out), "1 excluded") {
					return fmt.Errorf("got %s", out)
				}
				return nil
			})
			for daemon, base := range map[string]string{"indexer": indexer.Find, "frontend": frontend.HTTP, "serve": serve.HTTP} {
				if got := answers(t, findClient(t, base), keys); !maps.Equal(got, want) {
					t.Errorf("%s: got %v, want %v", daemon, got, want)
				}
				_, body := ask(t, http.MethodPost, base+"/multihash", map[string]any{"Multihashes": keys})
				var batch model.FindResponse
				if err := json.Unmarshal(body, &batch); err != nil || !maps.Equal(answersOf(&batch), want) {
					t.Errorf("%s: got the batch %s, want %v", daemon, body, want)
				}
				for path, text := range map[string]string{
					"/routing/v1/providers/" + rawCID(keys[1]).String(): retrievalAddr,
					"/routing/v1/providers/" + rawCID(absent).String():  `"Providers":[]`,
					"/routing/v1/peers/" + c.id.String():                retrievalAddr,
					"/routing/v1/peers/" + stranger.String():            `"Peers":[]`,
					"/?q=" + rawCID(keys[1]).String():                   c.id.String(),
				} {
					status, body := ask(t, http.MethodGet, base+path, nil)
					if status != http.StatusOK || !strings.Contains(string(body), text) {
						t.Errorf("%s: %s returned %d %s, want %s", daemon, path, status, body, text)
					}
					if strings.Contains(string(body), other) {
						t.Errorf("%s: %s reveals the URL of the fallback", daemon, path)
					}
				}
			}
		})
	}
}

// TestKuboFetchesThroughAnEmptyIndex advertises a file of one Kubo node only to storetheindex. A second node must fetch it, although its
// only router is an empty Signpost.
func TestKuboFetchesThroughAnEmptyIndex(t *testing.T) {
	needKubo(t)
	ref := startReference(t)
	empty := startServe(t, filepath.Join(workDir(t), "data"), "--fallback", ref.Find)
	root, want := ref.advertiseKuboFile(startKubo(t, empty.HTTP))

	if got := startKubo(t, empty.HTTP).output("cat", root.String()); !bytes.Equal(got, want) {
		t.Errorf("got %d bytes that differ from the %d of the file", len(got), len(want))
	}
	if status, _ := ask(t, http.MethodGet, empty.HTTP+"/cid/"+root.String()+"?fallback=false", nil); status != http.StatusNotFound {
		t.Errorf("got status %d without the fallback, want 404", status)
	}
}

// advertiseKuboFile adds a file to a Kubo node, and advertises it to storetheindex.
func (r *reference) advertiseKuboFile(holder *kubo) (cid.Cid, []byte) {
	t := r.t
	file, data := filepath.Join(workDir(t), "file"), randomBytes(700_000)
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	root := cid.MustParse(holder.run("add", "--quieter", file)[0])
	provider := ready{P2P: holder.run("id", "--format", "<addrs>")}.peerInfo(t)
	c := startChain(t)
	c.listing(content{contextID: "file", mhs: []multihash.Multihash{root.Hash()}})
	ad, err := c.NotifyPut(t.Context(), &provider, []byte("file"), overBitswap)
	if err != nil {
		t.Fatal(err)
	}
	c.tell(r.ready, ad)
	r.awaitFound(root.Hash())
	return root, data
}

// awaitFound waits until storetheindex finds mh.
func (r *reference) awaitFound(mh multihash.Multihash) {
	r.t.Helper()
	eventually(r.t, "storetheindex applies the advertisement", func(context.Context) error {
		if len(answers(r.t, findClient(r.t, r.Find), []multihash.Multihash{mh})) == 0 {
			return errors.New("not found")
		}
		return nil
	})
}

// TestFullFollowerFindsEverything follows a storetheindex with a quota that holds about a tenth of its content. From the start until after
// the freeze, no lookup may fail, and the data directory must stay within the quota.
//
// Each pass looks up a different multihash of every advertisement. With SIGNPOST_SOAK=1, the passes cover all multihashes. The test runs
// alone, because a lookup that the fallback answers late would fail it.
func TestFullFollowerFindsEverything(t *testing.T) {
	const quota, publishers, adsEach, perAd = 1 << 20, 4, 32, 1500
	ref := startReference(t)
	contents := make(map[*publisher][]content)
	for p := range publishers {
		c := startChain(t)
		var head cid.Cid
		var newest content
		for n := range adsEach {
			name := fmt.Sprintf("full %d %d", p, n)
			newest = content{name, multihashes(name, perAd), overBitswap}
			contents[c.publisher] = append(contents[c.publisher], newest)
			head = c.put(name, newest.mhs, newest.md)
		}
		c.tell(ref.ready, head)
		waitIndexed(t, findClient(t, ref.Find), c.id, head)
		ref.awaitFound(newest.mhs[perAd-1])
	}

	dir := filepath.Join(workDir(t), "data")
	peakBytes := watchSize(t, dir)
	index := startServe(t, dir, "--follow", ref.Find, "--fallback", ref.Find, "--disk-quota", fmt.Sprint(quota),
		"--listen-metrics", "127.0.0.1:0")
	lookups, passes := findClient(t, index.HTTP), 0
	pass := func() (asked []multihash.Multihash) {
		const stride = 577 // coprime to perAd
		at := passes * stride % perAd
		passes++
		for p, ads := range contents {
			for _, ad := range ads {
				checkContents(t, lookups, p.id, content{ad.contextID, ad.mhs[at : at+1], ad.md})
				asked = append(asked, ad.mhs[at])
			}
		}
		return asked
	}
	eventually(t, "the index freezes", func(context.Context) error {
		pass()
		if _, metrics := ask(t, http.MethodGet, index.Metrics+"/metrics", nil); !frozenMetric.Match(metrics) {
			return errors.New("it is not frozen")
		}
		return nil
	})
	for end := passes + 15; passes < end || os.Getenv("SIGNPOST_SOAK") == "1" && passes < perAd; {
		pass()
	}

	asked := pass()
	_, body := ask(t, http.MethodPost, index.HTTP+"/multihash?fallback=false", map[string]any{"Multihashes": asked})
	var local model.FindResponse
	if err := json.Unmarshal(body, &local); err != nil {
		t.Errorf("the index has no content of its own: %s", body)
	}
	held, peak := len(local.MultihashResults), peakBytes()
	t.Logf("%d passes; the index has %d of %d advertisements; the directory peaked at %d of %d bytes", passes, held, len(asked), peak, quota)
	if held < len(asked)/50 || held > len(asked)/5 {
		t.Errorf("the index has %d of %d advertisements, want about a tenth", held, len(asked))
	}
	if peak > quota {
		t.Errorf("the directory reached %d bytes, want at most %d", peak, quota)
	}
}

var frozenMetric = regexp.MustCompile(`signpost_health_condition\{code="frozen"[^}]*\} 1`)

// watchSize measures the files of a directory continuously. The returned function stops that, and returns the largest total.
func watchSize(t *testing.T, dir string) (stop func() int64) {
	ctx, cancel := context.WithCancel(t.Context())
	var peak int64
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for tick := time.Tick(lookAgain); ctx.Err() == nil; <-tick {
			var size int64
			// Errors are ignored, because files disappear during the walk.
			_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
				if err == nil {
					size += info.Size()
				}
				return nil
			})
			peak = max(peak, size)
		}
	})
	return func() int64 {
		cancel()
		watcher.Wait()
		return peak
	}
}
