package chains

import (
	"cmp"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Limits on stored announces. They are necessary because anyone can send an announce.
const (
	// MaxAnnounced is the maximum number of unknown publishers whose announced head is stored. A publisher is unknown
	// if the store has neither a part of its chain nor an address at which it was reached. Known publishers are exempt,
	// so announces for fake publishers cannot crowd them out.
	MaxAnnounced = 10_000
	// MaxAnnouncedAddrs and MaxAnnouncedAddrBytes limit the number of addresses stored with an announced head,
	// and the length of each address.
	MaxAnnouncedAddrs     = 16
	MaxAnnouncedAddrBytes = 1 << 10
)

// SetAnnounced stores an announced head, replacing the publisher's previous one. The change is durable once
// Durable reaches the returned Seq. SetAnnounced returns ErrFull if the publisher is unknown and heads are
// already stored for MaxAnnounced unknown publishers.
func (c *Store) SetAnnounced(a rows.Announced) (engine.Seq, error) {
	err := cmp.Or(rows.CheckPeer("publisher", a.Publisher), rows.CheckCID("head", a.Head),
		rows.CheckAddrsWithin(a.Addrs, MaxAnnouncedAddrs, MaxAnnouncedAddrBytes))
	if err != nil {
		return 0, err
	}
	return c.s.ChangeSeq("save announced head of", a.Publisher, func(t *state.Tx) error {
		known, err := t.Has(rows.Key(&a, a.Publisher))
		if err != nil {
			return err
		}
		if !known && isUnknown(t, a.Publisher) {
			if t.UnknownAnnounced() >= MaxAnnounced {
				return rows.ErrFull
			}
			t.UnknownAnnouncedAdded(a.Publisher)
		}
		return t.Put(a.Publisher, &a)
	})
}

// isUnknown reports whether the store has neither a chain nor an address for a publisher.
func isUnknown(t *state.Tx, pub peer.ID) bool {
	p := t.Publisher(pub)
	return !p.Progress.Chain() && len(p.Info.Addrs) == 0
}

// Announced returns all stored announced heads, ordered by publisher.
func (c *Store) Announced() (all []rows.Announced, err error) {
	err = c.s.ReadSnapshot("list announced heads", nil, func(r engine.Reader) error {
		return engine.Each(r, func(pub peer.ID, a rows.Announced) error {
			a.Publisher = pub
			all = append(all, a)
			return nil
		})
	})
	return all, err
}

// DropAnnounced deletes a publisher's announced head if that head equals the given CID. If the CID is undefined,
// DropAnnounced deletes the announced head unconditionally.
func (c *Store) DropAnnounced(publisher peer.ID, head cid.Cid) error {
	return c.s.Change("delete announced head of", publisher, func(t *state.Tx) error {
		a, ok, err := engine.Get[rows.Announced](t.Batch, publisher)
		if err != nil || !ok || (head.Defined() && !a.Head.Equals(head)) {
			return err
		}
		return DeleteAnnounced(t, publisher)
	})
}

// DeleteAnnounced deletes a publisher's announced head, if it has one.
func DeleteAnnounced(t *state.Tx, publisher peer.ID) error {
	t.AnnouncedDeleted(publisher)
	return t.Delete(rows.PeerKey(rows.PrefixAnnounced, publisher))
}
