package sim

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/health"
)

var (
	firstSeed     = flag.Uint64("seed", 1, "the first seed of the histories")
	seedCount     = flag.Uint64("histories", 0, "the number of histories of each kind, or 0 for the default of that kind")
	stepCount     = flag.Int("steps", 30, "the number of steps of a random history")
	onlyServe     = flag.Bool("serve", false, "run signpost serve in every history")
	omitForks     = flag.Bool("no-forks", false, "omit the forks from life histories, to tell whether they cause a failure")
	focusOn       = flag.String("focus", "", "a regular expression for the faults that are frequent in every history, such as fork|drain")
	minimizeFor   = flag.Duration("minimize", time.Minute, "the time to spend on minimizing each failed history")
	wantedLimit   = flag.String("limit", "", "a known limit that fails a history, which is then minimized")
	scriptFiles   = flag.String("script", "testdata/*.txt", "the files that TestScripts runs")
	printLogs     = flag.Bool("logs", false, "print the steps and the logs of all daemons")
	debugLogs     = flag.Bool("debug", false, "include debug messages in the logs")
	saveTo        = flag.String("save", "", "a directory for the logs of failed histories")
	recoverWithin = flag.Duration("recover", 75*time.Minute, "the virtual time that a pool has to recover; the longest backoff is an hour")
	stallLimit    = flag.Duration("stall", 2*time.Minute, "the real time after which a stopped virtual clock ends the tests")
)

// These are the numbers of histories in make simulator-long. A life history is several times as expensive as the others.
const (
	defaultHistories     = 10
	defaultLifeHistories = 2
)

// These bounds are slightly above the shares in the summary of make histories.
var (
	singleFaultBounds = bounds{
		skipped:  map[probeResult]float64{probeUnreplicated: 0.025},
		excused:  map[knownLimit]float64{cutOff: 0.025, allLost: 0.005},
		remedied: map[health.Code]float64{health.PoolNodeSilent: 0.002}, // see mayNeedOperator
	}
	overlappingBounds = bounds{
		skipped: map[probeResult]float64{probeUnreplicated: 0.2, probeDuringFault: 0.18, probeAfterWarning: 0.22},
		excused: map[knownLimit]float64{
			cutOff: 0.02, allDown: 0.01, allLost: 0.04, unheardFrontend: 0.002, unnoticedDamage: 0.002,
		},
		remedied: map[health.Code]float64{health.PoolNodeSilent: 0.03, health.StoreRestored: 0.005, health.StoreDamaged: 0.015},
	}
)

// TestSingleFaultHistories checks that all properties hold without an operator, if there is one fault or planned operation at a time.
func TestSingleFaultHistories(t *testing.T) {
	playSeeds(t, defaultHistories, singleFaultBounds, singleFaultHistory)
}

func singleFaultHistory(seed uint64, focus *regexp.Regexp) script {
	return generateSingleFaults(seed, *onlyServe || seed%4 != 0, focus).withVariedContexts()
}

// TestOverlappingHistories checks that overlapping faults cause no loss, no wrong answer outside the known limits, and no outage that
// health's command does not end.
func TestOverlappingHistories(t *testing.T) {
	playSeeds(t, defaultHistories, overlappingBounds, overlappingHistory)
}

func overlappingHistory(seed uint64, focus *regexp.Regexp) script {
	serve := *onlyServe || slices.Contains([]uint64{2, 3, 6}, seed%8)
	if seed%2 == 1 {
		return generateCombined(seed, serve).withVariedContexts()
	}
	return generate(seed, serve, *stepCount, focus).withVariedContexts()
}

// historyKind returns the history of a seed. If focus is not nil, the events whose text it matches are frequent.
type historyKind func(seed uint64, focus *regexp.Regexp) script

// playSeeds plays the history of each seed that the flags select, and minimizes those that fail. It then logs a summary, and checks it
// against the bounds.
func playSeeds(t *testing.T, defaultCount uint64, b bounds, historyOf historyKind) {
	var focus *regexp.Regexp
	if *focusOn != "" {
		focus = regexp.MustCompile(*focusOn)
	}
	counts := newTally()
	t.Cleanup(func() {
		t.Log("summary:", counts)
		if focus == nil { // a focus changes the shares
			for _, problem := range counts.exceeded(b) {
				t.Error(problem)
			}
		}
	})
	for seed := *firstSeed; seed < *firstSeed+cmp.Or(*seedCount, defaultCount); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := historyOf(seed, focus)
			w := s.play(t)
			defer func() { counts.add(w, t.Failed()) }()
			for _, v := range w.violations {
				if b.excused[v.known] == 0 || v.known == knownLimit(*wantedLimit) {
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
			w := s.play(t)
			if len(w.probes) > 0 {
				t.Log("probes:", w.probes)
			}
			if len(w.remedies) > 0 {
				t.Log("remedies:", w.remedies)
			}
			check(t, name, w.violations)
			if t.Failed() {
				w.saveLog(t)
			}
		})
	}
}

// TestScripts runs the regression scripts in testdata. Any violation fails the test, even one that a known limit explains.
func TestScripts(t *testing.T) {
	playFiles(t, *scriptFiles, wantNoViolations)
}

// TestBasicScripts is like TestScripts, but runs the scripts of make test, which cover the most common faults and operations.
func TestBasicScripts(t *testing.T) {
	playFiles(t, "testdata/basic/*.txt", wantNoViolations)
}

func wantNoViolations(t *testing.T, _ string, violations []violation) {
	for _, v := range violations {
		t.Error(v)
	}
}

// TestLimits checks that each known limit can still be reproduced, so that a limit is removed from the list once its cause is fixed.
// The name of a script, up to its first dot, is that of its limit.
func TestLimits(t *testing.T) {
	playFiles(t, "testdata/limits/*.txt", func(t *testing.T, name string, violations []violation) {
		limit, _, _ := strings.Cut(name, ".")
		if i := slices.IndexFunc(violations, func(v violation) bool { return v.known == "" }); i >= 0 {
			t.Error(violations[i])
		}
		if !slices.ContainsFunc(violations, func(v violation) bool { return v.known == knownLimit(limit) }) {
			t.Errorf("got %v, want the limit; if it is gone, remove it and move its script to testdata", violations)
		}
	})
}

// saveLog writes the log to the directory given by the -save flag, if any, because a failure may not recur in another run.
func (w *world) saveLog(t *testing.T) {
	if *saveTo == "" {
		return
	}
	text := strings.NewReplacer(w.log.names...).Replace(w.log.String())
	if err := os.WriteFile(filepath.Join(*saveTo, strings.ReplaceAll(t.Name(), "/", "-")+".log"), []byte(text), 0o600); err != nil {
		t.Error(err)
	}
}
