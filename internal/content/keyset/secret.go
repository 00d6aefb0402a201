package keyset

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math/bits"

	"github.com/dchest/siphash"
)

// Secret is the SipHash key with which a pool hashes multihashes.
type Secret [16]byte

// SecretOf derives the Secret from the pool's index secret.
func SecretOf(secret []byte) (key Secret) {
	sum := sha256.Sum256(append([]byte("signpost index hash\x00"), secret...))
	copy(key[:], sum[:])
	return key
}

// Key returns the key of a multihash: the first 64 bits of its keyed hash.
func (s *Secret) Key(mh []byte) uint64 {
	a, _ := Hash128(binary.LittleEndian.Uint64(s[:8]), binary.LittleEndian.Uint64(s[8:]), mh)
	return bits.ReverseBytes64(a)
}

// Hash128 computes SipHash-2-4 with 128-bit output (Aumasson and Bernstein). It returns the digest as two
// little-endian words.
func Hash128(k0, k1 uint64, p []byte) (uint64, uint64) { return siphash.Hash128(k0, k1, p) }

// Token returns a token that proves knowledge of the pool's index secret without revealing the secret.
func Token(secret []byte) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("signpost key set"))
	return hex.EncodeToString(mac.Sum(nil))
}
