package fanout

import (
	"encoding/binary"
	"hash/maphash"

	"github.com/signpost-index/signpost/api/find"
)

// fingerprint is a 128-bit hash of a result, used for deduplication. Storing the results themselves would let a backend
// consume arbitrary amounts of memory.
type fingerprint [2]uint64

var fingerprintSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func fingerprintOf(r *find.ProviderResult) (f fingerprint) {
	b := binary.AppendUvarint(make([]byte, 0, 512), uint64(len(r.ContextID)))
	b = binary.AppendUvarint(b, uint64(len(r.Metadata)))
	b = append(append(append(b, r.Provider.ID...), r.ContextID...), r.Metadata...)
	for _, a := range r.Provider.Addrs {
		b = append(append(b, a.Bytes()...), 0) // 0 is a safe separator: no address component starts with it
	}
	if r.Unreachable {
		b = append(b, 0)
	}
	for n, seed := range fingerprintSeeds {
		f[n] = maphash.Bytes(seed, b) ^ maphash.Comparable(seed, r.Position)
	}
	return f
}
