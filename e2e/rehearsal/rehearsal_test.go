package main

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// steadySync returns the samples of a sync that ingests a million entries per CPU second, and answers lookups in a millisecond.
func steadySync(n int) []sample {
	latencies := slices.Repeat([]time.Duration{time.Millisecond}, 100)
	return slices.Repeat([]sample{{Phase: phaseSync, Elapsed: sampleEvery, CPU: time.Second, Ingested: 1e6, Lookups: latencies}}, n)
}

func TestReportShowsADegradation(t *testing.T) {
	samples := steadySync(20)
	samples[19].CPU = 3 * time.Second
	for _, n := range []int{11, 12} { // these are 1 % of a minute only if that minute has both
		samples[n].Lookups = slices.Concat(samples[n].Lookups, slices.Repeat([]time.Duration{70 * time.Millisecond}, 8))
	}
	text := report(&record{Entries: 20e6, samples: samples})
	for _, want := range []string{"| tenth 2 | 10s | 1.00 |", "| tenth 10 | 10s | 2.00 |", "| 70.0 |"} {
		if !strings.Contains(text, want) {
			t.Errorf("the report does not contain %q:\n%s", want, text)
		}
	}
	if err := xml.Unmarshal(plot(samples, rehearsalPanels, time.Minute), new(struct{})); err != nil {
		t.Errorf("the plot is not valid XML: %v", err)
	}
}

func TestRecordContinuesOnlyItsOwnRehearsal(t *testing.T) {
	dir := t.TempDir()
	first, err := openRecord(dir, 1e8)
	if err != nil {
		t.Fatal(err)
	}
	first.PhasesDone, first.Published = 2, 500
	if err := first.add(steadySync(1)[0]); err != nil {
		t.Fatal(err)
	}
	if second, err := openRecord(dir, 1e8); err != nil || !reflect.DeepEqual(first, second) {
		t.Errorf("got %+v and error %v, want %+v", second, err, first)
	}
	if _, err := openRecord(dir, 1e9); err == nil {
		t.Error("a rehearsal of another size was continued")
	}
	if err := os.Remove(filepath.Join(dir, stateFile)); err != nil {
		t.Fatal(err)
	}
	if _, err := openRecord(dir, 1e8); err == nil {
		t.Error("a directory with other files was accepted")
	}
}
