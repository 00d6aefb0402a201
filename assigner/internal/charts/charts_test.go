package charts

import (
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// known returns the values of a chart, newest first. It skips the intervals that have no value.
func known(d *Day, name string) (values []float64) {
	all := d.Of(name).Values
	for i := len(all) - 1; i >= 0; i-- {
		if !math.IsNaN(all[i]) {
			values = append(values, all[i])
		}
	}
	return values
}

// TestChartsSurviveRestart checks that charts are restored from their file next to the intents file.
func TestChartsSurviveRestart(t *testing.T) {
	intents := filepath.Join(t.TempDir(), "intents")
	open := func() *Day { return Open(intents, slog.New(slog.DiscardHandler)) }
	d := open()
	for now := time.Now().Add(-23 * time.Hour); now.Before(time.Now()); now = now.Add(8 * sampleEvery) {
		d.Add(now, map[string]float64{"a": 1234, "down": -1})
	}
	d.write()
	d = open()
	if got := known(d, "a"); len(got) < 80 || got[3] != 1234 {
		t.Errorf("%d values: %v", len(got), got)
	}
	if got := known(d, "down"); len(got) != 0 {
		t.Errorf("of an indexer that was never read there is %v", got)
	}
	d.Add(time.Now().Add(25*time.Hour), map[string]float64{"a": 7})
	if got := known(d, "a"); len(got) != 1 || got[0] != 7 {
		t.Errorf("after a day without an assigner: %v", got)
	}
	if d.Charts["down"] != nil {
		t.Error("an indexer that left is still known")
	}
}

// TestChartsStartEmptyIfFileIsDamaged checks that the charts start empty if their file is damaged or from an older release.
func TestChartsStartEmptyIfFileIsDamaged(t *testing.T) {
	intents := filepath.Join(t.TempDir(), "intents")
	for _, content := range []string{"", "{", "null", `{"Slot":1960000,"Members":{"a":{"Ingest":[1]}}}`, `{"Every":60000000000,"Count":1,"Next":"9999-01-01T00:00:00Z","Charts":{"a":[1]}}`,
		`{"Every":60000000000,"Count":-7,"Next":"` + time.Now().Format(time.RFC3339) + `","Charts":{"a":null}}`, `{"Charts":{"a":["x"]}}`} {
		if err := os.WriteFile(intents+suffix, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		d := Open(intents, slog.New(slog.DiscardHandler))
		d.Add(time.Now(), map[string]float64{"a": 3})
		if got := known(d, "a"); len(got) != 1 || got[0] != 3 {
			t.Errorf("%q: %v", content, got)
		}
		d.write()
		if got := known(Open(intents, slog.New(slog.DiscardHandler)), "a"); len(got) != 1 {
			t.Errorf("%q: the file has %v", content, got)
		}
	}
}

// TestChartFitsItsData checks that a chart's time axis covers only the period that has samples, up to a day. Each point must show the
// largest known value in its interval.
func TestChartFitsItsData(t *testing.T) {
	d := Open("", slog.New(slog.DiscardHandler))
	begin, minute := time.Now().Truncate(time.Minute), 0
	add := func(until int, value func(minute int) float64) {
		for ; minute < until; minute++ {
			d.Add(begin.Add(time.Duration(minute)*time.Minute), map[string]float64{"a": value(minute), "nan": math.NaN()})
		}
	}
	add(17, func(minute int) float64 { return float64(minute) })
	if c, got := d.Of("a"), known(d, "a"); c.Over != 17*time.Minute || len(c.Values) != 17 || len(got) != 17 || got[0] != 16 || got[16] != 0 {
		t.Errorf("after 17 minutes: %v of %d values, %v", c.Over, len(c.Values), got)
	}
	add(20, func(int) float64 { return -1 })
	add(100, func(minute int) float64 { return float64(minute) })
	if c, got := d.Of("a"), known(d, "a"); c.Over != 100*time.Minute || len(got) != 49 || got[0] != 99 || got[40] != 16 || got[48] != 1 {
		t.Errorf("after 100 minutes: %v, %v", c.Over, got)
	}
	add(3*24*60, func(minute int) float64 { return float64(minute % 16) })
	if c, got := d.Of("a"), known(d, "a"); c.Over != day || len(got) != maxPoints || got[1] != 15 {
		t.Errorf("after days: %v, %v", c.Over, got)
	}
	if got := known(d, "nan"); len(got) != 0 {
		t.Errorf("what is no number is %v", got)
	}
}
