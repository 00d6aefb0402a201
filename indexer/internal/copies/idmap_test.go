package copies

import (
	"math"
	"testing"
)

func TestIDMapAgreesWithItsSource(t *testing.T) {
	for _, ids := range []map[uint64]uint64{nil, {5: 1}, {5: 1, 7: 2}, {0: 1, math.MaxUint64: 2}, {math.MaxUint64: 3}} {
		m := newIDMap(ids)
		for _, id := range []uint64{0, 4, 5, 6, 7, 8, math.MaxUint64} {
			if got := m.local(id); got != ids[id] {
				t.Errorf("%v: ID %d maps to %d, want %d", ids, id, got, ids[id])
			}
		}
	}
}
