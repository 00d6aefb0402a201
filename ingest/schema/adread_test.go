package schema

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// TestAdvertisementDecodingMatchesReference compares our decoder with the reference, on the test vectors and on corrupted copies of them.
func TestAdvertisementDecodingMatchesReference(t *testing.T) {
	seed := seedtest.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	const damage = "{}[]:,\"\\/ =\nA1\x00\x80"
	vectors := adVectors(t)
	good := 0
	for n := range 3000 {
		v := vectors[rnd.IntN(len(vectors))].Block
		whole, codec := []byte(v.Block), Codec(v.CID.Cid.Type())
		at := rnd.IntN(len(whole))
		block := slices.Clone(whole)
		switch n % 4 {
		case 1:
			block[at] = damage[rnd.IntN(len(damage))]
		case 2:
			block = slices.Delete(block, at, min(at+1+rnd.IntN(8), len(block)))
		case 3:
			block = slices.Insert(block, at, damage[rnd.IntN(len(damage))])
		}
		ad, err := DecodeAdvertisement(LinkOf(codec, block), block)
		if err == nil {
			good++
		}
		ref, refErr := referenceDecode[referenceAd](codec, "Advertisement", block)
		agree(t, ad, err, func() *Advertisement { return ref.ad() }, refErr)
	}
	if good == 0 {
		t.Error("no ad was read")
	}
}

func BenchmarkDecodeAdvertisement(b *testing.B) {
	key, id := newKey(b)
	ad := newAd(id)
	if err := ad.Sign(key); err != nil {
		b.Fatal(err)
	}
	for _, codec := range []Codec{DagJSON, DagCBOR} {
		block, err := ad.Encode(codec)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(codec.String(), func(b *testing.B) {
			for b.Loop() {
				r := reader{codec: codec, b: block}
				if err := r.finish(new(Advertisement).read(&r)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
