package schema

import (
	"bytes"
	"testing"
)

// TestPlainBytesEndAtTheFirstSpecialByte checks that plainBytes stops at the first quote, backslash, control character or non-ASCII byte.
// It tries every pair of bytes at every offset.
func TestPlainBytesEndAtTheFirstSpecialByte(t *testing.T) {
	special := func(c byte) bool { return c == '"' || c == '\\' || c < ' ' || c >= 0x80 }
	const length = 19 // two 8-byte words and a remainder
	for at := range length - 1 {
		b := bytes.Repeat([]byte{'a'}, length)
		for two := range 1 << 16 {
			b[at], b[at+1] = byte(two>>8), byte(two)
			want := length
			if special(b[at]) {
				want = at
			} else if special(b[at+1]) {
				want = at + 1
			}
			if got := plainBytes(b); got != want {
				t.Fatalf("%q has %d plain bytes, want %d", b, got, want)
			}
		}
	}
}
