package chains_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// walked returns the ads at the positions in the range [to, from], newest first. That is the order in which a chain walk finds them.
func walked(from, to rows.Position) (refs []rows.AdRef) {
	for pos := from; pos >= to; pos-- {
		refs = append(refs, storetest.Link(pos, pos-1))
	}
	return refs
}

func scanPositions(scans []rows.Scan) (pos []rows.Position) {
	for _, sc := range scans {
		pos = append(pos, sc.Pos)
	}
	return pos
}

func TestWalkResumes(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	storetest.Write(t, s, records.Ad{AdRef: storetest.Link(1, 0), Publisher: "pub"}, storetest.Address)
	want := func(pos ...rows.Position) {
		t.Helper()
		scans, err := chains.On(s).Scans("pub")
		if err != nil || !slices.Equal(scanPositions(scans), pos) || !slices.Equal(chains.On(s).Progress("pub").Scans, scans) {
			t.Errorf("scans %+v, %v; in the progress %+v; want %v", scans, err, chains.On(s).Progress("pub").Scans, pos)
		}
		for _, sc := range scans {
			if sc.Next != storetest.CID(uint64(sc.Pos)) {
				t.Errorf("scan at %d goes on at %s", sc.Pos, sc.Next)
			}
		}
		storetest.Must(t, storetest.Sound(s))
	}
	want()
	storetest.Must(t, chains.On(s).AddScanned("pub", walked(20, 15), 0, &rows.Scan{Next: storetest.CID(14), Pos: 14}))
	storetest.Must(t, chains.On(s).AddScanned("pub", nil, 0, &rows.Scan{Next: storetest.CID(30), Pos: 30, Trouble: testTrouble}))
	want(30, 14)
	storetest.Must(t, chains.On(s).AddScanned("pub", walked(30, 21), 30, nil), chains.On(s).AddScanned("pub", walked(14, 10), 14, &rows.Scan{Next: storetest.CID(9), Pos: 9}))
	storetest.Must(t, chains.On(s).SetScanTrouble("pub", 9, testTrouble), chains.On(s).SetScanTrouble("pub", 8, testTrouble))
	want(9)
	storetest.Must(t, s.Sync(), s.Close())
	s = storetest.Open(t, fs)
	if p := chains.On(s).DurableProgress("pub"); len(p.Scans) != 1 || p.Scans[0].Trouble != testTrouble || p.Pending != 21 {
		t.Errorf("durable progress %+v", p)
	}
	storetest.Must(t, chains.On(s).SetScanTrouble("pub", 9, rows.Trouble{}))
	if p := chains.On(s).Progress("pub"); !p.Scans[0].Trouble.IsZero() {
		t.Errorf("scan %+v, its trouble is over", p.Scans[0])
	}
	storetest.Must(t, chains.On(s).AddScanned("pub", walked(9, 2), 9, nil)) // the walk ends at a known ad
	want()
	storetest.Must(t, chains.On(s).AddScanned("pub", nil, 0, &rows.Scan{Next: storetest.CID(40), Pos: 40}), chains.On(s).DropScan("pub", 41))
	want(40)
	storetest.Must(t, chains.On(s).DropScan("pub", 40))
	want()
	if got := backlog(t, s, "pub"); len(got) != 29 {
		t.Errorf("%d ads are pending, want 29", len(got))
	}
}

func TestCheckpointDropsWalksItPasses(t *testing.T) {
	for name, set := range map[string]func(*state.State) error{
		"mark": func(s *state.State) error { return chains.On(s).SetMark("pub", storetest.Link(12, 11)) },
		"handoff": func(s *state.State) error {
			mark := storetest.Link(12, 11)
			storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{mark}))
			return roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", Mark: mark}})[0]
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := storetest.Open(t, vfs.NewMem())
			for _, pos := range []rows.Position{5, 12, 20} {
				storetest.Must(t, chains.On(s).AddScanned("pub", nil, 0, &rows.Scan{Next: storetest.CID(uint64(pos)), Pos: pos}))
			}
			storetest.Must(t, set(s))
			// This walk would continue at position 11, which is below the checkpoint, so it is not stored as unfinished.
			storetest.Must(t, chains.On(s).AddScanned("pub", walked(15, 13), 0, &rows.Scan{Next: storetest.CID(11), Pos: 11}))
			if scans, err := chains.On(s).Scans("pub"); err != nil || !slices.Equal(scanPositions(scans), []rows.Position{20}) {
				t.Errorf("scans %v %v", scanPositions(scans), err)
			}
			storetest.Must(t, storetest.Sound(s))
		})
	}
}

// TestNewChainWaitsForTheWalkBelowIt checks that the checkpoint does not jump to the start of a new chain while an unfinished walk may
// still find ads in between.
func TestNewChainWaitsForTheWalkBelowIt(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Write(t, s, records.Ad{AdRef: storetest.Link(1, 0), Publisher: "pub"}, storetest.Address)
	storetest.Must(t, chains.On(s).AddScanned("pub", nil, 0, &rows.Scan{Next: storetest.CID(5), Pos: 5}))
	storetest.Write(t, s, records.Ad{AdRef: storetest.Link(9, 0), Publisher: "pub"}, storetest.Address)
	if p := chains.On(s).Progress("pub"); p.Mark.Pos != 1 || p.AppliedCount != 1 {
		t.Errorf("progress %+v", p)
	}
	storetest.Must(t, chains.On(s).AddScanned("pub", walked(5, 2), 5, nil))
	for pos := rows.Position(2); pos <= 5; pos++ {
		storetest.Write(t, s, records.Ad{AdRef: storetest.Link(pos, pos-1), Publisher: "pub"}, storetest.Address)
	}
	if p := chains.On(s).Progress("pub"); p.Mark.Pos != 9 {
		t.Errorf("mark %d after all between is done", p.Mark.Pos)
	}
	storetest.Must(t, storetest.Sound(s))
}

// TestAddScannedIsAtomic checks that a crash preserves either all of the changes of AddScanned or none.
func TestAddScannedIsAtomic(t *testing.T) {
	slowtest.Mark(t)
	const n = 3000
	ads := walked(n+9, 10)
	for seed := range uint64(4) {
		fs := vfs.NewCrashableMem()
		s := storetest.Open(t, fs)
		storetest.Must(t, chains.On(s).AddScanned("pub", nil, 0, &rows.Scan{Next: ads[0].Ad, Pos: ads[0].Pos}), s.Sync())
		storetest.Must(t, chains.On(s).AddScanned("pub", ads, ads[0].Pos, &rows.Scan{Next: storetest.CID(9), Pos: 9}))
		// Any part of the unsynced data may survive.
		s = storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(seed, 1))}))
		if p := chains.On(s).Progress("pub"); len(p.Scans) != 1 || !(p.Pending == 0 && p.Scans[0].Pos == ads[0].Pos || p.Pending == n && p.Scans[0].Pos == 9) {
			t.Errorf("scans %+v, %d ads pending", p.Scans, p.Pending)
		}
		storetest.Must(t, storetest.Sound(s))
	}
}

func TestWalkOutOfOrderIsRefused(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	for name, err := range map[string]error{
		"ascending":            chains.On(s).AddScanned("pub", []rows.AdRef{storetest.Link(1, 0), storetest.Link(2, 1)}, 0, nil),
		"going on above":       chains.On(s).AddScanned("pub", walked(9, 8), 0, &rows.Scan{Next: storetest.CID(8), Pos: 8}),
		"going on nowhere":     chains.On(s).AddScanned("pub", nil, 0, &rows.Scan{Pos: 8}),
		"going on at 0":        chains.On(s).AddScanned("pub", nil, 0, &rows.Scan{Next: storetest.CID(8)}),
		"walk of nobody":       chains.On(s).AddScanned("", nil, 0, nil),
		"trouble of nobody":    chains.On(s).SetTrouble("", storetest.Link(1, 0), rows.Trouble{}),
		"trouble of no ad":     chains.On(s).SetTrouble("pub", rows.AdRef{}, rows.Trouble{}),
		"again by nobody":      chains.On(s).AddAgain("", nil, true),
		"again no ad":          chains.On(s).AddAgain("pub", []rows.AdRef{{}}, true),
		"drop a walk, nobody":  chains.On(s).DropScan("", 1),
		"announced for nobody": chains.On(s).DropAnnounced("", storetest.CID(1)),
	} {
		if !errors.Is(err, rows.ErrInvalid) {
			t.Errorf("%s: %v, want ErrInvalid", name, err)
		}
	}
}

// TestWalkOverUsedPositionsKeepsTheirState records a chain walk over a position that is already in use, as a resumed session may. In
// each case, the first or the last ad of the walk is already pending or applied, and must keep its state.
func TestWalkOverUsedPositionsKeepsTheirState(t *testing.T) {
	ads := []rows.AdRef{storetest.Link(7, 6), storetest.Link(6, 5), storetest.Link(5, 4)}
	for _, used := range []rows.AdRef{ads[0], ads[2]} {
		for _, applied := range []bool{false, true} {
			s := storetest.Open(t, vfs.NewMem())
			c := chains.On(s)
			storetest.Must(t, c.AddPending("pub", []rows.AdRef{used}), c.SetTrouble("pub", used, testTrouble))
			wantPending, wantAttempts := len(ads), testTrouble.Attempts
			if applied {
				storetest.Write(t, s, records.Ad{AdRef: used, Publisher: "pub"}, storetest.Address)
				wantPending, wantAttempts = len(ads)-1, 0
			}
			storetest.Must(t, c.AddScanned("pub", ads, 0, nil), storetest.Sound(s))
			pending, attempts := c.Progress("pub").Pending, stateOf(t, s, used).Trouble.Attempts
			if pending != wantPending || attempts != wantAttempts {
				t.Errorf("ad %d, applied %v: got %d pending ads and %d attempts, want %d and %d",
					used.Pos, applied, pending, attempts, wantPending, wantAttempts)
			}
		}
	}
}
