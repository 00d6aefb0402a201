package fallback

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// findMany adds keys of the given number of providers to other, and looks them up in ix.
func findMany(t *testing.T, ix, other *index, keys, providers int) {
	for n := range keys {
		other.add(n, record(fmt.Sprint(min(n, providers-1))))
		ix.expect(t, "/cid/"+cidOf(n), 200, fromOther)
	}
}

func (ix *index) withdraw(keys int) {
	ix.mu.Lock()
	defer ix.mu.Unlock()
	for n := range keys {
		delete(ix.records, string(hash(n)))
	}
}

// indexstar responds like an empty index while its backend returns 5xx. A CDN in front of it still has the hits.
func TestOutageThatOnlyEarlierHitsReveal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, other := newPair(t, Config{})
		empty := newIndex(t, Config{})
		outage := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery == localOnly && !strings.HasSuffix(r.URL.Path, hash("uncached").B58String()) {
				other.ServeHTTP(w, r)
			} else {
				empty.ServeHTTP(w, r)
			}
		})
		ix.fallBackTo(t, delayed(200*time.Millisecond, during(time.Minute, other, during(time.Hour, outage, other))))
		other.add("uncached", record("remote"))
		findMany(t, ix, other, 50, minCanaries)
		for _, idle := range []time.Duration{time.Minute, 30 * time.Minute} {
			time.Sleep(idle)
			ix.expect(t, "/cid/"+cidOf("uncached"), 503, "")
			ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
			ix.expect(t, "/routing/v1/providers/"+cidOf("uncached"), 503, "")
			if got := ix.warning(); !strings.Contains(got, "recently found") {
				t.Errorf("got the warning %q, want one about the lost keys", got)
			}
		}
		time.Sleep(30 * time.Minute)
		ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
		if got := ix.warning(); got != "" {
			t.Errorf("got the warning %q after the recovery", got)
		}
	})
}

func TestWithdrawnContentIsNoOutage(t *testing.T) {
	for name, c := range map[string]struct {
		found, withdrawn int
		then             func(t *testing.T, ix *index)
	}{
		"the only keys":   {found: minCanaries - 1, withdrawn: minCanaries - 1},
		"all but one key": {found: maxCanaries, withdrawn: maxCanaries - 1},
		"all keys, until the next hit": {maxCanaries, maxCanaries, func(t *testing.T, ix *index) {
			time.Sleep(2 * idleProbeInterval)
			ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
			time.Sleep(2 * probeInterval)
		}},
		"all keys of one provider": {maxCanaries, maxCanaries, func(*testing.T, *index) {
			time.Sleep(withdrawalAfter + 2*idleProbeInterval)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ix, other := newPair(t, Config{})
				findMany(t, ix, other, c.found, 1)
				other.withdraw(c.withdrawn)
				if c.then != nil {
					c.then(t, ix)
				}
				for n := range 60 {
					ix.expect(t, "/cid/"+cidOf(-n-1), 404, "")
					time.Sleep(time.Second)
				}
				if got := ix.warning(); got != "" {
					t.Errorf("got the warning %q, want none", got)
				}
			})
		})
	}
}
