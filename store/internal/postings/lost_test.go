package postings

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestPiecesCoverWhatEarlierReleasesWrote(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		// Choose lost ranges of the hash space with arbitrary boundaries, as earlier releases could store them.
		ends := []uint64{0, math.MaxUint64}[:rng.IntN(3)]
		for range 2 * (1 + rng.IntN(20)) {
			ends = append(ends, rng.Uint64()>>rng.IntN(64))
		}
		slices.Sort(ends)
		ends = slices.Compact(ends)
		ends = ends[:len(ends)/2*2]
		b, end := binary.AppendUvarint(nil, uint64(len(ends)/2)), uint64(0)
		for i := 0; i < len(ends); i += 2 {
			b = binary.AppendUvarint(binary.AppendUvarint(b, ends[i]-end), ends[i+1]-ends[i])
			end = ends[i+1]
		}
		var p, again pieces
		if rest, ok := p.decode(append(b, 7)); !ok || len(rest) != 1 {
			t.Fatalf("%x: %v, %d bytes left", ends, ok, len(rest))
		}
		for n := range uint64(pieceCount) {
			want := false
			for i := 0; i < len(ends); i += 2 {
				want = want || ends[i]>>pieceShift <= n && n <= ends[i+1]>>pieceShift
			}
			if p.has(n) != want {
				t.Fatalf("%x: piece %d is %v", ends, n, !want)
			}
		}
		if rest, ok := again.decode(p.encode(nil)); !ok || len(rest) != 0 || again != p {
			t.Fatalf("%x: came back as %x, %v", p, again, ok)
		}
	}
}

func TestShareOfPieces(t *testing.T) {
	var p pieces
	for n := range uint64(pieceCount) {
		if share := p.share(); share != float64(n)/pieceCount || p.inRegion(int(n>>3)) != (n%8 > 0) {
			t.Fatalf("%d pieces: %v", n, share)
		}
		p.add(n)
	}
	if ss := p.spans(); len(ss) != 1 || ss[0] != (span{0, math.MaxUint64}) {
		t.Errorf("%x", ss)
	}
}

// TestMetaRowsOfBothFormats checks that the meta row uses format 1 unless postings are lost, and that truncated rows are rejected.
func TestMetaRowsOfBothFormats(t *testing.T) {
	m := &meta{fingerprint: 7, flushed: 8}
	for i := range m.regions {
		m.regions[i] = regionMeta{width: minWidth + uint(i%3), entries: uint64(i)}
	}
	for format := range byte(2) {
		b := m.encode()
		if b[0] != format+1 {
			t.Errorf("format %d", b[0])
		}
		got, err := decodeMeta(b)
		if err != nil || *got != *m {
			t.Errorf("%+v, %v", got, err)
		}
		for cut := range b {
			if _, err := decodeMeta(b[:cut]); err == nil {
				t.Errorf("format %d cut at %d is read", b[0], cut)
			}
		}
		m.lost.add(3)
		m.lost.add(1000)
	}
}
