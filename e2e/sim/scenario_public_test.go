package sim

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestHomePageCountsContentOnce(t *testing.T) {
	run(t, "serve=3 replicas=2", func(w *world) {
		p, s1 := w.publisher("p1"), w.machine("s1")
		p.add(7)
		p.announce()
		w.do("settle")
		w.must(s1.shows(findPort, "/stats", `"EntriesEstimate":14,`))
		w.must(s1.shows(findPort, "/", "multihashes in the index</dt><dd>7<"))
	})
}

func TestErrorBodiesNameNoMachine(t *testing.T) {
	for _, test := range []struct{ pool, front, first, second string }{
		{"serve=3 replicas=2", "s1", "s2", "s3"},
		{"indexers=2", "f1", "i1", "i2"},
	} {
		t.Run(test.pool, func(t *testing.T) {
			run(t, test.pool, func(w *world) {
				w.do(fmt.Sprintf("publish p1 1; publish p2 1; publish p3 1; settle; crash %s; crash %s; wait 30s", test.first, test.second))
				const absent = "bafkreibnoelefnzgwbcacyt4vh52ymxvzbjq7mmqhtcnwarfq4lzegsiqe"
				for _, path := range []string{"/health", "/cid/" + absent, "/routing/v1/providers/" + absent, "/?q=" + absent} {
					resp, err := w.get(w.machine(test.front).url(findPort) + path)
					w.must(err)
					if resp.status != http.StatusServiceUnavailable || strings.Contains(string(resp.body), w.machine(test.first).addr.String()) {
						w.t.Errorf("%s: got %d %s, want 503 without an address", path, resp.status, resp.body)
					}
				}
				w.do(fmt.Sprintf("start %s; start %s", test.first, test.second))
			})
		})
	}
}

func TestIdlePoolLogsNothing(t *testing.T) {
	run(t, "serve=3 replicas=2", func(w *world) {
		w.do("publish p1 2; publish p2 2; settle; wait 30s")
		before := len(w.log.String())
		time.Sleep(11 * time.Minute)
		if logged := w.log.String()[before:]; strings.Contains(logged, "level=") {
			w.t.Errorf("the idle pool has logged:\n%s", logged)
		}
	})
}

func TestPagesSayThatThePoolIsFrozen(t *testing.T) {
	run(t, "serve=2 replicas=2", func(w *world) {
		s2 := w.machine("s2")
		w.do("publish p1 2; settle; at s1 freeze s1; wait 15s")
		w.must(s2.shows(findPort, "/", "newest advertisement")) // the other machine still ingests
		w.do("at s1 freeze s2; wait 15s")
		w.must(s2.shows(findPort, "/", "It is frozen"))
		w.do("at s1 unfreeze s1; at s1 unfreeze s2; wait 15s")
		w.must(s2.shows(findPort, "/", "newest advertisement"))
	})
}
