package store

import (
	"cmp"
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
)

// The types through which the members of a pool agree on names for the records of an older format; see doc/engineers/migration.md.
type (
	Migration       = convert.Store
	MigratingMember = convert.Member
	MigratedSummary = convert.Summary
	MigratedKey     = convert.Key
	MigratedPage    = convert.Page
	MigratedItem    = convert.Item
	MigrationResult = convert.Result
)

// NeedsConversion reports whether Open would convert the store in a directory to segments, which cannot be undone. It changes nothing.
func NeedsConversion(dir string) bool {
	return Segments && engine.HasFormatBelow(vfs.Default, dir, engine.SegmentsFormat)
}

// NameMigrated names the migrated items of a publisher at the given members. After an error, any member can call it again.
func NameMigrated(ctx context.Context, publisher peer.ID, members []MigratingMember) error {
	return convert.Name(ctx, publisher, members)
}

// Adopt is like Inventory.Adopt. If the store has logs, and a.Relayed is set, it also makes the relayed records items of those.
func (s *Store) Adopt(ctx context.Context, a Adoption) (adopted []peer.ID, err error) {
	if adopted, err = s.Inventory.Adopt(ctx, a); err != nil || s.Reader == nil || !a.Relayed {
		return adopted, err
	}
	providers, err := s.Inventory.RelayedProviders(ctx, a.Allowed)
	for _, provider := range providers {
		publisher, failure := convert.AdoptRelayed(ctx, s.Reader, provider, a)
		if publisher != "" {
			adopted = append(adopted, publisher)
		}
		err = cmp.Or(err, failure)
	}
	return adopted, err
}
