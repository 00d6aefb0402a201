package find

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

const base58Alphabet = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"

// base58Digits maps a character to its value plus one, or to 0 if it is not in the alphabet.
var base58Digits = func() (digits [256]byte) {
	for i := range len(base58Alphabet) {
		digits[base58Alphabet[i]] = byte(i + 1)
	}
	return digits
}()

// decodeShortBase58 decodes up to 64 characters of base58 that do not start with a zero digit, which covers the usual
// multihashes. It returns nil for any other input. The library's decoder handles one digit at a time, and would take
// almost half of the handler's time for a miss.
func decodeShortBase58(s string) []byte {
	if s == "" || len(s) > 64 || s[0] == base58Alphabet[0] {
		return nil
	}
	var words [6]uint64 // most significant first; 58^64 < 2^384
	for s != "" {
		n := min(len(s), 10) // 58^10 < 2^64
		factor, carry := uint64(1), uint64(0)
		for i := range n {
			digit := base58Digits[s[i]]
			if digit == 0 {
				return nil
			}
			factor *= 58
			carry = carry*58 + uint64(digit-1)
		}
		s = s[n:]
		for i := len(words) - 1; i >= 0; i-- {
			high, low := bits.Mul64(words[i], factor)
			words[i], carry = bits.Add64(low, carry, 0)
			carry += high
		}
	}
	b := make([]byte, 0, 8*len(words))
	for _, w := range words {
		b = binary.BigEndian.AppendUint64(b, w)
	}
	return bytes.TrimLeft(b, "\x00")
}
