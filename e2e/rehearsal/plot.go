package main

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"time"
)

// panel is one chart of the plot. All panels share the time axis.
type panel struct {
	title  string
	curves []func(sample) float64 // in the order of curveColours
}

var curveColours = []string{"#1f77b4", "#999999"}

var rehearsalPanels = []panel{
	{"Million entries fetched per second", []func(sample) float64{
		func(s sample) float64 { return float64(s.Ingested) / 1e6 / s.Elapsed.Seconds() },
	}},
	{"Cores used by all machines", []func(sample) float64{sample.cores}},
	{"Memory of the largest machine, GiB", []func(sample) float64{func(s sample) float64 { return float64(s.Memory) / (1 << 30) }}},
	{"Disk of the largest machine, GB", []func(sample) float64{func(s sample) float64 { return float64(s.Disk) / 1e9 }}},
	{"Lookup p99, ms (grey: an empty handler)", []func(sample) float64{
		func(s sample) float64 { return p99(s.Lookups) },
		func(s sample) float64 { return p99(s.Empty) },
	}},
	{"Announce to findable, p99, s", []func(sample) float64{func(s sample) float64 { return p99(s.Findable) / 1000 }}},
}

// The layout of the plot, in pixels.
const (
	plotWidth   = 800
	plotMargin  = 45
	panelHeight = 70
	panelStep   = 100
)

// plot returns an SVG image with one point for each interval, which must be a multiple of sampleEvery.
func plot(samples []sample, panels []panel, interval time.Duration) []byte {
	total := merge(samples).Elapsed
	x := func(at time.Duration) float64 {
		return plotMargin + (plotWidth-2*plotMargin)*at.Seconds()/total.Seconds()
	}
	bottom := plotMargin + panelStep*len(panels)

	var b bytes.Buffer
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="11">`+"\n",
		plotWidth, bottom+25)
	b.WriteString(`<rect width="100%" height="100%" fill="#fff"/>` + "\n")
	var at time.Duration
	labels := 0
	for n, s := range samples {
		if n == 0 || s.Phase != samples[n-1].Phase {
			top := 2 + 13*(labels%3) // staggered, because some phases are short
			labels++
			fmt.Fprintf(&b, `<path d="M%.1f %dV%d" stroke="#ddd"/><text x="%.1f" y="%d">%s</text>`+"\n", x(at), top, bottom, x(at)+3, top+10, s.Phase)
		}
		at += s.Elapsed
	}
	unit := min(5*time.Minute, 12*interval)
	step := (total / 8).Truncate(unit) + unit
	for at := time.Duration(0); at <= total; at += step {
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" text-anchor="middle">%.0f min</text>`+"\n", x(at), bottom+16, at.Minutes())
	}
	var points []sample
	for point := range slices.Chunk(samples, int(interval/sampleEvery)) {
		points = append(points, merge(point))
	}
	for n, p := range panels {
		p.draw(&b, points, x, plotMargin+panelStep*(n+1))
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// draw draws the panel above the given baseline.
func (p panel) draw(b *bytes.Buffer, points []sample, x func(time.Duration) float64, baseline int) {
	top := 1.0
	for _, curve := range p.curves {
		for _, s := range points {
			top = max(top, math.Ceil(curve(s)))
		}
	}
	y := func(value float64) float64 { return float64(baseline) - panelHeight*value/top }
	fmt.Fprintf(b, `<text x="%d" y="%.1f" font-weight="bold">%s</text>`+"\n", plotMargin+3, y(top)-6, p.title)
	for _, value := range []float64{0, top / 2, top} {
		fmt.Fprintf(b, `<path d="M%d %.1fH%d" stroke="#ddd"/><text x="%d" y="%.1f" text-anchor="end">%g</text>`+"\n",
			plotMargin, y(value), plotWidth-plotMargin, plotMargin-5, y(value)+4, value)
	}
	for n, curve := range p.curves {
		fmt.Fprintf(b, `<polyline fill="none" stroke="%s" stroke-width="1.5" points="`, curveColours[n])
		var at time.Duration
		for _, s := range points {
			fmt.Fprintf(b, "%.1f,%.1f ", x(at+s.Elapsed/2), y(curve(s)))
			at += s.Elapsed
		}
		b.WriteString("\"/>\n")
	}
}
