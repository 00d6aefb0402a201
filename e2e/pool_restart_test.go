package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/find"
)

// asking asks frontends continuously, and counts the answers.
type asking struct {
	asked, failed, unavailable, wrong atomic.Int64
	mu                                sync.Mutex
	first                             string // the first that was not as it should be
	stop                              func()
	from                              int64 // of more
}

// askContinuously asks 200 times a second, in turn for what is there and what is nowhere.
func askContinuously(t *testing.T, frontends []string, known, unknown []multihash.Multihash) *asking {
	a := &asking{}
	ended, stop := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		var wg sync.WaitGroup
		defer wg.Wait()
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for n := 0; ; n++ {
			select {
			case <-stop:
				return
			case <-tick.C:
			}
			mh, want := known[n%len(known)], http.StatusOK
			if n%2 == 0 {
				mh, want = unknown[n%len(unknown)], http.StatusNotFound
			}
			wg.Go(func() { a.one(frontends[n/2%len(frontends)], mh, want) })
		}
	}()
	a.stop = sync.OnceFunc(func() { close(stop); <-ended })
	t.Cleanup(a.stop)
	return a
}

func (a *asking) one(base string, mh multihash.Multihash, want int) {
	began := time.Now()
	got, err := get(base+"/multihash/"+mh.B58String(), asJSON)
	a.asked.Add(1)
	switch {
	case err != nil:
		a.failed.Add(1)
	case got.status == http.StatusServiceUnavailable:
		a.unavailable.Add(1)
	case got.status != want || got.header.Get(find.HeaderPartial) != "":
		a.wrong.Add(1)
	default:
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.first == "" {
		a.first = fmt.Sprintf("%s at %s: %d, want %d, missing %q, %v", began.UTC().Format(time.TimeOnly+".000"), base, got.status, want, got.header.Get(find.HeaderPartial), err)
	}
}

func (a *asking) String() string {
	return fmt.Sprintf("%d asked, %d failed, %d 503, %d wrong; %s", a.asked.Load(), a.failed.Load(), a.unavailable.Load(), a.wrong.Load(), a.first)
}

// more waits for so many more answers; the first call begins to count.
func (a *asking) more(n int64) error {
	if a.from == 0 {
		a.from = a.asked.Load() + 1
	}
	if had := a.asked.Load() + 1 - a.from; had < n {
		return fmt.Errorf("%d of %d answers", had, n)
	}
	a.from = 0
	return nil
}

func (a *asking) good() bool { return a.failed.Load()+a.unavailable.Load()+a.wrong.Load() == 0 }

// startRestarted starts two indexers with two copies of everything, an assigner, and frontends: two
// with the index secret, which keep the keys in memory and on disk, and two without it.
func startRestarted(t *testing.T) (p *pool, frontends []string, known []multihash.Multihash) {
	t.Helper()
	dir := workDir(t)
	secret := []string{"--index-secret", filepath.Join(dir, "index-secret")}
	p = &pool{dir: dir}
	for n := range 2 {
		p.indexers = append(p.indexers, startIndexer(t, dir, fmt.Sprint("indexer-", n+1), append(secret, "--assigned-only")...))
	}
	p.file = writePool(t, dir, p.indexers...)
	p.startAssigner(t, freeAddr(t), "--replication", "2")
	for name, flags := range map[string][]string{
		"asks-all": {"--assigner", p.announce}, "pool-file": {"--pool", p.file}, "keys": append(secret, "--assigner", p.announce),
		"keys-on-disk": append(secret, "--assigner", p.announce, "--filter-dir", filepath.Join(dir, "keys")),
	} {
		frontends = append(frontends, spawn(t, dir, name, append([]string{"frontend", "--listen", anyPort, "--drain-for", "0s"}, flags...)...).ready().HTTP)
	}
	var ledgers []*ledger
	for n := range 4 {
		b := newLedger(t, fmt.Sprint("of a restart ", n))
		for range 3 {
			b.publish(8)
		}
		b.announce(p.announce)
		ledgers = append(ledgers, b)
		for _, a := range b.ads {
			known = append(known, a.mhs...)
		}
	}
	p.twoCopies(t, ledgers)
	return p, frontends, known
}

// keepPublishing has a new publisher add ten advertisements a second until the test ends.
func keepPublishing(t *testing.T, p *pool) {
	t.Helper()
	b := newLedger(t, "that is busy")
	b.publish(2)
	b.announce(p.announce)
	p.twoCopies(t, []*ledger{b})
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for tick := time.Tick(100 * time.Millisecond); t.Context().Err() == nil; <-tick {
			b.publish(2)
			_ = message.NewSender(client).Send(t.Context(), p.announce, b.announced()) // the next one makes up for it
		}
	})
}

// settled waits until all frontends answer as they do when nothing happens.
func settled(t *testing.T, frontends []string) {
	t.Helper()
	for _, base := range frontends {
		eventually(t, "an answer of all", func() error { return miss(base, multihashes("nobody has it", 1)[0], http.StatusNotFound, "") })
	}
}

// TestARestartCostsNoLookup: two indexers with two copies of everything are restarted one after the
// other, by SIGTERM and a new start, with nothing else called. The second one is at other addresses then.
// One publisher goes on all the time, so the indexers hardly ever stand at the same advertisement.
func TestARestartCostsNoLookup(t *testing.T) {
	// This test is not parallel, because it checks a time limit.
	p, frontends, known := startRestarted(t)
	keepPublishing(t, p)
	settled(t, frontends)
	load := askContinuously(t, frontends, known, multihashes("nobody has it", 50))
	eventually(t, "lookups", func() error { return load.more(200) })
	for n, ix := range p.indexers {
		began := time.Now()
		ix.stop()
		took := time.Since(began)
		if took > 9*time.Second {
			t.Errorf("%s has left after %v", ix.name, took)
		}
		eventually(t, "lookups while it is away", func() error { return load.more(400) })
		if n == 0 {
			ix.restart()
		} else {
			ix.args = ix.flags(freeAddr(t), freeAddr(t), freeAddr(t))
			ix.launch()
			ix.readyLine = ix.ready()
			writePool(t, p.dir, p.indexers...)
		}
		back := time.Now()
		eventually(t, "it is as before", func() error {
			if a, err := get(ix.Find+"/health", ""); err != nil || a.status != http.StatusOK {
				return fmt.Errorf("%d %s, %w", a.status, a.body, err)
			}
			return nil
		})
		t.Logf("%s left within %v, and was as before %v after its start; %s", ix.name, took, time.Since(back), load)
	}
	eventually(t, "lookups after all", func() error { return load.more(400) })
	load.stop()
	if !load.good() {
		t.Errorf("%s", load)
	}
}

// TestTheGoodbyeEnds, whatever happens to the pool meanwhile, and with a second signal at once.
func TestTheGoodbyeEnds(t *testing.T) {
	// This test is not parallel, because it checks a time limit.
	p, frontends, _ := startRestarted(t)
	settled(t, frontends)
	first, second := p.indexers[0], p.indexers[1]
	p.assigner.kill()
	began := time.Now()
	first.stop()
	if took := time.Since(began); took > 9*time.Second {
		t.Errorf("without an assigner it has left after %v", took)
	}
	settled(t, frontends)
	first.launch()
	first.signal(syscall.SIGTERM) // while it starts
	<-first.exited
	first.restart()
	settled(t, frontends)
	second.signal(syscall.SIGTERM)
	untilShuttingDown(t, second.Find)
	began = time.Now()
	second.stop()
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("after a second signal it has left after %v", took)
	}
}
