// Package storefill puts advertisements into a store through its reader, as an ingester would, but without a publisher.
package storefill

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
)

// Chain generates consecutive advertisements of one publisher. Two chains that get the same calls generate the same CIDs.
type Chain struct {
	Publisher, Provider peer.ID
	Addrs               []string // the provider's addresses in the following advertisements
	Head                cid.Cid  // the newest advertisement so far
}

// NewChain returns an empty chain.
func NewChain(publisher, provider peer.ID) *Chain {
	return &Chain{Publisher: publisher, Provider: provider}
}

// Next returns a new head of the chain. It stores nothing.
func (c *Chain) Next(kind facts.Kind, contextID, metadata string) store.Advertisement {
	sum := sha256.Sum256(fmt.Appendf(c.Head.Bytes(), "%q %q %d %q %q", string(c.Publisher), string(c.Provider), kind, contextID, metadata))
	hash := append(multihash.Multihash{multihash.SHA2_256, sha256.Size}, sum[:]...)
	ad := store.Advertisement{
		CID: cid.NewCidV1(cid.DagJSON, hash), Previous: c.Head, Kind: kind, Addrs: c.Addrs,
		Body: facts.Body{Provider: c.Provider, ContextID: []byte(contextID), Metadata: []byte(metadata)},
	}
	if kind == facts.Addition {
		ad.Entries = cid.NewCidV1(cid.DagCBOR, hash)
	}
	c.Head = ad.CID
	return ad
}

// Add applies a new advertisement that adds multihashes to a context, and returns its CID.
func (c *Chain) Add(t testing.TB, r *store.Reader, contextID, metadata string, mhs ...multihash.Multihash) cid.Cid {
	t.Helper()
	return c.apply(t, r, c.Next(facts.Addition, contextID, metadata), mhs)
}

// Update applies a new advertisement that replaces the metadata of a context, and returns its CID.
func (c *Chain) Update(t testing.TB, r *store.Reader, contextID, metadata string) cid.Cid {
	t.Helper()
	return c.apply(t, r, c.Next(facts.Update, contextID, metadata), nil)
}

// Remove applies a new advertisement that removes a context, and returns its CID.
func (c *Chain) Remove(t testing.TB, r *store.Reader, contextID string) cid.Cid {
	t.Helper()
	return c.apply(t, r, c.Next(facts.Removal, contextID, ""), nil)
}

func (c *Chain) apply(t testing.TB, r *store.Reader, ad store.Advertisement, mhs []multihash.Multihash) cid.Cid {
	t.Helper()
	if err := Apply(r, c.Publisher, ad, mhs...); err != nil {
		t.Fatal(err)
	}
	return ad.CID
}

// Record records consecutive advertisements, oldest first, as a walk from the last one. The additions among them stay pending.
func Record(r *store.Reader, publisher peer.ID, ads ...store.Advertisement) error {
	ads = slices.Clone(ads)
	slices.Reverse(ads)
	_, err := r.Record(store.Walk{Publisher: publisher, Ads: ads, FromHead: true})
	return err
}

// Upload stores the multihashes of a pending addition.
func Upload(r *store.Reader, publisher peer.ID, ad cid.Cid, mhs ...multihash.Multihash) error {
	u, err := r.Begin(publisher, ad)
	if err != nil {
		return err
	}
	defer u.Close()
	if err := u.Put(mhs); err != nil {
		return err
	}
	return u.Commit()
}

// Apply records an advertisement as the publisher's head. If it is a pending addition, Apply also stores its multihashes.
func Apply(r *store.Reader, publisher peer.ID, ad store.Advertisement, mhs ...multihash.Multihash) error {
	recorded, err := r.Record(store.Walk{Publisher: publisher, Ads: []store.Advertisement{ad}, FromHead: true})
	if err != nil || ad.Kind != facts.Addition || recorded[0].Outcome != facts.Pending {
		return err
	}
	return Upload(r, publisher, ad.CID, mhs...)
}
