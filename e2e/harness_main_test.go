package e2e

import (
	"flag"
	"os"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestMain also runs the helper programs that tests start as child processes.
func TestMain(m *testing.M) {
	switch spec := os.Getenv(hostileEnv); {
	case spec != "":
		flag.Parse()
		os.Exit(runHostiles(spec))
	case len(os.Args) > 1 && os.Args[1] == restartWord:
		os.Exit(askForRestart(os.Args[2:]))
	}
	os.Exit(harness.Main(m, ".."))
}
