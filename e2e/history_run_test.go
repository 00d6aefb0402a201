package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// trial stands for the test of one run of a history: what fails ends the run, not the
// test, so that a shorter history can be tried.
type trial struct {
	testing.TB // of the test, for what is not below
	ctx        context.Context
	mu         sync.Mutex
	errs       []error
	cleanups   []func()
}

func (r *trial) Helper()                  {}
func (r *trial) Context() context.Context { return r.ctx }
func (r *trial) FailNow()                 { runtime.Goexit() }
func (r *trial) Fatal(args ...any)        { r.Error(args...); runtime.Goexit() }
func (r *trial) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}
func (r *trial) Errorf(format string, args ...any) { r.Error(fmt.Sprintf(format, args...)) }

func (r *trial) Error(args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.errs = append(r.errs, errors.New(strings.TrimSpace(fmt.Sprintln(args...))))
}

func (r *trial) Failed() bool { return r.err() != nil }

func (r *trial) err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return errors.Join(r.errs...)
}

func (r *trial) Cleanup(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cleanups = append(r.cleanups, f)
}

// in runs f to its end, or until it fails.
func (r *trial) in(f func()) {
	var wg sync.WaitGroup
	wg.Go(f)
	wg.Wait()
}

// outcome is how a run of a history ended.
type outcome struct {
	steps int // that were done
	err   error
	dir   string // of data and logs, if they were kept
}

// run does all steps of a history in a pool of its own, until one fails. If told, it
// says how each went, and keeps data and logs of a failure.
func (h history) run(t *testing.T, tell, keep bool) (out outcome) {
	pool, err := h.shape()
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "signpost-history-")
	if err != nil {
		t.Fatal(err)
	}
	r := &trial{TB: t, ctx: t.Context()}
	r.in(func() {
		w := newWorld(r, dir, pool)
		w.separateProviders = slices.ContainsFunc(h, func(s step) bool { return strings.HasPrefix(string(s), "add-reference") })
		defer r.Cleanup(w.stopIndexers) // registered last, so that it runs first
		for n, s := range h {
			out.steps++
			before := time.Now()
			done := w.do(s)
			w.check()
			if tell && testing.Verbose() {
				t.Logf("%3d %-24s %6s %s", n+1, s, time.Since(before).Round(10*time.Millisecond), done)
			}
			if r.Failed() {
				return
			}
		}
	})
	out.err = r.err() // what fails from here on may be because the rest was left undone
	for _, f := range slices.Backward(r.cleanups) {
		r.in(f)
	}
	if out.err == nil {
		out.err = r.err()
	}
	if out.err != nil && keep {
		out.dir = dir
	} else if err := os.RemoveAll(dir); err != nil {
		t.Error(err)
	}
	return out
}

// shorten leaves out steps, first many at once, as long as the history still fails, and
// until the time is over. It returns what is left, and how that failed.
func (h history) shorten(t *testing.T, until time.Time) (short history, err error) {
	for size := len(h) / 2; size > 0; size /= 2 {
		for from := 0; from < len(h); {
			if time.Now().After(until) {
				return h, err
			}
			to := min(from+size, len(h))
			without := slices.Concat(h[:from], h[to:])
			if out := without.run(t, false, false); out.err != nil {
				h, err = without[:min(out.steps, len(without))], out.err
			} else {
				from = to
			}
		}
	}
	return h, err
}
