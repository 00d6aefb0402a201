package diskwatch

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

func TestFollowerKeepsAShareOfItsDisk(t *testing.T) {
	// The limit is the percentage in one case, and the reserve in the other. Both leave 5 GiB free.
	for limit, minFree := range map[float64]uint64{95: gib, 99: 5 * gib} {
		synctest.Test(t, func(t *testing.T) {
			used := 0.0
			w, _, _ := testWatch(limit, func() float64 { return used }, &volume{dirs: []string{"/data"}, minFree: minFree})
			w.follows = func() bool { return true }
			expect := func(usage float64, want string) {
				t.Helper()
				used = usage
				for range 2 { // the first call may end with a freeze
					resumesWithin(t, w, time.Minute)
				}
				var s admin.NodeStatus
				w.Describe(&s)
				var got []string
				for i, is := range []bool{s.Frozen, s.OwnRoom, s.OwnOnly, w.PausesChains()} {
					if is {
						got = append(got, []string{"frozen", "room", "own", "paused"}[i])
					}
				}
				if strings.Join(got, " ") != want {
					t.Fatalf("limit %g, usage %g: got the state %q (%s), want %q", limit, usage, got, s.FrozenWhy, want)
				}
			}
			expect(89, "")
			expect(90.5, "frozen room")
			expect(92, "frozen room paused")
			if err := w.UseShare(t.Context()); err != nil {
				t.Fatal(err)
			}
			expect(94, "own paused")
			if err := w.Unfreeze(); !errors.Is(err, admin.ErrDiskFull) {
				t.Errorf("Unfreeze without room for followed content: got %v, want ErrDiskFull", err)
			}
			expect(95, "frozen own paused")
			if err := w.UseShare(t.Context()); !errors.Is(err, admin.ErrDiskFull) {
				t.Errorf("UseShare on a full disk: got %v, want ErrDiskFull", err)
			}
			expect(93, "frozen room own paused")
			if err := w.UseShare(t.Context()); err != nil {
				t.Fatal(err)
			}
			expect(81, "own paused")
			expect(79, "")

			expect(91, "frozen room")
			w.follows = func() bool { return false }
			expect(91, "")
		})
	}
}

func TestShareDoesNotEndAnOperatorsFreeze(t *testing.T) {
	w, store, _ := testWatch(95, func() float64 { return 91 })
	w.follows = func() bool { return true }
	w.check()
	if err := w.Freeze(); err != nil {
		t.Fatal(err)
	}
	if err := w.UseShare(t.Context()); err == nil || w.HasOwnRoom() || !store.Frozen() {
		t.Errorf("got the error %v, and frozen is %v; want the freeze to stay", err, store.Frozen())
	}
}
