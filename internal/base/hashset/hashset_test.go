package hashset

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestSetMatchesMap compares a set with a map, including the tags that AppendTags returns.
func TestSetMatchesMap(t *testing.T) {
	const tag = 4
	rng := rand.New(rand.NewPCG(1, 2))
	s, all := New(1000, tag), make(map[uint64]bool)
	for !s.Full() {
		n := rng.Uint64N(10_000)
		s.Add(n)
		all[n] = true
	}
	if s.Len() < 1000 || s.Len() != len(all) || !slices.IsSorted(s.All()) || len(s.All()) != len(all) {
		t.Errorf("%d numbers, and %d were added", s.Len(), len(all))
	}
	for n := range uint64(10_000) {
		if s.Has(n) != all[n] || slices.Contains(s.AppendTags(nil, n), uint16(n%(1<<tag))) != all[n] {
			t.Fatalf("%d: added: %v", n, all[n])
		}
	}
}
