package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/mix"
)

const (
	// routingShare is the fraction of lookups that use Delegated Routing with NDJSON and a filter. The other lookups
	// use /cid with JSON.
	routingShare = 0.8
	// maxClients limits the number of concurrent lookups.
	maxClients = 32
	// Signpost truncates answers at these numbers of records.
	maxRecords        = 16_384
	maxRoutingRecords = 256
)

var client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 4 * maxClients}, Timeout: time.Minute}

// errInconclusive means that an answer declares itself incomplete, which an overloaded system is allowed to do.
var errInconclusive = errors.New("inconclusive answer")

var filterQueries = map[mix.Filter]string{
	mix.IPFS: "?filter-protocols=unknown,transport-bitswap,transport-ipfs-gateway-http",
	mix.HTTP: "?filter-protocols=transport-ipfs-gateway-http",
}

// get returns a response, whose body is already closed, and the contents of that body.
func get(ctx context.Context, url, accept string) (*http.Response, []byte, error) {
	return getWith(ctx, client, url, accept)
}

// getWith is like get, with the given client.
func getWith(ctx context.Context, client *http.Client, url, accept string) (*http.Response, []byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, nil, err
	}
	if accept != "" {
		req.Header.Set("Accept", accept)
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp, body, err
}

// checker sends lookups and compares the answers with those that the workload's model predicts. It is safe for
// concurrent use.
type checker struct {
	workload   *mix.Workload
	urls       baseURLs
	publishers map[string]int // position in workload.Publishers, by peer ID

	mu                           sync.Mutex
	checked, inconclusive, wrong int
	firstWrong                   error
}

func newChecker(w *mix.Workload, urls baseURLs) *checker {
	c := &checker{workload: w, urls: urls, publishers: make(map[string]int)}
	for n, p := range w.Publishers {
		c.publishers[p.ID.String()] = n
	}
	return c
}

// count records the outcome of one check. A failed request counts as a wrong answer.
func (c *checker) count(key mix.Key, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checked++
	if err == nil {
		return
	}
	if errors.Is(err, errInconclusive) {
		c.inconclusive++
		return
	}
	c.wrong++
	if c.firstWrong == nil {
		c.firstWrong = fmt.Errorf("%s: %w", c.cidOf(key), err)
	}
}

func (c *checker) cidOf(key mix.Key) string {
	return cid.NewCidV1(cid.Raw, c.workload.Multihash(key)).String()
}

// lookup returns the body of an answer, or nil if nothing is found. It uses /cid if there is no filter.
func (c *checker) lookup(ctx context.Context, key mix.Key, filter mix.Filter) ([]byte, error) {
	path, accept := "/cid/", "application/json"
	if filter != mix.AnyProtocol {
		path, accept = "/routing/v1/providers/", "application/x-ndjson"
	}
	resp, body, err := get(ctx, c.urls.pick()+path+c.cidOf(key)+filterQueries[filter], accept)
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode == http.StatusServiceUnavailable,
		resp.Header.Get(find.HeaderPartial) != "", resp.Trailer.Get(find.HeaderPartial) != "":
		return nil, errInconclusive
	case resp.StatusCode == http.StatusOK:
		return body, nil
	case resp.StatusCode == http.StatusNotFound:
		return nil, nil
	default:
		return nil, fmt.Errorf("status %d: %.200s", resp.StatusCode, body)
	}
}

// checkProviders looks up a key, checks the providers in the answer, and returns the latency.
func (c *checker) checkProviders(ctx context.Context, key mix.Key, filter mix.Filter, during mix.Phase) time.Duration {
	start := time.Now()
	body, err := c.lookup(ctx, key, filter)
	latency := time.Since(start)
	if err == nil {
		err = c.compareProviders(body, c.workload.Providers(key, filter, during))
	}
	c.count(key, err)
	return latency
}

// compareProviders checks a response body against the result of [mix.Workload.Providers]. It scans for peer IDs instead
// of decoding the JSON, so that it takes less CPU time away from the daemons under test.
func (c *checker) compareProviders(body []byte, allowed map[int]bool) error {
	for _, rest := range bytes.Split(body, []byte(`"ID":"`))[1:] {
		id, _, _ := bytes.Cut(rest, []byte(`"`))
		publisher, known := c.publishers[string(id)]
		if _, ok := allowed[publisher]; !known || !ok {
			return fmt.Errorf("unexpected provider %s", id)
		}
		allowed[publisher] = false
	}
	if bytes.Count(body, []byte("\n")) >= maxRoutingRecords { // the NDJSON answer may have been truncated
		return nil
	}
	for publisher, required := range allowed {
		if required {
			return fmt.Errorf("provider %s is missing", c.workload.Publishers[publisher].ID)
		}
	}
	return nil
}

// checkRecords looks up a key after all advertisements have been applied, and checks every field of its records.
func (c *checker) checkRecords(ctx context.Context, key mix.Key) {
	body, err := c.lookup(ctx, key, mix.AnyProtocol)
	if err == nil {
		err = c.compareRecords(body, c.workload.Records(key))
	}
	c.count(key, err)
}

func (c *checker) compareRecords(body []byte, want []mix.Record) error {
	var answer struct {
		MultihashResults []struct {
			ProviderResults []struct {
				ContextID, Metadata []byte
				Provider            struct{ ID string }
			}
		}
	}
	if body != nil {
		if err := json.Unmarshal(body, &answer); err != nil {
			return err
		}
	}
	missing := make(map[string]mix.Record)
	for _, record := range want {
		missing[string(record.ContextID)] = record
	}
	for _, result := range answer.MultihashResults {
		for _, got := range result.ProviderResults {
			record, ok := missing[string(got.ContextID)]
			publisher, known := c.publishers[got.Provider.ID]
			if !ok || !known || publisher != record.Publisher || !bytes.Equal(got.Metadata, record.Metadata) {
				return fmt.Errorf("unexpected record of %s with context ID %x and metadata %x", got.Provider.ID, got.ContextID, got.Metadata)
			}
			delete(missing, string(got.ContextID))
		}
	}
	if found := len(want) - len(missing); found < min(len(want), maxRecords) {
		return fmt.Errorf("got %d records, want %d", found, len(want))
	}
	return nil
}

// sendLookups sends the given number of lookups from the workload, and returns their latencies. It starts one lookup
// per interval, or as fast as the system responds if the interval is 0. A latency includes the time that the lookup
// waited for a free client.
func (c *checker) sendLookups(
	ctx context.Context, rnd *rand.Rand, count int, interval time.Duration, during mix.Phase,
) []time.Duration {
	latencies := make([]time.Duration, count)
	lookups := make(chan func(), count)
	var clients sync.WaitGroup
	for range maxClients {
		clients.Go(func() {
			for lookup := range lookups {
				lookup()
			}
		})
	}
	start := time.Now()
	for n := 0; n < count && ctx.Err() == nil; n++ {
		key := c.workload.NextLookup(rnd)
		filter := mix.AnyProtocol
		if rnd.Float64() < routingShare {
			filter = mix.IPFS
		}
		time.Sleep(time.Until(start.Add(time.Duration(n) * interval)))
		queued := time.Now()
		lookups <- func() {
			waited := time.Since(queued)
			latencies[n] = waited + c.checkProviders(ctx, key, filter, during)
		}
	}
	close(lookups)
	clients.Wait()
	return latencies
}
