package deny

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/api/find"
)

// journal is a log destination that the test can read concurrently.
type journal struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (j *journal) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(p)
}

// take returns what was logged since the previous call.
func (j *journal) take() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.text.String()
	j.text.Reset()
	return s
}

// bench is a test fixture for a List that runs in a synctest bubble. The list's file is a real file, but its modification times come from
// the bubble's clock.
type bench struct {
	t    *testing.T
	list *List
	log  *journal
	file string
}

func (b *bench) write(lines ...string) {
	b.t.Helper()
	next := b.file + ".new"
	err := os.WriteFile(next, []byte(strings.Join(lines, "\n")), 0o600)
	if err = errors.Join(err, os.Chtimes(next, time.Now(), time.Now()), os.Rename(next, b.file)); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) denies(text string) bool {
	return b.list.now.Load().matchKey(mhOf(text)) != nil
}

// watched opens a list with the given lines, and watches its file while do runs.
func watched(t *testing.T, lines []string, do func(b *bench)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &bench{t: t, log: &journal{}, file: filepath.Join(t.TempDir(), "deny.txt")}
		b.write(lines...)
		list, err := Open(Config{File: b.file, Logger: slog.New(slog.NewTextHandler(b.log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		b.list = list
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- list.Run(ctx) }()
		do(b)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// within advances the clock by five seconds, the longest time that a change of the file may need to take effect.
func within() { pass(5 * time.Second) }

// pass advances the bubble's clock by d, and waits for the work that becomes due.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// TestWatchAppliesChangeWithinFiveSeconds checks that a change takes effect within five seconds, whether the file is replaced or
// overwritten in place. The log must show the old and new numbers of entries. Merely touching the file must log nothing.
func TestWatchAppliesChangeWithinFiveSeconds(t *testing.T) {
	watched(t, []string{multihashLine("a", "one"), providerLine("P", "")}, func(b *bench) {
		log := b.log.take()
		for _, part := range []string{`msg="denylist loaded"`, "file=" + b.file, "sha256=", "entries.multihash=1 entries.provider=1", "before=0"} {
			if !strings.Contains(log, part) {
				t.Errorf("at start: log lacks %s: %s", part, log)
			}
		}
		within()
		b.write(multihashLine("a", "two"), multihashLine("b", ""), doubleLine("c", ""))
		within()
		if !b.denies("a") || !b.denies("b") || !b.denies("c") {
			t.Error("the new list is not in force")
		}
		log = b.log.take()
		if !strings.Contains(log, "entries.multihash=2 entries.double-hash=1 before.multihash=1 before.provider=1") {
			t.Errorf("log: %s", log)
		}
		// Overwrite the file in place, without changing its size.
		if err := os.WriteFile(b.file, []byte(multihashLine("z", "two")+"\n"+multihashLine("b", "")+"\n"+doubleLine("c", "")), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(b.file, time.Now(), time.Now()); err != nil {
			t.Fatal(err)
		}
		within()
		if b.denies("a") || !b.denies("z") {
			t.Error("a change in place is not in force")
		}
		b.log.take()
		if err := os.Chtimes(b.file, time.Now(), time.Now()); err != nil {
			t.Fatal(err)
		}
		within()
		if log := b.log.take(); log != "" {
			t.Errorf("nothing changed, and the log says %s", log)
		}
		b.write("# confirm 0 entries")
		within()
		if b.denies("b") || b.list.now.Load().len() != 0 {
			t.Error("an empty list denies something")
		}
	})
}

// TestWatchKeepsListIfFileIsInvalid checks that the previous list stays in effect if the file is invalid or missing. The error is logged
// once with its line and a remedy, and the metrics show it until the file is fixed.
func TestWatchKeepsListIfFileIsInvalid(t *testing.T) {
	watched(t, []string{multihashLine("a", "")}, func(b *bench) {
		reg := prometheus.NewRegistry()
		reg.MustRegister(b.list)
		within()
		b.log.take()
		for n, breakIt := range []func(){
			func() { b.write(multihashLine("b", ""), "multihash oops") },
			func() { b.write(providerLine("P", strings.Repeat("x", maxEntry))) },
			func() { b.write(strings.Repeat("\x00", 4000)) },
			func() {
				if err := os.Remove(b.file); err != nil {
					t.Fatal(err)
				}
			},
		} {
			breakIt()
			pass(time.Minute)
			if !b.denies("a") || b.denies("b") {
				t.Errorf("%d: the list before is not in force", n)
			}
			log := b.log.take()
			if strings.Count(log, "level=ERROR") != 1 || !strings.Contains(log, b.file) || !strings.Contains(log, ";") || !strings.Contains(log, "remains in effect") {
				t.Errorf("%d: log: %s", n, log)
			}
			if n == 0 && !strings.Contains(log, b.file+":2: ") {
				t.Errorf("%d: log: %s", n, log)
			}
			if stale, failures := testutil.ToFloat64(b.list.metrics.stale), testutil.ToFloat64(b.list.metrics.failures); stale != 1 || failures != float64(n+1) {
				t.Errorf("%d: stale %v, failures %v", n, stale, failures)
			}
			b.write(multihashLine("a", ""))
			within()
			if log := b.log.take(); strings.Count(log, "\n") != 1 || !strings.Contains(log, "matches the list in effect") {
				t.Errorf("%d: mended: %s", n, log)
			}
			if testutil.ToFloat64(b.list.metrics.stale) != 0 {
				t.Errorf("%d: still stale", n)
			}
		}
		if n, err := testutil.GatherAndCount(reg, "signpost_denylist_entries"); err != nil || n != int(kinds) {
			t.Errorf("%d series of entries, %v", n, err)
		}
	})
}

// TestWatchSkipsHalfWrittenFile checks that a file is not loaded while it is still changing.
func TestWatchSkipsHalfWrittenFile(t *testing.T) {
	watched(t, []string{multihashLine("a", "")}, func(b *bench) {
		within()
		b.log.take()
		for n := range 20 {
			b.write(multihashLine("b", ""), strings.Repeat("x", n+1))
			pass(700 * time.Millisecond)
		}
		if log := b.log.take(); log != "" || !b.denies("a") || b.denies("b") {
			t.Errorf("log: %s", log)
		}
		b.write(multihashLine("b", ""))
		within()
		if b.denies("a") || !b.denies("b") {
			t.Error("the whole list is not in force")
		}
	})
}

// TestWatchWarnsAboutConstantlyChangingFile checks that a file that keeps changing causes one warning, and is loaded once it stops
// changing.
func TestWatchWarnsAboutConstantlyChangingFile(t *testing.T) {
	watched(t, []string{multihashLine("a", "")}, func(b *bench) {
		within()
		b.log.take()
		for n := range 200 {
			b.write(multihashLine("b", ""), "# "+fmt.Sprint(n))
			pass(pollInterval)
		}
		if log := b.log.take(); strings.Count(log, "\n") != 1 || !strings.Contains(log, "the file changed between each of 60 consecutive checks; leave") || !b.denies("a") {
			t.Errorf("log: %s", log)
		}
		if stale := testutil.ToFloat64(b.list.metrics.stale); stale != 1 {
			t.Errorf("stale %v", stale)
		}
		within()
		if stale := testutil.ToFloat64(b.list.metrics.stale); stale != 0 || !b.denies("b") || b.denies("a") {
			t.Errorf("stale %v, and the list is not in force", stale)
		}
	})
}

// TestReloadIsImmediate checks that Reload takes effect immediately. Its error goes to the caller, and the watcher does not report it
// again.
func TestReloadIsImmediate(t *testing.T) {
	watched(t, nil, func(b *bench) {
		b.write(multihashLine("b", ""))
		if err := b.list.Reload(); err != nil || !b.denies("b") {
			t.Errorf("%v", err)
		}
		b.write("oops")
		if err := b.list.Reload(); err == nil || !strings.Contains(err.Error(), b.file+":1: ") || !b.denies("b") {
			t.Errorf("%v", err)
		}
		b.log.take()
		pass(time.Minute)
		if log := b.log.take(); log != "" {
			t.Errorf("log: %s", log)
		}
	})
}

// TestWatchNoticesChangeWithinClockTick changes the file twice within one tick of the file system's clock. The second change must be
// noticed, although size and modification time are the same.
func TestWatchNoticesChangeWithinClockTick(t *testing.T) {
	watched(t, nil, func(b *bench) {
		at := time.Now()
		change := func(text string) {
			if err := os.WriteFile(b.file, []byte(multihashLine(text, "")), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.Chtimes(b.file, at, at); err != nil {
				t.Fatal(err)
			}
		}
		change("a")
		if err := b.list.Reload(); err != nil {
			t.Fatal(err)
		}
		change("b")
		within()
		if b.denies("a") || !b.denies("b") {
			t.Error("the second change was missed")
		}
	})
}

// TestClientsCannotFillTheLog checks that at most ten denied lookups per minute are logged, while the metrics count all of them. The
// log must not reveal the key behind a double hash.
func TestClientsCannotFillTheLog(t *testing.T) {
	watched(t, []string{multihashLine("a", "one"), doubleLine("b", "two"), providerLine("P", "three")}, func(b *bench) {
		b.log.take()
		x := &index{results: map[string][]find.ProviderResult{string(mhOf("c")): {result("P", "1"), result("P", "2")}}}
		f := b.list.Finder(x, true)
		for n := range 1000 {
			for range f.Find(t.Context(), mhOf([]string{"a", "b", "c"}[n%3])) {
			}
		}
		log := b.log.take()
		if strings.Count(log, "\n") != 10 || strings.Contains(log, mhOf("b").B58String()) {
			t.Errorf("log: %s", log)
		}
		for _, part := range []string{
			"kind=multihash denied=" + mhOf("a").B58String() + " reason=one",
			fmt.Sprintf("kind=double-hash denied=%x reason=two", []byte(saltedOf(mhOf("b")))[2:]),
			"kind=provider denied=" + peerOf("P").String() + " reason=three",
		} {
			if !strings.Contains(log, part) {
				t.Errorf("log lacks %s: %s", part, log)
			}
		}
		pass(time.Minute)
		for range f.Find(t.Context(), mhOf("a")) {
		}
		if log := b.log.take(); strings.Count(log, "\n") != 1 {
			t.Errorf("a minute later: %s", log)
		}
		if denied, left := testutil.ToFloat64(b.list.metrics.denied.WithLabelValues("provider")), testutil.ToFloat64(b.list.metrics.leftOut.WithLabelValues("provider")); denied != 333 || left != 666 {
			t.Errorf("%v denied, %v results left out", denied, left)
		}
	})
}

// TestWatchSwapsListAtomically checks that each concurrent lookup sees either the old or the new list.
func TestWatchSwapsListAtomically(t *testing.T) {
	l := listOf(t, multihashLine("a", ""))
	x := &index{results: map[string][]find.ProviderResult{}}
	stop := make(chan struct{})
	var g sync.WaitGroup
	for range 4 {
		g.Go(func() {
			f := l.Finder(&index{results: x.results}, false)
			for {
				select {
				case <-stop:
					return
				default:
				}
				for _, err := range f.Find(t.Context(), mhOf("a")) {
					if denied := (*find.DeniedError)(nil); err != nil && !errors.As(err, &denied) {
						t.Error(err)
					}
				}
			}
		})
	}
	for n := range 50 {
		line := multihashLine([]string{"a", "b"}[n%2], "")
		if err := os.WriteFile(l.file, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := l.Reload(); err != nil && !errors.Is(err, errChanging) {
			t.Fatal(err)
		}
	}
	close(stop)
	g.Wait()
}
