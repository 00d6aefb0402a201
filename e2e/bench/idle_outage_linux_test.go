package bench

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

const (
	// outageSettles is how long a pool gets to finish the work that a failure, or the end of the grace period, causes once.
	// That includes starting an assigner on another machine.
	outageSettles = membership.DefaultLostAfter + 10*time.Second
	// maxOutageRatio limits the CPU time and the traffic of a pool with one machine down, relative to a healthy pool.
	maxOutageRatio = 2
)

// TestBenchIdleOutage measures the CPU time and the traffic of idle pools of "signpost serve" whose publishers are all dead. Four pools of
// three machines run at the same time. One stays healthy, and the others each lose a machine with another role. They are measured within
// the grace period, and after the missing replicas have been restored. The benchmark runs only with SIGNPOST_BENCH=1, and reads:
//
//   - SIGNPOST_BENCH_PUBLISHERS: the number of publishers (default 500);
//   - SIGNPOST_BENCH_IDLE_FOR: the duration of each of the two measurements (default 1m).
func TestBenchIdleOutage(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	duration, err := time.ParseDuration(envOr("SIGNPOST_BENCH_IDLE_FOR", "1m"))
	if err != nil || duration < time.Second {
		t.Fatal("SIGNPOST_BENCH_IDLE_FOR: want a duration of at least 1s")
	}
	publishers, err := strconv.Atoi(envOr("SIGNPOST_BENCH_PUBLISHERS", "500"))
	if err != nil || publishers < 1 {
		t.Fatal("SIGNPOST_BENCH_PUBLISHERS: want a positive number")
	}
	grace := outageSettles + duration + time.Second
	var pools []*outagePool
	for _, down := range []string{"none", "primary assigner", "standby assigner", "no assigner"} {
		pools = append(pools, startOutagePool(t, down, grace))
	}
	want := indexDeadPublishers(t, pools, publishers)

	for rank, p := range pools[1:] {
		p.kill(t, rank)
	}
	time.Sleep(outageSettles)
	measureOutagePools(t, "within the grace period", pools, duration)

	for _, p := range pools {
		p.untilReplicated(t)
	}
	time.Sleep(outageSettles)
	measureOutagePools(t, "after the grace period", pools, duration)
	for _, p := range pools {
		want.MustFind(t, p.running[0].HTTP, "after the measurements")
	}
}

// outagePool is a pool of "signpost serve" whose machines reach each other through proxies.
type outagePool struct {
	down    string // describes the machine that fails
	running []proxiedMachine
	traffic atomic.Int64 // number of bytes that the proxies have forwarded
}

type proxiedMachine struct {
	*harness.Served
	proxy net.Listener // its advertised pool port
}

func startOutagePool(t *testing.T, down string, grace time.Duration) *outagePool {
	p, dir := &outagePool{down: down}, harness.WorkDir(t)
	flags := []string{"--allow-private", "--grace", grace.String()}
	for i := range idleIndexers {
		name, poolPort := fmt.Sprint("machine-", i), harness.FreeAddr(t)
		m := proxiedMachine{&harness.Served{Dir: filepath.Join(dir, name)}, startCountingProxy(t, poolPort, &p.traffic)}
		args := []string{
			"serve", "--data", m.Dir, "--listen", harness.AnyPort, "--listen-pool", poolPort, "--advertise", m.proxy.Addr().String(),
			"--away-for", "0", "--disk-reserve", "0",
		}
		m.Process = harness.Spawn(t, dir, name, append(args, flags...)...)
		m.ReadyLine = m.AwaitReady()
		p.running = append(p.running, m)
		flags = p.running[0].JoinFlags()
	}
	return p
}

// indexDeadPublishers makes all pools index the same publishers, and then shuts the publishers down. It returns their content.
func indexDeadPublishers(t *testing.T, pools []*outagePool, publishers int) harness.Index {
	for _, p := range pools {
		p.untilReplicated(t)
	}
	want := make(harness.Index)
	for n := range publishers {
		name := fmt.Sprint("publisher ", n)
		c, mhs := harness.NewChain(t, name), harness.Multihashes(name, 1)
		defer c.Leave()
		c.Add(name, mhs)
		want.With(harness.NewHolding(c.ID, []byte(name), harness.Bitswap), mhs)
		for _, p := range pools {
			c.Announce(p.running[0].HTTP)
		}
	}
	for _, p := range pools {
		harness.Within(t, idleTimeout, "all content is found", func() error {
			time.Sleep(time.Second) // a check is expensive
			return want.Check(p.running[0].HTTP)
		})
		p.untilReplicated(t)
	}
	return want
}

// untilReplicated waits until all content has two replicas on running machines.
func (p *outagePool) untilReplicated(t *testing.T) {
	harness.Within(t, idleTimeout, "the pool is replicated", func() error {
		out := harness.Command(t, "health", "--data", p.running[0].Dir).Stdout
		if strings.Contains(out, "the pool would survive") {
			return nil
		}
		time.Sleep(time.Second) // a check is expensive
		return errors.New(out)
	})
}

// kill kills the machine of the primary assigner (rank 0), that of the standby (1), or the remaining one (2).
func (p *outagePool) kill(t *testing.T, rank int) {
	var ranked []membership.Machine
	harness.Eventually(t, "the pool has two assigners", func() error {
		c, err := membership.NewClient(p.running[0].Dir)
		if err != nil {
			return err
		}
		if len(c.Assigners) != 2 {
			return fmt.Errorf("it has %d", len(c.Assigners))
		}
		runsAssigner := func(m membership.Machine) bool { return m.ID == c.Assigners[0].ID || m.ID == c.Assigners[1].ID }
		ranked = slices.Concat(c.Assigners, slices.DeleteFunc(c.Machines, runsAssigner))
		return nil
	})
	i := slices.IndexFunc(p.running, func(m proxiedMachine) bool { return m.ID == ranked[rank].ID.String() })
	p.running[i].proxy.Close()
	p.running[i].Kill()
	p.running = slices.Delete(p.running, i, i+1)
}

// usage returns the CPU time that the running machines have used, in seconds, and the pool's traffic, in bytes.
func (p *outagePool) usage(t *testing.T) (cpu, traffic float64) {
	for _, m := range p.running {
		cpu += preciseCPU(t, m.Process).Seconds()
	}
	return cpu, float64(p.traffic.Load())
}

// measureOutagePools measures the pools for the given duration, and compares them with the first.
func measureOutagePools(t *testing.T, phase string, pools []*outagePool, duration time.Duration) {
	t.Log("measuring", phase)
	cpu, traffic := make([]float64, len(pools)), make([]float64, len(pools))
	for i, p := range pools {
		cpu[i], traffic[i] = p.usage(t)
	}
	time.Sleep(duration)
	var table strings.Builder
	table.WriteString("| machine down | % of a core | ratio | kB/s | ratio |\n|---|---|---|---|---|\n")
	for i, p := range pools {
		totalCPU, totalTraffic := p.usage(t)
		cpu[i] = (totalCPU - cpu[i]) / duration.Seconds()
		traffic[i] = (totalTraffic - traffic[i]) / duration.Seconds()
		cpuRatio, trafficRatio := cpu[i]/cpu[0], traffic[i]/traffic[0]
		fmt.Fprintf(&table, "| %s | %.2f | %.2f | %.1f | %.2f |\n", p.down, 100*cpu[i], cpuRatio, traffic[i]/1000, trafficRatio)
		if max(cpuRatio, trafficRatio) > maxOutageRatio {
			t.Errorf("%s, %s: got %.2f times the CPU time and %.2f times the traffic, want at most %d times each",
				phase, p.down, cpuRatio, trafficRatio, maxOutageRatio)
		}
	}
	t.Logf("%s:\n%s", phase, table.String())
}
