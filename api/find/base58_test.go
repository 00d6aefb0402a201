package find

import (
	"bytes"
	"strings"
	"testing"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

const maxText = userinput.MaxKeyText

func FuzzShortBase58AgreesWithTheLibrary(f *testing.F) {
	for n := 1; n <= 66; n++ {
		f.Add(strings.Repeat("z", n))
		f.Add(strings.Repeat(base58Alphabet[1:]+"1", 2)[:n])
	}
	for _, s := range []string{"", "1", "12", "Qm0", "Qml", "Qm\xff", mhA.B58String()} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got := decodeShortBase58(s)
		supported := s != "" && len(s) <= 64 && s[0] != '1' && strings.Trim(s, base58Alphabet) == ""
		if !supported && got != nil || supported && multihash.Multihash(got).B58String() != s {
			t.Errorf("decodeShortBase58(%q) = %x", s, got)
		}
		if want, err := multihash.FromB58String(s); err == nil {
			if mh, err := ParseMultihash(s); len(s) <= maxText && (err != nil || !bytes.Equal(mh, want)) {
				t.Errorf("ParseMultihash(%q) = %x, %v, want %x", s, mh, err, want)
			}
		}
	})
}
