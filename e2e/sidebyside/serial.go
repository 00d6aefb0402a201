package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// This file collects the profiles for the -serial flag. serialreport.go evaluates them.

const (
	// backlogLookupRate is the number of lookups per second during ingest. Lookups make the store throttle its writers and maintain
	// Bloom filters.
	backlogLookupRate = 300
	// profiledLookups is the number of lookups at full speed.
	profiledLookups = 100_000
)

// measureSerial profiles `signpost serve` on the production mix, and prints how much of its work is serial.
func (o *options) measureSerial(ctx context.Context) error {
	w, err := mix.Production(o.seed, o.size)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "signpost-serial-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	r := &run{options: o, name: "serial", workload: w, system: &system{dir: dir}, rnd: rand.New(rand.NewPCG(o.seed, 1))}
	defer r.stop()

	binary := filepath.Join(o.bin, "signpost")
	if err := r.system.startServe(ctx, binary, 1); err != nil {
		return err
	}
	r.checker = rig.NewChecker(w, r.system.find...)
	r.publishers, err = rig.StartPublishers(w, 0, nil)
	if err != nil {
		return err
	}
	p := profiler{admin: r.system.admins[0], dir: cmp.Or(o.profiles, dir)}
	fmt.Println("CPU:", rig.Processor())

	err = p.measure(ctx, "ingest", w.Entries(mix.Phase{To: len(w.Ads)}), func() error {
		if err := r.ingestWithLookups(ctx); err != nil {
			return err
		}
		// A store of this size would not yet compact its postings into pages during ingest, as a large one does.
		return r.system.compact(binary)
	})
	if err != nil {
		return err
	}
	return p.measure(ctx, "lookups", profiledLookups, func() error {
		r.checker.SendLookups(ctx, r.rnd, profiledLookups, 0, mix.Phase{To: len(w.Ads)})
		return r.checker.Tally().FirstWrong
	})
}

// ingestWithLookups is like ingestAll, and sends lookups in the meantime.
func (r *run) ingestWithLookups(ctx context.Context) error {
	ingest := func() error { return r.ingestAll(ctx) }
	return repeatDuring(ingest, func() error {
		r.checker.SendLookups(ctx, r.rnd, backlogLookupRate, time.Second/backlogLookupRate, mix.Phase{To: len(r.workload.Ads)})
		return nil
	})
}

// repeatDuring calls work, and meanwhile calls each of the steps in its own loop. A loop ends when its step fails.
func repeatDuring(work func() error, steps ...func() error) error {
	working, done := context.WithCancel(context.Background())
	var loops errgroup.Group
	for _, step := range steps {
		loops.Go(func() (err error) {
			for err == nil && working.Err() == nil {
				err = step()
			}
			return err
		})
	}
	err := work()
	done()
	return errors.Join(err, loops.Wait())
}

// profiler collects CPU, mutex and block profiles from an admin API.
type profiler struct {
	admin adminAPI
	dir   string
}

// measure collects consecutive profiles while work runs, and prints their evaluation. The work consists of the given number of
// entries or lookups.
func (p profiler) measure(ctx context.Context, phase string, operations int, work func() error) error {
	if err := os.MkdirAll(p.dir, 0o755); err != nil {
		return err
	}
	collect := func(kind string, files *[]string) func() error {
		return func() error {
			file := filepath.Join(p.dir, fmt.Sprintf("%s-%s-%d.pprof", phase, kind, len(*files)))
			*files = append(*files, file)
			return saveProfile(ctx, p.admin, kind+"?seconds=10", file)
		}
	}
	var files profileFiles
	err := repeatDuring(work, collect("profile", &files.cpu), collect("mutex", &files.mutex), collect("block", &files.block))
	if err != nil {
		return fmt.Errorf("%s: %w", phase, err)
	}
	return printSerialReport(ctx, phase, operations, files)
}
