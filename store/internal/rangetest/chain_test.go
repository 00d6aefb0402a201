package rangetest

import (
	"fmt"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// ad is an advertisement that either adds one multihash to a context, or removes that context.
type ad struct {
	prev      int
	context   int
	isRemoval bool
}

// chain is the model of a publisher. Ads are numbered from 1 in the order of their publication, and 0 stands for no ad. After a fork, they
// form a tree.
type chain struct {
	id      peer.ID
	salt    uint64 // makes the CIDs and multihashes differ from those of other chains
	ads     []ad
	cids    []cid.Cid
	numbers map[cid.Cid]int
	// hasCaughtUpByMerge is true if a merge has been offered a checkpoint.
	hasCaughtUpByMerge bool
}

func newChain(seed uint64) *chain {
	return &chain{
		id: peer.ID(fmt.Sprint("publisher ", seed)), salt: seed << 16,
		ads: make([]ad, 1), cids: []cid.Cid{cid.Undef}, numbers: map[cid.Cid]int{},
	}
}

func (c *chain) head() int { return len(c.ads) - 1 }

func (c *chain) publish(a ad) {
	c.ads = append(c.ads, a)
	name := storetest.CID(c.salt + uint64(c.head()))
	c.cids = append(c.cids, name)
	c.numbers[name] = c.head()
}

// ancestors returns n and the ads that precede it, newest first.
func (c *chain) ancestors(n int) (ads []int) {
	for ; n != 0; n = c.ads[n].prev {
		ads = append(ads, n)
	}
	return ads
}

func (c *chain) isAbandoned(n int) bool { return n != 0 && !slices.Contains(c.ancestors(c.head()), n) }

// between returns the ads of a closed range, newest first.
func (c *chain) between(r rows.Range) []int {
	older := c.ancestors(c.numbers[r.From])
	return slices.DeleteFunc(c.ancestors(c.numbers[r.To]), func(n int) bool { return slices.Contains(older, n) })
}

// removes reports whether the ad m removes the content of the ad n.
func (c *chain) removes(m, n int) bool {
	return m > n && c.ads[m].isRemoval && c.ads[m].context == c.ads[n].context
}

// isReused reports whether the context of an ad has been removed, and has then got new content.
func (c *chain) isReused(n int) bool {
	isRemoved := false
	for m := n + 1; m < len(c.ads); m++ {
		isRemoved = isRemoved || c.removes(m, n)
		if isRemoved && !c.ads[m].isRemoval && c.ads[m].context == c.ads[n].context {
			return true
		}
	}
	return false
}

// isLive reports whether an ad has content that no newer ad removes, on any branch. An ad on an abandoned branch also yields to the older
// removals, because a store that reads them after the fork gives them higher positions.
func (c *chain) isLive(n int) bool {
	isAbandoned := c.isAbandoned(n)
	for m, a := range c.ads {
		if a.isRemoval && a.context == c.ads[n].context && (m >= n || isAbandoned) {
			return false
		}
	}
	return true
}

func (c *chain) ref(n int, pos rows.Position) rows.AdRef {
	return rows.AdRef{Ad: c.cids[n], Prev: c.cids[c.ads[n].prev], Pos: pos}
}

func (c *chain) record(ref rows.AdRef) records.Ad {
	context := fmt.Append(nil, c.ads[c.numbers[ref.Ad]].context)
	return records.Ad{AdRef: ref, Publisher: c.id, Provider: c.id, ContextID: context, Metadata: []byte("metadata")}
}

func (c *chain) format(ranges ...rows.Range) (text string) {
	for _, r := range ranges {
		text += fmt.Sprintf("(%d,%d]", c.numbers[r.From], c.numbers[r.To])
	}
	return text
}
