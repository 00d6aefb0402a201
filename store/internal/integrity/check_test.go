package integrity_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func damages(t *testing.T, s *open.Layers) (ds []integrity.Damage) {
	t.Helper()
	storetest.Must(t, integrity.Check(t.Context(), s.State, func(d integrity.Damage) error { ds = append(ds, d); return nil }))
	return ds
}

func TestCheckOfASoundStoreFindsNothing(t *testing.T) {
	slowtest.Mark(t)
	s := storetest.OpenWith(t, damagedStore(t, noTables, nothing))
	for _, change := range []func() error{
		func() error { return nil },
		func() error { _, err := s.Chains.RemoveProvider("prov"); return err },
		func() error { return records.On(s.State).Compact(t.Context()) },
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
		damage func(s *open.Layers) error
		names  string
	}{
		"does not decode": {func(s *open.Layers) error {
			return s.Rows.Set(rows.IDKey(rows.PrefixRecord, 7), []byte{0xff}, pebble.NoSync)
		}, `row "i\x00\x00\x00\x00\x00\x00\x00\a"`},
		"is missing": {func(s *open.Layers) error { return s.Rows.Delete(rows.IDKey(rows.PrefixRecord, 7), pebble.NoSync) }, `row "k`},
		"entry of a log does not decode": {func(s *open.Layers) error {
			return s.Rows.Set(rows.EntryKey(1, rows.LogName{Segment: 1, N: 1}), []byte{0xff}, pebble.NoSync)
		}, `row "` + string(rows.PrefixEntry)},
		"announced head without a CID": {func(s *open.Layers) error {
			return s.Rows.Set(rows.PeerKey(rows.PrefixAnnounced, "pub"), []byte{0, 0, 0}, pebble.NoSync)
		}, `row "j\x03pub`},
		"is too many": {func(s *open.Layers) error { return s.Rows.Set([]byte("?"), nil, pebble.NoSync) }, `row "?"`},
		"no count":    {func(s *open.Layers) error { return s.Rows.Delete([]byte(rows.KeyTotals), pebble.NoSync) }, `row "u"`},
	} {
		t.Run(name, func(t *testing.T) {
			s := storetest.OpenWith(t, damagedStore(t, noTables, nothing))
			storetest.Must(t, tc.damage(s))
			ds := damages(t, s)
			if len(ds) == 0 || len(ds) > 5 { // the row, and those that refer to it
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
	if err := integrity.Check(t.Context(), s.State, func(integrity.Damage) error { return enough }); !errors.Is(err, enough) {
		t.Errorf("%v, want the caller's error", err)
	}
}
