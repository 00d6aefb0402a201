package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

// This file estimates from profiles how many cores a daemon can use. Waiting times on a small machine say little about a large one, so
// the mutex and block profiles only identify the contended locks. The CPU profile gives the share of the work that is done under each.

// section is work whose concurrency is limited. It consists of the CPU samples with a function that matches the pattern.
type section struct {
	name    string
	pattern *regexp.Regexp
}

var sections = []section{
	{"transactions on rows", regexp.MustCompile(`state\.\(\*State\)\.(update|Read\.func1)$`)},
	{"adding postings to the log and the memtable", regexp.MustCompile(`\.(putLogged|buildFilter)$`)},
	{"flushes of postings", regexp.MustCompile(`postings\.\(\*Index\)\.write|\.addMemtable`)},
	{"compactions into pages", regexp.MustCompile(`postings\.\(\*Index\)\.settle|postings\.\(\*pagesWriter\)`)},
	{"building the Bloom filters of buckets", regexp.MustCompile(`\.buildRegionFilter$`)},
	{"Pebble's flushes and compactions", regexp.MustCompile(`pebble.*\.\(\*DB\)\.(flush|compact)$`)},
	{"syncs of the log", regexp.MustCompile(`engine\.\(\*syncer\)\.Sync$`)},
	{"the assigner's planner and journal", regexp.MustCompile(`pool\.\(\*Pool\)\.Run$|\.runJournal$`)},
}

var (
	// queueing matches the functions that wait for a lock or a limited resource. Other blocked goroutines are idle.
	queueing = regexp.MustCompile(`Mutex\)\.R?Lock$|\.[aA]cquire$|\(\*Turn\)\.Take$|\.awaitFlush$`)
	// primitive matches the functions that implement locks.
	primitive = regexp.MustCompile(`^(runtime|sync|internal/sync)\.|/internal/wait\.`)

	typeArguments = regexp.MustCompile(`\[.*\]`)
)

// reportedSites is the number of rows in the tables of the mutex and block profiles.
const reportedSites = 10

type profileFiles struct{ cpu, mutex, block []string }

type sample struct {
	time  time.Duration
	stack []string // function names, innermost first
}

type profile []sample

// readProfile merges the given files.
func readProfile(ctx context.Context, files []string) (profile, error) {
	cmd := exec.CommandContext(ctx, "go", append([]string{"tool", "pprof", "-traces", "-unit=ns", "-symbolize=none"}, files...)...)
	cmd.Stderr = os.Stderr
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go tool pprof: %w", err)
	}
	return parseTraces(string(output)), nil
}

// parseTraces parses the output of `go tool pprof -traces`. Each sample has a separator, optional labels, and one line for each function.
// The first of those lines starts with the sample's value.
func parseTraces(text string) (p profile) {
	for _, trace := range strings.Split(text, "-----------+")[1:] {
		var s sample
		for line := range strings.Lines(trace) {
			line = strings.TrimSuffix(strings.TrimSpace(line), " (inline)")
			value, function, _ := strings.Cut(line, " ")
			if s.stack != nil {
				s.stack = append(s.stack, line)
			} else if d, err := time.ParseDuration(value); err == nil {
				s = sample{d, []string{strings.TrimSpace(function)}}
			}
		}
		if s.stack != nil {
			p = append(p, s)
		}
	}
	return p
}

// within returns the samples that have a matching function in their stack.
func (p profile) within(match func(function string) bool) profile {
	return slices.DeleteFunc(slices.Clone(p), func(s sample) bool { return !slices.ContainsFunc(s.stack, match) })
}

func (p profile) seconds() (sum float64) {
	for _, s := range p {
		sum += s.time.Seconds()
	}
	return sum
}

// bySite sums the samples by the function that uses the lock, and returns the functions with the largest sums. It omits the runtime's
// own locks.
func (p profile) bySite() (largest []string, sums map[string]time.Duration) {
	sums = make(map[string]time.Duration)
	for _, s := range p {
		n := slices.IndexFunc(s.stack, func(function string) bool { return !primitive.MatchString(function) })
		if n >= 0 && !strings.HasPrefix(s.stack[0], "runtime.unlock") {
			sums[s.stack[n]] += s.time
		}
	}
	sites := slices.SortedFunc(maps.Keys(sums), func(a, b string) int { return cmp.Compare(sums[b], sums[a]) })
	return sites[:min(len(sites), reportedSites)], sums
}

// shortName removes the import path and the type arguments from the name of a function.
func shortName(function string) string {
	return path.Base(typeArguments.ReplaceAllString(function, ""))
}

func printSerialReport(ctx context.Context, phase string, operations int, files profileFiles) error {
	cpu, err := readProfile(ctx, files.cpu)
	if err != nil {
		return err
	}
	mutex, err := readProfile(ctx, files.mutex)
	if err != nil {
		return err
	}
	block, err := readProfile(ctx, files.block)
	if err != nil {
		return err
	}
	total := cpu.seconds()
	percent := func(match func(string) bool) float64 { return 100 * cpu.within(match).seconds() / total }
	fmt.Printf("\n## %s: %d at %.2f µs of CPU time each\n", phase, operations, total*1e6/float64(operations))

	fmt.Print("\n| work with limited concurrency | share of CPU time |\n|---|---|\n")
	for _, s := range sections {
		fmt.Printf("| %s | %.1f %% |\n", s.name, percent(s.pattern.MatchString))
	}

	fmt.Print("\n| mutex profile: holder | delay of others | share of CPU time, with or without the lock |\n|---|---|---|\n")
	holders, delays := mutex.bySite()
	for _, holder := range holders {
		share := percent(func(function string) bool { return function == holder })
		fmt.Printf("| %s | %.3f s | %.1f %% |\n", shortName(holder), delays[holder].Seconds(), share)
	}

	fmt.Print("\n| block profile: waiter | delay |\n|---|---|\n")
	waiters, delays := block.within(queueing.MatchString).bySite()
	for _, waiter := range waiters {
		fmt.Printf("| %s | %.3f s |\n", shortName(waiter), delays[waiter].Seconds())
	}
	return nil
}
