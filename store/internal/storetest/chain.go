package storetest

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Ad is an advertisement of a publisher. It is an addition, unless an Effect changes that.
type Ad struct {
	Publisher peer.ID
	reconcile.Advertisement
}

// Chain generates consecutive ads of one publisher.
type Chain struct {
	Publisher, Provider peer.ID
	Head                cid.Cid // a test may set it to an older ad, so that the chain forks
}

// NewChain returns an empty chain. Its ad CIDs differ from those of other publishers.
func NewChain(publisher, provider peer.ID) *Chain {
	return &Chain{Publisher: publisher, Provider: provider}
}

// Next returns the next ad of the chain, with the given context ID and metadata.
func (c *Chain) Next(contextID, metadata string) Ad {
	sum := sha256.Sum256(fmt.Appendf(c.Head.Bytes(), "%q %q %q", string(c.Publisher), contextID, metadata))
	binary.BigEndian.PutUint32(sum[sha256.Size-4:], uint32(Height(c.Head)+1))
	hash := append(multihash.Multihash{multihash.SHA2_256, sha256.Size}, sum[:]...)
	ad := reconcile.Advertisement{CID: cid.NewCidV1(cid.DagJSON, hash), Previous: c.Head, Kind: facts.Addition}
	ad.Body = facts.Body{
		Provider: c.Provider, ContextID: []byte(contextID), Metadata: []byte(metadata), Entries: cid.NewCidV1(cid.DagCBOR, hash),
	}
	c.Head = ad.CID
	return Ad{Publisher: c.Publisher, Advertisement: ad}
}

// Height returns the number of an ad from Chain.Next in its chain, starting at 1. It returns 0 for an undefined CID.
func Height(ad cid.Cid) uint64 {
	if !ad.Defined() {
		return 0
	}
	b := ad.Bytes()
	return uint64(binary.BigEndian.Uint32(b[len(b)-4:]))
}

// Effect is what an ad does.
type Effect struct {
	Kind      facts.Kind
	Rejection string
	Addrs     []string
	Extended  *rows.ExtendedSet
}

// The effects of the four kinds of valid ad.
var (
	Content  = Effect{Kind: facts.Addition}
	Metadata = Effect{Kind: facts.Update}
	Removal  = Effect{Kind: facts.Removal}
	Address  = Effect{Kind: facts.Neutral}
)

// At returns an effect that also sets the provider's addresses.
func (e Effect) At(addrs ...string) Effect {
	e.Addrs = addrs
	return e
}

// Extending returns an effect that also sets extended providers.
func (e Effect) Extending(set *rows.ExtendedSet) Effect {
	e.Extended = set
	return e
}

// Extended returns a set of extended providers with the given names.
func Extended(names ...string) *rows.ExtendedSet {
	set := &rows.ExtendedSet{}
	for _, n := range names {
		set.Providers = append(set.Providers, rows.ExtendedProvider{ID: peer.ID(n), Addrs: []string{"/dns/" + n}, Metadata: []byte(n)})
	}
	return set
}

// With returns the ad with an effect.
func (ad Ad) With(e Effect) Ad {
	ad.Kind, ad.Rejection, ad.Addrs = e.Kind, e.Rejection, e.Addrs
	if e.Kind != facts.Addition {
		ad.Entries = cid.Undef
	}
	if e.Extended != nil {
		ad.Extension = &facts.Extension{Override: e.Extended.Override}
		for _, p := range e.Extended.Providers {
			ad.Extension.Providers = append(ad.Extension.Providers, facts.ExtendedProvider(p))
		}
	}
	return ad
}

// Record records consecutive ads, oldest first, as a walk from the last one. The additions among them stay pending.
func Record(s *open.Layers, ads ...Ad) error {
	walk := reconcile.Walk{Publisher: ads[0].Publisher, FromHead: true}
	for _, ad := range slices.Backward(ads) {
		walk.Ads = append(walk.Ads, ad.Advertisement)
	}
	_, err := s.Reader.Record(walk)
	return err
}

// Begin records an addition, and starts its upload.
func Begin(s *open.Layers, ad Ad) (*reconcile.Upload, error) {
	if err := Record(s, ad); err != nil {
		return nil, err
	}
	return s.Reader.Begin(ad.Publisher, ad.CID)
}

// Write applies an ad, and fails the test on an error.
func Write(t testing.TB, s *open.Layers, ad Ad, e Effect, mhs ...multihash.Multihash) {
	t.Helper()
	Must(t, TryWrite(s, ad, e, mhs...))
}

// TryWrite records an ad as the publisher's head. If it is a pending addition, TryWrite also stores its multihashes.
func TryWrite(s *open.Layers, ad Ad, e Effect, mhs ...multihash.Multihash) error {
	walk := reconcile.Walk{Publisher: ad.Publisher, Ads: []reconcile.Advertisement{ad.With(e).Advertisement}, FromHead: true}
	recorded, err := s.Reader.Record(walk)
	if err != nil || e.Kind != facts.Addition || recorded[0].Outcome != facts.Pending {
		return err
	}
	u, err := s.Reader.Begin(ad.Publisher, ad.CID)
	if err != nil {
		return err
	}
	defer u.Close()
	if err := u.Put(mhs); err != nil {
		return err
	}
	return u.Commit()
}
