package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	hostileHonest  = 50 // the number of honest publishers, and of hostile ones
	hostileAdMhs   = 2000
	hostilePause   = 200 * time.Millisecond // the interval between a hostile publisher's announces
	hostileStores  = 128 << 20              // the value that startIndexer passes to --store-memory and --ingest-memory
	hostileAskers  = 4
	hostileSeconds = 3
	hostileLong    = 60 // replaces hostileSeconds in a soak run
)

// TestHostilePublishersDoNotSlowHonestOnes runs fifty honest publishers that each publish one ad per second, alongside fifty
// hostile ones that hang, trickle, flood or serve invalid data. All honest ads must be indexed, and the indexer must stay within
// its memory budget.
//
// A soak run, which requires a quiet machine, also compares the indexing lag with that of a run without hostile publishers. The
// comparison excludes each publisher's first ad, because until a publisher has served a valid head, it shares one set of limits with
// all other unknown publishers, including the hostile ones.
func TestHostilePublishersDoNotSlowHonestOnes(t *testing.T) {
	s := &hostileStory{t: t, seconds: hostileSeconds}
	if harness.Soak() {
		s.seconds = hostileLong
	}
	for n := range hostileHonest {
		s.honest = append(s.honest, newSteady(t, n, s.seconds))
	}
	crowd := startHostiles(t, hostileHonest, s.seconds)
	beside := s.run("beside hostile ones", crowd.attack)
	crowd.stop()
	if !harness.Soak() {
		return
	}
	alone := s.run("alone", func(string) {})
	if got, most := percentile(beside, 99), 2*percentile(alone, 99); got > most {
		t.Errorf("p99 of the lag is %v beside hostile publishers, above %v", got, most)
	}
}

type hostileStory struct {
	t       *testing.T
	seconds int
	honest  []*steady
}

// run makes the honest publishers publish to a new indexer. It returns the time from announce to indexed for every ad except each
// publisher's first.
func (s *hostileStory) run(name string, attack func(ingest string)) []time.Duration {
	s.t.Helper()
	ix := harness.StartIndexer(s.t, harness.WorkDir(s.t), "indexer", "--freeze-at", "-1")
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	var publishers sync.WaitGroup
	attack(ix.Ingest)
	book := &lagBook{open: make(map[cid.Cid]time.Time), first: make(map[cid.Cid]bool)}
	for _, p := range s.honest {
		book.first[p.ads[0]] = true
	}
	cpu, start := harness.CPUTime(s.t, ix.Process), time.Now()
	for n, p := range s.honest {
		// Add jitter to the start times. Lags are measured by polling, so without jitter they would all have the same rounding error.
		first := start.Add(time.Duration(n)*time.Second/hostileHonest + rand.N(harness.PollEvery))
		publishers.Go(func() {
			if err := p.run(ctx, ix.Ingest, first, book); err != nil {
				s.t.Errorf("honest publisher %d: %v", n, err)
			}
		})
	}
	book.follow(s.t, ix.Ingest, start.Add(time.Duration(s.seconds)*time.Second))
	publishers.Wait()
	cpu = harness.CPUTime(s.t, ix.Process) - cpu
	peak, given := harness.PeakMemory(s.t, ix.Process), int64(2*hostileStores+memoryProcess)
	s.t.Logf("%s: %d ads, lag p50 %v, p99 %v, most %v, of first ads %v; %v of CPU in %v; peak %d MiB, given %d MiB", name, len(book.lags),
		percentile(book.lags, 50), percentile(book.lags, 99), slices.Max(book.lags), slices.Max(book.firsts), cpu, time.Since(start), peak>>20, given>>20)
	if peak > given {
		s.t.Errorf("%s: peak memory %d MiB, above the %d MiB given", name, peak>>20, given>>20)
	}
	if got, want := len(book.firsts)+len(book.lags), s.seconds*hostileHonest; got != want {
		s.t.Errorf("%s: %d ads of honest publishers are indexed, want %d", name, got, want)
	}
	ix.Stop()
	return book.lags
}

func percentile(lags []time.Duration, p int) time.Duration {
	sorted := slices.Sorted(slices.Values(lags))
	return sorted[(len(sorted)-1)*p/100].Round(time.Millisecond)
}

// steady is an honest publisher whose ads are created before the measurement starts.
type steady struct {
	c     *harness.Chain
	w     *harness.Wire
	ads   []cid.Cid
	heads []*harness.Rendered
}

func newSteady(t *testing.T, n, ads int) *steady {
	p := &steady{c: harness.NewChain(t, fmt.Sprintf("steady %d", n))}
	for k := range ads {
		ad := p.c.Add(fmt.Sprintf("ad %d", k), harness.Multihashes(fmt.Sprintf("steady %d %d", n, k), hostileAdMhs))
		p.ads, p.heads = append(p.ads, ad), append(p.heads, harness.RenderHead(t, p.c, ad))
	}
	p.w = harness.NewWire(p.c, 0).Start()
	return p
}

// run publishes and announces one ad per second. The parameter first is the time of the first announce.
func (p *steady) run(ctx context.Context, ingest string, first time.Time, book *lagBook) error {
	sender := message.NewSender(harness.Client)
	for k, ad := range p.ads {
		if !pause(ctx, time.Until(first.Add(time.Duration(k)*time.Second))) {
			return ctx.Err()
		}
		a := p.c.Announced()
		a.Head = ad
		p.w.SetHead(p.heads[k])
		book.announced(ad)
		if err := sender.Send(ctx, ingest, a); err != nil {
			return err
		}
	}
	return nil
}

// pause sleeps for d, and returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// lagBook records when ads were announced and how long they took to be indexed.
type lagBook struct {
	first map[cid.Cid]bool // each publisher's first ad, which arrives before the indexer knows the publisher

	mu     sync.Mutex
	open   map[cid.Cid]time.Time
	firsts []time.Duration // lags of first ads
	lags   []time.Duration // lags of later ads
}

func (b *lagBook) announced(ad cid.Cid) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open[ad] = time.Now()
}

func (b *lagBook) indexed(ad cid.Cid) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if lag := time.Since(b.open[ad]); b.first[ad] {
		b.firsts = append(b.firsts, lag)
	} else {
		b.lags = append(b.lags, lag)
	}
	delete(b.open, ad)
}

func (b *lagBook) waiting() (ads []cid.Cid) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for ad := range b.open {
		ads = append(ads, ad)
	}
	return ads
}

// follow polls the status of the pending ads. It returns once the given end time has passed and all ads are indexed.
func (b *lagBook) follow(t *testing.T, ingest string, end time.Time) {
	t.Helper()
	tick := time.NewTicker(harness.PollEvery)
	defer tick.Stop()
	for {
		ads := b.waiting()
		now := time.Now()
		if now.After(end) && len(ads) == 0 {
			return
		}
		if now.After(end.Add(harness.Patience)) {
			t.Fatalf("%d ads of honest publishers are not indexed after %v", len(ads), harness.Patience)
		}
		g := new(errgroup.Group)
		g.SetLimit(hostileAskers)
		for _, ad := range ads {
			g.Go(func() error {
				st, err := harness.GetAdStatus(ingest, ad)
				if err == nil && st.Indexed {
					b.indexed(ad)
				}
				return err
			})
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
		<-tick.C
	}
}
