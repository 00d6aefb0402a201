package rows

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// The key schema, which continues in logkeys.go, conversion.go and unconverted.go. Each comment shows the key's prefix and components,
// followed by the content of the row. The package comment defines the components.
const (
	PrefixAssignment = 'c' // c peer                the store's role for a publisher
	PrefixGeneration = 'd' // d id8 num4 pos8       additional Generation, keyed by record, publisher, first position
	PrefixPublisher  = 'e' // e peer                publisher's addresses, last error, and progress at the freeze
	PrefixProvider   = 'g' // g peer                provider's registry entry
	PrefixRecord     = 'i' // i id8                 record, or pointer from a posting's ID to its record
	PrefixAnnounced  = 'j' // j peer                publisher's latest unprocessed announce
	PrefixContext    = 'k' // k num4 hash12         record ID of (provider, context ID)
	PrefixProgress   = 'm' // m peer                publisher's checkpoint and counters
	PrefixNumber     = 'p' // p peer                peer ID to peer number
	PrefixPeer       = 'q' // q num4                peer number to peer ID
	PrefixRenumbered = 'v' // v peer                new peer number that a provider got when it was removed
	PrefixExtended   = 'x' // x peer ctx            extended providers of a context; chain-level if ctx is empty
	PrefixDead       = 'y' // y id8                 removed record ID whose postings await cleanup
	PrefixRemoved    = 'z' // z num4                marks a removed provider whose records await deletion
	PrefixState      = 'S' // S peer                publisher's liveness and polling state
	PrefixRegistered = 'R' // R peer                sequence number of a provider's last register request

	KeyFrozen = "f" // present while the store is frozen
	KeyWhy    = "W" // reason for the freeze, if one was given
	KeyLogSeq = "b" // sequence number of the last batch of rows applied to the database
	KeyNextID = "n" // first record ID that has not been reserved
	KeyTotals = "u" // totals reported by Stats
	KeyPolicy = "P" // the caller's policy: the publishers that may publish for each provider

	// KeyUncompacted is present while a reclaim pass has deleted rows, but has not yet freed their space. It is the PrefixDead key of
	// record ID 0, which is never allocated.
	KeyUncompacted = "y\x00\x00\x00\x00\x00\x00\x00\x00"
)

const (
	// MaxContextIDBytes and MaxMetadataBytes are the limits in the IPNI specification.
	MaxContextIDBytes = 64
	MaxMetadataBytes  = 1024
	// MaxMultihashBytes is the maximum length of a multihash. It leaves ample room for two varints and a
	// 128-byte digest.
	MaxMultihashBytes = 300

	MaxPeerBytes = 128
	maxCIDBytes  = 160
)

// AppendPart appends a peer ID or context ID to a key, preceded by a length byte.
func AppendPart[T peer.ID | []byte](k []byte, part T) []byte {
	return append(append(k, byte(len(part))), part...)
}

func PeerKey(prefix byte, p peer.ID) []byte {
	return AppendPart(append(make([]byte, 0, 2+len(p)+8), prefix), p)
}

func ContextKey(prefix byte, provider peer.ID, ctx []byte) []byte {
	k := make([]byte, 0, 3+len(provider)+len(ctx)+64)
	return AppendPart(AppendPart(append(k, prefix), provider), ctx)
}

func IDKey(prefix byte, id uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{prefix}, id)
}

func NumberKey(prefix byte, n uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{prefix}, n)
}

// KeyHashBytes is the length of a hash in a key. With 10^10 records and ads, the probability of any collision
// is 1e-9.
const KeyHashBytes = 12

// KeySecret is the key for the hashes in row keys. It is derived from the index secret, which prevents an
// attacker from constructing collisions.
type KeySecret [32]byte

// NewKeySecret derives a KeySecret from the index secret.
func NewKeySecret(secret []byte) KeySecret {
	return sha256.Sum256(append([]byte("signpost row key\x00"), secret...))
}

// hash returns the keyed hash that represents a context ID or CID in a row key.
func (s *KeySecret) hash(b []byte) (h [KeyHashBytes]byte) {
	var buf [32 + maxCIDBytes]byte
	sum := sha256.Sum256(append(append(buf[:0], s[:]...), b...))
	copy(h[:], sum[:])
	return h
}

func (s *KeySecret) RecordIDKey(provider uint32, ctx []byte) []byte {
	h := s.hash(ctx)
	return append(NumberKey(PrefixContext, provider), h[:]...)
}

func GenerationPrefix(record uint64, publisher uint32) []byte {
	return binary.BigEndian.AppendUint32(IDKey(PrefixGeneration, record), publisher)
}

func GenerationKey(record uint64, publisher uint32, first Position) []byte {
	return binary.BigEndian.AppendUint64(GenerationPrefix(record, publisher), uint64(first))
}

// KeyEnd returns the smallest key that is greater than all keys with the prefix k. k must not consist entirely of 0xff
// bytes. All keys in the schema meet this requirement.
func KeyEnd(k []byte) []byte {
	end := append([]byte(nil), k...)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// The parse functions below are the inverses of the key constructors above. They return ErrCorrupt for any key
// that the constructors cannot produce.

func ParsePeerKey(prefix byte, k []byte) (peer.ID, error) {
	c := keyReader(prefix, k)
	p := c.peerPart()
	return p, c.keyEnd()
}

// PeerOfKey returns the peer ID that follows the prefix of a key. It ignores the remaining components.
func PeerOfKey(k []byte) peer.ID { return keyReader(k[0], k).peerPart() }

// KeyHasPeer reports whether PeerOfKey would return p. It does not allocate.
func KeyHasPeer(k []byte, p peer.ID) bool {
	return len(k) >= 2+len(p) && int(k[1]) == len(p) && string(k[2:2+len(p)]) == string(p)
}

func ParseContextKey(prefix byte, k []byte) (provider peer.ID, ctx []byte, err error) {
	c := keyReader(prefix, k)
	provider, ctx = c.peerPart(), c.contextPart()
	return provider, ctx, c.keyEnd()
}

func ParseIDKey(prefix byte, k []byte) (uint64, error) {
	c := keyReader(prefix, k)
	id := c.uintPart(8)
	return id, c.keyEnd()
}

func ParseNumberKey(prefix byte, k []byte) (uint32, error) {
	c := keyReader(prefix, k)
	n := uint32(c.uintPart(4))
	return n, c.keyEnd()
}

func parseGenerationKey(k []byte) (record uint64, publisher uint32, first Position, err error) {
	c := keyReader(PrefixGeneration, k)
	record, publisher, first = c.uintPart(8), uint32(c.uintPart(4)), Position(c.uintPart(8))
	return record, publisher, first, c.keyEnd()
}

// ParseHashKey validates a context key or ledger key. For a context key, it returns the provider number.
func ParseHashKey(prefix byte, k []byte) (n uint32, err error) {
	c := keyReader(prefix, k)
	if prefix == PrefixContext {
		n = uint32(c.uintPart(4))
	}
	c.consume(KeyHashBytes)
	return n, c.keyEnd()
}

func keyReader(prefix byte, k []byte) *codec {
	c := &codec{b: k, reading: true}
	c.require(c.uintPart(1) == uint64(prefix))
	return c
}

func (c *codec) keyEnd() error {
	if !c.fullyConsumed() {
		return fmt.Errorf("decode key: %w", ErrCorrupt)
	}
	return nil
}

// uintPart reads a big-endian number of n bytes.
func (c *codec) uintPart(n int) (v uint64) {
	for _, b := range c.consume(n) {
		v = v<<8 | uint64(b)
	}
	return v
}

func (c *codec) peerPart() peer.ID {
	p := c.consume(int(c.uintPart(1)))
	c.require(len(p) <= MaxPeerBytes)
	return peer.ID(p)
}

func (c *codec) contextPart() []byte {
	ctx := c.consume(int(c.uintPart(1)))
	c.require(len(ctx) <= MaxContextIDBytes)
	return append([]byte(nil), ctx...)
}

// CheckSize returns ErrInvalid unless minSize ≤ n ≤ maxSize. The description names the value in the error message.
func CheckSize(description string, n, minSize, maxSize int) error {
	if n < minSize || n > maxSize {
		return fmt.Errorf("%s of %d bytes: %w", description, n, ErrInvalid)
	}
	return nil
}

// CheckPeer returns ErrInvalid if a peer ID is empty or too long for a key. The description names the peer in the error
// message.
func CheckPeer(description string, p peer.ID) error {
	if len(p) == 0 || len(p) > MaxPeerBytes {
		return fmt.Errorf("%s ID of %d bytes: %w", description, len(p), ErrInvalid)
	}
	return nil
}

// CheckCID returns ErrInvalid if a CID is undefined or too long for a row. The description names the CID in the error
// message.
func CheckCID(description string, c cid.Cid) error {
	if !c.Defined() || c.ByteLen() > maxCIDBytes {
		return fmt.Errorf("%s CID of %d bytes: %w", description, c.ByteLen(), ErrInvalid)
	}
	return nil
}
