package integrity_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func damages(t *testing.T, s *state.State) (ds []integrity.Damage) {
	t.Helper()
	storetest.Must(t, integrity.Check(t.Context(), s, func(d integrity.Damage) error { ds = append(ds, d); return nil }))
	return ds
}

func TestCheckOfASoundStoreFindsNothing(t *testing.T) {
	slowtest.Mark(t)
	s := storetest.OpenWith(t, damagedStore(t, noTables, nothing))
	for _, change := range []func() error{
		func() error { return nil },
		func() error { _, err := records.On(s).RemoveProvider("prov"); return err },
		func() error { return records.On(s).Compact(t.Context()) },
	} {
		storetest.Must(t, change())
		if ds := damages(t, s); len(ds) > 0 {
			t.Error(ds)
		}
	}
}

// TestCheckNamesDamagedRows checks that malformed, missing and surplus rows are each reported by key, without affecting other rows.
func TestCheckNamesDamagedRows(t *testing.T) {
	slowtest.Mark(t)
	for name, tc := range map[string]struct {
		damage func(s *state.State) error
		names  string
	}{
		"does not decode": {func(s *state.State) error {
			return s.Rows.Set(rows.IDKey(rows.PrefixRecord, 7), []byte{0xff}, pebble.NoSync)
		}, `row "i\x00\x00\x00\x00\x00\x00\x00\a"`},
		"is missing": {func(s *state.State) error { return s.Rows.Delete(rows.IDKey(rows.PrefixRecord, 7), pebble.NoSync) }, `row "k`},
		"is not counted": {func(s *state.State) error {
			w := s.Known("pub").Progress
			w.Pending = 3
			return s.Rows.Set(rows.PeerKey(rows.PrefixProgress, "pub"), rows.Encode(&w), pebble.NoSync)
		}, `row "m\x03pub"`},
		"walk below the mark": {func(s *state.State) error {
			return s.Rows.Set(rows.PeerPosKey(rows.PrefixScan, "pub", 20), rows.Encode(&rows.Scan{Next: storetest.CID(1)}), pebble.NoSync)
		}, `row "s\x03pub`},
		"walk that is not counted": {func(s *state.State) error {
			return s.Rows.Set(rows.PeerPosKey(rows.PrefixScan, "pub", 1<<40), rows.Encode(&rows.Scan{Next: storetest.CID(1)}), pebble.NoSync)
		}, `row "s\x03pub`},
		"waits twice": {func(s *state.State) error {
			ref := rows.AdRef{Ad: storetest.CID(1), Pos: 1 << 40}
			if err := chains.On(s).AddPending("pub", []rows.AdRef{ref}); err != nil {
				return err
			}
			return s.Rows.Set(rows.PeerPosKey(rows.PrefixAgain, "pub", ref.Pos), rows.Encode(&rows.PendingAd{AdRef: ref}), pebble.NoSync)
		}, `row "o\x03pub`},
		"announced head without a CID": {func(s *state.State) error {
			return s.Rows.Set(rows.PeerKey(rows.PrefixAnnounced, "pub"), []byte{0, 0, 0}, pebble.NoSync)
		}, `row "j\x03pub`},
		"is too many": {func(s *state.State) error { return s.Rows.Set([]byte("?"), nil, pebble.NoSync) }, `row "?"`},
		"no count":    {func(s *state.State) error { return s.Rows.Delete([]byte(rows.KeyTotals), pebble.NoSync) }, `row "u"`},
	} {
		t.Run(name, func(t *testing.T) {
			s := storetest.OpenWith(t, damagedStore(t, noTables, nothing))
			storetest.Must(t, tc.damage(s))
			ds := damages(t, s)
			if len(ds) == 0 || len(ds) > 3 {
				t.Errorf("%d damages: %v", len(ds), ds)
			}
			found := false
			for _, d := range ds {
				found = found || strings.Contains(d.String(), tc.names) && errors.Is(d.Err, rows.ErrCorrupt)
			}
			if !found {
				t.Errorf("%v does not name %s", ds, tc.names)
			}
		})
	}
}

func TestCheckEndsWithItsCaller(t *testing.T) {
	s := storetest.OpenWith(t, damagedStore(t, noTables, nothing))
	storetest.Must(t, s.Rows.Delete(rows.IDKey(rows.PrefixRecord, 7), pebble.NoSync))
	enough := errors.New("enough")
	if err := integrity.Check(t.Context(), s, func(integrity.Damage) error { return enough }); !errors.Is(err, enough) {
		t.Errorf("%v, want the caller's error", err)
	}
}
