// Package metrics creates Prometheus metrics from the tags of struct fields, and derives lookup statistics from
// existing metrics. A field declares a metric like this:
//
//	Polls *prometheus.CounterVec `metric:"signpost_indexer_polls_total" labels:"result" help:"Polls of silent publishers, by result."`
//
// The buckets tag of a histogram has either three numbers, "start factor count", for exponential buckets, or more than
// three explicit bounds.
package metrics

import (
	"reflect"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// New returns a new T whose metrics are initialized by Fill.
func New[T any](reg prometheus.Registerer) *T {
	m := new(T)
	Fill(reg, m)
	return m
}

// Fill creates the metrics declared by the struct that m points to, and returns them. It registers them with reg,
// unless reg is nil.
func Fill(reg prometheus.Registerer, m any) (all []prometheus.Collector) {
	v := reflect.ValueOf(m).Elem()
	for n := range v.NumField() {
		tag := v.Type().Field(n).Tag
		if tag.Get("metric") == "" {
			continue
		}
		labels := strings.Fields(tag.Get("labels"))
		opts := prometheus.Opts{Name: tag.Get("metric"), Help: tag.Get("help")}
		histogram := prometheus.HistogramOpts{Name: opts.Name, Help: opts.Help, Buckets: buckets(tag.Get("buckets"))}
		field := reflect.NewAt(v.Field(n).Type(), v.Field(n).Addr().UnsafePointer()) // the field may be unexported
		switch f := field.Interface().(type) {
		case *prometheus.Counter:
			*f = prometheus.NewCounter(prometheus.CounterOpts(opts))
		case *prometheus.Gauge:
			*f = prometheus.NewGauge(prometheus.GaugeOpts(opts))
		case *prometheus.Histogram:
			*f = prometheus.NewHistogram(histogram)
		case **prometheus.CounterVec:
			*f = prometheus.NewCounterVec(prometheus.CounterOpts(opts), labels)
		case **prometheus.GaugeVec:
			*f = prometheus.NewGaugeVec(prometheus.GaugeOpts(opts), labels)
		case **prometheus.HistogramVec:
			*f = prometheus.NewHistogramVec(histogram, labels)
		}
		all = append(all, field.Elem().Interface().(prometheus.Collector))
	}
	if reg != nil {
		reg.MustRegister(all...)
	}
	return all
}

func buckets(text string) (list []float64) {
	for _, field := range strings.Fields(text) {
		bound, _ := strconv.ParseFloat(field, 64)
		list = append(list, bound)
	}
	if len(list) == 3 {
		return prometheus.ExponentialBuckets(list[0], list[1], int(list[2]))
	}
	return list
}
