package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// crowdSize describes a run of TestServeWithstandsACrowd.
type crowdSize struct {
	dead, silent int // the numbers of publishers that announce in the first burst
	largeAds     int // the number of advertisements of the large publisher, each with 10,000 multihashes
	// calm is the length of the measurements before and after the disturbance. The second one ends when recovery has passed.
	calm, disturbance, recovery time.Duration
}

var (
	shortCrowd = crowdSize{dead: 1000, silent: 900, largeAds: 1, calm: time.Second, disturbance: 15 * time.Second}
	fullCrowd  = crowdSize{
		dead: 10_000, silent: 9000, largeAds: 600,
		calm: time.Minute, disturbance: 10 * time.Minute, recovery: 5 * time.Minute,
	}
)

// crowdMemoryLimit is the smallest memory limit with which serve works, according to doc/manual/sizing.md.
const crowdMemoryLimit = 512 << 20

// TestServeWithstandsACrowd runs many careless publishers and clients at the same time, beside well-behaved ones. Every lookup must be
// right, new content must be found, and no machine may exceed its memory limit.
//
// The long form, "make crowd", needs an otherwise idle machine. It also fills the disks with followed content, and checks the time until
// content is found, the latency of lookups, and that CPU time and memory return to their earlier values.
func TestServeWithstandsACrowd(t *testing.T) {
	size := fullCrowd
	if !harness.Soak() {
		t.Parallel()
		size = shortCrowd
	}
	t.Run("one", func(t *testing.T) { runCrowd(t, size, 1) })
	t.Run("three", func(t *testing.T) { runCrowd(t, size, 3) })
}

// startCrowdMachines starts a pool that follows an index, with the memory settings that fit into crowdMemoryLimit.
func startCrowdMachines(t *testing.T, count int, followedURL string) (machines []*harness.Served) {
	dir := harness.WorkDir(t)
	for n := range count {
		flags := []string{
			"--allow-private", "--follow", followedURL, "--freeze-at", "95", "--disk-quota", "1GiB",
			"--store-memory", "160MiB", "--ingest-memory", "80MiB",
		}
		if n > 0 {
			flags = append(flags, machines[0].JoinFlags()...)
		}
		m := harness.StartServed(t, dir, fmt.Sprint("m", n+1), flags...)
		t.Cleanup(m.Kill) // an orderly shutdown would wait for the other replicas
		addBallast(t, m.Dir)
		machines = append(machines, m)
	}
	machines[0].AwaitActive(t, count)
	return machines
}

// addBallast uses most of the quota for a sparse file, which stands for the content that a real follower has collected.
func addBallast(t *testing.T, dataDir string) {
	path := filepath.Join(dataDir, "ballast")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 880<<20)); err != nil {
		t.Fatal(err)
	}
}

func runCrowd(t *testing.T, size crowdSize, count int) {
	crowd := newDisturbance(t, size)
	machines := startCrowdMachines(t, count, crowd.followedURL)
	users := newCrowdUsers(t, machines)

	before := users.measure("before", size.calm)
	stop := crowd.start(machines)
	during := users.measure("during", size.disturbance)
	stop()
	checkCrowdEffects(t, crowd, machines)
	if !harness.Soak() {
		return
	}
	machines[0].Expect(t, "pool list", 0, "frozen") // the followed publisher has filled the quota

	users.measure("recovery", size.recovery-size.calm)
	after := users.measure("after", size.calm)
	if during.slowestContent > 30*time.Second {
		t.Errorf("new content was found after %v, want at most 30s", during.slowestContent)
	}
	if during.p99 > 2*before.p99 {
		t.Errorf("the p99 of lookups rose from %v to %v, want at most twice as much", before.p99, during.p99)
	}
	// The constants allow for the work and the memory that the new content and providers need for good.
	if after.cpuShare > 1.25*before.cpuShare+0.01*float64(len(machines)) {
		t.Errorf("the machines use %.3f cores after the disturbance, and used %.3f before it", after.cpuShare, before.cpuShare)
	}
	if limit := before.memory*5/4 + int64(len(machines))*(32<<20); after.memory > limit {
		t.Errorf("the machines use %d MiB after the disturbance, want at most %d MiB", after.memory>>20, limit>>20)
	}
}

// checkCrowdEffects checks what an operator sees after the disturbance.
func checkCrowdEffects(t *testing.T, crowd *disturbance, machines []*harness.Served) {
	t.Helper()
	for _, m := range machines {
		if peak := harness.PeakMemory(t, m.Process); peak > crowdMemoryLimit {
			t.Errorf("%s used %d MiB, want at most %d MiB", m.Name, peak>>20, crowdMemoryLimit>>20)
		}
		info, err := os.Stat(m.Stderr)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: peak memory %d MiB, log %d KiB", m.Name, harness.PeakMemory(t, m.Process)>>20, info.Size()>>10)
		if strings.Contains(m.Log(), "\x1b") {
			t.Errorf("the log of %s contains an escape sequence", m.Name)
		}
	}
	for _, line := range []string{"health", "pool list", fmt.Sprint("status --publisher ", crowd.firstDead)} {
		r := machines[0].Run(t, strings.Fields(line)...)
		output := r.Stdout + r.Stderr
		t.Logf("%s:\n%.2000s", line, output)
		if strings.Contains(output, "\x1b") {
			t.Errorf("the output of %s contains an escape sequence", line)
		}
		if line == "health" && slices.ContainsFunc(strings.Split(output, "\n"), isUnexpectedlyCritical) {
			t.Error("health is critical")
		}
	}
}

// isUnexpectedlyCritical reports whether a line of health is critical for another reason than the quota, which the test fills on purpose.
func isUnexpectedlyCritical(line string) bool {
	return strings.HasPrefix(line, "critical") && !slices.Contains([]string{"frozen", "disk-filling"}, strings.Fields(line)[1])
}
