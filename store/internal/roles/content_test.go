package roles_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestContentCommittedAfterResumeIsNotSkipped covers an ad that begins while its publisher is closed (see CloseRoles) or the store is
// frozen, and commits after ingest has resumed. The ad must not be recorded as skipped. The store searches for skipped ads only once, when
// ingest resumes, so it would never apply this ad.
func TestContentCommittedAfterResumeIsNotSkipped(t *testing.T) {
	skip := records.Effect{Kind: records.EffectMetadata, Verdict: rows.SkippedFrozen, HeldOnly: true}
	for name, tc := range map[string]struct {
		close, take func(*state.State, roles.Closed)
	}{
		"taken over": {func(s *state.State, _ roles.Closed) {}, func(s *state.State, at roles.Closed) {
			storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "x", Mark: rows.AdRef{Ad: at.Ad, Pos: 1 << 32}, Height: at.Height}})[0])
		}},
		"unfrozen": {func(s *state.State, at roles.Closed) {
			storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "x", Mark: rows.AdRef{Ad: at.Ad, Pos: 1 << 32}, Height: at.Height}})[0])
			storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
		}, func(s *state.State, _ roles.Closed) { storetest.Must(t, roles.On(s).Unfreeze()) }},
	} {
		t.Run(name, func(t *testing.T) {
			s := storetest.Open(t, vfs.NewMem())
			c := storetest.NewChain("pub", "prov")
			openOne(t, s, "pub")
			storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
			at := closeOne(t, s, "pub")
			tc.close(s, at)
			storetest.Write(t, s, c.Next("b", "m"), skip)
			late := c.Next("c", "m")
			w, err := apply.Begin(s, late)
			storetest.Must(t, err)
			defer w.Abort()
			tc.take(s, at)
			if _, err := w.Commit(skip); !errors.Is(err, engine.ErrTaken) {
				t.Errorf("commit: %v, want ErrTaken", err)
			}
			if st, known, err := chains.On(s).AdState(late.Ad); known && st.Verdict == rows.SkippedFrozen || err != nil {
				t.Errorf("%v, %v", st.Verdict, err)
			}
			storetest.Write(t, s, late, storetest.Content, storetest.MH(3))
			if got := storetest.Found(t, s, storetest.MH(3)); got["c"] != "m" {
				t.Errorf("found %v", got)
			}
			storetest.Must(t, storetest.Sound(s))
		})
	}
}

// TestContentIsNotCommittedAfterCloseOrFreeze checks that an ad cannot commit content after CloseRoles has stopped ingest for its
// publisher, or after the store is frozen. This must hold even if the ad has already written all its multihashes.
func TestContentIsNotCommittedAfterCloseOrFreeze(t *testing.T) {
	for name, stop := range map[string]func(*state.State) error{
		"closed": func(s *state.State) error {
			_, err := roles.On(s).CloseRoles([]peer.ID{"pub"}, storetest.Time)
			return err
		},
		"frozen": func(s *state.State) error { return roles.On(s).FreezeFor(storetest.Time, "") },
	} {
		t.Run(name, func(t *testing.T) {
			s := storetest.Open(t, vfs.NewMem())
			c := storetest.NewChain("pub", "prov")
			openOne(t, s, "pub")
			first := c.Next("a", "m")
			storetest.Write(t, s, first, storetest.Content, storetest.MH(1))
			late := c.Next("b", "m")
			w, err := apply.Begin(s, late)
			storetest.Must(t, err)
			defer w.Abort()
			storetest.Must(t, w.Put([]multihash.Multihash{storetest.MH(2)}), stop(s))
			if _, err := w.Commit(storetest.Content); !errors.Is(err, engine.ErrFrozen) {
				t.Errorf("commit: %v, want ErrFrozen", err)
			}
			storetest.Write(t, s, late, records.Effect{Kind: records.EffectMetadata, Verdict: rows.SkippedFrozen, HeldOnly: true})
			if got := storetest.Found(t, s, storetest.MH(2)); len(got) > 0 {
				t.Errorf("found %v", got)
			}
			if at := closeOne(t, s, "pub"); at.Ad != first.Ad {
				t.Errorf("closed at %v; want the first ad", at.Ad)
			}
			storetest.Must(t, storetest.Sound(s))
		})
	}
}
