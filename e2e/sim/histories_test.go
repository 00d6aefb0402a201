package sim

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	firstSeed     = flag.Uint64("seed", 1, "the first seed of the random and the combined histories")
	seedCount     = flag.Uint64("histories", 20, "the number of histories of each kind")
	stepCount     = flag.Int("steps", 30, "the number of steps of a random history")
	onlyServe     = flag.Bool("serve", false, "run signpost serve in every random history, not only for odd seeds")
	focusOn       = flag.String("focus", "", "a regular expression for the faults that are frequent in every history, such as fork|drain")
	minimizeFor   = flag.Duration("minimize", time.Minute, "the time to spend on minimizing each failed history")
	wantedLimit   = flag.String("limit", "", "a known limit that fails a random history, which is then minimized")
	scriptFiles   = flag.String("script", "testdata/*.txt", "the files that TestScripts runs")
	printLogs     = flag.Bool("logs", false, "print the steps and the logs of all daemons")
	saveTo        = flag.String("save", "", "a directory for the logs of failed histories")
	recoverWithin = flag.Duration("recover", 75*time.Minute, "the virtual time that a pool has to recover; the longest backoff is an hour")
	stallLimit    = flag.Duration("stall", 2*time.Minute, "the real time after which a stopped virtual clock ends the tests")
)

func TestRandomHistories(t *testing.T) {
	var focus *regexp.Regexp
	if *focusOn != "" {
		focus = regexp.MustCompile(*focusOn)
	}
	playSeeds(t, func(seed uint64) script {
		if *onlyServe || seed%2 == 1 {
			return generateServe(seed, focus)
		}
		return generate(seed, *stepCount, focus)
	})
}

func TestCombinedHistories(t *testing.T) { playSeeds(t, generateCombined) }

// playSeeds plays the history of each seed that the flags select, and minimizes those that fail.
func playSeeds(t *testing.T, historyOf func(seed uint64) script) {
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := historyOf(seed)
			w := s.play(t)
			for _, v := range w.violations {
				if v.known == "" || v.known == knownLimit(*wantedLimit) {
					w.saveLog(t)
					t.Fatalf("seed %d: %v\nSave this script in testdata, and run it with -run TestScripts -logs:\n%s",
						seed, v, s.minimize(t, v, *minimizeFor))
				}
				t.Logf("seed %d: %v", seed, v)
			}
		})
	}
}

// playFiles plays each script that matches a pattern, and passes its name and its violations to check.
func playFiles(t *testing.T, pattern string, check func(t *testing.T, name string, violations []violation)) {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no script matches %s: %v", pattern, err)
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".txt")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			s, err := parseScript(string(text))
			if err != nil {
				t.Fatal(err)
			}
			check(t, name, s.play(t).violations)
		})
	}
}

// TestScripts runs the regression scripts in testdata. Any violation fails the test, even one that a known limit explains.
func TestScripts(t *testing.T) {
	playFiles(t, *scriptFiles, func(t *testing.T, _ string, violations []violation) {
		for _, v := range violations {
			t.Error(v)
		}
	})
}

// TestLimits checks that each known limit can still be reproduced, so that a limit is removed from the list once its cause is fixed.
func TestLimits(t *testing.T) {
	playFiles(t, "testdata/limits/*.txt", func(t *testing.T, name string, violations []violation) {
		if !slices.ContainsFunc(violations, func(v violation) bool { return v.known == knownLimit(name) }) {
			t.Errorf("got %v, want the limit; if it is gone, remove it from limits_test.go and move its script to testdata", violations)
		}
	})
}

// saveLog writes the log to the directory given by the -save flag, if any, because a failure may not recur in another run.
func (w *world) saveLog(t *testing.T) {
	if *saveTo == "" {
		return
	}
	text := strings.NewReplacer(w.log.names...).Replace(w.log.String())
	if err := os.WriteFile(filepath.Join(*saveTo, fmt.Sprint(w.shape.seed, ".log")), []byte(text), 0o600); err != nil {
		t.Error(err)
	}
}
