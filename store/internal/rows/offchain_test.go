package rows

import (
	"slices"
	"testing"
)

// forked returns the Runs of a chain in which the ads at the positions (fork, last] are abandoned. The argument next is the position of the
// first ad of the new branch.
func forked(fork, last, next Position, name ChainID) Runs {
	rs := Runs{}.With(0, Run{Pos: 1000, Place: Place{Chain: ChainID{2}, Height: 1}})
	return rs.Leave(fork, last, next, name).With(last, Run{Pos: next, Place: Place{Chain: ChainID{2}, Height: 2}})
}

func TestNamedNamesEveryBranch(t *testing.T) {
	name, old := ChainID{9}, ChainID{8}
	previousChain := Runs{}.With(0, Run{Pos: 1001, Place: Place{Chain: ChainID{3}, Height: 1}})
	for what, tc := range map[string]struct {
		runs Runs
		want ChainID
	}{
		"unused next position":            {forked(1000, 1005, 2000, ChainID{}), name},
		"next position in use":            {forked(1000, 1005, 1006, ChainID{}), name},
		"already named":                   {forked(1000, 1005, 2000, old), old},
		"copied from another store":       {Runs{}.WithLeft([]ChainID{{}}), name},
		"restarted, in an earlier format": {previousChain.With(1005, Run{Pos: 2000, Place: Place{Chain: ChainID{2}, Height: 1}}), name},
	} {
		rs := tc.runs.Named(func() ChainID { return name })
		if got := rs.LeftNames(); !slices.Equal(got, []ChainID{tc.want}) {
			t.Errorf("%s: got the names %x, want %x", what, got, tc.want)
		}
		if !rs.LeftAmong(1001, 1001) || !rs.LeftAmong(1005, 1005) {
			t.Errorf("%s: the branch has lost positions: %+v", what, rs)
		}
		if _, err := Decode[Runs](Encode(&rs)); err != nil {
			t.Errorf("%s: %+v cannot be decoded: %v", what, rs, err)
		}
	}
}

func TestUnnamedAffectsOnlyTheBranchOfThePosition(t *testing.T) {
	rs := forked(1000, 1005, 2000, ChainID{8})
	for pos, want := range map[Position]bool{999: false, 1000: false, 1001: true, 1003: true, 1005: true, 1500: false, 2000: false} {
		after, changed := rs.Unnamed(pos)
		if unnamed := slices.Equal(after.LeftNames(), []ChainID{{}}); changed != want || unnamed != want {
			t.Errorf("position %d: got changed = %v and the names %x, want changed = %v", pos, changed, after.LeftNames(), want)
		}
	}
}

func TestWithLeftAddsNamesAfterTheWholeChainWasAbandoned(t *testing.T) {
	own, copied := ChainID{8}, ChainID{9}
	rs := forked(0, 1005, 2000, own).WithLeft([]ChainID{copied})
	if got := rs.LeftNames(); !slices.Equal(got, []ChainID{copied, own}) {
		t.Errorf("got the names %x, want both", got)
	}
	if _, err := Decode[Runs](Encode(&rs)); err != nil {
		t.Errorf("%+v cannot be decoded: %v", rs, err)
	}
}

// A store has an abandoned branch of its own, and copies the content of another abandoned branch from a second store. Neither branch has a
// name that identifies its content. The two must still be tracked separately, because they are at different positions. Otherwise a copy
// made from this store would omit the copied content.
func TestWithLeftKeepsUnnamedContentApartFromAnUnnamedBranch(t *testing.T) {
	rs := forked(1000, 1005, 2000, ChainID{}).WithLeft([]ChainID{{}})
	if !rs.LeftAmong(2, 2) {
		t.Errorf("%+v does not cover the copied content", rs)
	}
}
