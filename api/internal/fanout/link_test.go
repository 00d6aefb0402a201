package fanout

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
)

// oneFind performs one lookup, and returns its duration and the missing backends.
func oneFind(t *testing.T, f *Finder) (took time.Duration, missing []string) {
	t.Helper()
	start := time.Now()
	for _, err := range f.Find(t.Context(), mh) {
		var partial *find.PartialError
		if err != nil && !errors.As(err, &partial) {
			t.Fatal(err)
		}
		if partial != nil {
			missing = partial.Missing
		}
	}
	return time.Since(start), missing
}

// dial is a fake backend that counts its lookups. It executes a script like an actor, but the test can replace the script.
type dial struct {
	actor
	asked atomic.Int64
	acts  atomic.Pointer[actor]
}

func (d *dial) set(steps ...string) { d.acts.Store(&actor{steps: steps}) }

func (d *dial) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	d.asked.Add(1)
	return d.acts.Load().Find(ctx, mh)
}

func dials(names ...string) (backends []Backend, ds []*dial) {
	for _, name := range names {
		d := &dial{}
		d.set("wait 1ms")
		ds = append(ds, d)
		backends = append(backends, Backend{Name: name, Finder: d})
	}
	return backends, ds
}

// TestTimeoutLimitsWaitForSlowBackend checks that lookups wait at most 200 ms for a slow backend when the others take 1 ms. After a few
// such timeouts, they do not wait for it at all.
func TestTimeoutLimitsWaitForSlowBackend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, ds := dials("a", "b", "c")
		f := New(Config{Backends: backends})
		for range 20 {
			if took, missing := oneFind(t, f); took != time.Millisecond || len(missing) > 0 {
				t.Fatalf("%s, %v", took, missing)
			}
		}
		ds[2].set("wait 2s")
		for n := range 20 {
			took, missing := oneFind(t, f)
			synctest.Wait() // the lookup returns before the failure has been counted
			if len(missing) != 1 || missing[0] != "c" {
				t.Errorf("missing %v, want c", missing)
			}
			if want := 200 * time.Millisecond; n < tripAfter && took != want {
				t.Errorf("find %d took %s, want %s", n, took, want)
			} else if n > tripAfter && took > 2*time.Millisecond {
				t.Errorf("find %d took %s", n, took)
			}
		}
		synctest.Wait()
	})
}

// TestTimeoutAllowsForSlowPool checks that a backend does not time out when it is only as slow as the others.
func TestTimeoutAllowsForSlowPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, ds := dials("a", "b", "c")
		f := New(Config{Backends: backends})
		for _, d := range ds {
			d.set("wait 150ms")
		}
		for range 50 {
			oneFind(t, f)
		}
		for _, d := range ds {
			d.set("wait 1s")
		}
		if took, missing := oneFind(t, f); took != time.Second || len(missing) > 0 {
			t.Errorf("%s, %v", took, missing)
		}
	})
}

// TestTimeoutAdaptsWhenPoolBecomesSlow checks that the timeout adapts quickly when all backends become slow, as they do with
// cold caches after a restart.
func TestTimeoutAdaptsWhenPoolBecomesSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, ds := dials("a", "b", "c")
		f := New(Config{Backends: backends})
		for range 100 {
			oneFind(t, f)
		}
		ds[0].set("wait 100ms")
		ds[1].set("wait 150ms")
		ds[2].set("wait 250ms")
		partial := 0
		for range 100 {
			if _, missing := oneFind(t, f); len(missing) > 0 {
				partial++
			}
			synctest.Wait()
		}
		if partial > 5 {
			t.Errorf("%d of 100 answers were partial", partial)
		}
	})
}

// TestBreakerRetriesOnceASecond checks that a failing backend is probed at most once per second, and is queried normally
// again as soon as a probe succeeds.
func TestBreakerRetriesOnceASecond(t *testing.T) {
	for _, how := range []string{"fail", "hang", "panic"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				backends, ds := dials("a", "b")
				f := New(Config{Backends: backends})
				oneFind(t, f)
				ds[1].set(how)
				for range tripAfter {
					oneFind(t, f)
					synctest.Wait()
				}
				before := ds[1].asked.Load()
				for start := time.Now(); time.Since(start) < 10*time.Second; {
					if _, missing := oneFind(t, f); len(missing) != 1 {
						t.Fatalf("missing %v", missing)
					}
				}
				if n := ds[1].asked.Load() - before; n < 5 || n > 10 {
					t.Errorf("asked %d times in 10 s, want once a second at most", n)
				}
				ds[1].set("wait 1ms")
				healthy := time.Now()
				for _, missing := oneFind(t, f); len(missing) > 0; _, missing = oneFind(t, f) {
				}
				if d := time.Since(healthy); d > 2*time.Second {
					t.Errorf("asked again %s after it was healthy", d)
				}
				synctest.Wait()
			})
		})
	}
}

// TestBreakerIgnoresRejectedRequests checks that a backend that rejects a request is missing from that response, but still
// receives other requests.
func TestBreakerIgnoresRejectedRequests(t *testing.T) {
	refuses := true
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		noKey := strings.HasSuffix(r.URL.Path, "/0")
		http.Error(w, "no", map[bool]int{true: http.StatusBadRequest, false: http.StatusNotFound}[refuses || noKey])
	}))
	defer srv.Close()
	client, err := find.NewClient(srv.URL, srv.Client())
	if err != nil {
		t.Fatal(err)
	}
	f := New(Config{Backends: []Backend{{"a", client, nil}}})
	for range 2 * tripMinRequests {
		if _, missing := oneFind(t, f); len(missing) != 1 {
			t.Fatalf("missing %v, want the one that refused", missing)
		}
	}
	refuses = false
	if _, missing := oneFind(t, f); len(missing) != 0 {
		t.Errorf("missing %v", missing)
	}
}

// TestBreakerIgnoresPartialFanOut checks that a backend that is itself a fan-out is still queried after it has returned
// partial responses.
func TestBreakerIgnoresPartialFanOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, ds := dials("a")
		ds[0].set("partial x")
		f := New(Config{Backends: backends})
		for range 20 {
			if _, missing := oneFind(t, f); len(missing) != 1 || missing[0] != "a/x" {
				t.Fatalf("missing %v, want a/x", missing)
			}
		}
	})
}

// TestTimeoutIsLongerWhenAllBackendsAreDelayed checks that a lookup waits longer when all backends are delayed together than when
// only one is.
func TestTimeoutIsLongerWhenAllBackendsAreDelayed(t *testing.T) {
	for name, c := range map[string]struct {
		steps []string // the actor step that each of the two backends executes
		whole bool
	}{
		"both":     {[]string{"wait 700ms", "wait 800ms"}, true},
		"too long": {[]string{"wait 700ms", "wait 1500ms"}, false},
		"one":      {[]string{"wait 1ms", "wait 700ms"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				backends, ds := dials("a", "b")
				f := New(Config{Backends: backends})
				for range 5 {
					oneFind(t, f) // lets the Finder learn the normal latency of the backends
				}
				for n, step := range c.steps {
					ds[n].set(step)
				}
				if _, missing := oneFind(t, f); (len(missing) == 0) != c.whole {
					t.Errorf("missing %v, want none: %v", missing, c.whole)
				}
				time.Sleep(2 * time.Second)
				synctest.Wait()
			})
		})
	}
}

// TestBreakerIgnoresOccasionalLateResponses checks that timeouts on one expensive key do not stop a backend from being queried for
// other keys.
func TestBreakerIgnoresOccasionalLateResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := New(Config{Backends: []Backend{{Name: "heavy", Finder: &heavyKey{}}, {Name: "other", Finder: &actor{}}}})
		for range 20 {
			for range 20 {
				go func() {
					for range f.Find(t.Context(), heavyMh) {
					}
				}()
				synctest.Wait()
				if got := findAll(t, f); got != " a" {
					t.Fatalf("a quick one: %q", got)
				}
			}
			time.Sleep(300 * time.Millisecond)
		}
		time.Sleep(4 * time.Second)
		synctest.Wait()
	})
}

var heavyMh = multihash.Multihash(peerNamed("what takes long"))

// heavyKey is a backend that responds immediately, except that it takes three seconds for heavyMh.
type heavyKey struct{ actor }

func (h *heavyKey) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	step := "P/a/x"
	if string(mh) == string(heavyMh) {
		step = "wait 3s"
	}
	return (&actor{steps: []string{step}}).Find(ctx, mh)
}

// TestTimeoutAppliesToSingleBackend checks that the timeout also applies when only one backend is queried, both before its
// first result and between results.
func TestTimeoutAppliesToSingleBackend(t *testing.T) {
	for name, lines := range map[string]int{"before": 0, "between": 1} {
		t.Run(name, func(t *testing.T) {
			ended := make(chan struct{})
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", api.MediaNDJSON)
				for range lines {
					fmt.Fprintln(w, `{"Provider":{"ID":"12D3KooWKRyzVWW6ChFjQjK4miCty85Niy48tpPV95XdKu1BcvMA","Addrs":[]}}`)
					_ = http.NewResponseController(w).Flush()
				}
				<-r.Context().Done()
				close(ended)
			}))
			defer srv.Close()
			client, err := find.NewClient(srv.URL, api.NewHTTPClient())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			f := New(Config{Backends: []Backend{{Name: "a", Finder: client}}, Timeout: 300 * time.Millisecond})
			results, missing := 0, ""
			for _, err := range f.Find(t.Context(), mh) {
				var partial *find.PartialError
				switch {
				case err == nil:
					results++
				case errors.As(err, &partial):
					missing = partial.Missing[0]
				default:
					t.Fatal(err)
				}
			}
			if results != lines || missing != "a" {
				t.Errorf("%d results, missing %q", results, missing)
			}
			<-ended
		})
	}
}

// hung is a fake indexer that responds immediately until the test sets hangs. After that, its lookups block.
type hung struct {
	actor
	hangs atomic.Bool
	asked chan struct{} // signals that a lookup is hanging; has a buffer of one
	ends  <-chan struct{}
}

func (h *hung) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(func(find.ProviderResult, error) bool) {
		if h.hangs.Load() {
			h.asked <- struct{}{}
			<-h.ends
		}
	}
}

// TestTimeoutEndsMultiplexedLookupInTime checks that a lookup on a multiplexed connection ends when it times out or is cancelled. This
// needs a test because such a lookup does not watch its context during the first part of its wait.
func TestTimeoutEndsMultiplexedLookupInTime(t *testing.T) {
	for name, timeout := range map[string]time.Duration{"the time is over": 300 * time.Millisecond, "the client leaves": time.Hour} {
		t.Run(name, func(t *testing.T) {
			indexer := &hung{asked: make(chan struct{}, 1), ends: t.Context().Done()}
			server := httptest.NewServer(find.NewHandler(indexer, find.Config{LineToken: "secret"}))
			t.Cleanup(server.Close)
			client, err := find.NewClient(server.URL, server.Client())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			client.UseLine("secret")
			f := New(Config{Backends: []Backend{{Name: "a", Finder: client}}, Timeout: timeout})
			for onLine := false; !onLine; {
				onLine = true
				for range f.Find(httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GetConn: func(string) { onLine = false }}), mh) {
				}
			}
			indexer.hangs.Store(true)
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			if timeout == time.Hour {
				go func() { <-indexer.asked; leave() }()
			}
			began := time.Now()
			var end error
			for _, end = range f.Find(ctx, mh) {
			}
			partial, _ := errors.AsType[*find.PartialError](end)
			if took := time.Since(began); timeout == time.Hour && (!errors.Is(end, context.Canceled) || took >= initialTimeout) {
				t.Errorf("%v after %v", end, took)
			} else if timeout < time.Hour && (partial == nil || took < timeout) {
				t.Errorf("%v after %v", end, took)
			}
		})
	}
}

// TestTimeoutToleratesPauseWhileReplicaIsDown checks that while one replica is down, a short pause of the other replica does not turn a
// miss into a 503.
func TestTimeoutToleratesPauseWhileReplicaIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, ds := dials("a", "b", "c")
		f := New(Config{Backends: backends})
		for range 20 {
			oneFind(t, f)
		}
		now := time.Now()
		f.SetHoldings([]Holdings{replica("a", now, "p:x5"), replica("b", now, "p:x5"), replica("c", now, "")})

		ds[1].set("wait 500ms")
		if took, missing := oneFind(t, f); took != minTimeout || len(missing) > 0 {
			t.Errorf("with one slow backend: took %v and missed %v; want %v and none", took, missing, minTimeout)
		}
		ds[0].set("fail")
		if took, missing := oneFind(t, f); took != 500*time.Millisecond || len(missing) > 0 {
			t.Errorf("with a failed and a slow backend: took %v and missed %v; want 500ms and none", took, missing)
		}
		ds[1].set("hang")
		if took, missing := oneFind(t, f); took != initialTimeout || len(missing) != 2 {
			t.Errorf("with a failed and a hung backend: took %v and missed %v; want %v and both", took, missing, initialTimeout)
		}
		synctest.Wait()
	})
}

// TestTimeoutIsLongerForAnIrreplaceableBackend pauses a backend whose content the other backends are not known to have. In a replicated
// pool, a short pause of such a backend must not turn a miss into a 503.
func TestTimeoutIsLongerForAnIrreplaceableBackend(t *testing.T) {
	for name, reportOfC := range map[string]string{"it has the only replica": "q:x1", "it has not reported yet": ""} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				backends, ds := dials("a", "b", "c")
				f := New(Config{Backends: backends})
				for range 20 {
					oneFind(t, f)
				}
				now := time.Now()
				reports := []Holdings{replica("a", now, "p:x5"), replica("b", now, "p:x5")}
				if reportOfC != "" {
					reports = append(reports, replica("c", now, reportOfC))
				}
				f.SetHoldings(reports)

				ds[2].set("wait 500ms")
				if took, missing := oneFind(t, f); took != 500*time.Millisecond || len(missing) > 0 {
					t.Errorf("with a slow backend: took %v and missed %v; want 500ms and none", took, missing)
				}
				ds[2].set("hang")
				if took, missing := oneFind(t, f); took != initialTimeout || len(missing) != 1 {
					t.Errorf("with a hung backend: took %v and missed %v; want %v and c", took, missing, initialTimeout)
				}
				synctest.Wait()
			})
		})
	}
}

// A pool of one machine becomes replicated when a second joins, but the reports say so only after the next poll. A short pause in between
// must not turn a miss into a 503.
func TestTimeoutIsLongerWhileABackendJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, ds := dials("a", "b")
		f := New(Config{Backends: backends[:1]})
		for range 20 {
			oneFind(t, f)
		}
		f.SetBackends(backends)
		ds[1].set("wait 500ms")
		if took, missing := oneFind(t, f); took != 500*time.Millisecond || len(missing) > 0 {
			t.Errorf("with a slow backend: took %v and missed %v; want 500ms and none", took, missing)
		}
		synctest.Wait()
	})
}

// TestBreakerAdmitsABackendThatHasReturned ends a partition with a report that makes the backend indispensable. Its breaker is still
// open, or would admit only one of the concurrent lookups.
func TestBreakerAdmitsABackendThatHasReturned(t *testing.T) {
	for _, after := range []time.Duration{breakerRetryDelay / 2, 2 * breakerRetryDelay} {
		synctest.Test(t, func(t *testing.T) {
			p := newZonedPool("", 2, "- p", "- p")
			p.backends[1].set("fail")
			p.reports = p.reports[:1]
			p.pollAfter(0)
			for range tripAfter {
				oneFind(t, p.Finder)
			}
			p.backends[1].set("wait 1ms")
			p.reports = append(p.reports, replica("b", time.Now(), "p:x5 q:x1"))
			p.pollAfter(after)
			var lookups sync.WaitGroup
			for range 2 {
				lookups.Go(func() {
					for _, err := range p.Find(t.Context(), mh) {
						t.Errorf("%v after the breaker tripped: got %v, want a complete answer", after, err)
					}
				})
			}
			lookups.Wait()
		})
	}
}

// A direct read bypasses the breaker, and may be the first request for a long time.
func TestDirectReadClosesBreakerAfterQuietPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, _ := dials("a")
		l := New(Config{Backends: backends}).links.Load().all[0]
		for range tripAfter {
			_ = l.callWithBreaker(func() error { return errLate })
		}
		if !l.tripped.Load() {
			t.Fatal("the breaker is closed after repeated failures")
		}
		time.Sleep(2 * tripWindow)
		l.noteSuccess()
		if l.tripped.Load() {
			t.Error("the breaker has not closed after a successful read")
		}
	})
}
