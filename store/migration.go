package store

import (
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

// NeedsConversion reports whether Open would convert the store in a directory, which cannot be undone. It changes nothing.
func NeedsConversion(dir string) bool {
	return engine.IsUnconverted(vfs.Default, dir)
}

// NameMigrated names the migrated items of a publisher at the given members. After an error, any member can call it again.
func NameMigrated(ctx context.Context, publisher peer.ID, members []MigratingMember) error {
	return convert.Name(ctx, publisher, members)
}

// The types of an import.
type (
	Import     = convert.Import
	Loader     = convert.Loader
	LoadRecord = convert.Record
)

// OpenImport creates or opens a store that is being filled with the data of a storetheindex. A later Open converts it.
func OpenImport(cfg Config) (*Import, error) { return convert.OpenImport(cfg) }
