package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// machine is a process of signpost serve. Each has its own loopback address.
type machine struct {
	*rig.Daemon
	number  int
	dir     string
	addrs   addresses
	url     string // of the public port
	checker *rig.Checker
	// ready is whether a load balancer would use the machine.
	ready     atomic.Bool
	destroyed atomic.Bool
	totals    sample // since the start of the process
}

// addresses are the addresses at which a machine listens.
type addresses struct{ public, pool, metrics string }

func machineAddr(number, port int) string { return fmt.Sprintf("127.2.0.%d:%d", number, port) }

// fixedAddresses returns the addresses of a machine in a rehearsal, which must be the same when that continues.
func fixedAddresses(number int) addresses {
	return addresses{machineAddr(number, publicPort), machineAddr(number, poolPort), machineAddr(number, metricsPort)}
}

// freeAddresses returns addresses for a machine whose ports are not in use.
func freeAddresses(number int) (a addresses, _ error) {
	for _, addr := range []*string{&a.public, &a.pool, &a.metrics} {
		listener, err := net.Listen("tcp", machineAddr(number, 0))
		if err != nil {
			return a, err
		}
		defer listener.Close() // only at the end, so that the ports differ
		*addr = listener.Addr().String()
	}
	return a, nil
}

func machineDir(opts options, number int) string {
	return filepath.Join(opts.dir, fmt.Sprintf("machine-%d", number))
}

const (
	publicPort  = 13000
	poolPort    = 13002
	metricsPort = 13003
)

// startMachine starts a machine with the default settings, except for its addresses and the given flags.
func startMachine(opts options, number int, addrs addresses, w *mix.Workload, flags ...string) (_ *machine, err error) {
	m := &machine{number: number, dir: machineDir(opts, number), addrs: addrs, url: "http://" + addrs.public}
	m.checker = rig.NewChecker(w, m.url)
	args := []string{
		"serve", "--data", m.dir, "--listen", addrs.public, "--listen-pool", addrs.pool, "--listen-metrics", addrs.metrics, "--allow-private",
	}
	m.Daemon, err = rig.StartDaemon(filepath.Base(m.dir), rig.Command(opts.dir, opts.binary, append(args, flags...)...), m.dir+".log")
	return m, err
}

// joinFlags returns the flags with which a new machine joins the member with the given pool address and data directory.
func joinFlags(poolAddr, dir string) []string {
	return []string{"--join", poolAddr, "--token-file", filepath.Join(dir, membership.TokenFile)}
}

// awaitListening waits until the machine responds. It may not be ready yet.
func (m *machine) awaitListening(ctx context.Context) error {
	return rig.Poll(ctx, rig.Patience, "the start of "+m.url, func() (bool, error) {
		_, _, err := rig.Get(ctx, m.url+"/health", "")
		return err == nil, m.Alive()
	})
}

func (m *machine) awaitReady(ctx context.Context) error {
	return rig.Poll(ctx, rig.Patience, m.url+" to be ready", func() (bool, error) {
		m.checkReady(ctx)
		return m.ready.Load(), m.Alive()
	})
}

func (m *machine) checkReady(ctx context.Context) {
	resp, _, err := rig.Get(ctx, m.url+"/health", "")
	m.ready.Store(err == nil && resp.StatusCode == http.StatusOK)
}

// metrics are the lines of a Prometheus exposition.
type metrics []string

// sum adds up the series of a metric whose labels contain all of the given texts.
func (lines metrics) sum(name string, labels ...string) (total float64) {
	for _, line := range lines {
		if !strings.HasPrefix(line, name+"{") && !strings.HasPrefix(line, name+" ") {
			continue
		}
		if slices.ContainsFunc(labels, func(label string) bool { return !strings.Contains(line, label) }) {
			continue
		}
		value, _ := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
		total += value
	}
	return total
}

func (lines metrics) isPrimary() bool {
	return lines.sum("signpost_assigner_indexers") > 0 && lines.sum("signpost_assigner_passive") == 0
}

// measure adds what the machine has used since the last call to s, and returns the machine's metrics.
func (m *machine) measure(ctx context.Context, s *sample) (metrics, error) {
	_, body, getErr := rig.Get(ctx, "http://"+m.addrs.metrics+"/metrics", "")
	cpu, cpuErr := m.CPU()
	written, writtenErr := m.Written()
	memory, memoryErr := m.Memory()
	peak, peakErr := m.PeakMemory()
	disk, _, diskErr := rig.DiskUse(m.dir)
	if err := errors.Join(getErr, cpuErr, writtenErr, memoryErr, peakErr, diskErr); err != nil {
		return nil, err
	}
	lines := metrics(strings.Split(string(body), "\n"))
	totals := sample{CPU: cpu, Written: written, Ingested: int64(lines.sum("signpost_ingest_multihashes_total"))}
	totals.Stored = int64(lines.sum("signpost_store_puts_total"))
	s.Stored += totals.Stored - m.totals.Stored
	s.CPU += totals.CPU - m.totals.CPU
	s.Written += totals.Written - m.totals.Written
	s.Ingested += totals.Ingested - m.totals.Ingested
	s.Memory = max(s.Memory, memory)
	s.PeakMemory = max(s.PeakMemory, peak)
	s.Disk = max(s.Disk, disk)
	s.PoolDisk += disk
	s.Postings += int64(lines.sum("signpost_store_postings"))
	s.Frozen += int(lines.sum("signpost_store_frozen"))
	m.totals = totals
	return lines, nil
}

// saveProfiles saves profiles until the machine exits. Their names contain the time of their start.
func (m *machine) saveProfiles(ctx context.Context) {
	for ctx.Err() == nil && !m.destroyed.Load() {
		err := errors.Join(m.saveProfile(ctx, "cpu", "profile?seconds=20"), m.saveProfile(ctx, "heap", "heap"))
		if err != nil && ctx.Err() == nil && !m.destroyed.Load() {
			log.Printf("profiles of machine %d end: %v", m.number, err)
			return
		}
	}
}

func (m *machine) saveProfile(ctx context.Context, kind, route string) error {
	file := fmt.Sprintf("%s-%s-%s.pprof", m.dir, kind, time.Now().Format("150405"))
	member, err := membership.NewClient(m.dir)
	if err != nil {
		return err
	}
	defer member.HTTP.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, member.Local.URL(membership.Admin)+"/debug/pprof/"+route, nil)
	if err != nil {
		return err
	}
	resp, err := member.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	profile, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d: %.200s", resp.StatusCode, profile)
	}
	return os.WriteFile(file, profile, 0o644)
}
