package rows

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Provider is a registry entry: two registers, the newest ad and the
// newest addresses.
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

// ExtendedSet is the set of extended providers of one context, or of the
// whole chain for the empty context ID. A set without providers and without
// Override removes the stored one. Publisher and Pos name the ad a stored set is
// from, as far as that is known; in what is to be stored they say nothing.
type ExtendedSet struct {
	Override  bool
	Providers []ExtendedProvider
	Publisher peer.ID
	Pos       Position
}

// ExtendedProvider also serves what the advertising provider serves. Empty
// Metadata means "as the matched record".
type ExtendedProvider struct {
	ID       peer.ID
	Addrs    []string
	Metadata []byte
}

// Extended is one extended provider set; one without effect only remembers
// that newer ads took it away.
type Extended struct {
	Register
	Set ExtendedSet
}

// Held says whether the set has any effect: an override without providers hides
// the chain-level set.
func (w Extended) Held() bool { return len(w.Set.Providers) > 0 || w.Set.Override }

func (w *Extended) fields(c *codec) {
	w.Register.fields(c)
	c.flags(&w.Set.Override)
	for i := range items(c, &w.Set.Providers) {
		p := &w.Set.Providers[i]
		text(c, &p.ID, MaxPeerBytes)
		c.strings(&p.Addrs)
		c.bytes(&p.Metadata, maxRowString)
	}
}

// Registered is the last register request of a provider. Bare: the registry did not know the
// provider before.
type Registered struct {
	Seq  uint64
	Bare bool
}

func (*Registered) prefix() byte { return PrefixRegistered }

func (w *Registered) fields(c *codec) {
	c.uvarint(&w.Seq)
	c.flags(&w.Bare)
}

// Number is the row with a peer's number.
type Number uint32

func (w *Number) fields(c *codec) { c.number((*uint32)(w)) }

// DecodePeer decodes the peer of a number.
func DecodePeer(b []byte) (peer.ID, error) {
	if len(b) == 0 || len(b) > MaxPeerBytes {
		return "", fmt.Errorf("decode peer of %d bytes: %w", len(b), ErrCorrupt)
	}
	return peer.ID(b), nil
}

// Limits of a registry row. An ad has at most 1 MiB, so no real one comes near.
const (
	maxAddrs     = 4096
	maxAddrBytes = 16 << 10
)

// CheckAddrs refuses addresses that no row holds.
func CheckAddrs(addrs []string) error { return CheckAddrsWithin(addrs, maxAddrs, maxAddrBytes) }

// CheckAddrsWithin refuses more than most addresses, and one of more than mostBytes.
func CheckAddrsWithin(addrs []string, most, mostBytes int) (err error) {
	if len(addrs) > most {
		return fmt.Errorf("%d addresses: %w", len(addrs), ErrInvalid)
	}
	for _, a := range addrs {
		err = cmp.Or(err, CheckSize("address", len(a), 0, mostBytes))
	}
	return err
}
