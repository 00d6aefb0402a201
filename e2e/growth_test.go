package e2e

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestPoolOutgrowsItsMachines runs a small version of "make growth", which exits with an error if the pool breaks a promise. It spends most
// of its time waiting for the pool's timers.
func TestPoolOutgrowsItsMachines(t *testing.T) {
	t.Parallel()
	runRehearsal(t, "-growth", "-entries", "1e6", "-timeout", "8m")
}

// TestPoolAges runs a small version of "make aging".
func TestPoolAges(t *testing.T) {
	t.Parallel()
	runRehearsal(t, "-aging", "-entries", "2e5", "-turnovers", "5", "-timeout", "5m")
}

func runRehearsal(t *testing.T, flags ...string) {
	dir := t.TempDir()
	job := filepath.Join(dir, "rehearsal")
	compile := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w", "-o", job, "./rehearsal")
	compile.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("build the job: %v\n%s", err, out)
	}
	cmd := exec.Command(job, append(flags, "-binary", harness.Binary, "-dir", filepath.Join(dir, "data"))...)
	var output strings.Builder
	cmd.Stdout = io.MultiWriter(t.Output(), &output)
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		lines := strings.Split(strings.TrimSpace(output.String()), "\n")
		t.Errorf("the job has failed with %v: %s", err, lines[len(lines)-1])
	}
}
