package ingest

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// blockFaults are the ways in which a server fails to deliver a block.
var blockFaults = map[string]http.HandlerFunc{
	"closed": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	"closed late": func(_ http.ResponseWriter, r *http.Request) {
		wait.For(r.Context(), 10*time.Second)
		panic(http.ErrAbortHandler)
	},
	"hang": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	"stalled body": func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	},
	"truncated": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		io.WriteString(w, "{")
	},
	"garbage": func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") },
	"404":     http.NotFound,
	"500":     func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) },
	"503":     func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
	"504 late": func(w http.ResponseWriter, r *http.Request) {
		wait.For(r.Context(), 15*time.Second)
		w.WriteHeader(http.StatusGatewayTimeout)
	},
}

// breakEntries makes requests for the entries of a context fail.
func (s *testServer) breakEntries(contextID string, fault http.HandlerFunc) {
	c := s.chain
	s.faults.Store(c.entries(testMultihashes(c.t, c.id().String()+contextID, 1), 1).String(), fault)
}

func TestBrokenEntriesDoNotHoldUpOthers(t *testing.T) {
	const ads = 150
	shortCases := []string{"newest closed", "newest hang", "newest garbage", "newest 503"}
	for part, isBroken := range map[string]func(int) bool{
		"newest":    func(k int) bool { return k >= 50 },
		"middle":    func(k int) bool { return k >= 25 && k < 125 },
		"oldest":    func(k int) bool { return k < 100 },
		"few":       func(k int) bool { return k%30 == 0 },
		"scattered": func(k int) bool { return k%2 == 0 },
		"batched":   func(k int) bool { return k < 100 && k%2 == 0 },
	} {
		for name, fault := range blockFaults {
			if testing.Short() && !slices.Contains(shortCases, part+" "+name) {
				continue
			}
			t.Run(part+" "+name, func(t *testing.T) {
				inNetwork(t, func(t *testing.T, n *testNetwork) {
					c := newTestChain(t)
					s := n.serve(c).slowDown(30*time.Millisecond, anyRequest)
					s.batches.Store(part == "batched")
					for k := range ads {
						c.add(fmt.Sprint(k))
						if isBroken(k) {
							s.breakEntries(fmt.Sprint(k), fault)
						}
					}
					start := time.Now()
					n.announce(c.head, s)
					for k := range ads {
						if !isBroken(k) {
							n.wantIndexedWithin(90*time.Second-time.Since(start), c, fmt.Sprint(k))
						}
					}
					t.Logf("the intact part took %v", time.Since(start))
					// For the first minute, new content would still queue behind requests that were sent before the first failure.
					time.Sleep(time.Minute)
					// New content must be indexed while the broken entries are being retried.
					for k := range 4 {
						time.Sleep(35 * time.Second)
						n.announce(c.add(fmt.Sprint("new ", k)), s)
						n.wantIndexedWithin(30*time.Second, c, fmt.Sprint("new ", k))
					}
					s.faults.Clear()
					for k := range ads {
						n.wantIndexedWithin(15*time.Minute, c, fmt.Sprint(k))
					}
				})
			})
		}
	}
}

func TestBrokenAdvertisementHoldsUpOnlyItsPredecessors(t *testing.T) {
	for name, fault := range blockFaults {
		t.Run(name, func(t *testing.T) {
			inNetwork(t, func(t *testing.T, n *testNetwork) {
				c := newTestChain(t)
				s := n.serve(c).slowDown(30*time.Millisecond, anyRequest)
				c.add("oldest")
				repaired := c.add("repaired").String()
				s.faults.Store(repaired, fault)
				for k := range 6 {
					if k == 1 {
						s.faults.Store(c.add("lost").String(), fault)
					}
					n.announce(c.add(fmt.Sprint(k)), s)
					n.wantIndexedWithin(5*time.Second, c, fmt.Sprint(k))
					time.Sleep(time.Minute)
				}
				s.faults.Delete(repaired)
				n.wantIndexedWithin(30*time.Minute, c, "oldest")
			})
		})
	}
}

func TestBrokenPublisherIsNotAskedForEveryBlock(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		c := newTestChain(t)
		s := n.serve(c).slowDown(time.Second, forBlocks(ipnihttp.HintEntryChunk))
		for k := range 1000 {
			c.add(fmt.Sprint(k))
		}
		n.announce(c.head, s)
		time.Sleep(500 * time.Millisecond)
		s.down.Store(true)
		time.Sleep(5 * time.Minute)
		backlog, err := n.store.Backlog(c.id(), 0, 1000)
		delayed := 0
		for _, ad := range backlog {
			delayed += min(int(ad.Trouble.Attempts), 1)
		}
		if err != nil || len(backlog) < 900 || delayed > 50 {
			t.Errorf("an outage delayed %d of %d advertisements (error %v), want at most 50 of at least 900", delayed, len(backlog), err)
		}
	})
}
