package tracing

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestTracingIsOffWithoutEndpoint(t *testing.T) {
	for _, name := range endpoints {
		t.Setenv(name, "")
	}
	p, err := Open(context.Background(), Config{Service: "test"})
	if err != nil || p != nil || p.Tracers() != nil {
		t.Fatalf("%v, %v: want none", p, err)
	}
	h, hc := http.NewServeMux(), &http.Client{}
	if got := Handler(h, p.Tracers(), true, Lookups); got != http.Handler(h) {
		t.Errorf("the handler is %T", got)
	}
	if Client(hc, p.Tracers()); hc.Transport != nil {
		t.Errorf("the client's transport is %T", hc.Transport)
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
}

// TestTracingPrefersEnvironment checks that the standard OpenTelemetry environment variables take precedence over the configuration.
func TestTracingPrefersEnvironment(t *testing.T) {
	sent := make(chan string, 1)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		sent <- string(body)
	}))
	defer collector.Close()
	cfg := Config{Endpoint: collector.URL, Service: "signpost test", Instance: "one"}
	t.Setenv("OTEL_SERVICE_NAME", "lookups of fra")
	p, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	_, span := p.Tracers().Tracer("test").Start(t.Context(), "a span")
	span.End()
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	if got := <-sent; !strings.Contains(got, "lookups of fra") || !strings.Contains(got, "one") || strings.Contains(got, cfg.Service) {
		t.Errorf("sent %q", got)
	}
	t.Setenv("OTEL_SDK_DISABLED", "true")
	if p, err := Open(t.Context(), cfg); p != nil || err != nil {
		t.Errorf("%v, %v: want none", p, err)
	}
}

func TestTracingEndpointMustBeURL(t *testing.T) {
	for _, bad := range []string{"ftp://collector", "http://", "::"} {
		if p, err := Open(context.Background(), Config{Endpoint: bad}); err == nil {
			t.Errorf("%q is taken", bad)
			_ = p.Close()
		}
	}
}

func TestTracingSkipsEndlessRequests(t *testing.T) {
	for path, want := range map[string]bool{
		"/cid/bafy": true, "/multihash/Qm": true, "/routing/v1/providers/bafy": true, "/encrypted/cid/bafy": true,
		"/signpost/v1/line": false, "/signpost/v1/keys/tail": false, "/health": false,
	} {
		if got := Lookups(httptest.NewRequest(http.MethodGet, path, nil)); got != want {
			t.Errorf("%s is traced: %v", path, got)
		}
	}
}
