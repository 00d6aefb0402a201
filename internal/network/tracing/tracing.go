// Package tracing creates OpenTelemetry spans for incoming and outgoing HTTP requests, and exports them with OTLP over
// HTTP.
//
// This is an implementation detail of Signpost. Set a daemon's Config.Tracers to any OpenTelemetry provider.
//
// Tracing is disabled unless the operator configures a collector. Traces are propagated in the traceparent header. A
// frontend ignores that header in incoming requests and starts a new trace for each, because public clients must not
// control what is traced.
package tracing

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

const (
	// tracesPath is the default OTLP path, used if the endpoint has none.
	tracesPath = "/v1/traces"
	// closeWithin is how long Close may spend exporting the remaining spans.
	closeWithin = 3 * time.Second
)

// endpoints lists the standard OpenTelemetry environment variables that configure the collector.
var endpoints = []string{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"}

// Config configures a Provider.
type Config struct {
	// Endpoint is the URL to which spans are sent. Its path defaults to /v1/traces. If Endpoint is empty, the standard
	// OpenTelemetry environment variables apply.
	Endpoint string
	// Service, Instance and Version identify the process in its spans. An example of Service is "signpost indexer".
	Service, Instance, Version string
	Logger                     *slog.Logger
}

// Provider creates and exports spans. A nil *Provider means that tracing is disabled.
type Provider struct{ *sdktrace.TracerProvider }

// Open starts tracing, without connecting to the collector yet. It returns nil if neither cfg.Endpoint nor the
// environment names a collector, or if OTEL_SDK_DISABLED is true.
//
// OTEL_TRACES_SAMPLER selects the traces to sample; the default is all. OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES
// take precedence over cfg.
func Open(ctx context.Context, cfg Config) (*Provider, error) {
	var opts []otlptracehttp.Option
	switch {
	case strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true"):
		return nil, nil
	case cfg.Endpoint != "":
		u, err := url.Parse(userinput.URL(cfg.Endpoint))
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return nil, fmt.Errorf("%q is not an http or https URL", cfg.Endpoint)
		}
		if u.Path == "" || u.Path == "/" {
			u.Path = tracesPath
		}
		opts = append(opts, otlptracehttp.WithEndpointURL(u.String()))
	case os.Getenv(endpoints[0]) == "" && os.Getenv(endpoints[1]) == "":
		return nil, nil
	}
	exporter, err := otlptracehttp.New(ctx, opts...)
	if err != nil {
		return nil, err
	}
	complain := rate.Sometimes{Interval: time.Minute}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		if cfg.Logger != nil {
			complain.Do(func() { cfg.Logger.Warn("cannot export trace spans", "err", err) })
		}
	}))
	res, err := resource.Merge(resource.NewSchemaless(attribute.String("service.name", cfg.Service),
		attribute.String("service.instance.id", cfg.Instance), attribute.String("service.version", cfg.Version)), resource.Environment())
	if err != nil {
		return nil, err
	}
	return &Provider{sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(res))}, nil
}

// Tracers returns the underlying TracerProvider, or nil if tracing is disabled.
func (p *Provider) Tracers() trace.TracerProvider {
	if p == nil {
		return nil
	}
	return p.TracerProvider
}

// Close exports the remaining spans, waiting at most three seconds.
func (p *Provider) Close() error {
	if p == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeWithin)
	defer cancel()
	_ = p.Shutdown(ctx) // an unavailable collector is not a failure of the daemon
	return nil
}

var propagator = propagation.TraceContext{}

// Handler wraps h to create a span for each request that the given predicate selects. If public is true, each request
// starts a new trace, regardless of its traceparent header. If the TracerProvider is nil, Handler returns h.
func Handler(h http.Handler, by trace.TracerProvider, public bool, traced func(*http.Request) bool) http.Handler {
	if by == nil {
		return h
	}
	opts := []otelhttp.Option{otelhttp.WithTracerProvider(by), otelhttp.WithPropagators(propagator), otelhttp.WithFilter(traced)}
	if public {
		opts = append(opts, otelhttp.WithPublicEndpointFn(func(*http.Request) bool { return true }))
	}
	return otelhttp.NewHandler(h, "request", opts...)
}

// Client modifies hc to create a span for each request that is part of a sampled trace, and to propagate the trace to
// the server. It does nothing if the TracerProvider is nil.
func Client(hc *http.Client, by trace.TracerProvider) {
	if by == nil {
		return
	}
	hc.Transport = otelhttp.NewTransport(hc.Transport, otelhttp.WithTracerProvider(by), otelhttp.WithPropagators(propagator),
		otelhttp.WithFilter(func(r *http.Request) bool { return Sampled(r.Context()) }))
}

// Sampled reports whether ctx belongs to a sampled trace.
func Sampled(ctx context.Context) bool { return trace.SpanContextFromContext(ctx).IsSampled() }

// Lookups is a filter for [Handler] that selects client requests. It excludes health checks and paths under /signpost/,
// where some requests run indefinitely.
func Lookups(r *http.Request) bool {
	return !strings.HasPrefix(r.URL.Path, "/signpost/") && !strings.HasPrefix(r.URL.Path, "/health")
}
