package chains_test

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestCheckpointIsContiguous(t *testing.T) {
	slowtest.Mark(t)
	type step struct {
		do   string // the operation: "apply", "pending", "mark" (set the checkpoint) or "unmark" (clear it)
		ads  []rows.AdRef
		mark rows.Position
		done []rows.Position // expected positions of the applied ads beyond the checkpoint after this step
		open []rows.Position // expected positions of the ads that are still pending after this step
	}
	for _, tc := range []struct {
		name  string
		steps []step
	}{
		{"in order", []step{
			{"apply", []rows.AdRef{storetest.Link(1, 0)}, 1, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(2, 1)}, 2, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(7, 2)}, 7, nil, nil},
		}},
		{"newest first", []step{
			{"pending", []rows.AdRef{storetest.Link(3, 2), storetest.Link(2, 1), storetest.Link(1, 0)}, 0, nil, []rows.Position{1, 2, 3}},
			{"apply", []rows.AdRef{storetest.Link(3, 2)}, 0, []rows.Position{3}, []rows.Position{1, 2}},
			{"apply", []rows.AdRef{storetest.Link(1, 0)}, 1, []rows.Position{3}, []rows.Position{2}},
			{"apply", []rows.AdRef{storetest.Link(2, 1)}, 3, nil, nil},
		}},
		{"a chain whose beginning is unknown has no mark until one is set", []step{
			{"apply", []rows.AdRef{storetest.Link(6, 5), storetest.Link(7, 6)}, 0, []rows.Position{6, 7}, nil},
			{"mark", []rows.AdRef{storetest.Link(5, 4)}, 7, nil, nil},
		}},
		{"a mark drops what it passes", []step{
			{"pending", []rows.AdRef{storetest.Link(1, 0), storetest.Link(2, 1), storetest.Link(3, 2), storetest.Link(4, 3)}, 0, nil, []rows.Position{1, 2, 3, 4}},
			{"apply", []rows.AdRef{storetest.Link(2, 1), storetest.Link(4, 3)}, 0, []rows.Position{2, 4}, []rows.Position{1, 3}},
			{"mark", []rows.AdRef{storetest.Link(2, 1)}, 2, []rows.Position{4}, []rows.Position{3}},
			{"pending", []rows.AdRef{storetest.Link(1, 0), storetest.Link(2, 1), storetest.Link(4, 3)}, 2, []rows.Position{4}, []rows.Position{3}},
			{"apply", []rows.AdRef{storetest.Link(3, 2)}, 4, nil, nil},
		}},
		{"a new chain above the mark goes on when nothing is between", []step{
			{"apply", []rows.AdRef{storetest.Link(1, 0)}, 1, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(5, 0)}, 5, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(6, 5)}, 6, nil, nil},
		}},
		{"a branch from below the mark goes on", []step{
			{"apply", []rows.AdRef{storetest.Link(1, 0), storetest.Link(2, 1), storetest.Link(3, 2)}, 3, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(7, 6)}, 3, []rows.Position{7}, nil},
			{"apply", []rows.AdRef{storetest.Link(6, 1)}, 7, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(8, 3)}, 8, nil, nil},
		}},
		{"an ad after a gap that was given up waits for what is known below", []step{
			{"apply", []rows.AdRef{storetest.Link(1, 0)}, 1, nil, nil},
			{"pending", []rows.AdRef{storetest.Link(2, 1), storetest.Link(6, 5)}, 1, nil, []rows.Position{2, 6}},
			{"apply", []rows.AdRef{storetest.Link(5, 5), storetest.Link(6, 5)}, 1, []rows.Position{5, 6}, []rows.Position{2}},
			{"apply", []rows.AdRef{storetest.Link(2, 1)}, 6, nil, nil},
		}},
		{"a fork below the mark changes nothing", []step{
			{"apply", []rows.AdRef{storetest.Link(1, 0), storetest.Link(3, 1)}, 3, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(2, 1)}, 3, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(1, 0)}, 3, nil, nil},
		}},
		{"an ad applied twice counts once", []step{
			{"apply", []rows.AdRef{storetest.Link(1, 0), storetest.Link(3, 2), storetest.Link(3, 2)}, 1, []rows.Position{3}, nil},
			{"apply", []rows.AdRef{storetest.Link(2, 1), storetest.Link(3, 2)}, 3, nil, nil},
		}},
		{"a mark moved back and taken away", []step{
			{"apply", []rows.AdRef{storetest.Link(1, 0), storetest.Link(2, 1), storetest.Link(3, 2)}, 3, nil, nil},
			{"mark", []rows.AdRef{storetest.Link(1, 0)}, 1, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(3, 2)}, 1, []rows.Position{3}, nil},
			{"apply", []rows.AdRef{storetest.Link(2, 1)}, 3, nil, nil},
			{"unmark", nil, 0, nil, nil},
			{"apply", []rows.AdRef{storetest.Link(1, 0)}, 1, nil, nil},
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := storetest.Open(t, vfs.NewMem())
			for i, st := range tc.steps {
				switch st.do {
				case "apply":
					for _, ref := range st.ads {
						storetest.Write(t, s, records.Ad{AdRef: ref, Publisher: "pub"}, storetest.Address)
					}
				case "pending":
					storetest.Must(t, chains.On(s).AddPending("pub", st.ads))
				case "mark":
					storetest.Must(t, chains.On(s).SetMark("pub", st.ads[0]))
				case "unmark":
					storetest.Must(t, chains.On(s).SetMark("pub", rows.AdRef{}))
				}
				p := chains.On(s).Progress("pub")
				if p.Mark.Pos != st.mark || !slices.Equal(storetest.Positions(p.Applied), st.done) || !slices.Equal(storetest.Positions(p.Holes), st.open) {
					t.Errorf("step %d: mark %d, applied %v, holes %v; want %d %v %v", i, p.Mark.Pos, storetest.Positions(p.Applied), storetest.Positions(p.Holes), st.mark, st.done, st.open)
				}
				storetest.Must(t, storetest.Sound(s))
			}
		})
	}
}

func TestProgressListsAreBounded(t *testing.T) {
	slowtest.Mark(t)
	s := storetest.Open(t, vfs.NewMem())
	const n = 3*records.MaxListed + 17
	var refs []rows.AdRef
	for i := rows.Position(1); i <= n; i++ {
		refs = append(refs, storetest.Link(2*i, 2*i-2))
	}
	refs[0].Prev = storetest.CID(1 << 50) // the oldest ad links to an ad that the store does not know
	storetest.Must(t, chains.On(s).AddPending("pub", refs))
	for i := 0; i < n; i += 2 {
		storetest.Write(t, s, records.Ad{AdRef: refs[i], Publisher: "pub"}, storetest.Address)
	}
	p := chains.On(s).Progress("pub")
	if len(p.Holes) != records.MaxListed || p.Pending != n/2 || len(p.Applied) != records.MaxListed || p.AppliedCount != n-n/2 {
		t.Errorf("%d holes of %d, %d applied of %d", len(p.Holes), p.Pending, len(p.Applied), p.AppliedCount)
	}
	var all []rows.PendingAd
	for after := rows.Position(0); ; {
		part, err := chains.On(s).Backlog("pub", after, 100)
		storetest.Must(t, err)
		if len(part) == 0 {
			break
		}
		all = append(all, part...)
		after = part[len(part)-1].Pos
	}
	if len(all) != n/2 || !slices.IsSortedFunc(all, func(a, b rows.PendingAd) int { return int(a.Pos) - int(b.Pos) }) {
		t.Errorf("the backlog gave %d, want %d ascending", len(all), n/2)
	}
	storetest.Must(t, chains.On(s).SetMark("pub", refs[n-2]))
	if p := chains.On(s).Progress("pub"); p.Mark != refs[n-1] || p.Pending != 0 || p.AppliedCount != 0 {
		t.Errorf("after the mark: %+v", p)
	}
	storetest.Must(t, storetest.Sound(s))
}

// TestChainsAreReadFromOneSnapshot simulates the short window in which a commit has updated the database rows, but not yet the in-memory
// state. Reads in that window must see the commit. Otherwise a chain walk would assign positions that start at the checkpoint, and its ads
// would be lost.
func TestChainsAreReadFromOneSnapshot(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ad := records.Ad{AdRef: storetest.Link(5, 0), Publisher: "pub"}
	inBetween := func(change func(), look func()) {
		before := s.Known("pub")
		change()
		inMemory := s.Known("pub")
		after := *inMemory
		*inMemory = *before
		s.Changes.Add(1) // the counter is odd during a commit
		look()
		s.Changes.Add(1)
		*inMemory = after
	}
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{ad.AdRef}))
	inBetween(func() { storetest.Write(t, s, ad, storetest.Address) }, func() {
		if top, err := chains.On(s).Top("pub"); err != nil || top != 5 {
			t.Errorf("the highest position is %d, %v; want 5", top, err)
		}
	})
	inBetween(func() { storetest.Must(t, chains.On(s).AddAgain("pub", []rows.AdRef{ad.AdRef}, false)) }, func() {
		if got := againBacklog(t, s, "pub"); len(got) != 1 {
			t.Errorf("%d ads are to be applied again, want 1", len(got))
		}
	})
}
