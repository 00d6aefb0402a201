// Command sidebyside measures Signpost and the reference implementation with the same workloads, checks their answers
// against a model, and prints the figures as Markdown tables. Run it with `make side-by-side`, which builds the daemons
// first. doc/reference/benchmarks.md describes the workloads and the method.
//
// All publishers, clients and daemons listen on loopback addresses. The command requires Linux, because it reads /proc.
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
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/e2e/internal/mix"
)

// options holds the command line.
type options struct {
	bin, other         string
	size               int
	seed               uint64
	workloads, systems string
	indexers           int
	frontendFlags      string
	rest               time.Duration
	profiles           string
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin", "`directory` with signpost, storetheindex and indexstar")
	flag.StringVar(&o.other, "other", "", "another signpost `binary` to measure in the same way")
	flag.IntVar(&o.size, "size", 4000, "advertisements in the production mix; the other workloads grow in proportion")
	flag.Uint64Var(&o.seed, "seed", 1, "seed of all workloads")
	flag.StringVar(&o.workloads, "workloads", "mix,tiny,best", "`list` of workloads")
	flag.StringVar(&o.systems, "systems", "indexer,pool,reference", "`list` of systems; the pool runs only the mix")
	flag.IntVar(&o.indexers, "indexers", 4, "indexers in the pool")
	flag.StringVar(&o.frontendFlags, "frontend-flags", "", "additional `flags` for Signpost's frontend")
	flag.DurationVar(&o.rest, "rest", 70*time.Second, "idle time before disk use is measured")
	flag.StringVar(&o.profiles, "profiles", "", "`directory` for CPU profiles of Signpost's indexers")
	flag.Parse()
	log.SetFlags(log.Ltime)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := o.run(ctx); err != nil {
		log.Fatal(err)
	}
}

// workload is a named workload generator. Each workload produces one table in the report.
type workload struct {
	name     string
	generate func() (*mix.Workload, error)
}

func (o *options) allWorkloads() []workload {
	return []workload{
		{"mix", func() (*mix.Workload, error) { return mix.Production(o.seed, o.size) }},
		{"tiny", func() (*mix.Workload, error) { return mix.Uniform(o.seed, 40, o.size/20, 3) }},
		{"best", func() (*mix.Workload, error) { return mix.Uniform(o.seed, 1, o.size/100, 5*16_384) }},
	}
}

// setup is one system to measure. Each setup produces one column in the report.
type setup struct {
	name   string
	kind   string // a value of the -systems flag
	binary string
}

func (o *options) setups(workload string) []setup {
	var setups []setup
	for kind := range strings.SplitSeq(o.systems, ",") {
		switch {
		case kind == "reference":
			setups = append(setups, setup{kind, kind, filepath.Join(o.bin, "storetheindex")})
		case kind == "indexer" || workload == "mix":
			setups = append(setups, setup{kind, kind, filepath.Join(o.bin, "signpost")})
			if o.other != "" {
				setups = append(setups, setup{"other-" + kind, kind, o.other})
			}
		}
	}
	return setups
}

func (o *options) validate() error {
	if o.size < mix.MinSize || o.indexers < 1 || flag.NArg() > 0 {
		return fmt.Errorf("-size must be at least %d and -indexers at least 1, and there are no positional arguments", mix.MinSize)
	}
	return errors.Join(
		checkList("-workloads", o.workloads, "mix", "tiny", "best"),
		checkList("-systems", o.systems, "indexer", "pool", "reference"))
}

func checkList(name, list string, known ...string) error {
	for item := range strings.SplitSeq(list, ",") {
		if !slices.Contains(known, item) {
			return fmt.Errorf("%s: unknown name %q; choose from %s", name, item, strings.Join(known, ", "))
		}
	}
	return nil
}

func (o *options) run(ctx context.Context) error {
	if err := o.validate(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "signpost-side-by-side-")
	if err != nil {
		return err
	}
	var tables []*table
	// Each system idles before its final measurements. Measure the next system during that time, to shorten the whole
	// run.
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		for _, wl := range o.allWorkloads() {
			if !slices.Contains(strings.Split(o.workloads, ","), wl.name) {
				continue
			}
			w, err := wl.generate()
			if err != nil {
				return err
			}
			t := newTable(wl.name, w)
			tables = append(tables, t)
			for _, s := range o.setups(wl.name) {
				r := &run{options: o, setup: s, name: wl.name + "-" + s.name, workload: w, column: t.addColumn(s.name)}
				if err := r.measure(ctx, dir); err != nil {
					return fmt.Errorf("%s: %w", r.name, err)
				}
				group.Go(func() error { return r.finish(ctx) })
			}
		}
		return nil
	})
	err = group.Wait()
	for _, t := range tables {
		fmt.Println(t)
	}
	if err != nil {
		return fmt.Errorf("%w\ndata and logs are kept in %s", err, dir)
	}
	return os.RemoveAll(dir)
}
