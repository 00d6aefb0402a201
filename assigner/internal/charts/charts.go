// Package charts stores the time series for the charts on the pool page. The assigner takes a sample every minute, and
// keeps up to a day of history across restarts.
package charts

import (
	"context"
	"encoding/json"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/features/poolpage"
)

const (
	// maxPoints is the maximum number of points in a chart. Each point initially covers one minute. Whenever the chart
	// is full, that interval doubles, until the chart spans a day.
	maxPoints   = 90
	sampleEvery = time.Minute
	day         = 24 * time.Hour
	writeEvery  = 15 // number of samples between writes of the file
	// suffix is appended to the path of the intents file to give the path of the charts file.
	suffix = ".charts"
)

// Day holds a day of charts in memory, and saves them to a file every 15 minutes and at shutdown. If the file is
// missing or damaged, the charts start empty. It is safe for concurrent use.
type Day struct {
	file string // empty if the charts are not saved
	log  *slog.Logger

	mu sync.Mutex
	saved
}

// saved is the JSON content of the file.
type saved struct {
	Every time.Duration // interval that each point covers
	Next  time.Time     // end of the newest point's interval
	Count int           // number of points
	// Charts holds the maximum sample of each interval, oldest first. A negative value means unknown.
	Charts map[string][]float32
}

// Open loads the charts from their file, if it exists. The file's path is intentsFile followed by ".charts".
func Open(intentsFile string, log *slog.Logger) *Day {
	d := &Day{log: log}
	if intentsFile != "" {
		d.file = intentsFile + suffix
		var kept saved
		if err := durable.ReadJSON(d.file, &kept); err != nil {
			log.Warn("cannot read the charts of the pool page; starting with empty charts", "file", d.file, "err", err)
		} else if kept.Every >= sampleEvery && kept.Count <= maxPoints && time.Until(kept.Next) <= kept.Every {
			d.saved = kept
			d.extendTo(time.Now())
		}
	}
	return d
}

// Run takes samples until ctx is canceled.
func (d *Day) Run(ctx context.Context, samples func() map[string]float64) error {
	tick := time.Tick(sampleEvery)
	for n := 1; ; n++ {
		select {
		case <-ctx.Done():
			d.write()
			return nil
		case now := <-tick:
			d.Add(now, samples())
		}
		if n%writeEvery == 0 {
			d.write()
		}
	}
}

// Add records one sample per chart, and deletes the charts that are not in samples. A negative sample means unknown.
func (d *Day) Add(now time.Time, samples map[string]float64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.extendTo(now)
	charts := make(map[string][]float32, len(samples))
	for name, value := range samples {
		c := d.Charts[name]
		if len(c) == 0 {
			c = []float32{-1}
		}
		if value <= math.MaxFloat32 { // the comparison also excludes NaN
			c[len(c)-1] = max(c[len(c)-1], float32(value))
		}
		charts[name] = c
	}
	d.Charts = charts
}

// extendTo extends the charts with empty points until the newest point covers the given time.
func (d *Day) extendTo(now time.Time) {
	if now.Sub(d.Next) > day {
		d.saved = saved{Every: sampleEvery, Next: now.Truncate(sampleEvery)}
	}
	for ; !now.Before(d.Next); d.Next = d.Next.Add(d.Every) {
		double := d.Count == maxPoints && maxPoints*d.Every < day
		if double {
			d.Every, d.Count = 2*d.Every, maxPoints/2
		}
		d.Count = min(d.Count+1, maxPoints)
		for name, c := range d.Charts {
			if double {
				c = halved(c)
			}
			c = append(c, -1)
			d.Charts[name] = c[max(len(c)-maxPoints, 0):]
		}
	}
}

// halved replaces each pair of points with their maximum.
func halved(c []float32) (half []float32) {
	if len(c)%2 == 1 {
		c = append([]float32{-1}, c...)
	}
	for i := 0; i < len(c); i += 2 {
		half = append(half, max(c[i], c[i+1]))
	}
	return half
}

// Of returns the named chart.
func (d *Day) Of(name string) poolpage.Chart {
	d.mu.Lock()
	defer d.mu.Unlock()
	known, values := d.Charts[name], make([]float64, max(d.Count, 5))
	for i := range values {
		values[i] = math.NaN()
		if at := len(known) - len(values) + i; at >= 0 && known[at] >= 0 {
			values[i] = float64(known[at])
		}
	}
	return poolpage.Chart{Over: time.Duration(len(values)) * d.Every, Values: values}
}

func (d *Day) write() {
	if d.file == "" {
		return
	}
	d.mu.Lock()
	b, err := json.Marshal(d.saved)
	d.mu.Unlock()
	if err == nil {
		err = durable.Replace(d.file, b, 0o600)
	}
	if err != nil {
		d.log.Warn("charts of the pool page cannot be written; a restart would lose them", "err", err)
	}
}
