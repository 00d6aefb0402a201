package fallback

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/testutil/race"
)

func lookupPaths(name string) []string {
	return []string{"/cid/" + cidOf(name), "/multihash/" + hash(name).B58String(), "/routing/v1/providers/" + cidOf(name)}
}

func TestEveryRouteFallsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, _ := newPair(t, Config{})
		for _, path := range append(lookupPaths("ours"), "/routing/v1/peers/"+provider("local").String()) {
			ix.expect(t, path, 200, "")
		}
		ix.expectSent(t, 0)
		remote := provider("remote").String()
		for _, path := range append(lookupPaths("theirs"), "/routing/v1/peers/"+remote) {
			body := ix.expect(t, path, 200, fromOther).Body.String()
			if !strings.Contains(body, remote) || !strings.Contains(body, "provider.invalid") || strings.Contains(body, "10.0.0.1") {
				t.Errorf("%s: got %s, want the provider with only its public address", path, body)
			}
			w := ix.do(http.MethodGet, path+"?fallback=false", nil)
			if strings.Contains(w.Body.String(), remote) || w.Header().Get("Cache-Control") != "no-store" {
				t.Errorf("%s without the fallback: got %v %s, want a miss that cannot be cached", path, w.Header(), w.Body)
			}
		}
		if local, remote := ix.fallback.RecentHits(); local != 3 || remote != 3 {
			t.Errorf("got %d local and %d remote hits, want 3 each", local, remote)
		}
		ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
		ix.expect(t, "/providers/"+remote, 404, "")
		ix.expect(t, "/cid/"+cidOf("ours")+"?provider="+remote, 200, fromOther)
		ix.expect(t, "/routing/v1/providers/"+cidOf("theirs")+"?filter-addrs=quic-v1", 200, "")
		if page := ix.do(http.MethodGet, "/?q="+cidOf("theirs"), nil).Body.String(); !strings.Contains(page, "from its fallback") {
			t.Errorf("the search page does not give the source:\n%s", page)
		}
		page := ix.do(http.MethodGet, "/", nil).Body.String()
		if !strings.Contains(page, "sent to another index") || strings.Contains(page, "other.invalid") {
			t.Errorf("want the home page to mention the fallback without its address:\n%s", page)
		}
		b := ix.batch(t, "ours", "theirs", "absent")
		if len(b.MultihashResults) != 2 || len(b.Unknown) > 0 || !slices.Equal(b.Fallback, []string{cidOf("theirs")}) {
			t.Errorf("got the batch %+v, want one local and one remote hit", b)
		}

		for range 2 {
			time.Sleep(hitsPeriod)
			ix.fallback.RecentHits()
		}
		if local, remote := ix.fallback.RecentHits(); local+remote > 0 {
			t.Errorf("got %d recent hits after two idle periods, want 0", local+remote)
		}
	})
}

func TestPagesAgreeWithLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, _ := newPair(t, Config{})
		expectPage := func(target string, status int, text string) {
			t.Helper()
			if w := ix.do(http.MethodGet, target, nil); w.Code != status || !strings.Contains(w.Body.String(), text) {
				t.Errorf("%s: got %d, want %d and %q:\n%s", target, w.Code, status, text, w.Body)
			}
		}
		expectPage("/provider/"+cidOf("ours"), 200, "Clients find it.")
		ix.expectSent(t, 0)
		expectPage("/provider/"+cidOf("theirs"), 200, "Clients find it through the fallback")
		expectPage("/provider/"+cidOf("absent"), 404, "No provider is known")
		expectPage("/provider/"+provider("remote").String(), 404, "Clients find this provider through the fallback")
		expectPage("/?q="+cidOf("ours"), 200, `href="provider/`+provider("local").String())
		expectPage("/?fallback=false&q="+cidOf("theirs"), 404, "No provider is known")
		page := ix.do(http.MethodGet, "/?q="+cidOf("theirs"), nil).Body.String()
		if strings.Contains(page, `href="provider/`+provider("remote").String()) {
			t.Errorf("the search page links to the status of a provider that is not indexed:\n%s", page)
		}

		ix.fallBackTo(t, respond(500, "Content-Type", "text/plain", "broken"))
		expectPage("/provider/"+cidOf("theirs"), 503, "The fallback index, which may know more, did not respond")
		expectPage("/provider/"+cid.NewCidV1(cid.DagJSON, hash("ad")).String(), 404, "No indexer has a record of this advertisement")
	})
}

func TestFallbackToItselfIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, other := newPair(t, Config{})
		other.fallBackTo(t, ix.ServeHTTP)
		ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
		if got := ix.warning() + other.warning(); got != "" {
			t.Errorf("got the warning %q for indexes that name each other, want none", got)
		}

		ix.fallBackTo(t, during(time.Hour, delayed(time.Millisecond, ix), other))
		for _, idle := range []time.Duration{time.Second, 30 * time.Minute} {
			time.Sleep(idle)
			if got := ix.warning(); !strings.Contains(got, "leads back to this index") {
				t.Errorf("got the warning %q after %v, want one about the loop", got, idle)
			}
		}
		ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
		time.Sleep(time.Hour)
		if got := ix.warning(); got != "" {
			t.Errorf("got the warning %q after the name has moved, want none", got)
		}
	})
}

func TestLocalHitAllocatesNothingExtra(t *testing.T) {
	if race.Enabled {
		t.Skip("sync.Pool drops items under the race detector")
	}
	ix, _ := newPair(t, Config{})
	allocations := func(f find.Finder) float64 {
		source, mh := find.SourceOf(f), hash("ours")
		return testing.AllocsPerRun(1000, func() {
			_, _ = source.Select(t.Context(), mh, selection.Query{}, func(find.ProviderResult) bool { return true })
		})
	}
	if got, want := allocations(ix.fallback.Finder(ix)), allocations(ix); got > want {
		t.Errorf("got %v allocations, want %v as without a fallback", got, want)
	}
}

func TestBlocksAndDenylistApply(t *testing.T) {
	file := filepath.Join(t.TempDir(), "denylist")
	lines := "multihash " + hash("denied key").B58String() + "\nprovider " + provider("denied").String() + "\n"
	if err := os.WriteFile(file, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	list, err := deny.Open(deny.Config{File: file})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		var blocked peer.ID
		ix, other := newPair(t, Config{Denylist: list, Allows: func(id peer.ID) bool { return id != blocked }})
		other.add("denied key", record("remote"))
		other.add("denied provider", record("denied"))
		other.add("mixed", record("denied"))
		other.add("mixed", record("allowed"))
		ix.expect(t, "/cid/"+cidOf("denied key"), 410, "")
		ix.expect(t, "/routing/v1/peers/"+provider("denied").String(), 410, "")
		ix.expectSent(t, 0)
		ix.expect(t, "/cid/"+cidOf("denied provider"), 410, "")

		ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
		blocked = provider("remote")
		ix.expect(t, "/cid/"+cidOf("theirs"), 404, "")
		ix.expect(t, "/routing/v1/peers/"+blocked.String(), 200, "")
		b := ix.batch(t, "denied key", "denied provider", "mixed", "theirs")
		if len(b.Denied) != 2 || len(b.MultihashResults) != 1 || len(b.MultihashResults[0].ProviderResults) != 1 {
			t.Errorf("got the batch %+v, want two denials and one record", b)
		}

		other.missErr = &find.DeniedError{Kind: find.DenyMultihash}
		ix.expect(t, "/cid/"+cidOf("denied there"), 410, "")
		ix.add("mixed", record("denied"))
		ix.expect(t, "/cid/"+cidOf("mixed"), 200, fromOther)
		if b := ix.batch(t, "mixed"); len(b.MultihashResults) != 1 || len(b.MultihashResults[0].ProviderResults) != 1 {
			t.Errorf("got the batch %+v, want the allowed record", b)
		}

		withoutList, _ := newPair(t, Config{})
		withoutList.missErr = &find.DeniedError{Kind: find.DenyProvider} // by the denylist of an indexer
		withoutList.expect(t, "/cid/"+cidOf("theirs"), 410, "")
	})
}

func TestInconclusiveLookupIsNeverAMiss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		down := &find.PartialError{Missing: []string{"indexer"}}
		for _, errs := range [][2]error{{down, nil}, {nil, down}} {
			ix, other := newPair(t, Config{})
			ix.missErr, other.missErr = errs[0], errs[1]
			ix.expect(t, "/cid/"+cidOf("absent"), 503, "")
			ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
			if b := ix.batch(t, "theirs", "absent"); !slices.Equal(b.Unknown, []string{cidOf("absent")}) {
				t.Errorf("got the batch %+v, want one unknown key", b)
			}
			ix.expectSent(t, 2)
		}
	})
}

func TestIndexesThatNameEachOtherDoNotLoop(t *testing.T) {
	for name, cdn := range map[string]struct {
		dropsQuery, dropsHeader bool
		status                  int
	}{
		"direct":             {false, false, 404},
		"without the query":  {true, false, 404},
		"without the header": {false, true, 404},
		"without either":     {true, true, 503},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := newPair(t, Config{})
				for from, to := range map[*index]*index{a: b, b: a} {
					from.fallBackTo(t, func(w http.ResponseWriter, r *http.Request) {
						if cdn.dropsQuery && !isProbe(r) {
							r.URL.RawQuery = ""
						}
						if cdn.dropsHeader {
							r.Header.Del(loopHeader)
						}
						delayed(10*time.Millisecond, to)(w, r)
					})
				}
				var clients sync.WaitGroup
				clients.Go(func() { a.expect(t, "/cid/"+cidOf("absent"), cdn.status, "") })
				clients.Go(func() { b.expect(t, "/cid/"+cidOf("absent"), cdn.status, "") })
				clients.Wait()
				time.Sleep(time.Minute)
				a.expectSent(t, 1)
				b.expectSent(t, 1)
				a.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
			})
		})
	}
}

func TestClientRecognizesResultsOfTheFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, _ := newPair(t, Config{})
		client, err := find.NewClient("http://cdn.invalid", &http.Client{Transport: inMemory(func(w http.ResponseWriter, r *http.Request) {
			r.URL.RawQuery = ""
			ix.ServeHTTP(w, r)
		})})
		if err != nil {
			t.Fatal(err)
		}
		for localOnly, want := range map[bool][]string{false: {"", fromOther, fromOther}, true: {""}} {
			q := selection.Query{LocalOnly: localOnly}
			b, err := find.SourceOf(client).SelectBatch(t.Context(), []multihash.Multihash{hash("ours"), hash("theirs")}, q)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, r := range b.Results {
				got = append(got, r.ProviderResults[0].Source)
			}
			_, err = find.SourceOf(client).Select(t.Context(), hash("theirs"), q, func(r find.ProviderResult) bool {
				got = append(got, r.Source)
				return true
			})
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("LocalOnly %v: got the sources %q and error %v, want %q", localOnly, got, err, want)
			}
		}
	})
}
