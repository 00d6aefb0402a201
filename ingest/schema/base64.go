package schema

import "encoding/binary"

// This file implements a specialized base64 decoder for entry chunks. dag-json encodes multihashes as unpadded standard
// base64, and almost all of them are sha2-256 multihashes of 34 bytes, or 46 characters.
//
// Verifying the hash of a chunk takes two thirds of its decoding time and cannot be made faster. With encoding/base64,
// base64 decoding would take most of the rest. A lookup table of character pairs is more than twice as fast; see
// BenchmarkBase64.

// base64Pair maps two base64 characters to their 12 bits, or to badPair if either is invalid. The first character is
// the low byte of the index. The table occupies 128 KiB, but valid input touches only 12 KiB, which fit in the L1
// cache.
var base64Pair = makeBase64Pair()

const badPair = 1 << 15

func makeBase64Pair() *[1 << 16]uint16 {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
	t := new([1 << 16]uint16)
	for i := range t {
		t[i] = badPair
	}
	for i, a := range []byte(alphabet) {
		for j, b := range []byte(alphabet) {
			t[uint16(a)|uint16(b)<<8] = uint16(i<<6 | j)
		}
	}
	return t
}

// decode46 decodes 46 base64 characters into the first 34 bytes of dst, and may overwrite the remaining six bytes. Like
// encoding/base64, it ignores the last four bits. It reports whether all characters are valid.
func decode46(dst *[40]byte, src *[46]byte) bool {
	t := base64Pair
	var bad uint16
	for i := range 5 {
		x := binary.LittleEndian.Uint64(src[8*i : 8*i+8])
		a, b, c, d := t[uint16(x)], t[uint16(x>>16)], t[uint16(x>>32)], t[uint16(x>>48)]
		bad |= a | b | c | d
		binary.BigEndian.PutUint64(dst[6*i:6*i+8], uint64(a)<<52|uint64(b)<<40|uint64(c)<<28|uint64(d)<<16)
	}
	x := binary.LittleEndian.Uint64(src[38:])
	a, b, c := t[uint16(x>>16)], t[uint16(x>>32)], t[uint16(x>>48)]
	bad |= a | b | c
	binary.BigEndian.PutUint64(dst[30:38], uint64(a)<<52|uint64(b)<<40|uint64(c)<<28)
	return bad < badPair
}
