package e2e

import (
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// received is a trace span that the test's receiver has collected.
type received struct {
	service, name, trace, id, parent string
}

// receiver collects spans over OTLP/HTTP.
type receiver struct {
	*httptest.Server
	mu    sync.Mutex
	spans []received // guarded by mu
}

func startReceiver(t *testing.T) *receiver {
	t.Helper()
	r := &receiver{}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, err := io.ReadAll(req.Body)
		var batch collector.ExportTraceServiceRequest
		if err == nil {
			err = proto.Unmarshal(body, &batch)
		}
		if err != nil || req.URL.Path != "/v1/traces" {
			t.Errorf("%s: %v", req.URL.Path, err)
			http.Error(w, "no spans", http.StatusBadRequest)
			return
		}
		r.take(&batch)
	}))
	t.Cleanup(r.Close)
	return r
}

func (r *receiver) take(batch *collector.ExportTraceServiceRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, of := range batch.ResourceSpans {
		service := ""
		for _, a := range of.Resource.Attributes {
			if a.Key == "service.name" {
				service = a.Value.GetStringValue()
			}
		}
		for _, scope := range of.ScopeSpans {
			for _, s := range scope.Spans {
				r.spans = append(r.spans, received{service, s.Name, hex.EncodeToString(s.TraceId), hex.EncodeToString(s.SpanId), hex.EncodeToString(s.ParentSpanId)})
			}
		}
	}
}

// chainOf returns the ID of a trace that contains the spans in path, where each span is the parent of the next. An element of path
// with an empty name matches any span of its service.
func (r *receiver) chainOf(path ...received) (trace string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, last := range r.spans {
		at, n := last, len(path)-1
		for n >= 0 && at.service == path[n].service && (path[n].name == "" || at.name == path[n].name) {
			if n--; n < 0 {
				return last.trace, nil
			}
			found := false
			for _, s := range r.spans {
				if s.id == at.parent && s.trace == at.trace {
					at, found = s, true
					break
				}
			}
			if !found {
				break
			}
		}
	}
	return "", fmt.Errorf("none among %d spans: %v", len(r.spans), r.spans)
}

// TestTracingCoversLookupAndSync checks that a lookup produces a single trace from the frontend to the indexer, despite the
// multiplexed connection between them. The frontend must not adopt the trace ID in the client's traceparent header. A sync must
// produce a single trace that contains both the sync and the application of its ad.
func TestTracingCoversLookupAndSync(t *testing.T) {
	t.Parallel()
	dir, to := harness.WorkDir(t), startReceiver(t)
	secret := filepath.Join(dir, "secret")
	ix := harness.StartIndexer(t, dir, "indexer", "--index-secret", secret, "--trace-endpoint", to.URL)
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", harness.WritePool(t, dir, ix),
		"--index-secret", secret, "--trace-endpoint", to.URL)
	base := fe.AwaitReady().HTTP
	c := harness.NewChain(t, "is traced")
	mhs := harness.Multihashes("is traced", 10)
	c.Add("all", mhs)
	c.Announce(ix.Ingest)
	harness.UntilIndexed(t, ix.Ingest, c.Head)

	const theirs = "0af7651916cd43dd8448eb211c80319c"
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, base+"/cid/"+harness.Raw(mhs[0]).String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("traceparent", "00-"+theirs+"-b7ad6b7169203331-01")
	if a, err := harness.Do(req); err != nil || a.Status != http.StatusOK {
		t.Fatalf("lookup: %d, %v", a.Status, err)
	}
	var lookup, sync string
	harness.Eventually(t, "a lookup from the frontend to the indexer", func() (err error) {
		lookup, err = to.chainOf(received{service: "signpost frontend"}, received{service: "signpost frontend"}, received{service: "signpost indexer"})
		return err
	})
	harness.Eventually(t, "a sync and its ad", func() (err error) {
		sync, err = to.chainOf(received{service: "signpost indexer", name: "sync"}, received{service: "signpost indexer", name: "apply ad"})
		return err
	})
	if lookup == theirs || lookup == sync {
		t.Errorf("the lookup is in trace %s, the sync in %s, the client said %s: want three", lookup, sync, theirs)
	}
	// Buffered spans are exported on shutdown.
	before := len(to.all())
	_ = harness.MustGet(t, base+"/cid/"+harness.Raw(mhs[1]).String(), "")
	fe.Stop()
	if len(to.all()) == before {
		t.Error("the spans of the last lookup are lost")
	}
}

func (r *receiver) all() []received {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.spans
}
