package state

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"sync/atomic"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Some kinds of row exist in the millions. To save space, they refer to peers by number instead of by peer ID. Numbers
// are allocated from 1 and never reused.
//
// A peer's number as a publisher never changes. The peer's number as a provider is initially the same, but is replaced
// when the provider is removed. Removing a provider therefore takes constant time, and a background task deletes the
// records with the old number (see records.sweepRemoved).

// peersCached is the maximum number of peers cached in memory. Each uses about 300 bytes. Other peers are read
// from the row database.
const peersCached = 1 << 16

// PeerTable maps between peer IDs and peer numbers. The cache t.names can be used without locks. The transaction lock
// guards the caches t.numbers and t.providers.
type PeerTable struct {
	names     *lru.Cache[uint32, peer.ID]
	numbers   *lru.Cache[peer.ID, uint32]
	providers *lru.Cache[peer.ID, uint32]
	// Removed contains the numbers of providers that have been removed, but whose records have not been deleted yet.
	// The map is copy-on-write.
	Removed atomic.Pointer[map[uint32]bool]
}

func newPeerTable() *PeerTable {
	t := &PeerTable{}
	// lru.New fails only if the size is not positive.
	t.names, _ = lru.New[uint32, peer.ID](peersCached)
	t.numbers, _ = lru.New[peer.ID, uint32](peersCached)
	t.providers, _ = lru.New[peer.ID, uint32](peersCached)
	t.Removed.Store(&map[uint32]bool{})
	return t
}

func (t *PeerTable) load(r engine.Reader) error {
	removed := make(map[uint32]bool)
	err := engine.ScanPrefix(r, []byte{rows.PrefixRemoved}, func(k, _ []byte) error {
		n, err := rows.ParseNumberKey(rows.PrefixRemoved, k)
		removed[n] = true
		return err
	})
	t.Removed.Store(&removed)
	return err
}

// setRemoved adds a provider number to the set t.Removed, or deletes the number from that set. The caller must hold the
// view lock for writing.
func (t *PeerTable) setRemoved(n uint32, isRemoved bool) {
	removed := maps.Clone(*t.Removed.Load())
	if isRemoved {
		removed[n] = true
	} else {
		delete(removed, n)
	}
	t.Removed.Store(&removed)
}

// Name returns the peer ID for a number that was read from a row. It returns ErrCorrupt if the number is
// unknown.
func (t *PeerTable) Name(r engine.Reader, n uint32) (peer.ID, error) {
	if p, ok := t.names.Get(n); ok {
		return p, nil
	}
	p, ok, err := engine.GetRow(r, rows.NumberKey(rows.PrefixPeer, n), rows.DecodePeer)
	if err == nil && !ok {
		err = fmt.Errorf("peer number %d was never allocated: %w", n, rows.ErrCorrupt)
	}
	if err != nil {
		return "", err
	}
	t.names.Add(n, p)
	return p, nil
}

// Number returns the peer number that represents a peer ID in rows, or 0 if the peer has no number.
func (t *Tx) Number(p peer.ID) (uint32, error) {
	if n, ok := t.State.Peers.numbers.Get(p); ok {
		return n, nil
	}
	w, ok, err := engine.GetRow(t.Batch, rows.PeerKey(rows.PrefixNumber, p), rows.Decode[rows.Number])
	if ok {
		t.After(func() { t.State.Peers.numbers.Add(p, uint32(w)) })
	}
	return uint32(w), err
}

// MakeNumber returns the peer number that represents a peer ID in rows. It allocates a number if the peer has none.
func (t *Tx) MakeNumber(p peer.ID) (uint32, error) {
	n, err := t.Number(p)
	if err != nil || n != 0 {
		return n, err
	}
	if n, err = t.NewNumber(p); err != nil {
		return 0, err
	}
	t.After(func() { t.State.Peers.numbers.Add(p, n) })
	w := rows.Number(n)
	return n, t.Set(rows.PeerKey(rows.PrefixNumber, p), rows.Encode(&w))
}

// NewNumber allocates a new number and maps it to p, even if p already has a number.
func (t *Tx) NewNumber(p peer.ID) (uint32, error) {
	if t.Totals.LastPeer == math.MaxUint32 {
		return 0, fmt.Errorf("more than %d peers: %w", uint32(math.MaxUint32), rows.ErrInvalid)
	}
	t.Totals.LastPeer++
	n := t.Totals.LastPeer
	return n, t.Set(rows.NumberKey(rows.PrefixPeer, n), []byte(p))
}

// ProviderNumber returns the number that currently represents a provider in rows, or 0 if the provider has no number.
// The number changes when the provider is removed.
func (t *Tx) ProviderNumber(p peer.ID) (uint32, error) {
	if n, ok := t.State.Peers.providers.Get(p); ok {
		return n, nil
	}
	w, ok, err := engine.GetRow(t.Batch, rows.PeerKey(rows.PrefixRenumbered, p), rows.Decode[rows.Number])
	n := uint32(w)
	if err == nil && !ok {
		n, err = t.Number(p)
	}
	if err == nil && n != 0 {
		t.After(func() { t.State.Peers.providers.Add(p, n) })
	}
	return n, err
}

// RenumberProvider gives a provider a new number, and lists its old number as removed.
func (t *Tx) RenumberProvider(p peer.ID, old uint32) error {
	next, err := t.NewNumber(p)
	if err != nil {
		return err
	}
	t.After(func() {
		t.State.Peers.providers.Add(p, next)
		t.State.Peers.setRemoved(old, true)
	})
	w := rows.Number(next)
	return errors.Join(
		t.Set(rows.PeerKey(rows.PrefixRenumbered, p), rows.Encode(&w)),
		t.Set(rows.NumberKey(rows.PrefixRemoved, old), nil))
}

// ForgetRemoved stops listing a provider number as removed. Call it after deleting all records with that number.
func (t *Tx) ForgetRemoved(n uint32) error {
	t.After(func() { t.State.Peers.setRemoved(n, false) })
	return t.Delete(rows.NumberKey(rows.PrefixRemoved, n))
}

// DeleteNumbers deletes the numbers of a peer to which no row refers. If the peer is used again, it gets a new number.
func (t *Tx) DeleteNumbers(p peer.ID, numbers []uint32) error {
	err := errors.Join(t.Delete(rows.PeerKey(rows.PrefixNumber, p)), t.Delete(rows.PeerKey(rows.PrefixRenumbered, p)))
	for _, n := range numbers {
		err = errors.Join(err, t.Delete(rows.NumberKey(rows.PrefixPeer, n)))
	}
	t.After(func() {
		t.State.Peers.numbers.Remove(p)
		t.State.Peers.providers.Remove(p)
	})
	return err
}
