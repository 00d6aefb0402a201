package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// TestServeInAnOverload sends twice the capacity of three machines, directly and through the manual's HAProxy. It then kills a machine at
// 70 % of the capacity. It needs an otherwise idle host, so it runs only with SIGNPOST_SOAK=1.
func TestServeInAnOverload(t *testing.T) {
	if !harness.Soak() {
		t.Skip("SIGNPOST_SOAK=1 is not set")
	}
	p := startSlowPool(t, 3)
	direct, balanced := rig.Load{Conns: 2800}, rig.Load{URLs: rig.BaseURLs{p.url}, Conns: 3800}
	for _, m := range p.machines {
		direct.URLs = append(direct.URLs, m.HTTP)
	}
	busy := rig.Load{URLs: balanced.URLs, Conns: 600}
	p.send("warm-up", busy, 0, 10*time.Second)
	capacity := p.send("capacity", busy, 0, 5*time.Second).PerSecond(rig.Complete)

	if p.overload("through HAProxy", balanced, capacity).Percentile(rig.Refused, 50) > 100*time.Millisecond {
		t.Error("want prompt refusals")
	}
	if log, err := os.ReadFile(p.balancerLog); err != nil || strings.Contains(string(log), "is DOWN") {
		t.Errorf("HAProxy has taken a machine out: %.1000s, %v", log, err)
	}
	p.overload("directly", direct, capacity)

	kill := time.AfterFunc(3*time.Second, func() { p.machines[2].Daemon.Kill() })
	defer kill.Stop()
	result := p.send("loss of a machine", balanced, 0.7*capacity, 15*time.Second)
	if result.PerSecond(rig.Complete) < capacity/2 { // two machines have two thirds of it
		t.Error("want complete answers at half of the capacity or more after the loss of a machine")
	}
}

// TestServeAloneInAnOverload sends twice the capacity of one machine, without a balancer. It also pauses the machine under ordinary load.
func TestServeAloneInAnOverload(t *testing.T) {
	if !harness.Soak() {
		t.Skip("SIGNPOST_SOAK=1 is not set")
	}
	p := startSlowPool(t, 1)
	load := rig.Load{URLs: rig.BaseURLs{p.machines[0].HTTP}, Conns: 64}
	capacity := p.send("capacity", load, 0, 5*time.Second).PerSecond(rig.Complete)

	load.Conns = 2800
	pause := time.AfterFunc(2*time.Second, func() { p.pauses <- 500 * time.Millisecond })
	defer pause.Stop()
	if paused := p.send("a pause", load, 0.25*capacity, 5*time.Second); paused.Count(rig.Refused)+paused.Count(rig.Inconclusive) > 0 {
		t.Error("want only complete answers after a pause")
	}
	// Without a fixed rate, the latencies do not include the wait for a free connection.
	if p.send("full speed", load, 0, 10*time.Second).Percentile(rig.Refused, 50) > time.Second {
		t.Error("want prompt refusals")
	}
	p.overload("directly", load, capacity)
}

// overload sends twice the capacity, and checks the pool during and after that time.
func (p *slowPool) overload(phase string, load rig.Load, capacity float64) *rig.LoadResult {
	t := p.t
	var result *rig.LoadResult
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() { result = p.send("twice the capacity, "+phase, load, 2*capacity, 30*time.Second) })
	time.Sleep(20 * time.Second)
	health := p.machines[0].Run(t, "health").Stdout
	if !strings.Contains(health, "overloaded") || strings.Contains(health, "restart") {
		t.Errorf("want health to report the overload, and to advise no restart; got:\n%s", health)
	}
	c := harness.NewChain(t, phase)
	c.Add(phase, harness.Multihashes(phase, 1))
	c.Announce(load.URLs[0])
	harness.UntilIndexed(t, p.machines[0].HTTP, c.Head)
	sending.Wait()

	if result.PerSecond(rig.Complete) < capacity/2 || result.Count(rig.Inconclusive) > result.Count(rig.Complete)/100 {
		t.Error("want complete answers at half of the capacity or more, and hardly any inconclusive ones")
	}
	if result.Count(rig.Refused) == 0 {
		t.Error("want the excess to be refused")
	}
	for _, m := range p.machines {
		if peak := harness.PeakMemory(t, m.Process); peak > 512<<20 {
			t.Errorf("%s has used %d MiB, want at most 512", m.Name, peak>>20)
		}
		if log := m.Log(); strings.Contains(log, "code=pool-node-silent") || strings.Contains(log, "code=backend-down") {
			t.Errorf("%s has considered a machine down; see %s", m.Name, m.Stderr)
		}
	}
	load.Conns = 200
	after := p.send("afterward", load, 0.7*capacity, 5*time.Second)
	if after.Count(rig.Refused)+after.Count(rig.Inconclusive) > 0 {
		t.Error("want only complete answers once the overload has ended")
	}
	return result
}

// slowPool is a pool of signpost serve behind HAProxy. Its machines are slowed down, so that clients on the same host can overload them.
type slowPool struct {
	t                *testing.T
	machines         []*harness.Served
	content          []multihash.Multihash
	url, balancerLog string
	pauses           chan time.Duration // see slowDown
}

func startSlowPool(t *testing.T, machines int) *slowPool {
	dir, addr := harness.WorkDir(t), harness.FreeAddr(t)
	p := &slowPool{t: t, url: "http://" + addr, balancerLog: filepath.Join(dir, "haproxy.log"), pauses: make(chan time.Duration, 1)}
	config := strings.Replace(manualHAProxyConfig(t), "bind :3000", "bind "+addr, 1)
	flags := []string{"--allow-private"}
	for n := range machines {
		m := harness.StartServed(t, dir, fmt.Sprint("m", n+1), flags...)
		p.machines, flags = append(p.machines, m), m.JoinFlags()
		config += fmt.Sprintf("    server %s %s\n", m.Name, harness.HostPort(m.HTTP))
	}
	p.machines[0].AwaitActive(t, len(p.machines))
	time.Sleep(15 * time.Second) // for this long after a machine has joined, lookups query all machines

	haproxy, args := prepareHAProxy(t, dir, config)
	balancer, err := rig.StartDaemon("haproxy", exec.Command(haproxy, args...), p.balancerLog)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(balancer.Kill)
	harness.Eventually(t, "HAProxy serves lookups", func() error {
		return harness.Miss(p.url, harness.Multihashes("absent", 1)[0], http.StatusNotFound, "")
	})

	for n := range 6 {
		name := fmt.Sprint("publisher ", n)
		c, mhs := harness.NewChain(t, name), harness.Multihashes(name, 10_000)
		c.Add(name, mhs)
		c.Announce(p.url)
		harness.UntilIndexed(t, p.url, c.Head)
		p.content = append(p.content, mhs...)
	}
	var throttle sync.WaitGroup
	throttle.Go(func() { slowDown(t.Context(), p.machines, p.pauses) })
	t.Cleanup(throttle.Wait)
	return p
}

// slowDown lets the machines run for only a part of the time, until ctx ends. It also stops them for each duration that it receives.
func slowDown(ctx context.Context, machines []*harness.Served, pauses <-chan time.Duration) {
	signalAll := func(s syscall.Signal) {
		for _, m := range machines {
			_ = m.Daemon.Signal(s) // fails if the test has killed it
		}
	}
	for start, paused := time.Now(), time.Duration(0); ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		signalAll(syscall.SIGSTOP)
		stopped := time.Now()
		ran := stopped.Sub(start) - paused
		time.Sleep(2*ran - paused)
		paused += time.Since(stopped)
		select {
		case pause := <-pauses:
			time.Sleep(pause)
			start = start.Add(pause)
		default:
		}
		signalAll(syscall.SIGCONT)
	}
}

// send sends lookups, and logs the result. A rate of 0 is unlimited.
func (p *slowPool) send(phase string, load rig.Load, rate float64, duration time.Duration) *rig.LoadResult {
	load.Rate = int(rate)
	load.Stored = func(rnd *rand.Rand) multihash.Multihash { return slices.Clone(p.content[rnd.IntN(len(p.content))]) }
	r, err := load.Run(p.t.Context(), duration)
	if err != nil {
		p.t.Errorf("%s: %v", phase, err)
		return new(rig.LoadResult)
	}
	p.t.Logf("%s: %.0f complete answers per second (p50 %v, p99 %v), %.0f refusals per second (p50 %v), %d inconclusive answers", phase,
		r.PerSecond(rig.Complete), r.Percentile(rig.Complete, 50), r.Percentile(rig.Complete, 99),
		r.PerSecond(rig.Refused), r.Percentile(rig.Refused, 50), r.Count(rig.Inconclusive))
	return r
}
