package webui

import (
	"fmt"
	"html/template"
	"math"
	"time"
)

const (
	sparkHeight         = 100
	barWidth, barHeight = 160, 8
)

// Spark renders values as an SVG sparkline that ends at the current time. A NaN marks a missing sample and leaves a
// gap. The other arguments are:
//   - description: the text for screen readers.
//   - unit: the unit of the values.
//   - period: the time span that the chart covers.
//   - minTop: the minimum top of the y axis. The axis starts at 0, and extends to the greatest value if that is larger.
//   - format: a function that formats a value.
//
// Spark returns "" if there are fewer than two samples. It emits at most about six bytes per value, because a page may
// have hundreds of charts.
func Spark(description, unit string, period time.Duration, minTop float64, format func(float64) string, values []float64) template.HTML {
	most, known := 0.0, 0
	for _, v := range values {
		if !math.IsNaN(v) {
			most = max(most, v)
			known++
		}
	}
	if known < 2 {
		return ""
	}
	top := max(most, minTop)
	if top == 0 {
		top = 1
	}
	path := make([]byte, 0, 5*len(values)+16)
	last, drawing := 0, false
	for x, v := range values {
		if math.IsNaN(v) {
			drawing = false
			continue
		}
		y := sparkHeight - 1 - int(math.Round((sparkHeight-2)*max(v, 0)/top))
		switch {
		case !drawing:
			path = fmt.Appendf(path, "M%d %dh0", x, y) // a single value is a dot
		case y == last:
			path = append(path, "h1"...)
		case y < last:
			path = fmt.Appendf(path, "l1%d", y-last)
		default:
			path = fmt.Appendf(path, "l1 %d", y-last)
		}
		last, drawing = y, true
	}
	return template.HTML(fmt.Sprintf(`<figure class="spark" data-top="%.4g" data-unit="%s" data-over="%.0f">`+
		`<svg class="chart" viewBox="0 0 %d %d" preserveAspectRatio="none" role="img" aria-label="%s, at most %s">`+
		`<path d="%s"/></svg><figcaption>max %s</figcaption>%s</figure>`,
		top, template.HTMLEscapeString(unit), period.Seconds(), len(values)-1, sparkHeight,
		template.HTMLEscapeString(description), format(most), path, format(most), timeAxis(period)))
}

// timeAxis returns the labels below a chart that ends now: its start, its middle and its end.
func timeAxis(period time.Duration) string {
	unit, name := time.Minute, "min"
	switch {
	case period > 48*time.Hour:
		unit, name = 24*time.Hour, "d"
	case period > 3*time.Hour:
		unit, name = time.Hour, "h"
	}
	n := float64(period) / float64(unit)
	return fmt.Sprintf(`<div class="axis" aria-hidden="true"><span>−%.3g %s</span><span>−%.3g %[2]s</span><span>now</span></div>`,
		n, name, n/2)
}

// Bar renders a fraction from 0 to 1 as an SVG bar. The status selects the colour: ok, warn, bad or calm. A limit
// between 0 and 1 is drawn as a line across the bar.
func Bar(description, status string, fraction, limit float64) template.HTML {
	fraction = min(max(fraction, 0), 1)
	shapes := fmt.Sprintf(`<rect class="rail" width="%d" height="%d" rx="2"/><rect class="%s" width="%.1f" height="%d" rx="2"/>`,
		barWidth, barHeight, template.HTMLEscapeString(status), barWidth*fraction, barHeight)
	if limit > 0 && limit < 1 {
		shapes += fmt.Sprintf(`<line class="limit" x1="%.1f" x2="%.1f" y1="-2" y2="%d"/>`, barWidth*limit, barWidth*limit, barHeight+2)
	}
	return template.HTML(fmt.Sprintf(`<svg class="chart" viewBox="0 0 %d %d" width="%[1]d" height="%[2]d" `+
		`preserveAspectRatio="none" role="img" aria-label="%[3]s">%[4]s</svg>`,
		barWidth, barHeight, template.HTMLEscapeString(description), shapes))
}
