package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
)

// difference is a way in which the two replicas of a chain become unequal.
type difference struct {
	name   string
	create func(c *unequalChain)
	// looksEqual is true if the older binary reports the same progress for both replicas. Its frontend then returns 404 for the
	// content that only one of them has, while that indexer restarts. No newer binary needs to be running for that.
	looksEqual bool
}

// These functions rely on the older binary in two ways. It tells no indexer of an announce that was sent to another one, and it
// retries a failed fetch only after a minute, or after an announce.
var differences = []difference{
	{name: "missed", create: missChanges},
	{name: "unfinished", create: interruptFirstSync},
	{name: "gap", create: interruptFirstWalk},
	{name: "skipped", create: skipAtOneReplica, looksEqual: true},
	{name: "crossed", create: applyDifferentAds, looksEqual: true},
}

// missChanges makes one replica miss two additions, an update and a removal.
func missChanges(c *unequalChain) {
	c.publishAds(3)
	c.assign(0, 1, 2)
	c.publishAds(1)
	c.update(0)
	c.withdraw(1)
	c.publishAds(1)
	c.sync(c.ahead, 0, 2, 3, 5)
}

// interruptFirstSync ends a first sync when both replicas have read the chain, but one has the entries of more advertisements.
func interruptFirstSync(c *unequalChain) {
	c.publishAds(6)
	c.source.withhold(c.entriesOf(2, 3, 4, 5)...)
	c.assign(0, 1)
	c.source.withhold(c.entriesOf(4, 5)...)
	c.sync(c.ahead, 0, 1, 2, 3)
}

// interruptFirstWalk ends a first sync when neither replica has walked back to the first advertisement, but one has come closer.
func interruptFirstWalk(c *unequalChain) {
	c.publishAds(6)
	c.source.withhold(c.ads[3].cid)
	c.assign(4, 5)
	c.source.withhold(c.ads[1].cid)
	c.sync(c.ahead, 2, 3, 4, 5)
}

// skipAtOneReplica makes one replica skip an advertisement that the other then applies. Their checkpoints are equal afterwards.
func skipAtOneReplica(c *unequalChain) {
	c.publishAds(3)
	c.source.withhold(c.entriesOf(1)...)
	c.assign(0, 2)
	if err := c.behind.api().Skip(c.t.Context(), c.id, c.ads[1].cid, "the entries are missing"); err != nil {
		c.t.Fatal(err)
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

// unequalChain is a dead publisher whose replicas differ. Its ledger expects the union of the replicas' content.
type unequalChain struct {
	*ledger
	name          string
	looksEqual    bool
	pool          *pool
	source        *withholder
	aheadFirst    bool // the upgrade reaches the owner ahead before the owner behind
	ahead, behind *indexer
	has           map[*indexer][]int // the advertisements whose content each owner returns, as indexes into ads
}

func newUnequalChain(t *testing.T, p *pool, d difference, aheadFirst bool) *unequalChain {
	c := &unequalChain{name: d.name + ", behind first", pool: p, aheadFirst: aheadFirst, has: make(map[*indexer][]int)}
	c.looksEqual = d.looksEqual
	if aheadFirst {
		c.name = d.name + ", ahead first"
	}
	c.ledger = newLedger(t, c.name)
	c.source = &withholder{Source: c.mem}
	c.addr = c.serve(ipnisync.NewHandler(c.source))
	d.create(c)
	c.leave()
	for n, ad := range c.ads {
		if !slices.Contains(c.has[c.ahead], n) && !slices.Contains(c.has[c.behind], n) {
			c.want.with("", ad.mhs)
		}
	}
	t.Logf("%s: publisher %s; %s has %v, and %s has %v", c.name, c.id, c.ahead.name, c.has[c.ahead], c.behind.name, c.has[c.behind])
	return c
}

func (c *unequalChain) publishAds(n int) {
	for range n {
		c.publish(8)
	}
}

// update publishes new metadata for the content of the n-th advertisement. The update gets no index in ads.
func (c *unequalChain) update(n int) {
	old := c.ads[n]
	ad := c.ad(old.name, schema.NoEntries)
	ad.Metadata = bitswapGateway
	c.push(ad)
	c.want.with("", old.mhs).with(newHolding(c.id, []byte(old.name), bitswapGateway), old.mhs)
}

// entriesOf returns the only entry chunk of each of the given advertisements.
func (c *unequalChain) entriesOf(ads ...int) (chunks []cid.Cid) {
	for _, n := range ads {
		chunks = append(chunks, c.entries(c.ads[n].mhs, 1000)[0])
	}
	return chunks
}

// assign announces the chain to the pool, and waits until two owners have the content of the given advertisements.
func (c *unequalChain) assign(ads ...int) {
	c.announce(c.pool.announce)
	eventually(c.t, c.name+" has two owners", func() error {
		owners, err := ownersOf(c.pool.indexers, c.id)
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
func (c *unequalChain) sync(ix *indexer, ads ...int) {
	c.announce(ix.Ingest)
	c.has[ix] = ads
	c.awaitReplicas()
}

// awaitReplicas also waits for the end of the owners' syncs, so that they do not fetch a block that is served later.
func (c *unequalChain) awaitReplicas() {
	eventually(c.t, "the setup of "+c.name, func() error {
		return errors.Join(c.checkReplicas(), syncEnded(c.ahead, c.id), syncEnded(c.behind, c.id))
	})
}

// checkReplicas returns an error unless each owner returns exactly the content that c.has lists for it.
func (c *unequalChain) checkReplicas() error {
	for ix, want := range c.has {
		var got []int
		for n, ad := range c.ads {
			found, err := c.foundOn(ix, ad.mhs[:min(1, len(ad.mhs))])
			if err != nil {
				return err
			}
			if found {
				got = append(got, n)
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%s has the content of advertisements %v, want %v", ix.name, got, want)
		}
	}
	return nil
}

// stored returns the advertisements whose content at least one owner has.
func (c *unequalChain) stored() (ads []cid.Cid) {
	for _, n := range slices.Concat(c.has[c.ahead], c.has[c.behind]) {
		ads = append(ads, c.ads[n].cid)
	}
	return ads
}

// overlookedOn returns the advertisements that only the given indexer has, if the older frontend cannot know that.
func (c *unequalChain) overlookedOn(ix *indexer) (ads []cid.Cid) {
	for _, n := range c.has[ix] {
		if c.looksEqual && slices.Contains(c.has[c.ahead], n) != slices.Contains(c.has[c.behind], n) {
			ads = append(ads, c.ads[n].cid)
		}
	}
	return ads
}

// withholder serves a chain without some of its blocks.
type withholder struct {
	ipnisync.Source
	mu       sync.Mutex
	withheld []cid.Cid
}

// withhold replaces the list of missing blocks.
func (w *withholder) withhold(blocks ...cid.Cid) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.withheld = blocks
}

func (w *withholder) Block(ctx context.Context, c cid.Cid) ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Contains(w.withheld, c) {
		return nil, ipnisync.ErrNotFound
	}
	return w.Source.Block(ctx, c)
}
