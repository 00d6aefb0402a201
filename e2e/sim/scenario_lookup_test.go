package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/ingest/schema"
)

const (
	asJSON   = "application/json"
	asNDJSON = "application/x-ndjson"
)

// getAs requests a path of the find API with the given Accept header. It merges any HTTP trailers into the returned header.
func (m *machine) getAs(path, accept string) (response, error) {
	req, err := http.NewRequest(http.MethodGet, m.url(findPort)+path, nil)
	if err != nil {
		return response{}, err
	}
	req.Header.Set("Accept", accept)
	resp, err := m.w.client.Do(req)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	maps.Copy(resp.Header, resp.Trailer)
	return response{resp.StatusCode, resp.Header, body}, err
}

// checkAllRoutes looks up the multihashes concurrently, through every route and in every format.
func (m *machine) checkAllRoutes(keys []multihash.Multihash, check func(path string, resp response) error) error {
	var lookups errgroup.Group
	for _, mh := range keys {
		key := cid.NewCidV1(cid.Raw, mh).String()
		for _, path := range []string{"/cid/" + key, "/multihash/" + mh.B58String(), "/routing/v1/providers/" + key} {
			for _, accept := range []string{asJSON, asNDJSON} {
				lookups.Go(func() error {
					resp, err := m.getAs(path, accept)
					if err == nil {
						err = check(path, resp)
					}
					return expect(err == nil, "%s as %s: got %d %v %s: %v", path, accept, resp.status, resp.header, resp.body, err)
				})
			}
		}
	}
	return lookups.Wait()
}

// While one of two indexers is down, a frontend returns the results of the running indexer, and names the missing one. The frontend
// never answers "not found", and forbids caching of its responses.
func TestLookupsArePartialWhileAnIndexerIsDown(t *testing.T) {
	for _, fault := range []string{"crash", "hang"} {
		t.Run(fault, func(t *testing.T) {
			run(t, "indexers=2 assigners=0 frontends=2 stopped unobserved", func(w *world) {
				w.withoutAssigner(func(*frontend.Config) {})
				w.do("start i1; start i2; start f2")
				f, down := w.machine("f2"), w.machine("i2")
				available, unavailable := w.publisher("p1").publishAt(w.machine("i1"), 20), w.publisher("p2").publishAt(down, 20)
				w.must(w.frontendsFind(w.records...))

				w.do(fault + " i2")
				namesIt := func(resp response) bool {
					return resp.header.Get(find.HeaderPartial) == "1 indexer"
				}
				isUncacheable := func(resp response) error {
					return expect(resp.header.Get("Cache-Control") == "no-store", "want no-store")
				}
				isPartial := func(_ string, resp response) error {
					found := resp.status == http.StatusOK && strings.Contains(string(resp.body), available.publisher.id.String())
					return errors.Join(expect(found && namesIt(resp), "want a result that counts %s as missing", down), isUncacheable(resp))
				}
				isInconclusive := func(path string, resp response) error {
					asksForRetry := resp.status == http.StatusServiceUnavailable && resp.header.Get("Retry-After") != ""
					return errors.Join(
						expect(asksForRetry, "want 503 with Retry-After"),
						expect(namesIt(resp) || strings.HasPrefix(path, "/routing/"), "want it to name %s as missing", down),
						isUncacheable(resp))
				}
				for range 2 { // before and after the frontend has noticed the fault
					w.must(f.checkAllRoutes(available.multihashes[:3], isPartial))
					w.must(f.checkAllRoutes([]multihash.Multihash{unavailable.multihashes[0], neverPublished}, isInconclusive))
					w.do("wait 10s")
				}
				w.do("resume i2; start i2")
				w.awaitContent(10 * time.Second)
			})
		})
	}
}

// With 250 providers, a JSON response of the Delegated Routing API must list 100 of them, and state how many it omits. An NDJSON stream
// must list all of them. The search page must say that it shows only the first 100.
func TestRoutingReturnsAHundredOfManyProviders(t *testing.T) {
	const providers = 250
	run(t, "indexers=1 assigners=0 frontends=2 stopped unobserved", func(w *world) {
		ix, f, p := w.machine("i1"), w.machine("f2"), w.publisher("p1")
		w.withoutAssigner(func(*frontend.Config) {})
		ix.configureIndexer = func(c *indexer.Config) {
			standalone(c)
			c.AnyPublisher = true
		}
		r := p.add(1)
		for n := range providers - 1 {
			_, id := w.identity(fmt.Sprint("provider ", n))
			p.push(r, schema.Advertisement{Provider: id.String(), Entries: r.entries, Metadata: bitswap})
		}
		w.do("start i1; start f2")
		w.must(p.announceTo(ix))
		w.within(30*time.Second, "the oldest advertisement is indexed", func() error { return ix.reportsIndexed(r.added.cid) })
		ix.awaitIndexed(5*time.Second, p)

		key := cid.NewCidV1(cid.Raw, r.multihashes[0]).String()
		path := "/routing/v1/providers/" + key
		var routed struct{ Providers []json.RawMessage }
		resp, err := f.getAs(path, asJSON)
		w.must(errors.Join(err, json.Unmarshal(resp.body, &routed)))
		omitted := resp.header.Get(find.HeaderLeftOut)
		w.must(expect(len(routed.Providers) == 100 && omitted == "150", "JSON: got %d and %q omitted, want 100 and 150",
			len(routed.Providers), omitted))

		resp, err = f.getAs(path, asNDJSON)
		lines := strings.Count(string(resp.body), "\n")
		w.must(expect(err == nil && lines == providers, "NDJSON: got %d records, %v; want %d", lines, err, providers))

		resp, err = f.getAs(path+"?filter-protocols=transport-ipfs-gateway-http", asJSON)
		omitted = resp.header.Get(find.HeaderLeftOut)
		w.must(expect(resp.status == http.StatusOK && omitted == "", "filtered: got %d and %q omitted, %v; want 200 and none",
			resp.status, omitted, err))
		w.must(errors.Join(f.shows(findPort, "/?q="+key, "250 providers"), f.shows(findPort, "/?q="+key, "The first 100 are shown")))
	})
}

// A frontend without the index secret cannot evade an indexer's rate limit through a multiplexed connection, even if the
// limit is set while that connection is open.
func TestRateLimitAppliesToAnOpenMultiplexedConnection(t *testing.T) {
	run(t, "indexers=1 assigners=0 frontends=2 stopped unobserved", func(w *world) {
		const burst = 10
		ix, f := w.machine("i1"), w.machine("f2")
		w.withoutAssigner(func(*frontend.Config) {})
		w.do("start i1; start f2")
		multiplexed := func() int { return ix.metric(adminPort, `signpost_find_request_seconds_count{endpoint="line"}`) }
		w.within(5*time.Second, "lookups are multiplexed", func() error {
			w.must(f.answers(neverPublished, http.StatusNotFound, nil))
			return expect(multiplexed() > 0, "the indexer has counted none")
		})

		ix.proc.indexer.SetClientLimit(api.LimitConfig{Rate: 0.01})
		for range burst {
			_, err := f.getAs("/multihash/"+neverPublished.B58String(), asJSON)
			w.must(err)
		}
		w.throughout(5*time.Second, func() error { return f.answers(neverPublished, http.StatusServiceUnavailable, ix) })
		w.must(expect(ix.metric(adminPort, "signpost_client_refused_total") > 0, "the indexer has refused nothing"))
	})
}
