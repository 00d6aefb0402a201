package rows

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// The whole key schema: prefix, parts and what the row says. The package comment
// explains the parts.
const (
	PrefixAbove      = 'a' // a peer pos8           ad above the mark that is done, by publisher
	PrefixAssignment = 'c' // c peer                role and ranges, by publisher
	PrefixGeneration = 'd' // d id8 num4 pos8       generation of a record besides its own, by publisher and first position
	PrefixPublisher  = 'e' // e peer                publisher's addresses, last error, frozen mark
	PrefixProvider   = 'g' // g peer                registry entry, by provider
	PrefixCursor     = 'h' // h peer pos8           how far the entries of an ad in work are put, by publisher
	PrefixRecord     = 'i' // i id8                 record, or the record a generation belongs to, by record ID
	PrefixAnnounced  = 'j' // j peer                newest head announced and not looked at, by publisher
	PrefixContext    = 'k' // k num4 hash12         record ID of (provider, context)
	PrefixLedger     = 'l' // l hash12              what became of an advertisement, by its CID
	PrefixProgress   = 'm' // m peer                contiguous mark and counts, by publisher
	PrefixElsewhere  = 'E' // E peer hash12         no longer written: ad whose content another indexer has
	PrefixAgain      = 'o' // o peer pos8           ad to be applied although it has a verdict, by publisher
	PrefixNumber     = 'p' // p peer                number of a peer
	PrefixPeer       = 'q' // q num4                peer of a number
	PrefixRevisit    = 'r' // r peer                request to apply ads again, by publisher
	PrefixScan       = 's' // s peer pos8           where a walk along a chain goes on, by publisher
	PrefixTombstone  = 't' // t peer pos8 peer ctx  no longer written: what to tidy up once the mark has passed pos
	PrefixRenumbered = 'v' // v peer                number of a provider that was removed at least once
	PrefixPending    = 'w' // w peer pos8           ad known and waiting, by publisher
	PrefixExtended   = 'x' // x peer ctx            extended providers of (provider, context); ctx empty: whole chain
	PrefixDead       = 'y' // y id8                 record ID removed, its postings not yet reclaimed or its record remembers that
	PrefixRemoved    = 'z' // z num4                provider's number removed, its records not yet swept
	PrefixLeans      = 'L' // L peer peer           content of the second's ads stands as the first's, by publishers
	PrefixState      = 'S' // S peer                whether a publisher is heard from, by publisher
	PrefixPlaces     = 'H' // H peer                what places positions are, by publisher
	PrefixRegistered = 'R' // R peer                sequence number of the last register request, by provider

	KeyFrozen = "f" // the frozen latch
	KeyWhy    = "W" // why the latch was set, if that was said
	KeyLogSeq = "b" // number of the last log frame of rows that is in the database
	KeyNextID = "n" // first record ID not reserved yet
	KeyTotals = "u" // counts for Stats
	KeyPolicy = "P" // which publisher may publish for which provider, as the caller writes it
)

const (
	// MaxContextIDBytes and MaxMetadataBytes are the bounds of the IPNI
	// specification.
	MaxContextIDBytes = 64
	MaxMetadataBytes  = 1024
	// MaxMultihashBytes bounds a posting's key: two varints and a digest of
	// at most 128 bytes come nowhere near it.
	MaxMultihashBytes = 300

	MaxPeerBytes = 128
	maxCIDBytes  = 160
)

// AppendPart writes a peer or a context ID as a key part: one length byte, the bytes.
func AppendPart[T peer.ID | []byte](k []byte, part T) []byte {
	return append(append(k, byte(len(part))), part...)
}

func PeerKey(prefix byte, p peer.ID) []byte {
	return AppendPart(append(make([]byte, 0, 2+len(p)+8), prefix), p)
}

func PeerPosKey(prefix byte, p peer.ID, pos Position) []byte {
	return binary.BigEndian.AppendUint64(PeerKey(prefix, p), uint64(pos))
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

// keyHashBytes is the length of a hash in a key: at 10^10 records and ads two of
// them are equal with probability 1e-9.
const keyHashBytes = 12

// KeySecret keys the hashes in keys. It is made of the index secret, so that no
// outsider can make two hashes equal.
type KeySecret [32]byte

// NewKeySecret derives the key of hashes from the index secret.
func NewKeySecret(secret []byte) KeySecret {
	return sha256.Sum256(append([]byte("signpost row key\x00"), secret...))
}

// hash stands for a context ID or a CID in a key.
func (s *KeySecret) hash(b []byte) (h [keyHashBytes]byte) {
	var buf [32 + maxCIDBytes]byte
	sum := sha256.Sum256(append(append(buf[:0], s[:]...), b...))
	copy(h[:], sum[:])
	return h
}

func (s *KeySecret) RecordIDKey(provider uint32, ctx []byte) []byte {
	h := s.hash(ctx)
	return append(NumberKey(PrefixContext, provider), h[:]...)
}

func (s *KeySecret) LedgerKey(ad cid.Cid) []byte {
	h := s.hash(ad.Bytes())
	return append([]byte{PrefixLedger}, h[:]...)
}

func GenerationPrefix(record uint64, publisher uint32) []byte {
	return binary.BigEndian.AppendUint32(IDKey(PrefixGeneration, record), publisher)
}

func GenerationKey(record uint64, publisher uint32, first Position) []byte {
	return binary.BigEndian.AppendUint64(GenerationPrefix(record, publisher), uint64(first))
}

// KeyEnd is the first key after all keys that begin with k. k must not be all
// 0xff, which no key of the schema is.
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

// The parse functions are the inverses; they reject anything the functions
// above would not have written.

func ParsePeerKey(prefix byte, k []byte) (peer.ID, error) {
	c := keyReader(prefix, k)
	p := c.peerPart()
	return p, c.keyEnd()
}

func ParsePeerPosKey(prefix byte, k []byte) (peer.ID, Position, error) {
	c := keyReader(prefix, k)
	p, pos := c.peerPart(), Position(c.uintPart(8))
	return p, pos, c.keyEnd()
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

// ParseHashKey returns the number before the hash of a key, if the key has one.
func ParseHashKey(prefix byte, k []byte) (n uint32, err error) {
	c := keyReader(prefix, k)
	if prefix == PrefixContext {
		n = uint32(c.uintPart(4))
	}
	c.take(keyHashBytes)
	return n, c.keyEnd()
}

func ParseTombstoneKey(k []byte) (provider peer.ID, ctx []byte, err error) {
	c := keyReader(PrefixTombstone, k)
	_, _ = c.peerPart(), c.uintPart(8)
	provider, ctx = c.peerPart(), c.contextPart()
	return provider, ctx, c.keyEnd()
}

func ParseLeansKey(k []byte) (other, publisher peer.ID, err error) {
	c := keyReader(PrefixLeans, k)
	other, publisher = c.peerPart(), c.peerPart()
	return other, publisher, c.keyEnd()
}

func keyReader(prefix byte, k []byte) *codec {
	c := &codec{b: k, reading: true}
	c.need(c.uintPart(1) == uint64(prefix))
	return c
}

func (c *codec) keyEnd() error {
	if !c.whole() {
		return fmt.Errorf("decode key: %w", ErrCorrupt)
	}
	return nil
}

// uintPart reads a big-endian number of n bytes.
func (c *codec) uintPart(n int) (v uint64) {
	for _, b := range c.take(n) {
		v = v<<8 | uint64(b)
	}
	return v
}

func (c *codec) peerPart() peer.ID {
	p := c.take(int(c.uintPart(1)))
	c.need(len(p) <= MaxPeerBytes)
	return peer.ID(p)
}

func (c *codec) contextPart() []byte {
	ctx := c.take(int(c.uintPart(1)))
	c.need(len(ctx) <= MaxContextIDBytes)
	return append([]byte(nil), ctx...)
}

// CheckSize refuses n bytes unless least ≤ n ≤ most; what names them in the error.
func CheckSize(what string, n, least, most int) error {
	if n < least || n > most {
		return fmt.Errorf("%s of %d bytes: %w", what, n, ErrInvalid)
	}
	return nil
}

// CheckPeer refuses a peer ID that no key holds; what names it in the error.
func CheckPeer(what string, p peer.ID) error {
	if len(p) == 0 || len(p) > MaxPeerBytes {
		return fmt.Errorf("%s ID of %d bytes: %w", what, len(p), ErrInvalid)
	}
	return nil
}

// CheckCID refuses a CID that no row holds; what names it in the error.
func CheckCID(what string, c cid.Cid) error {
	if !c.Defined() || c.ByteLen() > maxCIDBytes {
		return fmt.Errorf("%s CID of %d bytes: %w", what, c.ByteLen(), ErrInvalid)
	}
	return nil
}
