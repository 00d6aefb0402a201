// Rehearsal measures the first weeks of an index: signpost serve follows another index until it has all of its content, two more machines
// join, and the first is destroyed. New advertisements and checked lookups continue throughout. All traffic stays on loopback addresses.
//
// The directory has the machines' data and logs, the measurements, and finally report.md and rehearsal.svg. If it has an unfinished
// rehearsal, that one continues. To repeat a phase with another binary, stop before it with -until, and copy the directory.
//
// The exit code is 1 if an answer was wrong, or a phase did not finish. Run it with "make rehearsal".
//
// With -growth, it instead runs the job in growth.go, in which the index outgrows its machines. Run that with "make growth".
// With -aging, it runs the job in aging.go, in which content turns over and publishers leave. Run that with "make aging".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/mix"
)

type options struct {
	binary, dir, until     string
	entries                float64
	walk, timeout          time.Duration
	turnovers              int
	profile, growth, aging bool
}

// longestWalk returns the value of -walk for the size of the backlog.
func (o options) longestWalk() time.Duration { return time.Duration(float64(o.walk) * o.entries / 1e9) }

func main() {
	if os.Getenv(emptyServerEnv) != "" {
		log.Fatal(serveEmpty())
	}
	var opts options
	flag.StringVar(&opts.binary, "binary", "bin/bench/signpost", "the signpost `binary`")
	flag.StringVar(&opts.dir, "dir", "bin/rehearsal", "the `directory` for all data; it needs 20 bytes per entry, and 5 GB of free space")
	flag.StringVar(&opts.until, "until", "", fmt.Sprintf("stop after this `phase`, one of %v", phaseNames()))
	flag.Float64Var(&opts.entries, "entries", 1e9, "the `number` of entries in the backlog")
	flag.DurationVar(&opts.walk, "walk", 8*time.Minute,
		"serve the old advertisements of long chains faster, so that no walk waits longer than this `time` per 10^9 entries; 0 for no limit")
	flag.DurationVar(&opts.timeout, "timeout", 4*time.Hour, "the longest `time` for one phase")
	flag.BoolVar(&opts.profile, "profile", false, "save CPU and heap profiles of each machine in the directory")
	flag.BoolVar(&opts.growth, "growth", false, "use machines that each hold a third of a replica, add them as health asks, and replace two")
	flag.BoolVar(&opts.aging, "aging", false, "keep about -entries live on three machines, while content turns over and publishers leave")
	flag.IntVar(&opts.turnovers, "turnovers", 10, "the `number` of times that -aging replaces the live content")
	flag.Parse()
	job, minEntries := run, 1e7
	switch {
	case opts.growth && opts.aging, opts.turnovers < mix.MinTurnovers:
		log.Fatalf("want at most one of -growth and -aging, and at least %d for -turnovers", mix.MinTurnovers)
	case opts.growth:
		job, minEntries = runGrowth, 1e6
	case opts.aging:
		job, minEntries = runAging, 1e5
	}
	if flag.NArg() > 0 || opts.entries < minEntries || opts.until != "" && !slices.Contains(phaseNames(), opts.until) {
		log.Fatalf("want no arguments, at least %g for -entries, and one of %v for -until", minEntries, phaseNames())
	}

	// The clients must not wait for the publishers' goroutines, or for frequent collections of the large model.
	runtime.GOMAXPROCS(runtime.NumCPU() + 4)
	debug.SetGCPercent(300)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := job(ctx, opts)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, opts options) error {
	rec, err := openRecord(opts.dir, int(opts.entries))
	if err != nil {
		return err
	}
	end := len(phases)
	if opts.until != "" {
		end = slices.Index(phaseNames(), opts.until) + 1
	}
	if rec.PhasesDone < end {
		err = rehearse(ctx, opts, rec, end)
	}
	if len(rec.samples) == 0 {
		return err
	}
	text := report(rec)
	fmt.Print(text)
	if wrong := merge(rec.samples).Wrong; wrong > 0 {
		err = errors.Join(err, fmt.Errorf("%d answers were wrong", wrong))
	}
	return errors.Join(err,
		os.WriteFile(filepath.Join(opts.dir, "report.md"), []byte(text), 0o644),
		os.WriteFile(filepath.Join(opts.dir, "rehearsal.svg"), plot(rec.samples, rehearsalPanels, time.Minute), 0o644))
}
