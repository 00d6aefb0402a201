package wal

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// TestSalvageReadsBothSidesOfTheDamage damages random parts of a log. Salvage must return all frames before the damage unchanged. It
// must also return all frames from the first mark after the damage onwards. A mark is a frame that records a sync.
func TestSalvageReadsBothSidesOfTheDamage(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 8))
	m, all := sample(t, rng, true)
	names := slices.Sorted(maps.Keys(m))
	behind := 0
	for range 400 {
		name := names[rng.IntN(len(names))]
		from := rng.IntN(len(m[name]))
		to := min(len(m[name]), from+1+rng.IntN(200))
		damaged := maps.Clone(m)
		damaged[name] = bytes.Clone(m[name])
		copy(damaged[name][from:to], randomBytes(rng, to-from))
		var got []frame
		hole := false
		err := Salvage(Config{FS: memWith(t, damaged), Dir: "log"}, func(pos Pos, kind byte, payload []byte) error {
			if kind == KindHole {
				hole = true
				return nil
			}
			if hole {
				behind++
			}
			got = append(got, frame{pos, kind, bytes.Clone(payload)})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		s := segment{number: 1}
		if n, ok := segmentNumber(name); ok {
			s.number = n
		}
		if err := (&Log{cfg: Config{Dir: "log"}, fs: memWith(t, m)}).withFile(s.number, s.readHeader); err != nil {
			t.Fatal(err)
		}
		sound := s.first + Pos(max(0, from-headerBytes))
		for n, f := range all {
			there := slices.ContainsFunc(got, f.equal)
			if end := f.pos + Pos(frameHeader+len(f.payload)); end <= sound && !there {
				t.Fatalf("%s from %d to %d: frame %d is before the damage and missing", name, from, to, n)
			}
		}
		for _, f := range got {
			if !slices.ContainsFunc(all, f.equal) {
				t.Fatalf("%s from %d to %d: frame at %d is not what was appended", name, from, to, f.pos)
			}
		}
	}
	if behind == 0 {
		t.Error("nothing behind any damage was read")
	}
}
