package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestFixturesOpen starts the current binary on each fixture in fixturesDir. While no publisher is reachable, it must give the answers
// that the release gave. The publishers then return at new addresses, and each removes old content and adds new content. These changes
// must be applied, gaps and backlogs must complete, and the content of dead publishers must stay.
//
// The test uses only commands and HTTP, so that it holds for any store format and any migration. Answers may be inconclusive for a while,
// but a wrong one fails the test immediately.
func TestFixturesOpen(t *testing.T) {
	t.Parallel()
	chains := new(fixtureChains)
	readFixtureJSON(t, "chains", chains)
	files, err := fs.Glob(os.DirFS(fixturesDir), "*/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no fixtures in %s: %v", fixturesDir, err)
	}
	blocks := t.TempDir()
	unpackFixture(t, "chains", blocks)
	for _, file := range files {
		name := strings.TrimSuffix(file, ".json")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := openFixture(t, name, chains)
			current := maps.Clone(f.Lookups)
			maps.DeleteFunc(current, func(batch string, _ []string) bool { return slices.Contains(f.Stale, batch) })
			f.awaitLookups("before the publishers return", current, f.withoutMissedRemovals(f.Lookups))
			harness.Eventually(t, "the providers are the recorded ones", f.checkProviders)
			harness.Eventually(t, "the advertisements have the recorded outcomes", f.checkOutcomes)
			if f.Layout == layoutRelay {
				f.removeThroughRelay()
				return
			}
			f.continueChains(blocks)
		})
	}
}

// openedFixture is a fixture whose daemons are running.
type openedFixture struct {
	fixture
	t      *testing.T
	site   *fixtureSite
	chains *fixtureChains
}

// openFixture unpacks or restores a fixture, and starts its daemons at new addresses.
func openFixture(t *testing.T, name string, chains *fixtureChains) *openedFixture {
	f := &openedFixture{t: t, chains: chains}
	readFixtureJSON(t, name, &f.fixture)
	f.site = &fixtureSite{t: t, dir: harness.WorkDir(t), layout: f.Layout, freeAddr: func() string { return harness.FreeAddr(t) }}
	if !f.Snapshot {
		unpackFixture(t, name, f.site.dataDir(""))
		f.site.add(f.Machines...)
		f.site.start()
		return f
	}

	backup := filepath.Join(f.site.dir, "backup")
	unpackFixture(t, name, backup)
	for _, machine := range f.Machines {
		harness.CommandOK(t, "restore", filepath.Join(backup, machine), "--data", f.site.dataDir(machine))
	}
	// The first machine of a restored pool starts alone, because it creates the token with which the others join.
	f.site.add(f.Machines[0])
	f.site.start()
	f.site.add(f.Machines[1:]...)
	f.site.start()
	if f.Layout == layoutIndexer {
		// A restored indexer's misses are inconclusive until all publishers have responded, and one of them is dead.
		f.site.command(f.site.machines[0], "store", "mark-whole")
	}
	return f
}

// awaitLookups waits until lookups return want. It fails immediately on a wrong answer for a batch that has the same results in before.
func (f *openedFixture) awaitLookups(when string, before, want batchResults) {
	f.t.Helper()
	unchanged, changed := make(batchResults), make(batchResults)
	for batch, results := range want {
		if old, ok := before[batch]; ok && slices.Equal(old, results) {
			unchanged[batch] = results
		} else {
			changed[batch] = results
		}
	}
	lookUp := f.site.finder(f.chains)
	// Polling with one multihash of each batch keeps the load low.
	for _, n := range []int{1, batchSize} {
		harness.Within(f.t, harness.Indexing, "the lookups "+when, func() error {
			pending := changed.checkFirst(n, lookUp)
			err := unchanged.checkFirst(n, lookUp)
			if errors.Is(err, errWrongAnswer) {
				f.t.Fatalf("%s:\n%v", when, err)
			}
			return errors.Join(pending, err)
		})
	}
}

// withoutMissedRemovals omits the batches whose removal one replica has missed. Older stores forget their removals, so the
// migration takes the union of the replicas, and only the publisher's chain can correct that.
func (f *openedFixture) withoutMissedRemovals(lookups batchResults) batchResults {
	lookups = maps.Clone(lookups)
	maps.DeleteFunc(lookups, func(batch string, results []string) bool {
		return len(results) == 0 && slices.Contains(f.Stale, batch)
	})
	return lookups
}

func (f *openedFixture) checkProviders() error {
	if len(f.Providers) == 0 {
		return nil
	}
	got, err := f.chains.providers(f.site.find)
	if err != nil {
		return err
	}
	var errs []error
	for name, want := range f.Providers {
		if record, ok := got[name]; !ok || !want.matches(record) {
			errs = append(errs, fmt.Errorf("provider %s: got %+v, want %+v", name, record, want))
		}
	}
	return errors.Join(errs...)
}

func (f *openedFixture) checkOutcomes() error {
	for _, ad := range slices.Sorted(maps.Keys(f.Outcomes)) {
		got, err := f.chains.outcome(f.site.status, ad)
		if err != nil || got != f.Outcomes[ad] {
			return fmt.Errorf("advertisement %s: got %q, %v; want %q", ad, got, err, f.Outcomes[ad])
		}
	}
	return nil
}

// continueChains lets the publishers return with all blocks of their chains, which are in the directory blocks, and with new
// advertisements. It waits until the lookups reflect all of that.
func (f *openedFixture) continueChains(blocks string) {
	want := maps.Clone(f.Lookups)
	var removed []string
	var returned []*harness.Chain
	for _, name := range f.Publishers {
		p := f.chains.Publishers[name]
		if p.Dead {
			continue
		}
		c := releasedChain(f.t, blocks, name, f.chains.Peers[name], p.Head)
		maps.Copy(want, p.Complete)
		for _, context := range slices.Sorted(maps.Keys(p.Remove)) {
			c.Push(removalOf(c, f.chains.Peers[p.Remove[context]], context))
			removed = append(removed, context)
		}
		added := name + "/after-upgrade"
		c.Add(added, batchMultihashes(added))
		want[added] = f.resultsOfAddition(name, added)
		returned = append(returned, c)
	}
	want = want.without(removed)

	for _, c := range returned {
		c.Announce(f.site.announce)
	}
	before := f.withoutMissedRemovals(f.Lookups)
	if f.Frozen {
		before = f.Lookups.without(removed)
		maps.DeleteFunc(before, func(batch string, results []string) bool { return !slices.Equal(results, want[batch]) })
		f.awaitLookups("after the removals at a frozen indexer", f.Lookups, before)
		f.site.command(f.site.machines[0], "unfreeze")
	}
	f.awaitLookups("after the publishers have returned", before, want)
}

// resultsOfAddition returns the results for a new context of the named publisher, including the extended providers of its whole chain.
func (f *openedFixture) resultsOfAddition(publisher, context string) []string {
	results := []string{formatResult(context, publisher, harness.Bitswap, harness.ProviderAddr)}
	if strings.Contains(f.Providers[publisher].Extended, "* "+chainExtension) {
		results = append(results, formatResult(context, chainExtension, harness.BitswapGateway, extensionAddr))
	}
	slices.Sort(results)
	return results
}

// removeThroughRelay removes old content as storetheindex would.
func (f *openedFixture) removeThroughRelay() {
	var removed []string
	for _, name := range f.Publishers {
		for context, provider := range f.chains.Publishers[name].Remove {
			f.site.relayChange(http.MethodDelete, f.chains.Peers[provider], context, nil)
			removed = append(removed, context)
		}
	}
	f.awaitLookups("after the removals", f.Lookups, f.Lookups.without(removed))
}
