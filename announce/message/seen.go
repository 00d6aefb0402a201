package message

import (
	"crypto/sha256"
	"encoding/binary"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// DefaultSeen is how many announces a receiver remembers. The reference
// implementation remembers 64 CIDs.
const DefaultSeen = 4096

// Key identifies an announce by its publisher, head and addresses. The head alone
// would not do: announces are not signed, so a forged one with the same head could
// suppress the true one.
type Key [sha256.Size]byte

// KeyOf returns the key of an announce of head by publisher, at its addresses.
func KeyOf(publisher peer.AddrInfo, head cid.Cid) (k Key) {
	h := sha256.New()
	part := func(b []byte) {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(b))))
		h.Write(b)
	}
	part([]byte(publisher.ID))
	part(head.Bytes())
	for _, addr := range publisher.Addrs {
		part(addr.Bytes())
	}
	h.Sum(k[:0])
	return k
}

// Key returns the announce's key.
func (a Announce) Key() Key { return KeyOf(a.Publisher, a.Head) }

// Seen remembers the most recent announces, so that an announce that arrives several
// times causes one sync. It is safe for concurrent use.
type Seen struct{ keys *lru.Cache[Key, struct{}] }

// NewSeen returns a memory of the last n announces; n below 1 means [DefaultSeen].
func NewSeen(n int) *Seen {
	if n < 1 {
		n = DefaultSeen
	}
	keys, _ := lru.New[Key, struct{}](n) // fails for sizes below 1 only
	return &Seen{keys: keys}
}

// Add remembers k, dropping the announce not made for longest if the memory is
// full. It reports whether k was new.
func (s *Seen) Add(k Key) bool {
	_, seen, _ := s.keys.PeekOrAdd(k, struct{}{})
	if seen {
		s.keys.Get(k) // it was made lately
	}
	return !seen
}

// Forget makes k new again: for an announce whose sync failed, so that a
// repeated one is a retry. Forgetting an unknown key does nothing.
func (s *Seen) Forget(k Key) { s.keys.Remove(k) }
