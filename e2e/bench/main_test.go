package bench

import (
	"os"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// repository is the path of the root module.
const repository = "../.."

// TestMain also runs the helper programs that benchmarks start as child processes.
func TestMain(m *testing.M) {
	switch {
	case os.Getenv(staticEnv) != "":
		os.Exit(serveStatic())
	case os.Getenv(apartEnv) != "":
		os.Exit(runApart())
	}
	os.Exit(harness.Main(m, repository))
}
