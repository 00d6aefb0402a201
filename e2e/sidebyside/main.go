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
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// options holds the command line.
type options struct {
	bin, other         string
	size               int
	seed               uint64
	workloads, systems string
	indexers           int
	runs, seconds      int
	https              bool
	frontendFlags      string
	rest               time.Duration
	profiles           string
	serial             bool
	capacity           string
	crowd              int
	transports         bool
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin", "`directory` with signpost, floor, storetheindex and indexstar")
	flag.StringVar(&o.other, "other", "", "another signpost `binary` to measure in the same way")
	flag.IntVar(&o.size, "size", 4000, "advertisements in the production mix; tiny and best grow in proportion")
	flag.IntVar(&o.seconds, "seconds", 20, "duration of the live workload")
	flag.IntVar(&o.runs, "runs", 1, "runs of each system, in alternation; the report shows medians")
	flag.BoolVar(&o.https, "https", false, "publishers serve HTTPS with HTTP/2")
	flag.Uint64Var(&o.seed, "seed", 1, "seed of all workloads")
	flag.StringVar(&o.workloads, "workloads", "live,mix,tiny,best", "`list` of workloads")
	flag.StringVar(&o.systems, "systems", "serve,serve3,reference,floor", "`list` of systems, from "+strings.Join(allSystems, ", ")+
		"; pool runs only mix, replicated runs mix and live, and floor runs only live")
	flag.IntVar(&o.indexers, "indexers", 4, "indexers in the system pool")
	flag.StringVar(&o.frontendFlags, "frontend-flags", "", "additional `flags` for Signpost's separate frontend")
	flag.DurationVar(&o.rest, "rest", 70*time.Second, "idle time before disk use is measured")
	flag.StringVar(&o.profiles, "profiles", "", "`directory` for CPU profiles of Signpost's indexers")
	flag.BoolVar(&o.serial, "serial", false, "instead of comparing systems, estimate how much of the work of serve is serial")
	flag.StringVar(&o.capacity, "capacity", "", "instead of comparing systems, measure the capacity of this `list` of pools of serve")
	flag.IntVar(&o.crowd, "crowd", 2000, "with -capacity, the `connections` per machine in the overload; 0 skips it")
	flag.BoolVar(&o.transports, "transports", false, "instead of the workloads, measure lookups over TLS, for serve and the reference")
	flag.Parse()
	log.SetFlags(log.Ltime)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := o.run(ctx); err != nil {
		log.Fatal(err)
	}
}

// allSystems lists the values of the -systems flag. The systems serve and serve3 are signpost serve on one and on three machines.
// The next three consist of separate daemons, and replicated has three indexers with two replicas.
var allSystems = []string{"serve", "serve3", "indexer", "pool", "replicated", "reference", "floor"}

// otherPrefix precedes the name of a system that runs the binary of the -other flag.
const otherPrefix = "other-"

// workload is a named workload generator. Each workload produces one table in the report.
type workload struct {
	name     string
	excluded []string // the systems that do not run it
	generate func() (*mix.Workload, error)
}

// allWorkloads returns the workloads in the order in which they run. The live workload comes first, because the resting
// systems of another workload would keep the CPUs awake, and so change the cost of each wakeup.
func (o *options) allWorkloads() []workload {
	specialized := []string{"pool", "replicated", "floor"}
	return []workload{
		{"live", []string{"pool"}, func() (*mix.Workload, error) { return liveWorkload(o.seed, o.seconds) }},
		{"mix", []string{"floor"}, func() (*mix.Workload, error) { return mix.Production(o.seed, o.size) }},
		{"tiny", specialized, func() (*mix.Workload, error) { return mix.Uniform(o.seed, 40, o.size/20, 3) }},
		{"best", specialized, func() (*mix.Workload, error) { return mix.Uniform(o.seed, 1, o.size/100, 5*16_384) }},
	}
}

// setup is one system to measure. Each setup produces one column in the report.
type setup struct {
	name   string
	kind   string // a value of the -systems flag
	binary string
}

func (o *options) setups(wl workload) []setup {
	var setups []setup
	for kind := range strings.SplitSeq(o.systems, ",") {
		switch {
		case kind == "reference":
			setups = append(setups, setup{kind, kind, filepath.Join(o.bin, "storetheindex")})
		case slices.Contains(wl.excluded, kind):
		case kind == "floor":
			setups = append(setups, setup{kind, kind, filepath.Join(o.bin, "floor")})
		default:
			setups = append(setups, setup{kind, kind, filepath.Join(o.bin, "signpost")})
			if o.other != "" {
				setups = append(setups, setup{otherPrefix + kind, kind, o.other})
			}
		}
	}
	return setups
}

func (o *options) validate() error {
	if o.size < mix.MinSize || o.indexers < 1 || flag.NArg() > 0 {
		return fmt.Errorf("-size must be at least %d and -indexers at least 1, and there are no positional arguments", mix.MinSize)
	}
	if o.runs < 1 || o.seconds < 1 {
		return errors.New("-runs and -seconds must be at least 1")
	}
	return errors.Join(
		checkList("-workloads", o.workloads, "live", "mix", "tiny", "best"),
		checkList("-systems", o.systems, allSystems...))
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
	if o.serial {
		return o.measureSerial(ctx)
	}
	if o.capacity != "" {
		return o.measureCapacity(ctx)
	}
	if o.transports {
		return o.measureTransports(ctx)
	}
	dir, err := os.MkdirTemp("", "signpost-side-by-side-")
	if err != nil {
		return err
	}
	results := &report{cpu: rig.Processor(), runs: o.runs, tables: make(map[string]*table)}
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
			t := newTable(w)
			results.tables[wl.name] = t
			for n, s := range slices.Repeat(o.setups(wl), o.runs) {
				name := fmt.Sprintf("%s-%d-%s", wl.name, n+1, s.name)
				r := &run{options: o, setup: s, name: name, kind: wl.name, workload: w, column: t.column(s.name)}
				if err := r.measure(ctx, dir); err != nil {
					return fmt.Errorf("%s: %w", r.name, err)
				}
				group.Go(func() error { return r.finish(ctx) })
			}
		}
		return nil
	})
	err = group.Wait()
	fmt.Print(results)
	if err != nil {
		return fmt.Errorf("%w\ndata and logs are kept in %s", err, dir)
	}
	return os.RemoveAll(dir)
}
