package integrity_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestDamagedMetadataOfRowsIsFound damages the parts of a table that a scan of an open store does not read. The store would not open
// again, and neither would its snapshots.
func TestDamagedMetadataOfRowsIsFound(t *testing.T) {
	offsets := map[string]func(*sstable.Layout) uint64{
		"properties": func(l *sstable.Layout) uint64 { return l.Properties.Offset },
		"metaindex":  func(l *sstable.Layout) uint64 { return l.MetaIndex.Offset },
		"filter":     func(l *sstable.Layout) uint64 { return l.Filter[0].Offset },
		"footer":     func(l *sstable.Layout) uint64 { return l.Footer.Offset + l.Footer.Length - 8 },
	}
	finders := map[string]func(*testing.T, *open.Layers) bool{
		"check": func(t *testing.T, s *open.Layers) bool { return len(damages(t, s)) > 0 },
		"scrub": func(t *testing.T, s *open.Layers) bool {
			damage, err := scrub(t, s)
			storetest.Must(t, err)
			return damage != ""
		},
	}
	for part, offset := range offsets {
		for name, finds := range finders {
			t.Run(name+" "+part, func(t *testing.T) {
				cfg := damagedStore(t, allTables, nothing)
				s := storetest.OpenWith(t, cfg)
				if finds(t, s) {
					t.Fatal("got damage in a sound store")
				}
				table := tablesIn(cfg.FS, "data/rows")[0]
				r, err := database.OpenTable(s.PebbleOptions(), table)
				storetest.Must(t, err)
				layout, err := r.Layout()
				storetest.Must(t, errors.Join(err, r.Close()))
				content := []byte(filesOf(cfg.FS, "data/rows")[table])
				content[offset(layout)+3] ^= 1
				storetest.Must(t, write(cfg.FS, table, content))
				if !finds(t, s) {
					t.Error("got no damage")
				}
			})
		}
	}
}
