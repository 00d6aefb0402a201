package rows

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// TestHeightsOfLongHistoriesAreBounded checks that a Runs value drops its oldest runs when it exceeds maxRuns. Runs.At may then report
// the height of an ad in a dropped run as unknown (0), but must never return an incorrect height.
func TestHeightsOfLongHistoriesAreBounded(t *testing.T) {
	slowtest.Mark(t)
	var rs Runs
	var mark Position
	chain := ChainID{1}
	rs = rs.With(0, Run{Pos: 7, Place: Place{Chain: chain, Height: 1}})
	heights := map[Position]uint64{7: 1}
	mark = 7
	random := rand.New(rand.NewPCG(7, 8))
	for n := range 5 * maxRuns {
		next := mark + 1 + Position(random.IntN(5))*(1<<32)
		rs = rs.Next(mark, next)
		mark = next
		heights[mark] = uint64(n + 2)
	}
	known := 0
	for pos, h := range heights {
		at := rs.At(pos)
		if at.Height != 0 && at != (Place{Chain: chain, Height: h}) {
			t.Fatalf("%d: %v, want %d", pos, at, h)
		}
		if at.Height != 0 {
			known++
		}
	}
	if len(rs) > maxRuns || known < maxRuns {
		t.Errorf("%d runs, %d of %d places known", len(rs), known, len(heights))
	}
	again, err := Decode[Runs](Encode(&rs))
	if err != nil || !slices.Equal(rs, again) {
		t.Errorf("%v: %d runs, were %d", err, len(again), len(rs))
	}
}

// TestRunOfAbandonedBranchIsKept checks that Runs never drops the element that records an abandoned branch, regardless of how many elements
// follow it.
func TestRunOfAbandonedBranchIsKept(t *testing.T) {
	name, mark := ChainID{9}, Position(7)
	rs := Runs{}.With(0, Run{Pos: 3, Place: Place{Chain: ChainID{2}, Height: 1}}).Leave(3, mark, 1<<32, name)
	for n := range 2 * maxRuns {
		next := mark + 1<<32 + Position(n%2)
		rs = rs.With(mark, Run{Pos: next, Place: Place{Chain: ChainID{2}, Height: uint64(n + 2)}})
		mark = next
	}
	if names := rs.LeftNames(); len(rs) != maxRuns || rs.LeftTo() != 7 || !slices.Equal(names, []ChainID{name}) {
		t.Errorf("after %d runs the left ones end at %d, names %x", len(rs), rs.LeftTo(), names)
	}
	if again, err := Decode[Runs](Encode(&rs)); err != nil || !slices.Equal(rs, again) {
		t.Errorf("it does not come back from disk: %v", err)
	}
}

// TestOffChainCopyKeepsItsNames covers content of abandoned branches that is copied from another store. Runs must keep the names that
// identify this content, even after ForgetLeft has discarded an earlier copy.
func TestOffChainCopyKeepsItsNames(t *testing.T) {
	rs := Runs{}.With(0, Run{Pos: 1 << 32, Place: Place{Chain: ChainID{2}, Height: 1}})
	for _, names := range [][]ChainID{{{3}, {4}}, {{5}, {}}} {
		rs = rs.WithLeft(names).WithLeft(names)
		if got := rs.LeftNames(); !slices.Equal(got, names) || !rs.LeftAmong(7, 8) {
			t.Errorf("it names %x, want %x", got, names)
		}
		if again, err := Decode[Runs](Encode(&rs)); err != nil || !slices.Equal(rs, again) {
			t.Errorf("it does not come back from disk: %v", err)
		}
		rs = rs.ForgetLeft(rs.LeftTo())
	}
}

// TestRunsStayInOrder checks that runs stay sorted while branches are randomly abandoned, resumed, copied and forgotten.
func TestRunsStayInOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var rs Runs
		mark := Position(100 + random.IntN(4)) // start at 100, because WithLeft stores copied branches at the lowest positions
		for n := range 30 {
			next := mark + 1 + Position(random.IntN(4))
			pos := Position(random.IntN(int(mark) + 1))
			place := Place{Chain: ChainID{2}, Height: uint64(random.IntN(3))}
			if place.Height == 0 {
				place = Place{}
			}
			switch random.IntN(8) {
			case 0, 1:
				rs = rs.Next(mark, next)
			case 2:
				rs = rs.Leave(pos, mark, next, ChainID{3, byte(n)}).With(mark, Run{Pos: next, Place: place})
			case 3:
				rs = rs.WithLeft([]ChainID{{4, byte(n)}})
				next = mark
			case 4:
				rs = rs.ForgetLeft(pos)
				next = mark
			case 5:
				rs = rs.Before(next, mark).With(mark, Run{Pos: next, Place: place})
			case 6:
				rs = rs.Named(func() ChainID { return ChainID{5, byte(n)} })
				next = mark
			case 7:
				rs, _ = rs.Unnamed(pos)
				next = mark
			}
			mark = next
			if _, err := Decode[Runs](Encode(&rs)); err != nil {
				t.Fatalf("%+v: %v", rs, err)
			}
			if (rs.LeftTo() > 0) != (len(rs.LeftNames()) > 0) {
				t.Fatalf("%+v: left up to %d, names %x", rs, rs.LeftTo(), rs.LeftNames())
			}
		}
	}
}
