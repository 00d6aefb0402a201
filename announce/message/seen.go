package message

import (
	"crypto/sha256"
	"encoding/binary"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// DefaultSeen is the default capacity of a [Seen]. For comparison, the reference implementation remembers 64 CIDs.
//
// This is an implementation detail of Signpost.
const DefaultSeen = 4096

// Key identifies an announce by its publisher, head and addresses. The head alone is not sufficient: announces are
// unsigned, so a forged announce with the same head could suppress the genuine one.
//
// This is an implementation detail of Signpost.
type Key [sha256.Size]byte

// KeyOf returns the key of an announce with the given publisher, addresses and head.
//
// This is an implementation detail of Signpost.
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
//
// This is an implementation detail of Signpost.
func (a Announce) Key() Key { return KeyOf(a.Publisher, a.Head) }

// Seen is an LRU set of recent announces. Receivers use it so that an announce that arrives several times triggers only
// one sync. It is safe for concurrent use.
//
// This is an implementation detail of Signpost.
type Seen struct{ keys *lru.Cache[Key, struct{}] }

// NewSeen returns a Seen that holds up to n announces. If n is less than 1, it uses [DefaultSeen].
//
// This is an implementation detail of Signpost.
func NewSeen(n int) *Seen {
	if n < 1 {
		n = DefaultSeen
	}
	keys, _ := lru.New[Key, struct{}](n) // fails only if n < 1
	return &Seen{keys: keys}
}

// Add records k and reports whether it is new. If the set is full, Add evicts the least recently seen key.
func (s *Seen) Add(k Key) bool {
	_, seen, _ := s.keys.PeekOrAdd(k, struct{}{})
	if seen {
		s.keys.Get(k) // mark k as recently used
	}
	return !seen
}

// Forget removes k, if present. Call it after a failed sync, so that a repeated announce triggers a retry.
func (s *Seen) Forget(k Key) { s.keys.Remove(k) }
