package mix

import (
	"encoding/binary"
	"math"
	"math/rand/v2"

	"github.com/multiformats/go-multihash"
)

// Key identifies a multihash of a workload.
type Key uint64

// Each class of keys has its own numeric range. Ordinary keys, which make up most entries of advertisements, start at
// zero.
const (
	ownKeys     Key = 1 << 56 // an ad's unique key is ownKeys plus the ad's index
	popularKeys Key = 2 << 56
	absentKeys  Key = 3 << 56
)

const (
	multihashBytes = 2 + 32

	missShare      = 0.7
	lookupExponent = 0.9
	// popularRankStep determines how often the popular multihashes are looked up. In the ranking of keys by lookup
	// frequency, they have ranks 100, 200 and so on. If they had the top ranks, these few multihashes would dominate
	// the cost of all lookups.
	popularRankStep = 100
)

// OwnKey returns the key of the last entry of content advertisement n. No other advertisement contains it.
func OwnKey(n int) Key { return ownKeys + Key(n) }

// PopularKeys returns the keys of the popular multihashes, starting with the multihash that has the most records.
func (w *Workload) PopularKeys() []Key {
	keys := make([]Key, len(w.popular))
	for k := range keys {
		keys[k] = popularKeys + Key(k)
	}
	return keys
}

// RandomKey returns a uniformly random ordinary key.
func (w *Workload) RandomKey(rnd *rand.Rand) Key { return Key(rnd.Uint64N(w.layout.keys)) }

// NextLookup returns the key for a client's next lookup. The key is either a miss, which no advertisement contains, or
// a hit. Hits follow Zipf's law over the keys that have a record after the initial backlog has been ingested.
func (w *Workload) NextLookup(rnd *rand.Rand) Key {
	if rnd.Float64() < missShare {
		return absentKeys + Key(rnd.Uint64N(1<<56))
	}
	keys := w.layout.keys
	for {
		// Sample by inverting the distribution function of a continuous power law. rand.Zipf cannot be used, because it
		// requires an exponent above 1.
		const power = 1 - lookupExponent
		rank := uint64(math.Pow(1+rnd.Float64()*(math.Pow(float64(keys), power)-1), 1/power))
		key := Key(splitMix(w.seed+rank) % keys)
		if rank%popularRankStep == 0 && rank/popularRankStep <= uint64(len(w.popular)) {
			key = popularKeys + Key(rank/popularRankStep-1)
		}
		for _, n := range w.AdsOf(key) {
			if w.protocolAt(n, w.Backlog.To) != absent {
				return key
			}
		}
	}
}

// Multihash returns the sha2-256 multihash that a key stands for.
func (w *Workload) Multihash(key Key) multihash.Multihash {
	var mh [multihashBytes]byte
	w.putMultihash(&mh, key)
	return mh[:]
}

func (w *Workload) putMultihash(mh *[multihashBytes]byte, key Key) {
	mh[0] = multihash.SHA2_256
	mh[1] = multihashBytes - 2
	base := splitMix(w.seed) + 4*uint64(key)
	for word := range uint64(4) {
		binary.LittleEndian.PutUint64(mh[2+8*word:], splitMix(base+word))
	}
}

// splitMix returns the n-th output of SplitMix64 (Steele, Lea and Flood, 2014). It is a bijection.
func splitMix(n uint64) uint64 {
	z := (n + 1) * 0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// KeyShowing returns a key whose records show the effect of advertisement n.
func (w *Workload) KeyShowing(n int) Key {
	if w.Ads[n].Kind == Content {
		return OwnKey(n)
	}
	return OwnKey(w.Ads[n].target)
}
