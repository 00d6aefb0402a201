package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// fixturesDir contains data directories that released binaries have written in difficult situations, and the answers that they gave:
//
//	chains.tar.gz        the publishers' blocks: one directory per chain, one file per block
//	chains.json          a fixtureChains that describes them; all fixtures use the same chains
//	COMMIT/NAME.tar.gz   one directory for each machine, with its data or its snapshot
//	COMMIT/NAME.json     a fixture that describes the archive
//
// TestWriteFixtures writes these files, and scriptChains lists the situations.
const fixturesDir = "testdata/fixtures"

// fixtureLayout says which daemons run on the data of a fixture.
type fixtureLayout string

const (
	layoutIndexer fixtureLayout = "indexer" // a standalone indexer
	layoutRelay   fixtureLayout = "relay"   // an indexer that is the value store of storetheindex
	layoutDaemons fixtureLayout = "daemons" // indexers, an assigner and a frontend, with a pool file and two replicas
	layoutServe   fixtureLayout = "serve"   // one or more machines of signpost serve
)

// fixture describes the data of one machine or pool.
type fixture struct {
	Layout     fixtureLayout
	Machines   []string
	Snapshot   bool `json:",omitempty"` // the directories are snapshots, which must be restored
	Frozen     bool `json:",omitempty"` // the only machine is frozen, and has skipped advertisements
	Publishers []string

	// Lookups, Providers and Outcomes are the answers that must be given while no publisher is reachable.
	Lookups   batchResults
	Providers map[string]providerRecord `json:",omitempty"` // keyed by the provider's name
	Outcomes  map[string]string         `json:",omitempty"` // keyed by the advertisement's name; omits those without a final outcome
	// Stale lists the batches whose removal or update one replica has missed. Lookups may return their old results until the pool has
	// noticed that, as doc/reference/replicas.md allows.
	Stale []string `json:",omitempty"`

	// Stored lists the batches that each indexer of a pool returned. It shows how the content is divided, and is not checked.
	Stored map[string]string `json:",omitempty"`
}

// providerRecord has the fields of a record in /providers that do not depend on the time or on a publisher's address. Peers and
// advertisements are given by their names. An empty field is not checked.
type providerRecord struct {
	Addrs             string `json:",omitempty"`
	Publisher         string `json:",omitempty"`
	LastAdvertisement string `json:",omitempty"`
	FrozenAt          string `json:",omitempty"`
	Extended          string `json:",omitempty"`
}

// fixtureChains describes the publishers of all fixtures.
type fixtureChains struct {
	Peers      map[string]peer.ID // keyed by the name from which harness.KeyOf derives the key
	Ads        map[string]string  // maps the name of each advertisement to its CID
	Publishers map[string]fixturePublisher
}

// fixturePublisher describes what a publisher does after a fixture has been opened.
type fixturePublisher struct {
	Head string
	Dead bool `json:",omitempty"` // it never returns
	// Complete holds the results once the publisher has returned, and its chain has been read up to Head.
	Complete batchResults `json:",omitempty"`
	// Remove maps the contexts that it then removes to the names of their providers.
	Remove map[string]string `json:",omitempty"`
}

// batchSize is the number of multihashes in a batch.
const batchSize = 3

// batchResults maps the name of a batch of multihashes to the sorted results that each of them has, in the form of formatResult. A batch
// without results must not be found.
type batchResults map[string][]string

func batchMultihashes(batch string) []multihash.Multihash {
	return harness.Multihashes(batch, batchSize)
}

// formatResult returns a lookup result as text. Context IDs are unique among all publishers, so the first word identifies the content.
func formatResult(context, provider string, metadata []byte, addrs string) string {
	return strings.TrimSpace(fmt.Sprintf("%s %s %x %s", context, provider, metadata, addrs))
}

// errWrongAnswer marks a conclusive answer that differs from the expected one.
var errWrongAnswer = errors.New("wrong answer")

// check looks up all multihashes. The error wraps errWrongAnswer if any conclusive answer is wrong.
func (want batchResults) check(lookUp func(multihash.Multihash) ([]string, error)) error {
	return want.checkFirst(batchSize, lookUp)
}

// checkFirst is like check, but looks up only the first n multihashes of each batch.
func (want batchResults) checkFirst(n int, lookUp func(multihash.Multihash) ([]string, error)) error {
	var errs []error
	for _, batch := range slices.Sorted(maps.Keys(want)) {
		for _, mh := range batchMultihashes(batch)[:n] {
			got, err := lookUp(mh)
			if err == nil && !slices.Equal(got, want[batch]) {
				err = fmt.Errorf("%w: got %q, want %q", errWrongAnswer, got, want[batch])
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("batch %s: %w", batch, err))
				break
			}
		}
	}
	return errors.Join(errs...)
}

// without returns the results that remain after the removal of the given contexts.
func (want batchResults) without(contexts []string) batchResults {
	remaining := make(batchResults)
	for batch, results := range want {
		remaining[batch] = slices.DeleteFunc(slices.Clone(results), func(result string) bool {
			return slices.Contains(contexts, strings.Fields(result)[0])
		})
	}
	return remaining
}

// peerName returns the name of a peer, or its ID if it has none.
func (c *fixtureChains) peerName(id peer.ID) string { return keyOfValue(c.Peers, id, id.String()) }

// adName returns the name of an advertisement, or its CID if it has none.
func (c *fixtureChains) adName(link string) string { return keyOfValue(c.Ads, link, link) }

func keyOfValue[V comparable](m map[string]V, value V, otherwise string) string {
	for key, v := range m {
		if v == value {
			return key
		}
	}
	return otherwise
}

// getFound decodes the response to a GET request into v, which a 404 leaves unchanged. An incomplete response is an error.
func getFound(url string, v any) error {
	a, err := harness.Get(url, harness.AsJSON)
	if err != nil || a.Status == http.StatusNotFound {
		return err
	}
	if err := harness.ExpectOK(a, harness.AsJSON); err != nil {
		return err
	}
	return json.Unmarshal(a.Body, v)
}

// finder returns a function that looks up a multihash with the find API at base.
func (c *fixtureChains) finder(base string) func(multihash.Multihash) ([]string, error) {
	return func(mh multihash.Multihash) ([]string, error) {
		var response find.Response
		err := getFound(base+"/multihash/"+mh.B58String(), &response)
		var results []string
		for _, found := range response.MultihashResults {
			for _, r := range found.ProviderResults {
				provider := c.peerName(r.Provider.ID)
				results = append(results, formatResult(string(r.ContextID), provider, r.Metadata, formatAddrs(*r.Provider)))
			}
		}
		slices.Sort(results)
		return results, err
	}
}

// relayFinder is like finder, but uses the relay API, whose results have no addresses.
func (c *fixtureChains) relayFinder(base string) func(multihash.Multihash) ([]string, error) {
	return func(mh multihash.Multihash) ([]string, error) {
		var response struct {
			Providers []struct {
				Provider  peer.ID `json:"p"`
				ContextID []byte  `json:"c"`
				Metadata  []byte  `json:"m"`
			}
		}
		err := getFound(base+"/find/"+mh.B58String(), &response)
		var results []string
		for _, r := range response.Providers {
			results = append(results, formatResult(string(r.ContextID), c.peerName(r.Provider), r.Metadata, ""))
		}
		slices.Sort(results)
		return results, err
	}
}

func formatAddrs(info peer.AddrInfo) string {
	var addrs []string
	for _, addr := range info.Addrs {
		addrs = append(addrs, addr.String())
	}
	return strings.Join(addrs, ",")
}

// providers returns the records in /providers at base, keyed by the provider's name.
func (c *fixtureChains) providers(base string) (map[string]providerRecord, error) {
	var list []find.ProviderInfo
	if err := getFound(base+"/providers", &list); err != nil {
		return nil, err
	}
	records := make(map[string]providerRecord)
	for _, info := range list {
		r := providerRecord{Addrs: formatAddrs(info.AddrInfo), Extended: c.formatExtended(info.ExtendedProviders)}
		if info.Publisher != nil {
			r.Publisher = c.peerName(info.Publisher.ID)
		}
		if info.LastAdvertisement.Defined() {
			r.LastAdvertisement = c.adName(info.LastAdvertisement.String())
		}
		if info.FrozenAt.Defined() {
			r.FrozenAt = c.adName(info.FrozenAt.String())
		}
		records[c.peerName(info.AddrInfo.ID)] = r
	}
	return records, nil
}

// formatExtended lists extended providers, each with its context ID, or with "*" if it applies to the whole chain.
func (c *fixtureChains) formatExtended(extended *find.ExtendedProviders) string {
	if extended == nil {
		return ""
	}
	var list []string
	for _, p := range extended.Providers {
		list = append(list, "* "+c.peerName(p.ID))
	}
	for _, contextual := range extended.Contextual {
		for _, p := range contextual.Providers {
			list = append(list, contextual.ContextID+" "+c.peerName(p.ID))
		}
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

// matches reports whether got has the value of each field that is set in want.
func (want providerRecord) matches(got providerRecord) bool {
	return got == providerRecord{
		Addrs:             cmp.Or(want.Addrs, got.Addrs),
		Publisher:         cmp.Or(want.Publisher, got.Publisher),
		LastAdvertisement: cmp.Or(want.LastAdvertisement, got.LastAdvertisement),
		FrozenAt:          cmp.Or(want.FrozenAt, got.FrozenAt),
		Extended:          cmp.Or(want.Extended, got.Extended),
	}
}

// outcome returns the durable outcome of the named advertisement, or "" if it has none. That is the verdict, such as "applied", or
// the state, such as "indexed", if the response has no verdict.
func (c *fixtureChains) outcome(base, ad string) (string, error) {
	var status struct {
		Indexed        bool
		Verdict, State string
	}
	err := getFound(base+"/sync/status/ad/"+c.Ads[ad], &status)
	outcome := cmp.Or(status.Verdict, status.State)
	if status.Indexed || slices.Contains([]string{"rejected", "skipped", "skipped-frozen", "marked-done"}, outcome) {
		return outcome, err
	}
	return "", err
}

func readFixtureJSON(t testing.TB, name string, v any) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(fixturesDir, name+".json"))
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	if err != nil {
		t.Fatalf("read the fixture %s: %v", name, err)
	}
}

// unpackFixture extracts the named archive of fixturesDir into dir.
func unpackFixture(t testing.TB, name, dir string) {
	t.Helper()
	releasedSet{dir: fixturesDir}.unpack(t, name, dir)
}
