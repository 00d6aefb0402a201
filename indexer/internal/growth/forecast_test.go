package growth

import (
	"math"
	"testing"
	"time"
)

// TestForecast feeds one sample per second to a Forecast, and checks the predicted time until 1000 units of free space are used up.
func TestForecast(t *testing.T) {
	for _, tc := range []struct {
		name    string
		seconds int
		value   func(s float64) float64
		rate    float64
		want    time.Duration // 0 if there is no prediction
	}{
		{"one value", 0, func(float64) float64 { return 7 }, 0, 0},
		{"not growing", 60, func(float64) float64 { return 7 }, 0, 0},
		{"shrinking", 60, func(s float64) float64 { return 1000 - s }, -1, 0},
		{"steady, just begun", 3, func(s float64) float64 { return 10 * s }, 10, 0},
		{"steady", 6, func(s float64) float64 { return 10 * s }, 10, 100 * time.Second},
		{"steady for long", 600, func(s float64) float64 { return 10 * s }, 10, 100 * time.Second},
		{"slow, just begun", 60, func(s float64) float64 { return s / 100 }, 0.01, 0},
		{"slow for long", 600, func(s float64) float64 { return s / 100 }, 0.01, 100_000 * time.Second},
		{"so slow that it takes years", 600, func(s float64) float64 { return s * 1e-5 }, 1e-5, 0},
		{"up and down by compactions", 600, func(s float64) float64 { return 10*s + 50*math.Sin(s) }, 10, 100 * time.Second},
		{"stopped half a day ago", 43200, func(s float64) float64 { return min(s, 60) }, 0, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var f Forecast
			begin := time.Unix(1e9, 0)
			for s := range tc.seconds + 1 {
				at := begin.Add(time.Duration(s) * time.Second)
				f.Add(at, tc.value(float64(s)))
				f.Add(at, 1e9) // no time has passed, so this sample is ignored
			}
			if rate := f.Rate(); math.Abs(rate-tc.rate) > 0.1*math.Abs(tc.rate)+1e-6 {
				t.Errorf("rate %v, want %v", rate, tc.rate)
			}
			left, ok := f.Until(1000)
			if ok != (tc.want > 0) || (left-tc.want).Abs() > tc.want/10 {
				t.Errorf("%v left (foreseen: %v), want %v", left, ok, tc.want)
			}
			if left, ok := f.Until(0); left != 0 || !ok {
				t.Errorf("without room %v left (foreseen: %v)", left, ok)
			}
		})
	}
}

// TestForecastFollowsAChange checks that one minute after the growth rate changes, the estimate has reached about two thirds of the new
// rate.
func TestForecastFollowsAChange(t *testing.T) {
	var f Forecast
	begin, value := time.Unix(1e9, 0), 0.0
	for s := range 360 {
		if s > 300 {
			value += 100
		}
		f.Add(begin.Add(time.Duration(s)*time.Second), value)
	}
	if r := f.Rate(); r < 60 || r > 70 {
		t.Errorf("rate %v a minute after growth began, want some 63", r)
	}
}

// TestFullInFollowsTheLastHour checks that a short pause or burst barely changes the predicted time until a disk is full, unless
// the burst would fill it within minutes.
func TestFullInFollowsTheLastHour(t *testing.T) {
	var f Forecast
	at, value := time.Unix(1e9, 0), 0.0
	grow := func(d time.Duration, rate float64) {
		for range int(d.Seconds()) {
			at, value = at.Add(time.Second), value+rate
			f.Add(at, value)
		}
	}
	const day = 86400.0
	grow(2*time.Hour, 1)
	for _, tc := range []struct {
		name string
		rate float64 // the rate during the next two minutes
	}{{"nothing comes", 0}, {"twice as much comes", 2}} {
		grow(2*time.Minute, tc.rate)
		if left, ok := f.Until(day); !ok || left < 21*time.Hour || left > 27*time.Hour {
			t.Errorf("%s for two minutes: full in %v (foreseen: %v), want about a day", tc.name, left, ok)
		}
	}
	grow(2*time.Minute, 1000)
	if left, ok := f.Until(day); !ok || left >= 2*time.Minute {
		t.Errorf("full in %v (foreseen: %v), want less than two minutes", left, ok)
	}
}
