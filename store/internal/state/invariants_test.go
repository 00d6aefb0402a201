package state_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// inconsistent is the assignment of an owner without an open range.
var inconsistent = rows.Assignment{Publisher: "pub", Role: rows.RoleOwner, Time: storetest.Time}

func openAsRelease(t *testing.T, fs vfs.FS) *state.State {
	cfg := storetest.Config(fs)
	cfg.SurviveViolations = true
	return storetest.OpenWith(t, cfg)
}

func claimInconsistently(s *state.State) error {
	_, err := s.Update(func(tx *state.Tx) error {
		tx.RefuseViolations()
		return tx.Assign(inconsistent)
	})
	return err
}

func TestNewViolationIsRefusedAndReported(t *testing.T) {
	s := openAsRelease(t, vfs.NewMem())
	if err := claimInconsistently(s); !errors.Is(err, rows.ErrInvalid) {
		t.Errorf("got the error %v, want ErrInvalid", err)
	}
	if role := s.Known("pub").Assignment.Role; role != 0 || s.LastViolation() == nil {
		t.Errorf("got the role %d and the report %v, want no role and a report", role, s.LastViolation())
	}
}

func TestStoredViolationBlocksNothing(t *testing.T) {
	fs := vfs.NewMem()
	older := openAsRelease(t, fs)
	_, err := older.Update(func(tx *state.Tx) error { return tx.Assign(inconsistent) })
	storetest.Must(t, err, older.Close())
	if older.LastViolation() == nil {
		t.Error("the violation was not reported when it was written")
	}

	s := storetest.Open(t, fs)
	storetest.Must(t, claimInconsistently(s))
	storetest.Write(t, s, storetest.NewChain("pub", "prov").Next("context", ""), storetest.Removal)
	_, err = roles.On(s).Release("pub", nil, nil)
	storetest.Must(t, err, s.Known("pub").Check())
}
