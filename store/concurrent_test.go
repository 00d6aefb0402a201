package store

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestConcurrentOperations writes ads from several publishers while lookups, metric scrapes, status calls and syncs run. Each publisher
// writes to its own contexts and to a shared one. In the end, each publisher's own contexts must have their newest metadata.
func TestConcurrentOperations(t *testing.T) {
	cfg := testConfig(vfs.NewMem())
	cfg.SyncEvery, cfg.SyncBytes = time.Millisecond, 1<<10
	reg := prometheus.NewRegistry()
	cfg.Registerer = reg
	s, err := Open(cfg)
	storetest.Must(t, err)
	const publishers, ads = 4, 60
	var writers, readers sync.WaitGroup
	stop := make(chan struct{})
	for i := range publishers {
		writers.Go(func() {
			id := publisherID(i)
			c := storetest.NewChain(id, "shared")
			for n := range uint64(ads) {
				ad, e := c.Next(fmt.Sprintf("%d-%d", i, n/4), fmt.Sprint(n)), storetest.Content
				e.Addrs = []string{string(ad.Metadata)}
				if n%5 == 4 {
					ad.ContextID = []byte("shared")
				}
				if n%10 == 9 {
					e.Kind = facts.Removal
				}
				// Another publisher's removal of the shared context supersedes an addition that has been read, but not stored yet.
				err := tryWrite(s, ad, e, storetest.MHs(uint64(i)<<32|n*10, 10)...)
				if err != nil && !(errors.Is(err, ErrNotWanted) && string(ad.ContextID) == "shared") {
					t.Error(err)
					return
				}
			}
			if err := storetest.Record(layersOf(s), c.Next("pending", "m")); err != nil {
				t.Error(err)
			}
		})
	}
	read := func(f func() error) {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if err := f(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	n := uint64(0)
	read(func() error { n++; _, err := s.Find(storetest.MH(n % 600)); return err })
	read(func() error { _, err := s.Providers(); return err })
	read(func() error {
		for _, p := range s.Publishers() {
			if d, a := s.DurableProgressSummary(p), s.ProgressSummary(p); d.Mark.Pos > a.Mark.Pos {
				return fmt.Errorf("durable mark %d above the applied %d", d.Mark.Pos, a.Mark.Pos)
			}
		}
		return nil
	})
	read(func() error { _, err := reg.Gather(); return err })
	read(s.Sync)
	writers.Wait()
	close(stop)
	readers.Wait()
	for i := range publishers {
		for k := range uint64(ads) {
			if k%5 == 4 {
				continue
			}
			want := fmt.Sprint(min(k/4*4+3, ads-1))
			if k/4*4+3 < ads && (k/4*4+3)%5 == 4 {
				want = fmt.Sprint(k/4*4 + 2)
			}
			if got := found(t, s, storetest.MH(uint64(i)<<32|k*10)); got[fmt.Sprintf("%d-%d", i, k/4)] != want {
				t.Fatalf("publisher %d ad %d: found %v, want %s", i, k, got, want)
			}
		}
		if p := s.ProgressSummary(publisherID(i)); storetest.Height(p.Mark.Ad) != ads || p.Pending != 1 {
			t.Errorf("publisher %d: %+v", i, p)
		}
	}
	storetest.Must(t, checkInvariants(s))
	const certain = publishers * ads * 9 / 10 // all but the additions to the shared context
	if n := testutil.ToFloat64(s.state.Metrics.Commits.WithLabelValues(Applied.String())); n < certain {
		t.Errorf("%v commits counted, want at least %d", n, certain)
	}
	if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
		t.Errorf("metrics: %v %v", problems, err)
	}
	storetest.Must(t, s.Close())
	if got, err := reg.Gather(); err != nil || len(got) != 0 {
		t.Errorf("%d metrics left after Close, %v", len(got), err)
	}
}

// TestCloseDuringWork closes a store while other goroutines write to it and read from it. Their calls may fail only with ErrClosed.
func TestCloseDuringWork(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	var wg sync.WaitGroup
	started := make(chan struct{}, 8)
	for i := range 4 {
		wg.Go(func() {
			c := storetest.NewChain(publisherID(i), peer.ID("prov"))
			for n := uint64(0); ; n++ {
				err := tryWrite(s, c.Next("a", "m"), storetest.Content, storetest.MHs(n*100, 100)...)
				if err == nil {
					_, err = s.Find(storetest.MH(n))
				}
				if n == 3 {
					started <- struct{}{}
				}
				if err != nil {
					if !errors.Is(err, ErrClosed) {
						t.Error(err)
					}
					return
				}
			}
		})
	}
	for range 4 {
		<-started
	}
	storetest.Must(t, s.Close())
	wg.Wait()
}
