package e2e

import (
	"flag"
	"os"
	"testing"
)

// TestMain also runs the helper programs that tests start as child processes.
func TestMain(m *testing.M) {
	switch spec := os.Getenv(hostileEnv); {
	case spec != "":
		flag.Parse()
		os.Exit(runHostiles(spec))
	case len(os.Args) > 1 && os.Args[1] == restartWord:
		os.Exit(askForRestart(os.Args[2:]))
	case os.Getenv(staticEnv) != "":
		os.Exit(serveStatic())
	case os.Getenv(apartEnv) != "":
		os.Exit(runApart())
	}
	os.Exit(runTests(m, ".."))
}
