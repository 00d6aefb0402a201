package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// difference is a way in which the two replicas of a chain become unequal.
type difference struct {
	name   string
	create func(c *unequalChain)
}

// differences lists the cases to test. Their create functions rely on two behaviors of the older binary. An announce that is sent
// directly to one indexer never reaches the other. A failed fetch is retried only after a minute, or after another announce.
var differences = []difference{
	{name: "missed", create: missChanges},
	{name: "unfinished", create: interruptFirstSync},
	{name: "gap", create: interruptFirstWalk},
	{name: "skipped", create: skipAtOneReplica},
	{name: "crossed", create: applyDifferentAds},
}

// missChanges makes one replica miss two additions, an update and a removal.
func missChanges(c *unequalChain) {
	c.publishAds(3)
	c.assign(0, 1, 2)
	c.publishAds(1)
	c.update(0)
	c.Withdraw(1)
	c.publishAds(1)
	c.sync(c.ahead, 0, 2, 3, 5)
}

// interruptFirstSync leaves the first sync unfinished at both replicas. Both have fetched all advertisements, but one replica has
// fetched the entries of more advertisements than the other.
func interruptFirstSync(c *unequalChain) {
	c.publishAds(6)
	c.source.withhold(c.entriesOf(2, 3, 4, 5)...)
	c.assign(0, 1)
	c.source.withhold(c.entriesOf(4, 5)...)
	c.sync(c.ahead, 0, 1, 2, 3)
}

// interruptFirstWalk stops both replicas while they follow the chain back from its head. Neither reaches the first advertisement, but
// one replica gets further than the other.
func interruptFirstWalk(c *unequalChain) {
	c.publishAds(6)
	c.source.withhold(c.Ads[3].CID)
	c.assign(4, 5)
	c.source.withhold(c.Ads[1].CID)
	c.sync(c.ahead, 2, 3, 4, 5)
}

// skipAtOneReplica makes one replica skip an advertisement that the other then applies. Their checkpoints are equal afterwards.
func skipAtOneReplica(c *unequalChain) {
	c.publishAds(3)
	c.source.withhold(c.entriesOf(1)...)
	c.assign(0, 2)
	if err := c.behind.API().Skip(c.T.Context(), c.ID, c.Ads[1].CID, "the entries are missing"); err != nil {
		c.T.Fatal(err)
	}
	c.source.withhold()
	c.sync(c.ahead, 0, 1, 2)
}

// applyDifferentAds makes each replica apply an advertisement that stays pending at the other.
func applyDifferentAds(c *unequalChain) {
	c.publishAds(4)
	c.source.withhold(c.entriesOf(1, 2)...)
	c.assign(0, 3)
	c.source.withhold(c.entriesOf(2)...)
	c.sync(c.ahead, 0, 1, 3)
	c.source.withhold(c.entriesOf(1)...)
	c.sync(c.behind, 0, 2, 3)
}

// unequalChain is a publisher that has gone offline and whose two replicas differ. The expected lookup results, in the embedded ledger, are
// the union of both replicas.
type unequalChain struct {
	*harness.Ledger
	name          string
	pool          *harness.Pool
	source        *withholder
	aheadFirst    bool // whether the indexer c.ahead is upgraded before the indexer c.behind
	ahead, behind *harness.Indexer
	has           map[*harness.Indexer][]int // the advertisements whose content each owner returns, as indexes into ads
}

func newUnequalChain(t *testing.T, p *harness.Pool, d difference, aheadFirst bool) *unequalChain {
	c := &unequalChain{name: d.name + ", behind first", pool: p, aheadFirst: aheadFirst, has: make(map[*harness.Indexer][]int)}
	if aheadFirst {
		c.name = d.name + ", ahead first"
	}
	c.Ledger = harness.NewLedger(t, c.name)
	c.source = &withholder{Source: c.Mem}
	c.Addr = c.Serve(ipnihttp.NewHandler(c.source))
	d.create(c)
	c.Leave()
	for n, ad := range c.Ads {
		if !slices.Contains(c.has[c.ahead], n) && !slices.Contains(c.has[c.behind], n) {
			c.Want.With("", ad.Multihashes)
		}
	}
	t.Logf("%s: publisher %s; %s has %v, and %s has %v", c.name, c.ID, c.ahead.Name, c.has[c.ahead], c.behind.Name, c.has[c.behind])
	return c
}

func (c *unequalChain) publishAds(n int) {
	for range n {
		c.Publish(8)
	}
}

// update publishes new metadata for the content of the n-th advertisement. The update is not appended to c.ads.
func (c *unequalChain) update(n int) {
	old := c.Ads[n]
	ad := c.Ad(old.Name, schema.NoEntries)
	ad.Metadata = harness.BitswapGateway
	c.Push(ad)
	c.Want.With("", old.Multihashes).With(harness.NewHolding(c.ID, []byte(old.Name), harness.BitswapGateway), old.Multihashes)
}

// entriesOf returns the CID of the entry chunk of each given advertisement, which has only one. The arguments are indexes into c.ads.
func (c *unequalChain) entriesOf(ads ...int) (chunks []cid.Cid) {
	for _, n := range ads {
		chunks = append(chunks, c.Entries(c.Ads[n].Multihashes, 1000)[0])
	}
	return chunks
}

// assign announces the chain to the pool, and waits until two owners have the content of the given advertisements.
func (c *unequalChain) assign(ads ...int) {
	c.Announce(c.pool.Announce)
	harness.Eventually(c.T, c.name+" has two owners", func() error {
		owners, err := harness.OwnersOf(c.pool.Indexers, c.ID)
		if err != nil {
			return err
		}
		if len(owners) != 2 {
			return fmt.Errorf("%d owners", len(owners))
		}
		if !c.aheadFirst {
			slices.Reverse(owners)
		}
		c.ahead, c.behind = owners[0], owners[1]
		return nil
	})
	c.has[c.ahead], c.has[c.behind] = ads, ads
	c.awaitReplicas()
}

// sync announces the chain to one owner, and waits until it has the content of the given advertisements.
func (c *unequalChain) sync(ix *harness.Indexer, ads ...int) {
	c.Announce(ix.Ingest)
	c.has[ix] = ads
	c.awaitReplicas()
}

// awaitReplicas waits until each owner has the content that c.has lists for it, and has finished syncing. A sync that was still running
// could fetch a block that the test later makes available for the other owner.
func (c *unequalChain) awaitReplicas() {
	harness.Eventually(c.T, "the setup of "+c.name, func() error {
		return errors.Join(c.checkReplicas(), harness.SyncEnded(c.ahead, c.ID), harness.SyncEnded(c.behind, c.ID))
	})
}

// checkReplicas returns an error unless each owner returns exactly the content that c.has lists for it, or has been repaired.
func (c *unequalChain) checkReplicas() error {
	for ix, want := range c.has {
		var got []int
		for n, ad := range c.Ads {
			found, err := c.FoundOn(ix, ad.Multihashes[:min(1, len(ad.Multihashes))])
			if err != nil {
				return err
			}
			if found {
				got = append(got, n)
			}
		}
		isRepaired := slices.Equal(got, c.repaired()) && repairsReplicas(ix)
		if !slices.Equal(got, want) && !isRepaired {
			return fmt.Errorf("%s has the content of advertisements %v, want %v", ix.Name, got, want)
		}
	}
	return nil
}

// repaired returns the advertisements whose content both owners have after a repair, as indexes into c.ads.
func (c *unequalChain) repaired() (ads []int) {
	for n, ad := range c.Ads {
		isStored := slices.Contains(c.has[c.ahead], n) || slices.Contains(c.has[c.behind], n)
		if isStored && len(c.Want[string(ad.Multihashes[0])]) > 0 {
			ads = append(ads, n)
		}
	}
	return ads
}

// stored returns the advertisements whose content at least one owner has.
func (c *unequalChain) stored() (ads []cid.Cid) {
	for _, n := range slices.Concat(c.has[c.ahead], c.has[c.behind]) {
		ads = append(ads, c.Ads[n].CID)
	}
	return ads
}

// withholder serves a chain without some of its blocks.
type withholder struct {
	ipnihttp.Source
	mu       sync.Mutex
	withheld []cid.Cid
}

// withhold makes w report the given blocks as not found, and serve all others. It replaces the list of the previous call.
func (w *withholder) withhold(blocks ...cid.Cid) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.withheld = blocks
}

func (w *withholder) Block(ctx context.Context, c cid.Cid) ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Contains(w.withheld, c) {
		return nil, ipnihttp.ErrNotFound
	}
	return w.Source.Block(ctx, c)
}
