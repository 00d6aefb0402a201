package rig

import (
	"bytes"
	"cmp"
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
	// RoutingShare is the fraction of lookups that use Delegated Routing with NDJSON and a filter. The other lookups
	// use /cid with JSON.
	RoutingShare = 0.8
	// MaxClients limits the number of concurrent lookups.
	MaxClients = 32
	// Signpost truncates answers at these numbers of records.
	maxRecords        = 16_384
	maxRoutingRecords = 256
)

// Client makes the lookups and announces.
var Client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 4 * MaxClients}, Timeout: time.Minute}

// ErrInconclusive means that an answer declares itself incomplete, which an overloaded system is allowed to do.
var ErrInconclusive = errors.New("inconclusive answer")

var filterQueries = map[mix.Filter]string{
	mix.IPFS: "?filter-protocols=unknown,transport-bitswap,transport-ipfs-gateway-http",
	mix.HTTP: "?filter-protocols=transport-ipfs-gateway-http",
}

// Get returns a response, whose body is already closed, and the contents of that body.
func Get(ctx context.Context, url, accept string) (*http.Response, []byte, error) {
	return GetWith(ctx, Client, url, accept)
}

// GetWith is like Get, with the given client.
func GetWith(ctx context.Context, client *http.Client, url, accept string) (*http.Response, []byte, error) {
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

// BaseURLs holds the URLs of all machines that provide a service.
type BaseURLs []string

// Pick returns the URL of a random machine, as a load balancer would.
func (urls BaseURLs) Pick() string { return urls[rand.IntN(len(urls))] }

// Tally counts the outcomes of checks.
type Tally struct {
	Checked, Inconclusive, Wrong int
	FirstWrong                   error
}

// Checker sends lookups and compares the answers with those that the workload's model predicts. It is safe for
// concurrent use.
type Checker struct {
	workload   *mix.Workload
	urls       BaseURLs
	publishers map[string]int // position in workload.Publishers, by peer ID

	mu    sync.Mutex
	tally Tally
}

// NewChecker returns a Checker for the index whose machines have the given URLs.
func NewChecker(w *mix.Workload, urls ...string) *Checker {
	c := &Checker{workload: w, urls: urls, publishers: make(map[string]int)}
	for n, p := range w.Publishers {
		c.publishers[p.ID.String()] = n
	}
	return c
}

// Count records the outcome of one check. A failed request counts as a wrong answer.
func (c *Checker) Count(key mix.Key, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tally.Checked++
	if err == nil {
		return
	}
	if errors.Is(err, ErrInconclusive) {
		c.tally.Inconclusive++
		return
	}
	c.tally.Wrong++
	if c.tally.FirstWrong == nil {
		c.tally.FirstWrong = fmt.Errorf("%s: %w", c.CIDOf(key), err)
	}
}

// Tally returns the outcomes of all checks so far.
func (c *Checker) Tally() Tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tally
}

// CIDOf returns the CID under which clients look up a key.
func (c *Checker) CIDOf(key mix.Key) string {
	return cid.NewCidV1(cid.Raw, c.workload.Multihash(key)).String()
}

// Lookup returns the body of an answer, or nil if nothing is found. It uses /cid if there is no filter.
func (c *Checker) Lookup(ctx context.Context, key mix.Key, filter mix.Filter) ([]byte, error) {
	path, accept := "/cid/", "application/json"
	if filter != mix.AnyProtocol {
		path, accept = "/routing/v1/providers/", "application/x-ndjson"
	}
	resp, body, err := Get(ctx, c.urls.Pick()+path+c.CIDOf(key)+filterQueries[filter], accept)
	switch {
	case err != nil:
		return nil, err
	case resp.Header.Get(find.HeaderPartial) == "incomplete": // the miss of a follower with a backlog, which the model knows about
		return nil, nil
	case resp.StatusCode == http.StatusServiceUnavailable,
		resp.Header.Get(find.HeaderPartial) != "", resp.Trailer.Get(find.HeaderPartial) != "":
		cause := cmp.Or(resp.Header.Get(find.HeaderPartial), string(body))
		return nil, fmt.Errorf("%w: status %d: %.200s", ErrInconclusive, resp.StatusCode, cause)
	case resp.StatusCode == http.StatusOK:
		return body, nil
	case resp.StatusCode == http.StatusNotFound:
		return nil, nil
	default:
		return nil, fmt.Errorf("status %d: %.200s", resp.StatusCode, body)
	}
}

// CheckProviders looks up a key, checks the providers in the answer, and returns the latency.
func (c *Checker) CheckProviders(ctx context.Context, key mix.Key, filter mix.Filter, during mix.Phase) time.Duration {
	start := time.Now()
	body, err := c.Lookup(ctx, key, filter)
	latency := time.Since(start)
	if err == nil {
		err = c.CompareProviders(body, c.workload.Providers(key, filter, during))
	}
	c.Count(key, err)
	return latency
}

// CompareProviders checks a response body against the result of [mix.Workload.Providers]. It scans for peer IDs instead
// of decoding the JSON, so that it takes less CPU time away from the daemons under test.
func (c *Checker) CompareProviders(body []byte, allowed map[int]bool) error {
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

// CheckRecords looks up a key after all advertisements have been applied, and checks every field of its records.
func (c *Checker) CheckRecords(ctx context.Context, key mix.Key) {
	body, err := c.Lookup(ctx, key, mix.AnyProtocol)
	if err == nil {
		err = c.compareRecords(body, c.workload.Records(key))
	}
	c.Count(key, err)
}

func (c *Checker) compareRecords(body []byte, want []mix.Record) error {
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

// SendLookups sends the given number of lookups from the workload, and returns their latencies. It starts one lookup
// per interval, or as fast as the system responds if the interval is 0. A latency includes the time that the lookup
// waited for a free client.
func (c *Checker) SendLookups(
	ctx context.Context, rnd *rand.Rand, count int, interval time.Duration, during mix.Phase,
) []time.Duration {
	latencies := make([]time.Duration, count)
	lookups := make(chan func(), count)
	var clients sync.WaitGroup
	for range MaxClients {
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
		if rnd.Float64() < RoutingShare {
			filter = mix.IPFS
		}
		time.Sleep(time.Until(start.Add(time.Duration(n) * interval)))
		queued := time.Now()
		lookups <- func() {
			waited := time.Since(queued)
			latencies[n] = waited + c.CheckProviders(ctx, key, filter, during)
		}
	}
	close(lookups)
	clients.Wait()
	return latencies
}
