package node

import (
	"cmp"
	"path/filepath"

	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// ServeConfig returns the configuration of signpost serve, which runs all three daemons. The settings that they share come from ix,
// which is configured as if it ran alone. front needs only Listener, CacheFor and Draining.
func ServeConfig(member *membership.Member, ix indexer.Config, front frontend.Config) Config {
	front.Zone, front.CachePolicy, front.ClientLimit = ix.Zone, ix.CachePolicy, ix.ClientLimit
	front.Denylist, front.Tracers, front.Logger, front.Version = ix.Denylist, ix.Tracers, ix.Logger, ix.Version
	// Without filters, a frontend needs little memory and no disk. They pay off only in pools that are large enough for separate daemons.
	front.FilterMemory = -1
	ix.Follow, ix.ClientLimit.Rate = nil, 0 // the assigner follows, and the frontend limits clients
	front.FallbackRate = ix.FallbackRate
	ix.Fallback = "" // the frontend gets it from the Settings of the pool

	role := assigner.Config{Logger: ix.Logger}
	KeepAssignerFiles(&role, ix.DataDir)
	return Config{Member: member, Indexer: &ix, Assigner: &role, Frontend: &front, Log: ix.Logger}
}

// KeepAssignerFiles puts the files of an assigner below the data directory, unless cfg has placed them.
func KeepAssignerFiles(cfg *assigner.Config, dataDir string) {
	dir := filepath.Join(dataDir, "assigner")
	cfg.Announces.Journal = cmp.Or(cfg.Announces.Journal, filepath.Join(dir, "journal"))
	cfg.Operating.IntentsFile = cmp.Or(cfg.Operating.IntentsFile, filepath.Join(dir, "intents"))
	cfg.Operating.EventsFile = cmp.Or(cfg.Operating.EventsFile, filepath.Join(dir, "events"))
}
