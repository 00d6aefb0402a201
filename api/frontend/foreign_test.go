package frontend

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/testutil/foreigntest"
)

func TestDiscoveryKeepsAForeignFile(t *testing.T) {
	s := assignerSet{file: filepath.Join(foreigntest.Dir(t, "assigners.json"), "assigners.json"), log: slog.New(slog.DiscardHandler)}
	s.save(make([]discovery.Assigner, 1))
}
