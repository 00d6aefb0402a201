package state_test

import (
	"errors"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

var sameMemory = cmp.Options{cmp.Comparer(func(a, b cid.Cid) bool { return a.Equals(b) }), cmp.Exporter(func(reflect.Type) bool { return true }),
	cmpopts.EquateEmpty()}

// change makes one change of each kind that a Tx supports, for one publisher.
func change(t *state.Tx) error {
	*t.ChangeProgress("pub") = rows.Progress{Mark: storetest.Link(7, 6), MarkTime: storetest.Time, Height: 3}
	t.ChangePublisher("pub").Runs = rows.Runs{}.With(0, rows.Run{Pos: 7, Place: rows.Place{Height: 3}})
	a := rows.Assignment{Publisher: "pub", Role: rows.RoleHolder, Time: storetest.Time}
	return errors.Join(t.SetPublisherAddrs("pub", []string{"/dns/a"}), t.Assign(a),
		t.SetRequests("pub", rows.RequestSkipped(rows.Stand{Ad: storetest.CID(5), Pos: 5})))
}

// TestStateInMemoryMatchesRows checks that a reopened store has the same in-memory state as the store that made the changes.
func TestStateInMemoryMatchesRows(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	_, err := s.Update(change)
	storetest.Must(t, err, s.Close())
	again := storetest.Open(t, fs)
	if diff := cmp.Diff(state.MemoryOf(s), state.MemoryOf(again), sameMemory); diff != "" || len(state.MemoryOf(again).Publishers) != 1 {
		t.Errorf("opened anew (-before +after):\n%s", diff)
	}
}

// TestChangeThatFailsChangesNothing checks that a failed transaction changes neither the rows nor the in-memory state.
func TestChangeThatFailsChangesNothing(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	enough := errors.New("enough")
	if _, err := s.Update(func(t *state.Tx) error { return errors.Join(change(t), enough) }); !errors.Is(err, enough) {
		t.Fatalf("update: %v, want its own error", err)
	}
	for range 2 {
		if m := state.MemoryOf(s); len(m.Publishers) > 0 {
			t.Errorf("left in memory: %+v", m)
		}
		storetest.Must(t, s.Close())
		s = storetest.Open(t, fs)
	}
}

func TestChangeReadsItsOwnWrites(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	_, err := s.Update(func(tx *state.Tx) error {
		storetest.Must(t, change(tx))
		number, err := tx.MakeNumber("pub")
		storetest.Must(t, err)
		if again, err := tx.Number("pub"); again != number || number == 0 || err != nil {
			t.Errorf("number %d, was %d, %v", again, number, err)
		}
		if tx.Progress("pub").Mark.Pos != 7 || tx.Publisher("pub").Runs.At(7).Height != 3 {
			t.Errorf("progress and runs %+v", tx.Publisher("pub"))
		}
		return nil
	})
	storetest.Must(t, err)
}

// TestPeerNumbersAreNeverReused checks that the number that stands for a peer in the rows is never reused for another peer, even after
// a restart. After a peer has received a new number, its old number must still resolve to it.
func TestPeerNumbersAreNeverReused(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	given := make(map[uint32]peer.ID)
	give := func(p peer.ID, number func(*state.Tx, peer.ID) (uint32, error)) {
		t.Helper()
		_, err := s.Update(func(tx *state.Tx) error {
			n, err := number(tx, p)
			if old, ok := given[n]; ok && old != p || n == 0 {
				t.Errorf("number %d of %s is that of %s", n, p, old)
			}
			given[n] = p
			return err
		})
		storetest.Must(t, err)
	}
	for range 2 {
		for _, p := range []peer.ID{"a", "b"} {
			give(p, (*state.Tx).MakeNumber)
			give(p, (*state.Tx).NewNumber)
		}
		storetest.Must(t, s.Close())
		s = storetest.Open(t, fs)
	}
	if len(given) != 6 { // each peer has its first number and two new ones
		t.Errorf("numbers %v", given)
	}
	for n, want := range given {
		if p, err := s.Peers.Name(s.Rows, n); p != want || err != nil {
			t.Errorf("number %d is that of %s, %v; want %s", n, p, err, want)
		}
	}
}

// TestPassedStaysBelowAdsToBeAppliedAgain covers Passed, the position up to which the store may forget removals. It must not advance beyond
// ads that will be reapplied, because those ads must be checked against newer removals.
func TestPassedStaysBelowAdsToBeAppliedAgain(t *testing.T) {
	for name, tc := range map[string]struct {
		again uint64 // number of ads queued for reapplying
		w     rows.Revisit
		want  rows.Position
	}{
		"nothing":             {0, rows.Revisit{}, 100},
		"an ad is noted":      {1, rows.Revisit{}, 0},
		"skipped ads":         {0, rows.Revisit{Skipped: true, Floor: rows.Stand{Ad: storetest.CID(1), Pos: 30}}, 0},
		"a backfill":          {0, rows.Revisit{Fill: true, Top: storetest.Link(90, 0)}, 0},
		"followed ads":        {0, rows.Revisit{Follow: true, Since: storetest.Link(80, 0), Until: storetest.Link(20, 0)}, 0},
		"all ads, not walked": {0, rows.Revisit{All: true}, 0},
		"all ads, walked":     {0, rows.Revisit{All: true, Walked: true}, 100},
		"an ad by its name":   {0, rows.Revisit{Ads: []cid.Cid{storetest.CID(1)}}, 0},
	} {
		s := storetest.Open(t, vfs.NewMem())
		_, err := s.Update(func(tx *state.Tx) error {
			p := tx.ChangeProgress("pub")
			p.Mark, p.Again = storetest.Link(100, 0), tc.again
			return tx.SetRequests("pub", rows.RequestsOf(tc.w))
		})
		storetest.Must(t, err, s.Read(func(tx *state.Tx) error {
			if got := tx.Passed("pub"); got != tc.want {
				t.Errorf("%s: passed %d, want %d", name, got, tc.want)
			}
			return nil
		}))
	}
}

// TestProbeReportsWhetherDiskIsWritable checks that Probe fails if the disk rejects writes, and that it leaves no row behind.
func TestProbeReportsWhetherDiskIsWritable(t *testing.T) {
	disk, broken := storetest.Breakable(vfs.NewMem())
	s, err := open.Store(storetest.Config(disk))
	storetest.Must(t, err)
	defer func() { _ = s.Close() }()
	storetest.Must(t, s.Probe())
	storetest.Must(t, engine.ScanPrefix(s.Rows, []byte(rows.KeyPolicy), func(k, _ []byte) error {
		t.Errorf("row %q is left", k)
		return nil
	}))
	broken.On()
	if err := s.Probe(); !errors.Is(err, engine.ErrFailed) {
		t.Errorf("probe of a broken disk: %v, want ErrFailed", err)
	}
}
