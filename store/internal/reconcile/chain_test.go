package reconcile_test

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

const provider = peer.ID("provider")

// ad is an advertisement that a test has published. Its CID, metadata and multihashes are unique.
type ad struct {
	reconcile.Advertisement
	number   uint64 // the order of publication, on all branches
	height   uint64
	previous *ad
	mhs      []multihash.Multihash
}

func (a *ad) String() string {
	if a == nil {
		return "none"
	}
	return fmt.Sprint("#", a.number)
}

func (a *ad) describe() string {
	kind := [...]string{"invalid", "neutral", "add", "update", "remove"}[a.Kind]
	return fmt.Sprintf("%s after %s: %s %q %v, extended: %t", a, a.previous, kind, a.ContextID, a.Addrs, a.Extension != nil)
}

func (a *ad) context() string { return string(a.ContextID) }

// follows reports whether b is a or one of its ancestors.
func (a *ad) follows(b *ad) bool {
	for a != nil && a != b {
		a = a.previous
	}
	return a != nil
}

// chain is a publisher, with the advertisements of all of its branches.
type chain struct {
	publisher peer.ID
	provider  peer.ID
	head      *ad
	ads       []*ad // in the order of publication
	byCID     map[cid.Cid]*ad
	last      uint64
}

// newChain returns an empty chain. Chains with different indexes have different advertisements.
func newChain(index uint64) *chain {
	publisher := peer.ID(fmt.Sprint("publisher", index))
	return &chain{publisher: publisher, provider: provider, byCID: make(map[cid.Cid]*ad), last: index * 1_000_000}
}

// publish appends an advertisement. An addition gets between one and three multihashes.
func (c *chain) publish(kind facts.Kind, context string) *ad {
	c.last++
	a := &ad{number: c.last, height: 1, previous: c.head}
	a.CID, a.Kind = storetest.CID(a.number), kind
	a.Body = facts.Body{Provider: c.provider, ContextID: []byte(context), Metadata: []byte(a.String())}
	if c.head != nil {
		a.Previous, a.height = c.head.CID, c.head.height+1
	}
	switch kind {
	case facts.Addition:
		a.Entries, a.mhs = storetest.CID(a.number|1<<40), storetest.MHs(3*a.number, 1+a.number%3)
	case facts.Unverified:
		a.Rejection = "bad signature"
	}
	c.head, c.ads, c.byCID[a.CID] = a, append(c.ads, a), a
	return a
}

// publishRandom appends an advertisement of any kind, which may have addresses and extended providers.
func (c *chain) publishRandom(rng *rand.Rand, context string) *ad {
	kinds := append(slices.Repeat([]facts.Kind{facts.Addition, facts.Addition, facts.Addition, facts.Update, facts.Removal}, 3),
		facts.Addition, facts.Neutral, facts.Unverified)
	a := c.publish(pick(rng, kinds), context)
	if a.Kind == facts.Neutral {
		a.ContextID = nil
	}
	if rng.IntN(2) == 0 {
		a.Addrs = []string{fmt.Sprint("/dns/host", rng.IntN(3))}
	}
	if rng.IntN(8) == 0 && a.Kind != facts.Removal {
		a.Extension = &facts.Extension{Providers: []facts.ExtendedProvider{{ID: "other", Metadata: a.Metadata}}}
	}
	return a
}

// matching returns the advertisements for which match is true, in the order of publication.
func (c *chain) matching(match func(*ad) bool) []*ad {
	return slices.DeleteFunc(slices.Clone(c.ads), func(a *ad) bool { return !match(a) })
}

func advertisements(ads []*ad) (out []reconcile.Advertisement) {
	for _, a := range ads {
		out = append(out, a.Advertisement)
	}
	return out
}
