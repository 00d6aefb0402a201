package rows

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Provider is a provider's registry entry. It holds the latest ad and the latest addresses, each with the publisher that
// has written it.
type Provider struct {
	Last       Register
	LastAd     cid.Cid
	LastAdTime time.Time
	AddrsFrom  Register
	Addrs      []string
}

func (*Provider) prefix() byte { return PrefixProvider }

func (w *Provider) fields(c *codec) {
	w.Last.fields(c)
	c.cid(&w.LastAd)
	c.time(&w.LastAdTime)
	w.AddrsFrom.fields(c)
	c.strings(&w.Addrs)
}

// ExtendedSet is the set of extended providers of one context, or of the whole chain if the context ID is empty.
// Storing a set that has no providers and whose Override is false deletes the existing set.
//
// In a set read from the store, Publisher and Pos are those of its Register. These two fields are
// ignored when a set is stored.
type ExtendedSet struct {
	Override  bool
	Providers []ExtendedProvider
	Publisher peer.ID
	Pos       Position
}

// ExtendedProvider is an additional provider of the advertising provider's content. If Metadata is empty, the
// metadata of the matched record applies.
type ExtendedProvider struct {
	ID       peer.ID
	Addrs    []string
	Metadata []byte
}

// Extended is the row for one set of extended providers. Only formats 8 to 10 have rows whose set has no effect.
type Extended struct {
	Register
	Set ExtendedSet
}

// Held reports whether the set has any effect. A set without providers still has an effect if Override is true, because
// the set then hides the chain-level set.
func (w Extended) Held() bool { return len(w.Set.Providers) > 0 || w.Set.Override }

func (w *Extended) fields(c *codec) {
	w.Register.fields(c)
	c.flags(&w.Set.Override)
	for i := range listItems(c, &w.Set.Providers) {
		p := &w.Set.Providers[i]
		text(c, &p.ID, MaxPeerBytes)
		c.strings(&p.Addrs)
		c.bytes(&p.Metadata, maxRowString)
	}
}

// Registered records a provider's last register request. Bare is true if the provider is in the registry only
// because it registered.
type Registered struct {
	Seq  uint64
	Bare bool
}

func (*Registered) prefix() byte { return PrefixRegistered }

func (w *Registered) fields(c *codec) {
	c.uvarint(&w.Seq)
	c.flags(&w.Bare)
}

// Number is the row that holds a peer number, a compact substitute for a peer ID.
type Number uint32

func (w *Number) fields(c *codec) { c.number((*uint32)(w)) }

// DecodePeer decodes the row that maps a peer number to a peer ID.
func DecodePeer(b []byte) (peer.ID, error) {
	if len(b) == 0 || len(b) > MaxPeerBytes {
		return "", fmt.Errorf("decode peer ID of %d bytes: %w", len(b), ErrCorrupt)
	}
	return peer.ID(b), nil
}

// Limits on the addresses in a row. Real ads are at most 1 MiB, and stay far below these limits.
const (
	maxAddrs     = 4096
	maxAddrBytes = 16 << 10
)

// CheckAddrs returns ErrInvalid if the addresses exceed the limits of a row.
func CheckAddrs(addrs []string) error { return CheckAddrsWithin(addrs, maxAddrs, maxAddrBytes) }

// CheckAddrsWithin returns ErrInvalid if there are more than maxCount addresses, or if an address is longer than
// maxBytes.
func CheckAddrsWithin(addrs []string, maxCount, maxBytes int) (err error) {
	if len(addrs) > maxCount {
		return fmt.Errorf("%d addresses: %w", len(addrs), ErrInvalid)
	}
	for _, a := range addrs {
		err = cmp.Or(err, CheckSize("address", len(a), 0, maxBytes))
	}
	return err
}
