package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/signpost-index/signpost/ingest/schema"
)

// longPoll sends one long poll for the sync status of ads, and checks that their states, joined by spaces, equal want. It uses the batch
// request if there are several ads.
func (w *world) longPoll(base, wait, want string, ads ...string) error {
	method, path, body := http.MethodGet, "/"+ads[0], ""
	if len(ads) > 1 {
		method, path, body = http.MethodPost, "", `{"Ads":["`+strings.Join(ads, `","`)+`"]}`
	}
	resp, err := w.request(method, base+"/sync/status/ad"+path+"?wait="+wait, body)
	var got struct {
		State    string
		Statuses []struct{ State string }
	}
	if err != nil || json.Unmarshal(resp.body, &got) != nil || resp.header.Get("Cache-Control") != "no-store" {
		return fmt.Errorf("got %d %v %s, %v; want JSON with no-store", resp.status, resp.header, resp.body, err)
	}
	for _, status := range got.Statuses {
		got.State += " " + status.State
	}
	return expect(strings.TrimSpace(got.State) == want, "got %q, want %q", got.State, want)
}

// When a long poll returns, the first lookup finds the content, even at a frontend that answers misses from its filters.
func TestLongPollReturnsWhenContentIsFound(t *testing.T) {
	run(t, "indexers=2 replicas=2 unobserved", func(w *world) {
		p := w.publisher("p1")
		r := p.add(5)
		good := r.added.cid.String()
		bad := p.push(&record{name: "without metadata"}, schema.Advertisement{Entries: r.entries}).cid.String()
		var polls sync.WaitGroup
		defer polls.Wait()
		for name, port := range map[string]int{"a1": ingestPort, "i1": findPort, "i2": ingestPort, "f1": findPort, "f2": findPort} {
			for want, ads := range map[string][]string{"indexed": {good}, "indexed skipped": {good, bad}} {
				polls.Go(func() {
					if err := errors.Join(w.longPoll(w.machine(name).url(port), "10s", want, ads...), w.frontendsFind(r)); err != nil {
						w.t.Errorf("long poll at %s: %v", name, err)
					}
				})
			}
		}
		w.must(w.longPoll(w.machine("f2").url(findPort), "300ms", "unknown", good))
		p.announce()
	})
}
