package state

import "github.com/libp2p/go-libp2p/core/peer"

// The announced heads of unknown publishers are counted in memory, so that transactions do not have to scan them. A transaction that adds
// or deletes such a row must call one of the methods in this file. The count changes when the transaction commits.

// UnknownAnnounced returns the number of unknown publishers whose announced head is stored (see chains.MaxAnnounced).
// It does not include this transaction's changes.
func (t *Tx) UnknownAnnounced() int { return len(t.State.announced) }

// UnknownAnnouncedAdded adds a publisher to the count that UnknownAnnounced returns. Call it when storing the announced
// head of an unknown publisher.
func (t *Tx) UnknownAnnouncedAdded(pub peer.ID) { t.After(func() { t.State.announced[pub] = true }) }

// AnnouncedDeleted removes a publisher from the count that UnknownAnnounced returns, if it was included. Call it when
// deleting any publisher's announced head.
func (t *Tx) AnnouncedDeleted(pub peer.ID) { t.After(func() { delete(t.State.announced, pub) }) }
