package chains

import (
	"cmp"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Bounds of the announced heads that are kept. Any program may send announces.
const (
	// MaxAnnounced is the number of unknown publishers of which one is kept. Publishers
	// with a chain, or with an address that served one, do not count, so announcements
	// of made-up publishers do not keep them out.
	MaxAnnounced = 10_000
	// MaxAnnouncedAddrs and MaxAnnouncedAddrBytes bound the addresses of one,
	// and each of them.
	MaxAnnouncedAddrs     = 16
	MaxAnnouncedAddrBytes = 1 << 10
)

// SetAnnounced keeps an announced head in place of the last one of its publisher. It survives
// power loss when Durable has reached the returned number. ErrFull: the store keeps heads of
// MaxAnnounced unknown publishers, and knows nothing else of this one either.
func (c *Store) SetAnnounced(a rows.Announced) (engine.Seq, error) {
	err := cmp.Or(rows.CheckPeer("publisher", a.Publisher), rows.CheckCID("head", a.Head), rows.CheckAddrsWithin(a.Addrs, MaxAnnouncedAddrs, MaxAnnouncedAddrBytes))
	if err != nil {
		return 0, err
	}
	return c.s.ChangeSeq("keep head announced for", a.Publisher, func(t *state.Tx) error {
		known, err := t.Has(rows.Key(&a, a.Publisher))
		if err != nil {
			return err
		}
		if !known && isUnknown(t, a.Publisher) {
			if len(c.s.Announced) >= MaxAnnounced {
				return rows.ErrFull
			}
			t.After(func() { c.s.Announced[a.Publisher] = true })
		}
		return t.Put(a.Publisher, &a)
	})
}

// isUnknown tells whether an announcement is all that is known of a publisher.
func isUnknown(t *state.Tx, pub peer.ID) bool {
	p := t.Publisher(pub)
	return !p.Progress.Chain() && len(p.Info.Addrs) == 0
}

// Announced returns the announced heads, in the order of publishers.
func (c *Store) Announced() (all []rows.Announced, err error) {
	err = c.s.Look("list announced heads", nil, func(r engine.Reader) error {
		return engine.Each(r, func(pub peer.ID, a rows.Announced) error {
			a.Publisher = pub
			all = append(all, a)
			return nil
		})
	})
	return all, err
}

// DropAnnounced forgets the announced head of a publisher if it is head, or whatever it is if
// head is undefined.
func (c *Store) DropAnnounced(publisher peer.ID, head cid.Cid) error {
	return c.s.Change("forget head announced for", publisher, func(t *state.Tx) error {
		a, ok, err := engine.Get[rows.Announced](t.Batch, publisher)
		if err != nil || !ok || (head.Defined() && !a.Head.Equals(head)) {
			return err
		}
		t.After(func() { delete(c.s.Announced, publisher) })
		return t.Delete(rows.Key(&a, publisher))
	})
}
