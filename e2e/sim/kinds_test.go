package sim

import (
	_ "embed"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

//go:embed kinds.txt
var kinds string

// skipMechanism skips a script or a scenario if kinds.txt says that it tests a mechanism, and the pool has segments instead.
func skipMechanism(t *testing.T, name string) {
	t.Helper()
	if !protocol.Segments {
		return
	}
	for line := range strings.Lines(kinds) {
		if mechanism, found := strings.CutPrefix(line, "mechanism "+name+" # "); found {
			t.Skip("segments replace this:", strings.TrimSpace(mechanism))
		}
	}
}
