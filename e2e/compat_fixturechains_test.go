package e2e

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// stage is a step in the history of the fixtures' publishers. The writer freezes, adds and kills machines between two stages.
type stage int

const (
	stageFirst    stage = iota + 1 // the first content, which storetheindex ingests for the imported and relayed publishers
	stageBroken                    // content changes, and chains fork or lose blocks
	stageFrozen                    // the first machines are frozen
	stageLate                      // a single machine is unfrozen, or a second generation is frozen
	stageOneDown                   // one replica is down
	stageSwapped                   // that replica is back, and the other one is down
	stageReturned                  // the fixture has been opened, and the publishers serve all blocks
)

// The names and the address of the extended providers.
const (
	chainExtension   = "chain-extension"
	contextExtension = "context-extension"
	extensionAddr    = "/ip4/192.0.2.2/tcp/4001"
)

// scriptChains returns the publishers of the fixtures, one for each situation. Each that is not dead has a context named "old", which it
// removes when it returns.
func scriptChains(t *testing.T) map[string]*scriptedChain {
	chains := make(map[string]*scriptedChain)
	begin := func(name string, first stage) *scriptedChain {
		c := newScriptedChain(t, name, first)
		chains[name] = c
		return c
	}

	// Ordinary changes. The context "several" has three advertisements, of which two repeat a batch. "reused" is removed and used again.
	c := begin("plain", stageFirst)
	c.add("old", "old")
	c.add("removed", "removed")
	c.add("updated", "updated")
	c.add("several", "several-1")
	c.add("several", "several-1", "several-2")
	c.add("reused", "reused-1")
	c.stage = stageBroken
	c.remove("removed")
	c.update("updated")
	c.remove("reused")
	c.add("reused", "reused-2")
	c.add("superseded", "superseded")
	c.remove("superseded")
	c.add("several", "several-3")

	// The contexts "divided" and "old" grow in each generation. Content of a frozen machine is removed, updated and reused.
	c = begin("spanning", stageFirst)
	c.add("old", "old-1")
	c.add("divided", "divided-1")
	c.add("removed", "removed")
	c.add("reused", "reused-1")
	c.stage = stageFrozen
	c.add("old", "old-2")
	c.add("divided", "divided-2")
	c.remove("removed")
	c.remove("reused")
	c.stage = stageLate
	c.add("reused", "reused-2")
	c.add("old", "old-3")
	c.add("divided", "divided-3")
	c.update("divided")

	c = begin("rejected", stageFirst)
	c.add("old", "old")
	c.addWithBadSignature("forged")
	c.add("above", "above")

	c = begin("extended", stageFirst)
	c.add("old", "old")
	c.add("context", "context")
	c.add("other", "other")
	c.extend("context", contextExtension)
	c.extend("", chainExtension)

	// One provider has two publishers.
	c = begin("provider", stageFirst)
	c.add("old", "old")
	c.add("kept", "kept")
	c = begin("delegate", stageBroken)
	c.provider = "provider"
	c.add("old", "old")
	c.add("kept", "kept")

	// The content of an abandoned branch stays, until the new branch removes it.
	c = begin("fork", stageFirst)
	c.add("old", "old")
	forkPoint := c.add("kept", "kept")
	c.add("abandoned", "abandoned")
	c.add("abandoned-old", "abandoned-old")
	c.stage = stageBroken
	c.forkAt(forkPoint)
	c.add("new-branch", "new-branch")
	c.removeOnReturn("abandoned-old")

	// An addition and a removal are hidden behind a missing advertisement.
	c = begin("gap", stageFirst)
	c.add("old", "old")
	c.add("removed-in-gap", "removed-in-gap")
	c.stage = stageBroken
	c.add("behind", "behind").readFrom = stageReturned
	c.remove("removed-in-gap").readFrom = stageReturned
	c.withholdAd(c.add("missing", "missing"))
	c.add("above", "above")
	c.stage = stageFrozen
	c.add("later", "later")

	// The first sync never reaches the start of the chain, so there is no checkpoint.
	c = begin("first-gap", stageBroken)
	c.add("behind", "behind").readFrom = stageReturned
	c.withholdAd(c.add("missing", "missing"))
	c.add("old", "old")
	c.add("above", "above")

	// The first sync has read all advertisements, but does not have the entries of one, and the second chunk of another.
	c = begin("backlog", stageBroken)
	c.add("below", "below")
	c.withholdEntries(c.add("pending", "pending"), stageReturned)
	c.withholdEntries(c.add("partial", "partial-1", "partial-2"), stageReturned)
	c.add("old", "old")
	c.add("above", "above")

	c = begin("dead", stageFirst)
	c.dead = true
	c.add("kept", "kept")
	c.add("removed", "removed")
	c.stage = stageBroken
	c.remove("removed")

	// One replica misses an addition, an update and a removal.
	c = begin("lagging", stageLate)
	c.add("old", "old")
	c.add("removed", "removed")
	c.add("updated", "updated")
	c.stage = stageOneDown
	c.add("missed", "missed")
	c.update("updated")
	c.remove("removed")

	// Each replica gets an advertisement that the other does not have, and the publisher dies.
	c = begin("crossed", stageLate)
	c.dead = true
	c.add("kept", "kept")
	c.stage = stageOneDown
	c.add("only-first", "only-first").withheldAt = stageSwapped
	c.withholdEntries(c.add("only-second", "only-second"), stageSwapped)

	for _, name := range []string{"imported", "imported-dead", "relayed"} {
		c = begin(name, stageFirst)
		c.dead = name == "imported-dead"
		c.add("old", "old")
		c.add("several", "several-1")
		c.add("removed", "removed")
		c.add("several", "several-2")
		c.remove("removed")
		c.add("kept", "kept")
	}
	// The release continues an imported chain.
	c = chains["imported"]
	c.stage = stageBroken
	c.add("several", "several-3")
	c.remove("kept")
	return chains
}

// scriptedChain is a publisher whose whole history is built in advance. It serves the state of one stage at a time.
type scriptedChain struct {
	*harness.Chain
	name     string
	dead     bool
	ads      []*scriptedAd
	removals map[string]string // as fixturePublisher.Remove

	// stage and provider apply to the advertisements that are appended next.
	stage    stage
	provider string

	mu      sync.Mutex
	serving stage
}

// scriptedAd is an advertisement and its effect.
type scriptedAd struct {
	name      string
	link      cid.Cid
	stage     stage
	context   string
	provider  string
	batches   []string  // the batches that it adds
	chunks    []cid.Cid // one for each batch
	metadata  []byte
	extension string // the name of the extended provider that it adds
	removal   bool
	rejected  bool
	abandoned bool

	readFrom   stage   // the first stage in which an indexer can apply it
	withheld   cid.Cid // a block that is not served before readFrom
	withheldAt stage   // a stage in which its entries are not served
}

func newScriptedChain(t *testing.T, name string, first stage) *scriptedChain {
	return &scriptedChain{Chain: harness.NewChain(t, name), name: name, stage: first, provider: name, removals: make(map[string]string)}
}

func peerOf(t testing.TB, name string) peer.ID {
	t.Helper()
	id, err := peer.IDFromPrivateKey(harness.KeyOf(t, name))
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// removalOf returns an unsigned advertisement that removes a context of the given provider.
func removalOf(c *harness.Chain, provider peer.ID, context string) schema.Advertisement {
	ad := c.Ad(context, schema.NoEntries)
	ad.Provider, ad.IsRm, ad.Metadata = provider.String(), true, nil
	return ad
}

// qualify makes the name of a context or batch unique among all publishers.
func (c *scriptedChain) qualify(name string) string { return c.name + "/" + name }

// note records the head as the next advertisement.
func (c *scriptedChain) note(verb, context string, ad *scriptedAd) *scriptedAd {
	ad.name = strings.TrimSpace(fmt.Sprintf("%s/%02d %s %s", c.name, len(c.ads)+1, verb, context))
	ad.link, ad.stage, ad.readFrom, ad.provider = c.Head, c.stage, c.stage, c.provider
	if context != "" {
		ad.context = c.qualify(context)
	}
	c.ads = append(c.ads, ad)
	return ad
}

// addition returns an unsigned advertisement that adds batches to a context.
func (c *scriptedChain) addition(context string, batches []string) (schema.Advertisement, *scriptedAd) {
	effect := &scriptedAd{metadata: harness.Bitswap}
	var mhs []multihash.Multihash
	for _, batch := range batches {
		effect.batches = append(effect.batches, c.qualify(batch))
		mhs = append(mhs, batchMultihashes(c.qualify(batch))...)
	}
	effect.chunks = c.Entries(mhs, batchSize)
	ad := c.Ad(c.qualify(context), effect.chunks[0])
	ad.Provider = peerOf(c.T, c.provider).String()
	return ad, effect
}

func (c *scriptedChain) add(context string, batches ...string) *scriptedAd {
	if context == "old" {
		c.removeOnReturn(context)
	}
	ad, effect := c.addition(context, batches)
	c.Push(ad)
	return c.note("add", context, effect)
}

func (c *scriptedChain) addWithBadSignature(context string) {
	ad, effect := c.addition(context, []string{context})
	ad.PreviousID = c.Head
	if err := ad.Sign(c.Key); err != nil {
		c.T.Fatal(err)
	}
	ad.Metadata = harness.BitswapGateway
	c.PushRaw(ad)
	effect.rejected = true
	c.note("add", context, effect)
}

func (c *scriptedChain) remove(context string) *scriptedAd {
	c.Remove(c.qualify(context))
	return c.note("remove", context, &scriptedAd{removal: true})
}

func (c *scriptedChain) removeOnReturn(context string) { c.removals[c.qualify(context)] = c.provider }

func (c *scriptedChain) update(context string) {
	ad := c.Ad(c.qualify(context), schema.NoEntries)
	ad.Metadata = harness.BitswapGateway
	c.Push(ad)
	c.note("update", context, &scriptedAd{metadata: ad.Metadata})
}

// extend adds an extended provider to a context, or to the whole chain if context is empty.
func (c *scriptedChain) extend(context, extension string) {
	ad := c.Ad("", schema.NoEntries)
	if context != "" {
		ad.ContextID = []byte(c.qualify(context))
	}
	ad.PreviousID = c.Head
	ad.ExtendedProvider = &schema.ExtendedProvider{Providers: []schema.Provider{
		{ID: peerOf(c.T, extension).String(), Addresses: []string{extensionAddr}, Metadata: harness.BitswapGateway},
		{ID: c.ID.String(), Addresses: []string{harness.ProviderAddr}, Metadata: harness.Bitswap},
	}}
	if err := ad.SignWithExtended(c.Key, func(string) (crypto.PrivKey, error) { return harness.KeyOf(c.T, extension), nil }); err != nil {
		c.T.Fatal(err)
	}
	c.PushRaw(ad)
	c.note("extend", context, &scriptedAd{extension: extension})
}

// forkAt abandons the advertisements after the given one.
func (c *scriptedChain) forkAt(point *scriptedAd) {
	for _, ad := range c.ads[slices.Index(c.ads, point)+1:] {
		ad.abandoned = true
	}
	c.SetHead(point.link)
}

// withholdAd makes an advertisement unavailable until the publisher returns.
func (c *scriptedChain) withholdAd(ad *scriptedAd) { ad.withheld, ad.readFrom = ad.link, stageReturned }

// withholdEntries makes the last chunk of an advertisement unavailable before the given stage.
func (c *scriptedChain) withholdEntries(ad *scriptedAd, until stage) {
	ad.withheld, ad.readFrom = ad.chunks[len(ad.chunks)-1], until
}

// setStage makes the publisher serve the state of a stage. It reports whether the stage has new advertisements or blocks.
func (c *scriptedChain) setStage(s stage) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serving = s
	for _, ad := range c.ads {
		if ad.stage <= s {
			c.SetHead(ad.link)
		}
		changed = changed || ad.stage == s || ad.readFrom == s
	}
	return changed
}

// scriptedSource serves the current stage of a chain.
type scriptedSource struct {
	ipnihttp.Source
	chain *scriptedChain
}

func (s scriptedSource) Block(ctx context.Context, link cid.Cid) ([]byte, error) {
	if s.chain.withholds(link) {
		return nil, ipnihttp.ErrNotFound
	}
	return s.Source.Block(ctx, link)
}

func (c *scriptedChain) withholds(link cid.Cid) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.ads, func(ad *scriptedAd) bool {
		hasBlock := link == ad.link || slices.Contains(ad.chunks, link)
		return link == ad.withheld && c.serving < ad.readFrom ||
			ad.withheldAt == c.serving && slices.Contains(ad.chunks, link) ||
			ad.abandoned && hasBlock && c.serving > ad.stage
	})
}

// results returns the answers of an index that has applied what it could read until the stage s. It has stored only the entries of the
// stages up to stored, as a frozen indexer does.
func (c *scriptedChain) results(s, stored stage) batchResults {
	batches := make(map[string][]string) // keyed by context, as are the others
	newest := make(map[string]*scriptedAd)
	extensions := make(map[string][]string)
	want := make(batchResults)
	for _, ad := range c.ads {
		if ad.stage > s {
			break
		}
		for _, batch := range ad.batches {
			want[batch] = []string{}
		}
		switch {
		case ad.rejected:
		case ad.readFrom > s:
			if len(ad.batches) > 1 {
				delete(want, ad.batches[0]) // the first chunk of an unfinished advertisement may or may not be found
			}
		case ad.removal:
			delete(batches, ad.context)
		case ad.extension != "":
			extensions[ad.context] = append(extensions[ad.context], ad.extension)
		default:
			newest[ad.context] = ad
			if ad.stage <= stored {
				batches[ad.context] = append(batches[ad.context], ad.batches...)
			}
		}
	}
	for _, context := range slices.Sorted(maps.Keys(batches)) {
		results := []string{formatResult(context, newest[context].provider, newest[context].metadata, harness.ProviderAddr)}
		for _, extension := range slices.Concat(extensions[""], extensions[context]) {
			results = append(results, formatResult(context, extension, harness.BitswapGateway, extensionAddr))
		}
		slices.Sort(results)
		for _, batch := range batches[context] {
			want[batch] = results
		}
	}
	return want
}

// describeChains returns the content of chains.json.
func describeChains(t *testing.T, chains map[string]*scriptedChain) *fixtureChains {
	d := &fixtureChains{Peers: make(map[string]peer.ID), Ads: make(map[string]string), Publishers: make(map[string]fixturePublisher)}
	for _, name := range []string{chainExtension, contextExtension} {
		d.Peers[name] = peerOf(t, name)
	}
	for name, c := range chains {
		d.Peers[name] = c.ID
		for _, ad := range c.ads {
			d.Ads[ad.name] = ad.link.String()
		}
		p := fixturePublisher{Head: c.ads[len(c.ads)-1].link.String(), Dead: c.dead}
		if !c.dead {
			p.Complete, p.Remove = c.results(stageReturned, stageReturned), c.removals
		}
		d.Publishers[name] = p
	}
	return d
}
