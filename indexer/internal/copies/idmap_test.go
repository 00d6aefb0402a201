package copies

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestIDMapAgreesWithAGoMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	want := map[uint64]uint64{math.MaxUint64: 3}
	for range 5000 { // the density falls with the ID, and some local IDs exceed 32 bits
		want[random.Uint64N(1<<random.IntN(18))] = random.Uint64N(1 << 33)
	}
	var m idMap
	for id, local := range want {
		m.set(id, local)
	}
	for id := range want {
		for _, id := range []uint64{id, id + 1} {
			if got := m.local(id); got != want[id] {
				t.Fatalf("ID %d maps to %d, want %d", id, got, want[id])
			}
		}
	}
}

func TestSourcePredictsTheSizeOfTheIDMap(t *testing.T) {
	const count = 100_000
	for stride, maxBytesPerID := range map[uint64]uint64{1: 5, 3: 13, 100: idBytes} {
		var selected idSet
		var m idMap
		for n := range uint64(count) {
			selected.add(n * stride)
			m.set(n*stride, n+1)
		}
		size := uint64(len(m.sparse)) * idBytes
		for _, block := range m.blocks {
			if block != nil {
				size += blockBytes
			}
		}
		if size > selected.mapBytes || selected.mapBytes > count*maxBytesPerID {
			t.Errorf("stride %d: got %d bytes and a prediction of %d, want at most %d", stride, size, selected.mapBytes, count*maxBytesPerID)
		}
	}
}
