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
	*t.ChangeProgress("pub") = rows.Progress{Mark: rows.AdRef{Ad: storetest.CID(7), Pos: 7}, MarkTime: storetest.Time, Height: 3}
	a := rows.Assignment{Publisher: "pub", Role: rows.RoleHolder, Time: storetest.Time}
	return errors.Join(t.SetPublisherAddrs("pub", []string{"/dns/a"}), t.Assign(a))
}

// TestStateInMemoryMatchesRows checks that a reopened store has the same in-memory state as the store that made the changes.
func TestStateInMemoryMatchesRows(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	_, err := s.Update(change)
	storetest.Must(t, err, s.Close())
	again := storetest.Open(t, fs)
	diff := cmp.Diff(state.MemoryOf(s.State), state.MemoryOf(again.State), sameMemory)
	if diff != "" || len(state.MemoryOf(again.State).Publishers) != 1 {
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
		if m := state.MemoryOf(s.State); len(m.Publishers) > 0 {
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
		if tx.Progress("pub").Mark.Pos != 7 || tx.Publisher("pub").Assignment.Role != rows.RoleHolder {
			t.Errorf("got %+v", tx.Publisher("pub"))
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
