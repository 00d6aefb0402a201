package frontend

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/internal/cluster/assigners"
	"github.com/signpost-index/signpost/internal/testutil/foreigntest"
)

func TestDiscoveryKeepsAForeignFile(t *testing.T) {
	s := assignerSet{file: filepath.Join(foreigntest.Dir(t, "assigners.json"), "assigners.json"), log: slog.New(slog.DiscardHandler)}
	s.save(make([]assigners.Assigner, 1))
}
