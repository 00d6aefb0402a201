package sim

import (
	"slices"
	"testing"
	"time"
)

// Each case invents a wrong answer after some steps, and checks what the model makes of it.
func TestOracleExcusesOnlyWhatAFaultExplains(t *testing.T) {
	const (
		one   = "pool indexers=1 replicas=1 frontends=1; publish p1 3; wait 5s; "
		two   = "pool indexers=2 replicas=2 frontends=1; publish p1 3; wait 5s; "
		zones = "pool indexers=2 replicas=2 frontends=2 zones=2; publish p1 3; wait 5s; "
		split = zones + "isolate z1; wait 5s; publish p1 1; wait 30s; "
	)
	for _, tc := range []struct {
		name, script, frontend, record string
		answer                         outcome
		want                           knownLimit
	}{
		{"destroyed record", one + "die p1; wipe i1", "f1", "p1/1", notFound, allLost},
		{"destroyed record that is back", one + "wipe i1; settle; wait 40s", "f1", "p1/1", notFound, ""},
		{"record that the destroyed disk never had", one + "crash i1; at a1 add i2; wipe i2", "f1", "p1/1", notFound, ""},
		{"new record beyond a partition", split, "f2", "p1/4", notFound, cutOff},
		{"new record on the same side", split, "f1", "p1/4", notFound, ""},
		{"old record during a partition", split, "f2", "p1/1", notFound, ""},
		{"new record after a partition", split + "heal; wait 6s", "f2", "p1/4", notFound, ""},
		{"record whose replicas have crashed", two + "crash i1; crash i2; wait 10s", "f1", "p1/1", notFound, ""},
		{"clone without the record", two + "withdraw p1 0; wait 70s; at a1 clone i3 i1", "f1", "p1/3", found, ""},
		{"fork that all have followed", two + "fork p1 1; withdraw p1 1; wait 70s; die p1", "f1", "p1/2", found, ""},
		{"stale replica beside a current one", two + "disk i1 read-only; withdraw p1 0; wait 100s", "f1", "p1/3", found, ""},
		{"skip of another advertisement", two + "publish p1 1; lose-entries p1 0; wait 5s; skip p1; die p1; crash i1", "f1", "p1/1", notFound, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			s, err := parseScript(tc.script)
			if err != nil {
				t.Fatal(err)
			}
			simulate(t, s.shape, func(w *world) {
				for _, step := range s.steps {
					w.do(step)
				}
				w.mu.Lock()
				defer w.mu.Unlock()
				f := w.existing(tc.frontend)
				r := w.records[slices.IndexFunc(w.records, func(r *record) bool { return r.name == tc.record })]
				w.reviewExcuses(f, r, time.Now(), tc.answer)
				v := violation{property: indexedIsFound, record: r, machine: f, sent: time.Now()}
				missed := r.added
				if tc.answer == found {
					v.property, missed = removedIsGone, r.removal
				}
				w.must(expect(missed.reportedBefore(v.sent), "the pool has not reported the advertisement"))
				if got := w.explain(v); got != tc.want {
					w.t.Errorf("got the excuse %q, want %q", got, tc.want)
				}
			})
		})
	}
}

func TestSkippedProbesAreCounted(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		w.do("publish p1 1; probe i1; crash i2; probe i1")
		w.must(expect(w.probes[probeRan] == 1 && w.probes[probeDuringFault] == 1, "got %v, want one probe run and one skipped", w.probes))
	})
}

func TestTallyRejectsARunThatChecksTooLittle(t *testing.T) {
	unchecked := &world{probes: map[probeResult]int{probeAfterWarning: 1}, excuses: map[excuse]bool{{limit: cutOff}: true}}
	for affected, want := range map[int]int{1: 0, 20: 2} {
		counts := newTally()
		for range affected {
			counts.add(unchecked, false)
		}
		for range 20 - affected {
			counts.add(new(world), false)
		}
		if got := counts.exceeded(overlappingBounds); len(got) != want {
			t.Errorf("%v: got %q, want %d problems", counts, got, want)
		}
	}
}
