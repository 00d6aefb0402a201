package postings

import (
	"math/bits"
	"sync/atomic"
)

// bloom is a Bloom filter for uniformly distributed 64-bit keys. The leading bits of a key select a word, and the key's
// trailing bits select four bits in that word. A query therefore costs one cache miss, and adding keys in order
// accesses memory sequentially. The false-positive rate is about 2% with 10 bits per key, and 17% with 4 bits per key.
//
// It is safe for concurrent use.
type bloom struct{ words []atomic.Uint64 }

// newBloom returns an empty filter with the given positive number of 64-bit words.
func newBloom(words int) *bloom { return &bloom{make([]atomic.Uint64, words)} }

// locate returns the word of the filter that a key maps to, and the mask of the key's four bits in that word.
func (b *bloom) locate(key uint64) (word *atomic.Uint64, mask uint64) {
	i, _ := bits.Mul64(key, uint64(len(b.words)))
	return &b.words[i], 1<<(key%64) | 1<<(key>>6%64) | 1<<(key>>12%64) | 1<<(key>>18%64)
}

func (b *bloom) add(key uint64) {
	word, mask := b.locate(key)
	word.Or(mask)
}

// mayHave returns false only if key was never added.
func (b *bloom) mayHave(key uint64) bool {
	word, mask := b.locate(key)
	return word.Load()&mask == mask
}
