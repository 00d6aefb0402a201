package sim

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// missNames checks that a miss at a frontend returns 503, and that both the header and the body name the cause.
func (m *machine) missNames(cause string) error {
	resp, err := m.w.get(m.url(findPort) + "/multihash/" + neverPublished.B58String())
	named := strings.Contains(resp.header.Get(find.HeaderPartial), cause) && strings.Contains(string(resp.body), cause)
	return errors.Join(err, expect(resp.status == http.StatusServiceUnavailable && named,
		"%s: got %d %v %s, want 503 because of %q", m, resp.status, resp.header, resp.body, cause))
}

// mustShowNoPlaceholder checks that neither the logs nor the responses for users contain an internal placeholder host name, which ends
// in ".invalid".
func (w *world) mustShowNoPlaceholder() {
	w.t.Helper()
	p, miss := w.publisher("p1"), neverPublished.B58String()
	status := []string{"/providers/" + p.id.String(), adstatus.Path + p.id.String(), adstatus.Path + "ad/" + p.head().String()}
	var urls []string
	add := func(m *machine, port int, paths ...string) {
		for _, path := range paths {
			urls = append(urls, m.url(port)+path)
		}
	}
	for _, f := range w.running(frontendKind) {
		add(f, findPort, "/", "/?q="+miss, "/health", "/multihash/"+miss, "/providers", "/stats", adstatus.PagePath+"?q="+p.id.String())
		add(f, findPort, status...)
		add(f, metricsPort, health.Path, "/metrics")
	}
	for _, a := range w.running(assignerKind) {
		add(a, ingestPort, status...)
		add(a, adminPort, "/", "/?publisher="+p.id.String(), "/?history="+w.machine("i1").id.String(), health.Path, assigner.EventsPath)
	}
	for _, ix := range w.running(indexerKind) {
		add(ix, adminPort, health.Path)
	}
	outputs := make(map[string]string)
	for _, url := range urls {
		resp, err := w.get(url)
		w.must(err)
		outputs[url] = fmt.Sprint(resp.status, resp.header, strings.ReplaceAll(string(resp.body), "<wbr>", ""))
	}
	outputs["the log"] = w.log.String()
	for source, output := range outputs {
		if i := strings.Index(output, ".invalid"); i >= 0 {
			w.t.Errorf("%s shows a placeholder: %s", source, output[max(i-200, 0):min(i+100, len(output))])
		}
	}
}

func TestLostIndexerIsNamedInPlainWords(t *testing.T) {
	run(t, "indexers=2 replicas=1 assigners=2 frontends=2", func(w *world) {
		w.machine("a1").pin("p1", "i1")
		w.do("publish p1 2; publish p2 2; wait 20s; die p1")
		cause := "lost indexer " + w.machine("i1").id.String()
		w.do("wipe i1; wait 1m")
		for _, f := range w.running(frontendKind) {
			w.must(f.missNames(cause))
		}
		w.do("wait 10s")
		w.mustShowNoPlaceholder()

		// A restarted assigner learns of the lost indexer from the pool map, the member list that assigners store on every indexer.
		w.do("crash a2; crash a1; start a1; crash f2; start f2; wait 1m")
		w.must(w.machine("f2").missNames(cause))
		w.mustShowNoPlaceholder()

		operator, lost := w.machine("a1").operator(), strings.TrimPrefix(cause, "lost indexer ")
		for range 3 { // as a script that retries
			_, err := operator.Remove(w.ctx, lost, false, assigner.Wish{})
			w.must(expect(errors.Is(err, admin.ErrRefused) && strings.Contains(err.Error(), "--accept-loss"),
				"removal of a lost indexer: got %v, want a refusal that names the flag", err))
		}
		w.ok(operator.RemoveAcceptingLoss(w.ctx, lost, false, assigner.Wish{}))
		w.within(10*time.Second, "a miss is a 404", func() error { return w.machine("f2").answers(neverPublished, http.StatusNotFound, nil) })
		w.mustShowNoPlaceholder()
	})
}

func TestIncompleteMemberListIsNamedInPlainWords(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=2", func(w *world) {
		w.do("publish p1 2; wait 10s")
		// After these steps, the frontend f1 knows no pool member. f2 knows all current members, but cannot learn of new ones.
		w.do("crash a1; crash f1; start f1; cut f2 i1; cut f2 i2; wait 30s")
		for _, f := range w.running(frontendKind) {
			w.must(f.missNames("member list"))
		}
		w.do("wait 10s")
		w.mustShowNoPlaceholder()

		w.do("heal")
		w.awaitContent(30 * time.Second)
	})
}
